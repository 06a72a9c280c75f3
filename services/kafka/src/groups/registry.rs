//! The groups of one log: how much memory they take, and which ones have to be stored.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use kafka_protocol::ResponseError as Error;

use super::{
    Answer,
    access::User,
    charges::{Charges, Freed, Ledger, Payers},
    group::{GROUP_BYTES, Group},
    idleness::Idleness,
    stored::StoredGroup,
};

pub const MAX_GROUP_BYTES: usize = 8 << 20;
/// For all groups of a log.
pub const MAX_LOG_BYTES: usize = 16 << 20;
/// The longest string of Kafka's older message versions.
pub const MAX_NAME_BYTES: usize = i16::MAX as usize;

#[derive(Clone, Copy, Debug, Default)]
pub struct Time {
    /// For sessions, rebalances and expiry.
    pub running: Duration,
    /// Only for [`Group::used_ms`].
    pub unix_ms: u64,
}

/// What keeps a group from growing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// [`MAX_GROUP_BYTES`].
    Group,
    /// The tenant's share of [`MAX_LOG_BYTES`].
    Share,
    /// What the tenant's storage quota allows in one log.
    Quota { bytes: usize },
}

/// By how much a user may grow a group.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub bytes: usize,
    /// The tightest one.
    pub limit: Limit,
}

struct Entry {
    group: Group,
    /// What [`Registry::bytes`] counts for it.
    bytes: usize,
    charges: Charges,
}

impl Entry {
    fn new(group: Group) -> Self {
        Self { group, bytes: 0, charges: Charges::default() }
    }
}

#[derive(Default)]
pub struct Registry {
    groups: BTreeMap<String, Entry>,
    bytes: usize,
    ledger: Ledger,
    unstored: BTreeSet<String>,
    /// Counts the changes that have to be stored.
    revision: u64,
}

impl Registry {
    pub fn restore(stored: BTreeMap<String, StoredGroup>, time: Time) -> Self {
        let mut registry = Self::default();
        for (name, group) in stored {
            registry.groups.insert(name.clone(), Entry::new(Group::restore(group, time.running)));
            registry.settle(&name, None, Freed::Kept, time);
        }
        registry
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter().map(|(name, entry)| (name, &entry.group))
    }

    /// For the gateway itself.
    pub fn get(&self, name: &str) -> Option<&Group> {
        self.groups.get(name).map(|entry| &entry.group)
    }

    /// Whether the tenant pays for a part of the group.
    pub fn is_charged_to(&self, name: &str, tenant: &str) -> bool {
        self.groups.get(name).is_some_and(|entry| entry.charges.include(tenant))
    }

    pub fn view(&self, name: &str, user: User<'_>) -> Answer<Option<&Group>> {
        match self.get(name) {
            Some(group) if !user.may_view(name, group) => Err(Error::GroupAuthorizationFailed),
            found => Ok(found),
        }
    }

    /// For everything that neither has to be stored nor changes the group's size.
    pub fn find(&mut self, name: &str, user: User<'_>) -> Answer<Option<&mut Group>> {
        let group = self.groups.get_mut(name).map(|entry| &mut entry.group);
        let is_allowed = match &group {
            Some(group) => user.may_enter(name, group),
            None => user.may_change(name),
        };
        if is_allowed { Ok(group) } else { Err(Error::GroupAuthorizationFailed) }
    }

    pub fn capacity(&self, name: &str, user: User<'_>) -> Capacity {
        let entry = self.groups.get(name);
        let spare_bytes = entry.map_or(0, |entry| entry.charges.spare_bytes(user.tenant));
        let held_bytes = self.ledger.bytes_of(user.tenant);
        let share = quorate_budget::allowance(MAX_LOG_BYTES, self.ledger.total_bytes(), held_bytes);
        let by_quota = user.quota_bytes.map(|bytes| Capacity {
            bytes: spare_bytes + bytes.saturating_sub(held_bytes),
            limit: Limit::Quota { bytes },
        });
        let by_share = Capacity { bytes: spare_bytes + share, limit: Limit::Share };
        let by_size = Capacity {
            bytes: MAX_GROUP_BYTES.saturating_sub(entry.map_or(0, |entry| entry.bytes)),
            limit: Limit::Group,
        };
        let all = by_quota.into_iter().chain([by_share, by_size]);
        let tightest = all.min_by_key(|capacity| capacity.bytes).unwrap_or(by_size);
        let creation_bytes = if entry.is_none() { name.len() + GROUP_BYTES } else { 0 };
        Capacity { bytes: tightest.bytes.saturating_sub(creation_bytes), ..tightest }
    }

