//! The victims of a fault, by their roles.

use quorate_jepsen_core::ids::Node;
use serde::{Deserialize, Serialize};

use crate::world::topology::Service;

/// The nodes that a fault hits. They are resolved when it starts, as only then the leader is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// The node that leads when the fault starts.
    Leader,
    /// The follower with this number, from 0, modulo the number of followers.
    Follower(usize),
    /// As many followers as can fail without stopping the cluster, starting with this one.
    Minority(usize),
    /// The leader, and as many followers as make a majority with it.
    Majority,
    /// All nodes in the leader's zone.
    Zone,
    /// All nodes of the site.
    All,
    /// The machine of a service with this number, modulo the number of its machines.
    Service(Service, usize),
}

impl Target {
    /// The nodes that it hits under this leader.
    #[must_use]
    pub fn resolve(self, nodes: &[Node], leader: Node) -> Vec<Node> {
        let followers: Vec<_> = nodes.iter().copied().filter(|node| *node != leader).collect();
        match self {
            Self::Leader => vec![leader],
            Self::Follower(number) => {
                followers.get(number % followers.len().max(1)).copied().into_iter().collect()
            }
            Self::Minority(first) => {
                let count = ((nodes.len() - 1) / 2).max(1).min(followers.len());
                (0..count).map(|n| followers[(first + n) % followers.len()]).collect()
            }
            Self::Majority => [&[leader], &followers[..nodes.len() / 2]].concat(),
            Self::Zone | Self::All => nodes.to_vec(),
            Self::Service(..) => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u64) -> Vec<Node> {
        (1..=count).map(Node).collect()
    }

    #[test]
    fn targets_resolve_to_nodes() {
        let all = nodes(5);
        assert_eq!(Target::Leader.resolve(&all, Node(3)), [Node(3)]);
        assert_eq!(Target::Follower(2).resolve(&all, Node(3)), [Node(4)]);
        assert_eq!(Target::Minority(3).resolve(&all, Node(3)), [Node(5), Node(1)]);
        assert_eq!(Target::Majority.resolve(&all, Node(3)), [Node(3), Node(1), Node(2)]);
        assert_eq!(Target::All.resolve(&all, Node(3)), all);
    }
}
