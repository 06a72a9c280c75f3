//! How many groups the cluster has, as far as this node knows of their splits.
//!
//! Groups are added in order, so a group that knows of its child proves that all groups with lower numbers exist. The
//! count only routes requests: each group decides in apply which logs it owns.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_proto::route::Layout;
use quorate_state_machine::{
    split::{Phase, Share},
    types::{GroupId, LogIndex},
};
use tokio::sync::Notify;

/// One per node.
#[derive(Debug)]
pub struct KnownLayout {
    first: Layout,
    /// Their number in the upper half, and the heir of group 0 in the lower one.
    groups: AtomicU64,
    changed: Notify,
}

impl KnownLayout {
    /// For a cluster that was created with this many groups.
    #[must_use]
    pub fn new(initial: u32) -> Self {
        Self { first: Layout::new(initial, 0), groups: AtomicU64::new(0), changed: Notify::new() }
    }

    #[must_use]
    pub fn get(&self) -> Layout {
        let both = self.groups.load(Ordering::Acquire);
        self.first.with_groups((both >> 32) as u32).with_heir(both as u32)
    }

    /// Takes note of a local replica's share. If that replica made the child's first state, it must be durable.
    pub fn learn(&self, share: &Share) {
        if let Some(child) = share.latest_child() {
            self.extend(child.0 + 1, share.heir);
            self.changed.notify_one();
        }
    }

    /// Takes note of groups that may be on other nodes only.
    pub fn extend(&self, groups: u32, heir: u32) {
        let groups = groups.min(quorate_state_machine::limits::MAX_GROUPS);
        self.groups.fetch_max(u64::from(groups) << 32 | u64::from(heir), Ordering::AcqRel);
    }

    /// Takes note of a group that has a replica on this node. Group 0 must have reported its share.
    pub fn include(&self, group: GroupId) {
        self.extend(group.0.saturating_add(1), self.get().heir());
    }

    /// Resolves after a call of [`Self::learn`] that may concern a new group. For one task only.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The parent of a group, and the modulus that it had before. `None`: the cluster was created with this group.
    #[must_use]
    pub fn parent_of(&self, child: GroupId) -> Option<(GroupId, u32)> {
        let before = self.get().with_groups(child.0);
        (before.groups() == child.0).then(|| (GroupId(before.next_to_split()), before.modulus()))
    }
}

/// Whether `layout` has all groups that this share knows of.
#[must_use]
pub fn covers(layout: Layout, share: Option<&Share>) -> bool {
    share.and_then(Share::latest_child).is_none_or(|child| child.0 < layout.groups())
}

/// The share of a group with logs, for a state that has not taken part in its splits.
#[must_use]
pub fn share_in(layout: Layout, group: GroupId) -> Share {
    let residue = layout.residue(group.0).expect("invariant: the group has logs");
    let undivided = layout.log_groups() - layout.modulus()..layout.modulus();
    let modulus = layout.modulus() * if undivided.contains(&residue) { 1 } else { 2 };
    Share {
        group,
        modulus,
        heir: layout.heir(),
        phase: Phase::Releasing,
        divided_at: LogIndex(u64::from(modulus > layout.initial())),
        ancestors: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_state_machine::access::AUDIT_LOG;

    use super::*;

    proptest! {
        #[test]
        fn requests_are_routed_to_the_group_that_owns_the_log(
            name in prop_oneof!["[a{}/]{1,8}", "[a-z{}]{1,20}", Just(AUDIT_LOG.to_owned())],
            initial in 1_u32..6,
            splits in 0_u32..40,
            rounds_before_heir in 0_u32..7,
        ) {
            let first = |group| Share {
                group: GroupId(group),
                modulus: initial,
                heir: 0,
                phase: Phase::Whole,
                divided_at: LogIndex(0),
                ancestors: Vec::new(),
            };
            let known = KnownLayout::new(initial);
            let mut shares: Vec<Share> = (0..initial).map(first).collect();
            for child in (initial..initial + splits).map(GroupId) {
                let (parent, modulus) = known.parent_of(child).unwrap();
                let parent = &mut shares[parent.0 as usize];
                prop_assert!(parent.modulus == modulus && !parent.has_added(child));
                parent.divided_at = LogIndex(1);
                match child.0 == initial << rounds_before_heir {
                    true => parent.heir = child.0,
                    false => (parent.heir, parent.modulus) = (known.get().heir(), 2 * modulus),
                }
                known.learn(parent);
                let new = Share { group: child, ..parent.clone() };
                prop_assert_eq!([parent.latest_child(), new.latest_child()], [Some(child); 2]);
                prop_assert_eq!(known.get().residue(child.0), Some(new.residue()));
                shares.push(new);
            }
            for share in shares.iter().skip(1) {
                let derived = share_in(known.get(), share.group);
                prop_assert_eq!(derived.modulus, share.modulus);
                prop_assert_eq!(derived.residue(), share.residue());
                prop_assert_eq!(derived.latest_child(), share.latest_child());
            }
            let owners = shares.iter().filter(|share| share.owns(&name)).map(|share| share.group.0);
            prop_assert_eq!(owners.collect::<Vec<_>>(), [known.get().group_of(&name)]);
        }
    }
}