    /// Changes a group, which is empty if it didn't exist. `change` also gets the bytes by which it may grow.
    pub fn change<T>(
        &mut self,
        name: &str,
        user: User<'_>,
        time: Time,
        change: impl FnOnce(&mut Group, usize) -> Answer<T>,
    ) -> Answer<T> {
        if name.len() > MAX_NAME_BYTES {
            return Err(Error::InvalidGroupId);
        }
        self.find(name, user)?;
        let capacity = self.capacity(name, user);
        let entry = self.groups.entry(name.to_owned()).or_insert_with(|| {
            let idleness = Idleness::beginning_at(time);
            Entry::new(Group { payers: Payers::new(user.tenant), idleness, ..Group::default() })
        });
        let answer = change(&mut entry.group, capacity.bytes);
        entry.group.note_change(time);
        self.settle(name, Some(user), Freed::Kept, time);
        answer
    }

    /// Lets the gateway itself remove parts of a group. That doesn't count as a use.
    pub fn prune(&mut self, name: &str, freed: Freed, time: Time, prune: impl FnOnce(&mut Group)) {
        if let Some(entry) = self.groups.get_mut(name) {
            prune(&mut entry.group);
            self.settle(name, None, freed, time);
        }
    }

    /// Keeps a group from expiring.
    pub fn note_use(&mut self, name: &str, time: Time) {
        if let Some(entry) = self.groups.get_mut(name) {
            entry.group.note_use(time);
            entry.group.note_change(time);
            self.settle(name, None, Freed::Kept, time);
        }
    }

    pub fn delete(&mut self, name: &str) {
        if self.groups.contains_key(name) {
            self.remove(name);
            self.mark(name);
        }
    }

    pub fn tick(&mut self, time: Time) {
        let mut touched = Vec::new();
        let mut idle = Vec::new();
        for (name, Entry { group, charges, .. }) in &mut self.groups {
            let pending = group.pending.len();
            group.tick(time.running);
            group.note_change(time);
            self.ledger.expire_peaks(charges, time.running);
            if group.changed || group.pending.len() != pending {
                touched.push(name.clone());
            } else if group.count_idleness(time) {
                idle.push(name.clone());
            }
        }
        for name in idle {
            self.mark(&name);
        }
        for name in touched {
            self.settle(&name, None, Freed::Kept, time);
        }
    }

    /// Takes the groups that have changed, and with `all` also the others. `None`: the group was deleted.
    pub fn take_unstored(&mut self, all: bool) -> Vec<(String, Option<StoredGroup>)> {
        let mut names = mem::take(&mut self.unstored);
        if all {
            names.extend(self.groups.keys().cloned());
        }
        let store = |name: String| {
            let stored = self.get(&name).map(Group::store);
            (name, stored)
        };
        names.into_iter().map(store).collect()
    }

    /// Accounts for what `user`, or the gateway itself, has done to a group.
    fn settle(&mut self, name: &str, user: Option<User<'_>>, freed: Freed, time: Time) {
        let Some(entry) = self.groups.get_mut(name) else { return };
        let has_changed = mem::take(&mut entry.group.changed);
        let bytes = name.len() + entry.group.bytes();
        if entry.group.is_vacant() {
            self.remove(name);
        } else if has_changed || bytes != entry.bytes {
            self.bytes = self.bytes - mem::replace(&mut entry.bytes, bytes) + bytes;
            let bill = entry.group.bill(name.len() + GROUP_BYTES, user);
            assert_eq!(bill.values().sum::<usize>(), bytes, "every byte of a group has a payer");
            self.ledger.charge(&mut entry.charges, bill, freed, time.running);
        }
        if has_changed {
            self.mark(name);
        }
    }

    fn remove(&mut self, name: &str) {
        if let Some(entry) = self.groups.remove(name) {
            self.bytes -= entry.bytes;
            self.ledger.cancel(entry.charges);
        }
    }

    fn mark(&mut self, name: &str) {
        self.unstored.insert(name.to_owned());
        self.revision += 1;
    }
}
