//! Tells a node that has not entered a group yet from one that an operator has removed from it.
//!
//! A removal takes a node out of one group after the other, and out of group 0 last. Meanwhile, the
//! members lists look like those of a node that is still joining.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use quorate_state_machine::types::GroupId;

use crate::{member::NodeId, raft::group::Group};

/// The groups in which this process has seen each new node as a committed member.
#[derive(Default)]
pub(in crate::api::join) struct Entered(Mutex<BTreeSet<(NodeId, GroupId)>>);

impl Entered {
    /// Remembers it if the node is a member of the group now.
    pub(super) fn note(&self, node: NodeId, group: &Group) {
        if group.has_member(node) == Some(true) {
            self.0.lock().insert((node, group.id));
        }
    }

    /// Whether the node was ever noted as a member of the group.
    pub(super) fn contains(&self, node: NodeId, group: GroupId) -> bool {
        self.0.lock().contains(&(node, group))
    }
}
