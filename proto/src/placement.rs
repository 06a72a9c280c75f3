//! Lookups in the placement map.

use crate::admin::v1::{
    AbandonedMove, GetPlacementResponse, GroupRestore, Move, MoveReason, NodeDuty, PlacedGroup,
    PlacedReplica, PlacementMap,
};

/// The terms of a group that was restored in place begin with the restore's generation.
const GENERATION_SHIFT: u32 = u32::BITS;

/// Whether a group that is in term `now` was restored in place after it was in term `earlier`.
#[must_use]
pub fn was_restored(earlier: u64, now: u64) -> bool {
    earlier >> GENERATION_SHIFT < now >> GENERATION_SHIFT
}

impl GroupRestore {
    /// The term in which the fork begins. Generations only rise, so it is above those of all lost replicas.
    #[must_use]
    pub fn first_term(&self) -> u64 {
        self.generation << GENERATION_SHIFT
    }
}

impl PlacementMap {
    /// `None` for group 0, which is on every node, and for a group that a split has only just added.
    #[must_use]
    pub fn group(&self, group: u32) -> Option<&PlacedGroup> {
        self.groups.get(group.checked_sub(1)? as usize)
    }

    /// The number of groups that the map knows, including group 0.
    #[must_use]
    pub fn group_count(&self) -> u32 {
        self.groups.len() as u32 + 1
    }

    /// A group's latest restore.
    #[must_use]
    pub fn restore_of(&self, group: u32) -> Option<&GroupRestore> {
        self.restores.iter().find(|restore| restore.group == group)
    }

    /// Whether a replica is from before its group's latest restore.
    #[must_use]
    pub fn has_superseded(&self, group: u32, generation: u64) -> bool {
        self.restore_of(group).is_some_and(|restore| generation < restore.generation)
    }

    /// What a member is there for.
    #[must_use]
    pub fn duty(&self, node: u64) -> NodeDuty {
        self.nodes
            .iter()
            .find(|listed| listed.node_id == node)
            .map_or(NodeDuty::Store, |listed| listed.duty())
    }

    /// Whether a node has a replica of any group but group 0, or is receiving one.
    #[must_use]
    pub fn uses(&self, node: u64) -> bool {
        self.groups.iter().any(|group| group.generation_on(node).is_some())
    }
}

impl PlacedGroup {
    /// The complete replica on a node.
    #[must_use]
    pub fn replica_on(&self, node: u64) -> Option<&PlacedReplica> {
        self.replicas.iter().find(|replica| replica.node_id == node)
    }

    /// The generation of the replica that a node has to run, complete or not.
    #[must_use]
    pub fn generation_on(&self, node: u64) -> Option<u64> {
        let arriving =
            self.moving.filter(|moving| moving.to == node).map(|moving| moving.generation);
        self.replica_on(node).map(|replica| replica.generation).or(arriving)
    }

    /// Whether the replica on this node is being moved away.
    #[must_use]
    pub fn is_leaving(&self, node: u64) -> bool {
        self.moving.is_some_and(|moving| moving.from == node)
    }

    /// The nodes with a vote.
    pub fn voters(&self) -> impl Iterator<Item = u64> + '_ {
        self.replicas.iter().filter(|replica| replica.voter).map(|replica| replica.node_id)
    }
}

impl Move {
    /// Whether it adds a replica with a vote.
    #[must_use]
    pub fn adds_voter(&self) -> bool {
        self.to != 0 && self.reason() != MoveReason::ReadReplica
    }
}

impl MoveReason {
    /// Its name in tables, JSON and log lines.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Repair => "repair",
            Self::Removal => "removal",
            Self::Surplus => "surplus",
            Self::Zones => "zones",
            Self::Disk => "disk",
            Self::Balance => "balance",
            Self::ReadReplica => "read-replica",
            Self::Requested => "requested",
        }
    }
}

impl GetPlacementResponse {
    /// Whether the move of `group` to node `to` was given up because of damage at the sender.
    #[must_use]
    pub fn failed_by_damage(&self, group: u32, to: u64) -> bool {
        self.abandoned.contains(&AbandonedMove { group, to, sender_damaged: true })
    }

    /// Whether every group is in the map, has a leader, and needs no move.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.moves.is_empty()
            && self.groups.iter().all(|group| group.leader != 0)
            && self.map.as_ref().is_none_or(|map| map.group_count() as usize == self.groups.len())
    }
}
