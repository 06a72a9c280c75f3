//! The latest figures of what principals store in each group, and their sums.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_proto::raft::v1::GroupStorage;
use quorate_state_machine::types::GroupId;

use crate::layout::KnownLayout;

/// One per node.
#[derive(Default)]
pub struct StorageByGroup(Mutex<BTreeMap<GroupId, Arc<GroupStorage>>>);

impl StorageByGroup {
    /// Keeps these figures, unless later ones of their group are known.
    pub fn note(&self, new: GroupStorage) {
        let id = GroupId(new.group);
        let mut groups = self.0.lock();
        if groups.get(&id).is_none_or(|old| old.applied_index <= new.applied_index) {
            groups.insert(id, Arc::new(new));
        }
    }

    pub(super) fn of(&self, id: GroupId) -> Option<Arc<GroupStorage>> {
        self.0.lock().get(&id).cloned()
    }

    /// Adds up the groups, and counts no log twice.
    pub(super) fn totals(&self, layout: &KnownLayout) -> Totals {
        let mut groups = self.0.lock().clone();
        let count = layout.get().groups();
        groups.retain(|id, _| id.0 < count);
        for child in 0..count {
            // Figures from before a split include the logs of the child.
            if let Some((parent, _)) = layout.parent_of(GroupId(child))
                && groups.get(&parent).is_some_and(|parent| parent.latest_child < child)
            {
                groups.remove(&parent);
            }
        }
        let mut bytes = BTreeMap::<String, u64>::new();
        for (owner, stored) in groups.values().flat_map(|group| &group.bytes) {
            *bytes.entry(owner.clone()).or_default() += stored;
        }
        Totals { is_complete: groups.len() == count as usize, groups, bytes }
    }
}

/// What principals store in the cluster.
pub(super) struct Totals {
    /// The groups that are counted.
    pub groups: BTreeMap<GroupId, Arc<GroupStorage>>,
    /// Whether those are all groups.
    pub is_complete: bool,
    /// By principal.
    pub bytes: BTreeMap<String, u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_a_split_has_moved_is_never_counted_twice() {
        let layout = KnownLayout::new(1);
        let storage = StorageByGroup::default();
        let note = |group, applied_index, latest_child, bytes| {
            let bytes = [("a".to_owned(), bytes)].into();
            storage.note(GroupStorage { group, applied_index, latest_child, bytes });
            let totals = storage.totals(&layout);
            (totals.bytes["a"], totals.is_complete)
        };
        assert_eq!(note(0, 5, 0, 100), (100, true));
        assert_eq!(note(1, 9, 1, 40), (100, true), "the split is not known yet");
        layout.extend(2, 0);
        assert_eq!(note(1, 10, 1, 40), (40, false));
        assert_eq!(note(0, 9, 1, 60), (100, true));
        assert_eq!(note(0, 5, 0, 100), (100, true), "late figures are ignored");
    }
}
