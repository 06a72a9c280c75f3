//! What workers move from one log to another arrives once and in order, even if workers stall, and no worker
//! loses its claim before its lease is over.

use quorate_proto::v1::RecordBatch;
use quorate_raft_node::raft::group::Group;

use super::Violation;
use crate::{
    cluster,
    schedule::MAX_DRIFT_PPM,
    workload::pipes::{self, LEASE_MS},
};

/// A record was moved twice, or not at all.
pub const NOT_ONCE: &str = "not-piped-once";
/// Results of a worker were appended although it knew that another one had taken over.
pub const LOST: &str = "lost-claim-acknowledged";
/// A worker was replaced before its lease was over.
pub const CUT_SHORT: &str = "lease-cut-short";

const MILLION: u64 = 1_000_000;

/// Checks the logs that workers have written, and the answers that they got.
pub fn look(groups: u32, found: &mut Vec<Violation>) {
    let granted = pipes::granted();
    for group in 0..groups {
        let mut claims: Vec<_> = granted.iter().filter(|claim| claim.group == group).collect();
        claims.sort_by_key(|claim| claim.claim);
        for pair in claims.windows(2) {
            let (before, after) = (pair[0], pair[1]);
            // The lease began when the claim took effect, or later. It runs on the leaders' clocks, which drift,
            // and which are read in whole milliseconds.
            let end = before.at.0 + LEASE_MS * MILLION / (MILLION + MAX_DRIFT_PPM as u64) - 1;
            if before.claim + 1 == after.claim && after.at.1 < end {
                let what = format!("group {group}: {before:?}, then {after:?}");
                found.push(Violation::new(CUT_SHORT, what));
            }
        }
        for moved in pipes::moved().iter().filter(|moved| moved.group == group) {
            let newer =
                claims.iter().find(|claim| claim.claim > moved.claim && claim.at.1 < moved.asked);
            if let Some(newer) = newer {
                let what = format!("group {group}: {moved:?} after {newer:?}");
                found.push(Violation::new(LOST, what));
            }
        }
        let replica = cluster::in_service().into_iter().find_map(|id| {
            cluster::group(
                id,
                cluster::node(id)?.logs.context.replicas.layout().group_of(&pipes::output(group)),
            )
        });
        if let Some((value, place)) = replica.and_then(|of| misplaced(&of, &pipes::output(group))) {
            let what = format!("group {group}: record {value} is at place {place}");
            found.push(Violation::new(NOT_ONCE, what));
        }
    }
}

/// The first result that is not at the offset of its input, and its offset.
#[must_use]
pub fn misplaced(replica: &Group, output: &str) -> Option<(String, u64)> {
    // A replica that can't be read is a violation of its own.
    let view = replica.view().ok()?;
    let name = quorate_state_machine::types::LogName::new(output);
    let log = view.log(&name.expect("a plain name")).ok()??;
    let batches = view.batches(log.incarnation, log.start_offset, log.next_offset, usize::MAX);
    let batches = batches.unwrap_or_default();
    let decoded = batches.iter().flat_map(|batch| {
        let decoded: RecordBatch =
            prost::Message::decode(batch.plain().unwrap_or_default()).unwrap_or_default();
        decoded.records
    });
    let values = decoded.map(|record| String::from_utf8_lossy(&record.value).into_owned());
    values.zip(0_u64..).find(|(value, place)| *value != place.to_string())
}
