//! A member of the cluster: its id and its addresses.

use std::{collections::BTreeSet, fmt};

use quorate_state_machine::types::GroupId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The id of a node: stable, unique in the cluster, never reused after a disk was lost.
pub type NodeId = u64;

/// A replica on a given node. When a group returns to a node, its replica has a new generation, so that no peer takes
/// it for the earlier one, whose votes it has forgotten (docs/adr/0027).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaId {
    pub group: GroupId,
    /// 0 unless placement has added it, or the replica that it was split from.
    pub generation: u64,
}

impl From<GroupId> for ReplicaId {
    fn from(group: GroupId) -> Self {
        Self { group, generation: 0 }
    }
}

impl ReplicaId {
    /// The name of its directory.
    #[must_use]
    pub fn dir_name(self) -> String {
        match self.generation {
            0 => self.group.to_string(),
            generation => format!("{}-{generation}", self.group),
        }
    }

    /// The inverse of [`Self::dir_name`].
    #[must_use]
    pub fn of_dir(dir: &std::path::Path) -> Option<Self> {
        let name = dir.file_name()?.to_str()?;
        let (group, generation) = name.split_once('-').unwrap_or((name, "0"));
        let id = Self { group: GroupId(group.parse().ok()?), generation: generation.parse().ok()? };
        (id.dir_name() == name).then_some(id)
    }
}

/// How placement has added a replica to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub generation: u64,
    /// It serves no reads until it has its vote.
    pub as_voter: bool,
}

impl Placed {
    /// The generation of any member.
    #[must_use]
    pub fn generation(placed: Option<Self>) -> u64 {
        placed.map_or(0, |placed| placed.generation)
    }
}

/// Where a node is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// `host:port` for peers.
    pub peer: String,
    /// `host:port` for clients.
    pub client: String,
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "peer {} client {}", self.peer, self.client)
    }
}

/// A member in the members list. Builds without support for names read only the addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    #[serde(flatten)]
    pub address: NodeAddress,
    /// How it joined, if it joined by name.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub joined: Option<Joined>,
    /// Zones where leaders should be, the best first. The same for all members of group 0, and only there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders_in: Vec<String>,
    /// The highest id that was promised to a node which may not be a member yet. Like `leaders_in`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved_id: Option<NodeId>,
    /// It was told that it can be stopped, and has not reported back. Only in group 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drained: bool,
    /// Never in group 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placed: Option<Placed>,
    /// Only in group 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub goal: Option<Goal>,
}

/// What the operator wants of a member. It is recorded until all groups comply, or until the
/// placement map has it (docs/adr/0009).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// A voter in every group.
    Vote,
    /// A learner in every group.
    Read,
    /// In no group.
    Leave,
    /// In no group, and this node gets its votes.
    YieldTo(NodeId),
    /// The operator has taken over with calls for single groups, so the cluster leaves it alone.
    Withdrawn,
}

impl Goal {
    #[must_use]
    pub fn is_arrival(self) -> bool {
        matches!(self, Self::Vote | Self::Read)
    }

    #[must_use]
    pub fn is_departure(self) -> bool {
        matches!(self, Self::Leave | Self::YieldTo(_))
    }
}

/// How a node joined by its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// Its name. A later node with the same name replaces this one.
    pub name: String,
    /// Random, chosen by the node for its request: the same request gets the same id.
    pub nonce: Uuid,
    /// The nodes that it replaces. They have to leave all groups.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replaces: BTreeSet<NodeId>,
}

impl From<NodeAddress> for Listed {
    fn from(address: NodeAddress) -> Self {
        Self { address, ..Self::default() }
    }
}

/// Without the brackets of an IPv6 address.
#[must_use]
pub fn host(address: &str) -> String {
    address.trim_start_matches('[').trim_end_matches(']').to_owned()
}

/// The host in `host:port`, as a certificate names it.
#[must_use]
pub fn host_of(address: &str) -> String {
    host(address.rsplit_once(':').map_or(address, |(host, _)| host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goals_keep_their_stored_form() {
        for (goal, stored) in [
            (Goal::Vote, r#""vote""#),
            (Goal::Read, r#""read""#),
            (Goal::Leave, r#""leave""#),
            (Goal::YieldTo(4), r#"{"yield_to":4}"#),
            (Goal::Withdrawn, r#""withdrawn""#),
        ] {
            let listed = Listed { goal: Some(goal), ..Listed::default() };
            let text = format!(r#"{{"peer":"","client":"","goal":{stored}}}"#);
            assert_eq!(serde_json::to_string(&listed).unwrap(), text);
            assert_eq!(serde_json::from_str::<Listed>(&text).unwrap(), listed);
        }
    }

    #[test]
    fn builds_with_and_without_names_read_each_other() {
        let address = NodeAddress { peer: "a:1".to_owned(), client: "a:2".to_owned() };
        let old = serde_json::to_string(&address).unwrap();
        let unnamed = Listed::from(address.clone());
        assert_eq!(serde_json::from_str::<Listed>(&old).unwrap(), unnamed);
        assert_eq!(serde_json::to_string(&unnamed).unwrap(), old);
        let joined =
            Joined { name: "a".to_owned(), nonce: Uuid::from_u128(7), replaces: [3].into() };
        let named = Listed { joined: Some(joined), ..Listed::from(address.clone()) };
        let text = serde_json::to_string(&named).unwrap();
        assert_eq!(serde_json::from_str::<Listed>(&text).unwrap(), named);
        assert_eq!(serde_json::from_str::<NodeAddress>(&text).unwrap(), address);
        let zones = vec!["eu-1".to_owned(), "eu-2".to_owned()];
        for listed in [unnamed, named] {
            let placed = Listed { leaders_in: zones.clone(), ..listed };
            let text = serde_json::to_string(&placed).unwrap();
            assert_eq!(serde_json::from_str::<Listed>(&text).unwrap(), placed);
        }
    }
}
