//! Which nodes have a group.

use futures::future::join_all;
use quorate_client::{Client, ErrorKind};
use quorate_proto::groups::joined;

use crate::commands::nodes::{self, Node, NodeAnswer};

/// The replicas of one group, according to the nodes' status.
pub struct Replicas {
    /// The nodes that should have a complete replica.
    pub members: Vec<u64>,
    /// Those that have answered.
    pub up: Vec<Node>,
    /// The node to which a replica is being copied.
    pub arriving: Option<u64>,
    /// It has no leader, and too few nodes to elect one.
    pub is_lost: bool,
    /// A node is up, and doesn't serve its replica yet, as right after a split or a move.
    pub is_starting: bool,
    /// The number of its logs.
    pub logs: u64,
}

impl Replicas {
    pub fn of(client: &Client, answers: &[NodeAnswer], number: u32) -> Self {
        let mut groups = joined(nodes::answered(answers)).into_iter();
        let group = groups.find(|group| group.number == number).unwrap_or_default();
        let arriving = group.arriving().filter(|node| !group.voters.contains(node));
        let members: Vec<u64> = group.members().filter(|node| Some(*node) != arriving).collect();
        let mut up = nodes::answering(client, answers);
        up.retain(|node| members.contains(&node.id));
        let voters_up = up.iter().filter(|node| group.voters.contains(&node.id)).count();
        Self {
            is_lost: group.leader.is_none()
                && voters_up < group.voters.len()
                && voters_up <= group.voters.len() / 2,
            is_starting: members.is_empty()
                || up.iter().any(|node| !group.reports.contains_key(&node.id)),
            logs: group.reports.values().map(|report| report.logs).max().unwrap_or(0),
            members,
            up,
            arriving,
        }
    }
}

/// Whether any node knows of this group. Right after a split, no status lists the new group, but a node refuses a
/// marker for it as `NOT_LEADER` instead of `INVALID`.
pub async fn exists(client: &Client, answers: &[NodeAnswer], group: u32) -> bool {
    let nodes = nodes::answering(client, answers);
    let marks = join_all(nodes.iter().map(|node| node.admin.mark_digest(group))).await;
    marks
        .into_iter()
        .any(|mark| mark.err().is_none_or(|error| error.kind() == ErrorKind::NotLeader))
}
