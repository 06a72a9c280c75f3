//! Replicas with equal applied indexes have equal state, at every moment of a run and across restarts
//! (G2, G9; state machine safety, Raft paper 5.4.3). This records the digests, and the history's checker
//! compares them.

use std::collections::BTreeMap;

use quorate_jepsen_core::{history::Event, ids::Node, op::ReplicaDigest};

use super::Violation;
use crate::{cluster, record, world::HostId};

/// A replica's state can't be read.
pub const UNREADABLE: &str = "replica-unreadable";

/// Follows the digests of all replicas.
#[derive(Debug, Default)]
pub struct Agreement {
    /// The last applied index of each replica.
    last: BTreeMap<(HostId, u32), u64>,
}

impl Agreement {
    /// Records the digest of each replica that has applied something since the last tick.
    pub fn look(&mut self, found: &mut Vec<Violation>) {
        for id in cluster::in_service() {
            let Some(node) = cluster::node(id) else { continue };
            for group in &node.groups() {
                let number = cluster::group_number(id, group.id);
                let applied = group.watch_applied().borrow().index.0;
                if self.last.insert((id, number), applied) == Some(applied) {
                    continue;
                }
                match group.view() {
                    Ok(view) => record::event(Event::Digest(ReplicaDigest {
                        node: Node(id),
                        group: number,
                        log_index: view.applied().map_or(0, |point| point.index.0),
                        digest: format!("{:?}", view.digest()),
                    })),
                    Err(why) => {
                        let what = format!("n{id} can't be read: {why}");
                        found.push(Violation::new(UNREADABLE, what));
                    }
                }
            }
        }
    }
}
