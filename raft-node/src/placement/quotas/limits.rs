//! The storage quotas that a group can't count alone, and whose logs count in each.

use std::collections::{BTreeMap, BTreeSet};

use quorate_state_machine::{
    access::{Accounts, Principal, PrincipalName},
    types::AccessRevision,
};

/// One principal's quota.
pub(super) struct Limit {
    pub bytes: u64,
    /// The principal and its dependants.
    owners: Vec<PrincipalName>,
}

impl Limit {
    /// What counts against it, if each principal's own logs have these bytes.
    pub(super) fn used(&self, stored: &BTreeMap<String, u64>) -> u64 {
        self.owners.iter().filter_map(|owner| stored.get(owner.as_str())).sum()
    }
}

/// The quotas in one version of the table of principals.
#[derive(Default)]
pub(super) struct Limits {
    revision: AccessRevision,
    /// Whether the cluster had several groups.
    has_groups: bool,
    by_payer: BTreeMap<PrincipalName, Limit>,
    owners: BTreeSet<PrincipalName>,
}

impl Limits {
    pub(super) fn of(
        principals: &[(PrincipalName, Principal)],
        revision: AccessRevision,
        has_groups: bool,
    ) -> Self {
        let accounts = Accounts::of(principals.iter().map(|(name, principal)| (name, principal)));
        let mut by_payer = BTreeMap::<PrincipalName, Limit>::new();
        for (owner, _) in principals {
            for (payer, quotas) in accounts.payers(owner.as_str()) {
                let Some(bytes) = quotas.stored_bytes else { continue };
                let empty = Limit { bytes, owners: Vec::new() };
                by_payer.entry(payer.clone()).or_insert(empty).owners.push(owner.clone());
            }
        }
        by_payer.retain(|_, limit| has_groups || limit.owners.len() > 1);
        let owners = by_payer.values().flat_map(|limit| limit.owners.iter().cloned()).collect();
        Self { revision, has_groups, by_payer, owners }
    }

    pub(super) fn are_for(&self, revision: AccessRevision, has_groups: bool) -> bool {
        self.revision == revision && self.has_groups == has_groups
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_payer.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&PrincipalName, &Limit)> {
        self.by_payer.iter()
    }

    /// The principals whose logs count in any of the quotas.
    pub(super) fn owners(&self) -> &BTreeSet<PrincipalName> {
        &self.owners
    }
}
