//! The moves that were given up. The planner prefers other targets, and waits before it tries the
//! same one again. Pure.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::{
    admin::v1::{AbandonedMove, PlacementMap},
    raft::v1::CopyReport,
};

use super::plan::FailedTarget;
use crate::{backoff::Backoff, member::NodeId, runtime::Instant};

/// The pause before a target is tried again. It doubles with each failure, up to the longest.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(160));

/// A target's failures are forgotten when it has not been tried for this long.
const REMEMBER_FOR: Duration = Duration::from_secs(600);

#[derive(Debug)]
struct Setback {
    failures: u32,
    retry_at: Instant,
    sender_damaged: bool,
    /// For people.
    text: String,
}

/// By group and target.
#[derive(Debug, Default)]
pub(super) struct Setbacks(BTreeMap<(u32, NodeId), Setback>);

impl Setbacks {
    /// `copy` is the leader's report of the snapshot, if that may be the cause.
    pub fn note(
        &mut self,
        group: u32,
        to: NodeId,
        why: &str,
        copy: Option<&CopyReport>,
        now: Instant,
    ) {
        let before = self.failures(group, to);
        let pause = BACKOFF.doubled(before);
        let text = format!("the move of group {group} to node {to} was given up: {why}");
        let sender_damaged = copy.is_some_and(CopyReport::sender_damaged);
        let setback = Setback { failures: before + 1, retry_at: now + pause, sender_damaged, text };
        self.0.insert((group, to), setback);
    }

    /// Forgets old failures, and those of targets that have got their replica after all.
    pub fn expire(&mut self, map: &PlacementMap, now: Instant) {
        self.0.retain(|(group, to), setback| {
            let Some(placed) = map.group(*group) else { return false };
            let is_tried = placed.moving.is_some_and(|step| step.to == *to);
            placed.replica_on(*to).is_none() && (is_tried || now < setback.retry_at + REMEMBER_FOR)
        });
    }

    pub fn failures(&self, group: u32, to: NodeId) -> u32 {
        self.0.get(&(group, to)).map_or(0, |setback| setback.failures)
    }

    /// A group's failed targets, for the planner.
    pub fn of_group(&self, group: u32, now: Instant) -> BTreeMap<NodeId, FailedTarget> {
        let of_group = self.0.range((group, 0)..=(group, NodeId::MAX));
        let targets = of_group.map(|((_, to), setback)| {
            let obstacle = (now < setback.retry_at).then(|| setback.text.clone());
            (*to, FailedTarget { failures: setback.failures, obstacle })
        });
        targets.collect()
    }

    /// The moves whose pause lasts.
    pub fn abandoned(&self, now: Instant) -> Vec<AbandonedMove> {
        let recent = self.0.iter().filter(|(_, setback)| now < setback.retry_at);
        let moves = recent.map(|(&(group, to), setback)| AbandonedMove {
            group,
            to,
            sender_damaged: setback.sender_damaged,
        });
        moves.collect()
    }

    /// Describes the moves whose pause lasts.
    pub fn recent(&self, now: Instant) -> Vec<String> {
        let recent = self.0.values().filter(|setback| now < setback.retry_at);
        recent.map(|setback| setback.text.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::GetPlacementResponse;

    use super::*;
    use crate::raft::catching_up::{CatchingUp, CopyFailure};

    #[tokio::test(start_paused = true)]
    async fn damage_at_the_sender_is_reported_whatever_the_message_says() {
        let table = [
            (CopyFailure::SenderDamaged, "a wrong checksum", true),
            (CopyFailure::Refused, "the receiver's disk is damaged", false),
        ];
        for (kind, why, expected) in table {
            let transfers = CatchingUp::default();
            let _sending = transfers.begin(4, 100);
            transfers.failed(4, why.to_owned(), kind);
            let now = crate::runtime::now();
            let mut setbacks = Setbacks::default();
            setbacks.note(1, 4, why, transfers.reports(1).first(), now);
            let response = GetPlacementResponse {
                obstacles: setbacks.recent(now),
                abandoned: setbacks.abandoned(now),
                ..GetPlacementResponse::default()
            };
            assert_eq!(response.failed_by_damage(1, 4), expected, "{why}");
            assert!(!response.failed_by_damage(1, 5));
        }
    }
}
