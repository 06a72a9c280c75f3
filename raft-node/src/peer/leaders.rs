//! The latest known leader of each group, also of those that don't run here. Only hints depend on it.

use std::collections::BTreeMap;

use parking_lot::RwLock;
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::{
    limits::MAX_GROUPS,
    types::{GroupId, Term},
};

use crate::member::NodeId;

/// One per node.
#[derive(Default)]
pub struct KnownLeaders(RwLock<BTreeMap<GroupId, (Term, NodeId)>>);

impl KnownLeaders {
    #[must_use]
    pub fn of(&self, group: GroupId) -> Option<(Term, NodeId)> {
        self.0.read().get(&group).copied()
    }

    /// Has no effect if a later leader is known.
    pub fn note(&self, group: GroupId, leader: (Term, NodeId)) {
        if group.0 < MAX_GROUPS {
            self.0
                .write()
                .entry(group)
                .and_modify(|known| *known = leader.max(*known))
                .or_insert(leader);
        }
    }

    /// The groups whose latest leader is `node`.
    pub(super) fn led_by(&self, node: NodeId) -> Vec<pb::Leadership> {
        let all = self.0.read();
        let led = all.iter().filter(|(_, (_, leader))| *leader == node);
        led.map(|(group, (term, _))| pb::Leadership { group: group.0, term: term.0 }).collect()
    }
}
