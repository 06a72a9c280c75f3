//! Which tenant pays for which part of a group's memory.
//!
//! The tenant that creates a group pays for it, and any other tenant for the parts that it adds. So in a shared group,
//! a tenant can neither escape its own limit nor use up another's.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use prost::Enumeration;

use super::{
    access::User,
    group::Group,
    stored::{StoredGroup, StoredPayer},
};

/// A group is charged at its peak until its size has been steady for this long. A rebalance or a restart frees memory
/// and then takes it again, which has to work for a tenant that is at or above its limit.
pub const KEEP_PEAK: Duration = Duration::from_secs(600);

/// What a part is. Its number is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Kind {
    Topic = 0,
    TransactionalId = 1,
    /// Members, named by their principal.
    Members = 2,
    /// What the leader has assigned to all classic members. It has no name.
    Assignments = 3,
    /// A member id that was handed out, and is not used yet.
    PendingId = 4,
}

/// A piece of a group's memory. Pieces of the same kind and name have the same payer.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    pub kind: Kind,
    pub name: &'a str,
    pub bytes: usize,
}

#[derive(Default)]
pub struct Payers {
    /// Pays for the group itself, and for parts that have no other payer.
    creator: Arc<str>,
    by_part: BTreeMap<(Kind, String), Arc<str>>,
}

impl Payers {
    pub fn new(creator: &str) -> Self {
        Self { creator: creator.into(), by_part: BTreeMap::new() }
    }

    /// A group that was stored before 0.10.0 has no payer, so a principal that has used it pays.
    pub fn restore(stored: &StoredGroup, member: Option<&str>) -> Self {
        let candidates =
            [Some(&*stored.payer), stored.owner.as_deref(), stored.committer.as_deref(), member];
        let creator = candidates.into_iter().flatten().find(|name| !name.is_empty());
        let parts = stored.other_payers.iter();
        let parts =
            parts.map(|part| ((part.kind(), part.name.clone()), part.payer.as_str().into()));
        Self { by_part: parts.collect(), ..Self::new(creator.unwrap_or_default()) }
    }

    pub fn creator(&self) -> &str {
        &self.creator
    }

    /// The parts for which the creator doesn't pay.
    pub fn store_others(&self) -> Vec<StoredPayer> {
        let others = self.by_part.iter().filter(|(_, payer)| **payer != self.creator);
        let store = |((kind, name), payer): (&(Kind, String), &Arc<str>)| StoredPayer {
            kind: (*kind).into(),
            name: name.clone(),
            payer: payer.to_string(),
        };
        others.map(store).collect()
    }
}

/// Bytes by tenant.
pub type Bill = BTreeMap<Arc<str>, usize>;

impl Group {
    /// Makes `user` the payer of new parts, and adds up what each tenant has. `own_bytes` are those of the group itself.
    pub fn bill(&mut self, own_bytes: usize, user: Option<User<'_>>) -> Bill {
        let mut known = mem::take(&mut self.payers.by_part);
        let creator = self.payers.creator.clone();
        let newcomer = user.map_or_else(|| creator.clone(), |user| user.tenant.into());
        if let Some(user) = user {
            known.insert((Kind::Members, user.principal.to_owned()), newcomer.clone());
        }
        let mut by_part = BTreeMap::new();
        let mut bill = Bill::from([(creator, own_bytes)]);
        for part in self.parts() {
            let key = (part.kind, part.name.to_owned());
            let payer = known.get(&key).unwrap_or(&newcomer);
            *bill.entry(payer.clone()).or_default() += part.bytes;
            by_part.insert(key, payer.clone());
        }
        self.payers.by_part = by_part;
        bill
    }
}

#[derive(Debug)]
struct Charge {
    tenant: Arc<str>,
    used_bytes: usize,
    /// What counts toward the tenant's limit. Never below `used_bytes`.
    peak_bytes: usize,
}

/// What the tenants are charged for one group.
#[derive(Debug, Default)]
pub struct Charges {
    all: Vec<Charge>,
    /// The coordinator's running time when the group was last billed.
    billed: Duration,
}

impl Charges {
    fn of(&self, tenant: &str) -> Option<&Charge> {
        self.all.iter().find(|charge| *charge.tenant == *tenant)
    }

    pub fn include(&self, tenant: &str) -> bool {
        self.of(tenant).is_some()
    }

    /// What the tenant is charged for, but doesn't use at the moment.
    pub fn spare_bytes(&self, tenant: &str) -> usize {
        self.of(tenant).map_or(0, |charge| charge.peak_bytes - charge.used_bytes)
    }
}

/// What happens to the charge for memory that a group has freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freed {
    /// It stays for [`KEEP_PEAK`].
    Kept,
    Released,
}

/// The charges for all groups of a log.
#[derive(Debug, Default)]
pub struct Ledger {
    by_tenant: Bill,
    total_bytes: usize,
}

impl Ledger {
    pub fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    pub fn bytes_of(&self, tenant: &str) -> usize {
        self.by_tenant.get(tenant).copied().unwrap_or(0)
    }

    /// Replaces the charges for a group that has changed.
    pub fn charge(&mut self, charges: &mut Charges, mut bill: Bill, freed: Freed, now: Duration) {
        let mut all = Vec::new();
        for old in self.release(charges) {
            let used_bytes = bill.remove(&old.tenant).unwrap_or(0);
            let peak_bytes = match freed {
                Freed::Kept => old.peak_bytes.max(used_bytes),
                Freed::Released => old.peak_bytes - old.used_bytes + used_bytes,
            };
            all.push(Charge { tenant: old.tenant, used_bytes, peak_bytes });
        }
        for (tenant, used_bytes) in bill {
            all.push(Charge { tenant, used_bytes, peak_bytes: used_bytes });
        }
        self.add(charges, all);
        charges.billed = now;
    }

    /// Lowers the charges for a steady group to what it uses.
    pub fn expire_peaks(&mut self, charges: &mut Charges, now: Duration) {
        let has_spare = charges.all.iter().any(|charge| charge.peak_bytes > charge.used_bytes);
        if has_spare && now >= charges.billed + KEEP_PEAK {
            let mut all = self.release(charges);
            all.iter_mut().for_each(|charge| charge.peak_bytes = charge.used_bytes);
            self.add(charges, all);
        }
    }

    /// For a group that is deleted.
    pub fn cancel(&mut self, mut charges: Charges) {
        self.release(&mut charges);
    }

    fn add(&mut self, charges: &mut Charges, mut all: Vec<Charge>) {
        all.retain(|charge| charge.peak_bytes > 0);
        for charge in &all {
            *self.by_tenant.entry(charge.tenant.clone()).or_default() += charge.peak_bytes;
            self.total_bytes += charge.peak_bytes;
        }
        charges.all = all;
    }

    fn release(&mut self, charges: &mut Charges) -> Vec<Charge> {
        for charge in &charges.all {
            let held =
                self.by_tenant.get_mut(&charge.tenant).expect("every charge is in the ledger");
            *held -= charge.peak_bytes;
            if *held == 0 {
                self.by_tenant.remove(&charge.tenant);
            }
            self.total_bytes -= charge.peak_bytes;
        }
        mem::take(&mut charges.all)
    }
}
