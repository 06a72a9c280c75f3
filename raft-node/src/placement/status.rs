//! What a round of the controller reports to operators.

use quorate_proto::admin::v1::{GetPlacementResponse, GroupLoad, NodeLoad, PlacementMap};

use super::{Placement, Survey, silences::Silences, steps};
use crate::{membership::change::Members, runtime::Instant};

/// The result of a round.
pub(crate) struct Status {
    pub began: Instant,
    pub response: GetPlacementResponse,
    /// The obstacles that may need an operator, unlike a move that waits for its turn.
    pub blocked: Vec<String>,
}

impl Placement {
    /// On the leader of group 0: a sentence about what placement can't do, for an alarm.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let status = self.status.lock();
        let (first, others) = status.as_ref()?.blocked.split_first()?;
        Some(match others.len() {
            0 => format!("Placement is blocked: {first}."),
            more => format!("Placement is blocked: {first} (and {more} more)."),
        })
    }
}

pub(super) fn node_loads(members: &Members, survey: &Survey, silences: &Silences) -> Vec<NodeLoad> {
    let loads = members.nodes.iter().map(|(id, member)| {
        let report = survey.nodes.get(id).cloned().unwrap_or_default();
        NodeLoad {
            node_id: *id,
            silent_ms: silences.of(*id).map(|silence| silence.as_millis() as u64),
            drained: report.drained || member.drained,
            disk_used_bytes: report.disk_used_bytes,
            disk_total_bytes: report.disk_total_bytes,
        }
    });
    loads.collect()
}

/// `count` includes group 0, and the children of splits that the map lacks.
pub(super) fn group_loads(count: u32, map: &PlacementMap, survey: &Survey) -> Vec<GroupLoad> {
    let loads = (0..count).map(|group| {
        let led = survey.groups.get(&group);
        let reported = || led.map(|(_, report)| steps::settled(report));
        let placed = map.group(group).cloned().or_else(reported).unwrap_or_default();
        GroupLoad {
            group,
            leader: led.map_or(0, |(leader, _)| *leader),
            bytes: led.map_or(0, |(_, report)| report.bytes),
            voters: placed.voters().collect(),
        }
    });
    loads.collect()
}
