//! A group has one leader in each term, and does not keep one whose disk hangs.

use std::collections::BTreeMap;

use quorate_jepsen_core::ids::Node;
use quorate_proto::v1::Role;
use tokio::time::Instant;

use super::outage::{LIMIT, Outage};
use crate::{
    finding::Finding,
    verdict::results::TWO_LEADERS,
    world::cluster::{Cluster, View},
};

/// The groups of one site.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    groups: BTreeMap<u32, Group>,
}

#[derive(Debug, Default)]
struct Group {
    stalled_leader: Outage,
    /// By term.
    leaders: BTreeMap<u64, Node>,
}

impl Leaders {
    pub(super) fn observe(&mut self, site: &Cluster, view: &View) -> Vec<Finding> {
        let mut findings = Vec::new();
        for number in 0..view.groups() {
            let group = self.groups.entry(number).or_default();
            // Its followers commit without its disk, but only until its memory is full.
            let stalled = view.leader(number).ok().filter(|leader| is_stalled(view, leader.node));
            let could_move = stalled.is_some() && site.has_healthy_majority(view, number);
            if group.stalled_leader.observe(could_move, Instant::now()) {
                let what = format!("a node whose disk hangs has led group {number} for {LIMIT:?}");
                findings.push(Finding { name: "stalled-leader", what });
            }
            for (node, replica) in view.replicas(number) {
                if replica.role() == Role::Leader
                    && let Some(other) = group.leaders.insert(replica.term, node)
                    && other != node
                {
                    let what =
                        format!("n{other} and n{node} led term {} of group {number}", replica.term);
                    findings.push(Finding { name: TWO_LEADERS, what });
                }
            }
        }
        findings
    }
}

fn is_stalled(view: &View, node: Node) -> bool {
    let status = &view.statuses[&node];
    status
        .alarms
        .iter()
        .any(|alarm| alarm.name == "disk_stalled" && alarm.node_id == status.node_id)
}
