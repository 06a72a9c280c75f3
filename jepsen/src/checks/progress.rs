//! A group with a healthy majority makes progress, and has one leader in each term.
//!
//! The probe is a digest marker. It is committed and applied like an append, but needs no log, so it
//! also works in group 0 and at a mirror.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use quorate_jepsen_core::ids::Node;
use quorate_proto::v1::Role;
use tokio::time::{Instant, timeout};

use super::outage::{LIMIT, Outage};
use crate::{
    finding::Finding,
    verdict::results::TWO_LEADERS,
    world::cluster::{Cluster, View},
};

const ANSWER: Duration = Duration::from_secs(2);

/// The groups of one site.
#[derive(Debug, Default)]
pub(super) struct Progress {
    groups: BTreeMap<u32, Group>,
}

#[derive(Debug, Default)]
struct Group {
    outage: Outage,
    stalled_leader: Outage,
    /// By term.
    leaders: BTreeMap<u64, Node>,
}

/// The groups that don't commit an entry now.
pub(super) async fn stuck_groups(site: &Cluster, view: &View) -> Vec<u32> {
    let probes = (0..view.groups()).map(|group| async move {
        let commit = async { site.api(view.leader(group)?.node)?.mark_digest(group).await };
        let has_committed = matches!(timeout(ANSWER, commit).await, Ok(Ok(_)));
        (!has_committed).then_some(group)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

impl Progress {
    pub(super) fn observe(&mut self, site: &Cluster, view: &View, stuck: &[u32]) -> Vec<Finding> {
        let mut findings = Vec::new();
        for number in 0..view.groups() {
            let group = self.groups.entry(number).or_default();
            let is_failing = stuck.contains(&number) && site.has_healthy_majority(view, number);
            if group.outage.observe(is_failing, Instant::now()) {
                let leader = match view.leader(number) {
                    Ok(leader) => format!("n{} leads it", leader.node),
                    Err(why) => why.to_string(),
                };
                let what = format!(
                    "group {number} has a healthy majority, but has committed nothing for {LIMIT:?}; {leader}"
                );
                findings.push(Finding { name: "no-progress", what });
            }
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
