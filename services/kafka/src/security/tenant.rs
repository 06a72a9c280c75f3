//! The principal that a caller's work counts for, and what its quotas mean in the gateway.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::{Mutex, RwLock};
use quorate_budget::{Account, Budget};
use quorate_client::WhoAmIResponse;
use quorate_proto::admin::v1::CallerQuotas;

/// A quota of appends counts as a rate of batches of this size.
const BYTES_PER_APPEND: u64 = 16 << 10;

/// Groups and transactions are each spread over this many logs.
const SHARDS: u64 = 16;

/// Enough for a group or a transaction with a few thousand partitions.
const MIN_SHARD_BYTES: u64 = 256 << 10;

/// Holds a tenant with a rate quota to one second of it in flight. The tenant waits here, before it takes any of the
/// memory that others need.
#[derive(Clone)]
pub(crate) struct Pace {
    bytes_per_s: u64,
    pub requests: Account,
    pub batches: Account,
}

impl Pace {
    fn new(bytes_per_s: u64) -> Self {
        let account =
            || Budget::new(u32::try_from(bytes_per_s).unwrap_or(u32::MAX) as usize).account("");
        Self { bytes_per_s, requests: account(), batches: account() }
    }
}

#[derive(Default)]
struct Limits {
    stored_bytes: Option<u64>,
    pace: Option<Pace>,
}

/// All callers of one principal share this.
#[derive(Default)]
pub(crate) struct Tenant {
    name: Arc<str>,
    limits: RwLock<Limits>,
}

impl Tenant {
    /// The principal, or the one that has created it and is charged for it.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub fn account(&self, budget: &Budget) -> Account {
        budget.account(self.name.clone())
    }

    /// `None`: it has no rate quota.
    pub fn pace(&self) -> Option<Pace> {
        self.limits.read().pace.clone()
    }

    /// What its groups may take in one log of groups, and its rows in one table of transactions. `None`: it has no
    /// storage quota.
    pub fn shard_bytes(&self) -> Option<usize> {
        let stored_bytes = self.limits.read().stored_bytes?;
        usize::try_from((stored_bytes / SHARDS).max(MIN_SHARD_BYTES)).ok()
    }

    pub fn update(&self, reported: Option<&CallerQuotas>) {
        let Some(quotas) = reported else { return };
        let by_appends = quotas.appends_per_s.map(|rate| rate.saturating_mul(BYTES_PER_APPEND));
        let bytes_per_s = quotas.bytes_per_s.into_iter().chain(by_appends).min();
        let mut limits = self.limits.write();
        limits.stored_bytes = quotas.stored_bytes;
        if limits.pace.as_ref().map(|pace| pace.bytes_per_s) != bytes_per_s {
            limits.pace = bytes_per_s.map(Pace::new);
        }
    }
}

/// The tenants that have a caller, by principal.
#[derive(Default)]
pub(super) struct Tenants(Mutex<HashMap<String, Weak<Tenant>>>);

impl Tenants {
    pub fn of(&self, who: &WhoAmIResponse) -> Arc<Tenant> {
        let charged_to = who.quotas.as_ref().map(|quotas| quotas.charged_to.as_str());
        let name = charged_to.filter(|name| !name.is_empty()).unwrap_or(&who.name);
        let mut known = self.0.lock();
        let found = known.get(&who.name).and_then(Weak::upgrade);
        let tenant = found.filter(|tenant| *tenant.name == *name).unwrap_or_else(|| {
            let tenant = Arc::new(Tenant { name: name.into(), limits: RwLock::default() });
            known.retain(|_, other| other.strong_count() > 0);
            known.insert(who.name.clone(), Arc::downgrade(&tenant));
            tenant
        });
        tenant.update(who.quotas.as_ref());
        tenant
    }
}
