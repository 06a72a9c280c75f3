//! Admission control: commands need a share of the memory budget, and appends need disk space.

use std::sync::Arc;

use quorate_budget::{Account, Budget, Share, allowance};

use crate::{
    disk::{
        full::{DisksFull, refuses_appends},
        reserve::Reserve,
    },
    member::NodeId,
    peer::builds::Builds,
    raft::group::{Group, Role},
};

/// What a queued command costs in addition to its payload: its struct, channel slots and index
/// entries. With it the limit holds for a flood of empty commands as well.
const OVERHEAD_BYTES: usize = 512;

/// The tenant of the commands that a node proposes for itself. No principal has this name.
const NODE: &str = "this node";

/// The limit, shared by all groups and connections of a node. No tenant gets all of it.
#[derive(Clone, Debug)]
pub struct Admission {
    budget: Budget,
    own: Account,
    limit_bytes: usize,
}

/// Held from admission until the answer is known. Returns the bytes when dropped.
#[derive(Debug)]
pub struct Permit {
    _bytes: Share,
}

/// The limit is reached. The command was not accepted and has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{in_flight} bytes of commands are in flight on this node, and the limit is {limit_bytes}, of which a principal gets at most seven eighths"
)]
pub struct Overloaded {
    /// Bytes in flight at the refusal.
    pub in_flight: u64,
    /// The setting `limits.inflight_mb`, in bytes.
    pub limit_bytes: u64,
}

impl Admission {
    /// Admits up to `limit_bytes` at a time.
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        assert!(limit_bytes > OVERHEAD_BYTES, "the limit must admit at least an empty command");
        let budget = Budget::new(limit_bytes);
        Self { own: budget.account(NODE), budget, limit_bytes }
    }

    /// Admits work of the node itself now or refuses it. It never waits: callers retry, instead of
    /// queuing here.
    pub fn admit(&self, payload_bytes: usize) -> Result<Permit, Overloaded> {
        self.take(&self.own, payload_bytes)
    }

    /// The same for a caller's command.
    pub fn admit_for(&self, tenant: Arc<str>, payload_bytes: usize) -> Result<Permit, Overloaded> {
        self.take(&self.budget.account(tenant), payload_bytes)
    }

    fn take(&self, account: &Account, payload_bytes: usize) -> Result<Permit, Overloaded> {
        // A command larger than a tenant's whole part may pass alone.
        let cost = (payload_bytes + OVERHEAD_BYTES).min(allowance(self.limit_bytes, 0, 0));
        account.try_take(cost).map(|bytes| Permit { _bytes: bytes }).ok_or_else(|| Overloaded {
            in_flight: self.in_flight_bytes(),
            limit_bytes: self.limit_bytes as u64,
        })
    }

    /// Whether the tenant that has the commands in flight would be refused another one.
    #[must_use]
    pub fn is_nearly_full(&self, payload_bytes: usize) -> bool {
        let used = self.budget.used_bytes();
        used > 0 && payload_bytes > allowance(self.limit_bytes, used, used)
    }

    /// Bytes admitted and not yet answered.
    #[must_use]
    pub fn in_flight_bytes(&self) -> u64 {
        self.budget.used_bytes() as u64
    }

    #[must_use]
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes as u64
    }
}

/// Refuses appends while the disks of too many voters are nearly full. One per node.
#[derive(Clone)]
pub struct DiskAdmission {
    /// This node's disk.
    pub reserve: Arc<Reserve>,
    /// What the others reported.
    pub builds: Arc<Builds>,
}

impl DiskAdmission {
    /// Checks that a leader may accept appends for this group: it and a majority of the voters must
    /// have disk space.
    pub fn check(&self, group: &Group) -> Result<(), DisksFull> {
        let here = self.reserve.is_full();
        if !here && !self.builds.any_full() {
            return Ok(());
        }
        // Followers refuse appends anyway, as not the leader.
        if group.role() != Role::Leader {
            return Ok(());
        }
        let (me, voters) = (group.node_id(), group.vitals().voters);
        let is_full = |node: &NodeId| if *node == me { here } else { self.builds.is_full(*node) };
        let full: Vec<NodeId> = voters.iter().copied().filter(|node| is_full(node)).collect();
        match refuses_appends(here, full.len(), voters.len()) {
            true => Err(DisksFull(full)),
            false => Ok(()),
        }
    }

    /// Whether a leader that refuses appends accepts `bytes` of deletions of keys. It and a
    /// majority of the voters must have enough of their reserves left.
    #[must_use]
    pub fn admit_deletions(&self, group: &Group, bytes: u64) -> bool {
        let voters = group.vitals().voters;
        let is_exhausted = |node: &&NodeId| self.builds.disks.of(**node).last_free_bytes.is_some();
        let exhausted = voters.iter().filter(is_exhausted).count();
        !refuses_appends(false, exhausted, voters.len()) && self.reserve.admit_deletions(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_beyond_the_limit_are_refused_until_others_finish() {
        let admission = Admission::new(10_000);
        let first = admission.admit(6_000).unwrap();
        let refused = admission.admit(6_000).unwrap_err();
        assert_eq!(refused.limit_bytes, 10_000);
        assert!(refused.in_flight >= 6_000);
        drop(first);
        assert_eq!(admission.in_flight_bytes(), 0);
        admission.admit(6_000).unwrap();
    }

    #[test]
    fn a_tenant_that_fills_the_node_keeps_out_neither_others_nor_the_node_itself() {
        let admission = Admission::new(100_000);
        let greedy = || admission.admit_for("greedy".into(), 1_000).ok();
        let _held: Vec<_> = std::iter::from_fn(greedy).collect();
        assert!(admission.is_nearly_full(2_000));
        let _other = admission.admit_for("other".into(), 5_000).unwrap();
        admission.admit(1_000).unwrap();
    }

    #[test]
    fn the_number_of_empty_commands_is_limited() {
        let admission = Admission::new(10_000);
        let held: Vec<_> = std::iter::from_fn(|| admission.admit(0).ok()).take(1000).collect();
        assert!(held.len() < 20);
    }

    #[test]
    fn a_command_larger_than_the_limit_passes_alone() {
        let admission = Admission::new(10_000);
        let big = admission.admit(50_000).unwrap();
        assert!(admission.admit(1).is_err());
        drop(big);
        assert!(admission.admit(1).is_ok());
    }
}
