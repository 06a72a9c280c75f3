//! No record expires before its time, whatever the wall clocks do. The logs of a run keep their records for
//! much longer than it lasts, so nothing may expire at all.

use std::time::Duration;

use quorate_proto::v1::Retention;
use quorate_raft_node::runtime;

use super::Violation;
use crate::{
    cluster, host, rpc,
    workload::{self, KEPT},
    world::CLIENTS,
};

/// Records expired too early.
pub const TOO_EARLY: &str = "gone-too-early";

/// The greatest age of records. Each change of leader may move the groups' clocks by ten minutes, and there
/// are never so many.
const DAY_MS: u64 = 24 * 3_600_000;

/// For one attempt, and between two.
const ATTEMPT: Duration = Duration::from_millis(600);
const PAUSE: Duration = Duration::from_millis(200);

/// Sets the limits of the logs as soon as all nodes support retention.
pub fn limit(groups: u32) {
    for group in 0..groups {
        let [log, ..] = workload::logs_of(group);
        let nodes = cluster::in_service();
        host::spawn(CLIENTS, async move {
            let limits = Retention { max_age_ms: Some(DAY_MS), ..Retention::default() };
            for node in nodes.into_iter().cycle() {
                let done = rpc::set_retention(node, log.clone(), limits, ATTEMPT).await;
                if done.is_ok() || workload::stopped() {
                    return;
                }
                runtime::sleep(PAUSE).await;
            }
        });
    }
}

/// Checks whether anything has expired.
pub fn look(found: &mut Vec<Violation>) {
    for id in cluster::in_service() {
        let groups = cluster::node(id).into_iter().flat_map(|node| node.groups());
        for group in groups {
            // A replica that can't be read is a violation of its own.
            let Ok(logs) = group.view().and_then(|view| view.list(KEPT, None, 100)) else {
                continue;
            };
            for log in logs.iter().filter(|log| log.start_offset.0 > 0) {
                let what = format!("n{id}: {} begins at {}", log.name, log.start_offset);
                found.push(Violation::new(TOO_EARLY, what));
            }
        }
    }
}
