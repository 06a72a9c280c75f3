//! Refuses appends while the disks of too many nodes are nearly full.

use std::sync::Arc;

use crate::{
    member::NodeId,
    peer::builds::Builds,
    raft::group::{Group, Role},
    reserve::Reserve,
};

/// Appends are refused because these nodes have no room for them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the disks of these nodes are nearly full: {}. Trim or delete logs, or enlarge the disks; appends are \
     taken again as soon as there is room",
    .0.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
)]
pub struct NoRoom(pub Vec<NodeId>);

/// Whether a leader refuses appends while `full` of its group's voters have full disks.
#[must_use]
pub fn refuses(leader_is_full: bool, full: usize, voters: usize) -> bool {
    leader_is_full || full > (voters - 1) / 2
}

/// See the module. One per node.
pub struct RoomForAppends {
    /// This node's disk.
    pub reserve: Arc<Reserve>,
    /// What the others reported.
    pub builds: Arc<Builds>,
}

impl RoomForAppends {
    /// Whether a leader may take appends for this group: it has room, and so has a majority of the voters.
    ///
    /// # Errors
    /// [`NoRoom`].
    pub fn check(&self, group: &Group) -> Result<(), NoRoom> {
        let here = self.reserve.is_full();
        if !here && !self.builds.any_full() {
            return Ok(());
        }
        // The others say themselves that they don't lead.
        if group.role() != Role::Leader {
            return Ok(());
        }
        let (me, voters) = (group.node_id(), group.vitals().voters);
        let is_full = |node: &NodeId| if *node == me { here } else { self.builds.is_full(*node) };
        let full: Vec<NodeId> = voters.iter().copied().filter(|node| is_full(node)).collect();
        match refuses(here, full.len(), voters.len()) {
            true => Err(NoRoom(full)),
            false => Ok(()),
        }
    }
}
