//! The moves that were given up. The planner prefers other targets, and waits before it tries the
//! same one again. Pure.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::admin::v1::PlacementMap;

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
    /// For people.
    text: String,
}

/// By group and target.
#[derive(Debug, Default)]
pub(super) struct Setbacks(BTreeMap<(u32, NodeId), Setback>);

impl Setbacks {
    pub fn note(&mut self, group: u32, to: NodeId, why: &str, now: Instant) {
        let before = self.failures(group, to);
        let pause = BACKOFF.doubled(before);
        let text = format!("the move of group {group} to node {to} was given up: {why}");
        self.0.insert((group, to), Setback { failures: before + 1, retry_at: now + pause, text });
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

    /// Describes the moves whose pause lasts.
    pub fn recent(&self, now: Instant) -> Vec<String> {
        let recent = self.0.values().filter(|setback| now < setback.retry_at);
        recent.map(|setback| setback.text.clone()).collect()
    }
}
