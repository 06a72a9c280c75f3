//! The space of replicas that have just left a node.
//!
//! Groups share files, so the node has to copy what remains before its disk usage falls. Without this credit, a disk
//! above its limit would lose one replica after another meanwhile, and balancing would bring them back.

use std::{collections::BTreeMap, time::Duration};

use super::plan::Node;
use crate::{member::NodeId, runtime::Instant};

/// How long after a node's last departure the credit lasts.
const CREDIT_FOR: Duration = Duration::from_secs(600);

/// For each node: the time of its last departure, and the bytes that it should use afterwards.
#[derive(Debug, Default)]
pub(super) struct Freeing(BTreeMap<NodeId, (Instant, u64)>);

impl Freeing {
    /// Sets [`Node::freeing_bytes`]. `departures`: the nodes that have lost a replica in this round, with its size.
    pub fn credit(
        &mut self,
        nodes: &mut BTreeMap<NodeId, Node>,
        departures: &[(NodeId, u64)],
        now: Instant,
    ) {
        self.0.retain(|_, (since, _)| now < *since + CREDIT_FOR);
        for (id, node) in nodes.iter_mut().filter(|(_, node)| node.total_bytes > 0) {
            for (_, bytes) in departures.iter().filter(|(from, _)| from == id) {
                let before = self.0.get(id).map_or(u64::MAX, |(_, expected)| *expected);
                self.0.insert(*id, (now, node.used_bytes.min(before).saturating_sub(*bytes)));
            }
            // A node that refuses appends can't wait.
            let credit = self.0.get(id).filter(|_| !node.is_full);
            node.freeing_bytes =
                credit.map_or(0, |(_, expected)| node.used_bytes.saturating_sub(*expected));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::plan::{Cluster, Group},
        *,
    };

    #[test]
    fn a_disk_gets_time_to_free_the_space_of_a_replica() {
        let (mut freeing, start) = (Freeing::default(), crate::runtime::now());
        // The moves off node 1, which may use 800 bytes. Its only group could go to node 4.
        let mut moves = |second, used_bytes, is_full, departures: &[_]| {
            let mut nodes: BTreeMap<_, _> = (2..=4).map(|id| (id, Node::default())).collect();
            nodes.insert(
                1,
                Node {
                    used_bytes,
                    is_full,
                    total_bytes: 1000,
                    max_disk_percent: 80,
                    ..Node::default()
                },
            );
            freeing.credit(&mut nodes, departures, start + Duration::from_secs(second));
            let group = Group {
                id: 1,
                voters: vec![1, 2, 3],
                leader: Some(2),
                bytes: 50,
                ..Group::default()
            };
            Cluster::new(3, nodes, vec![group])
                .plan(|_| None)
                .iter()
                .filter(|step| step.started)
                .count()
        };
        assert_eq!(moves(0, 880, false, &[(1, 50)]), 1, "one replica is not enough");
        assert_eq!(moves(10, 910, false, &[(1, 50)]), 0, "two are");
        assert_eq!(moves(20, 950, false, &[]), 0, "copying raises the usage");
        assert_eq!(moves(30, 990, true, &[]), 1, "the disk is full");
        assert_eq!(moves(609, 850, false, &[]), 0, "the credit lasts");
        assert_eq!(moves(610, 850, false, &[]), 1, "the space was not freed");
    }
}
