//! Decides which running moves are stuck, and which of those are given up. Pure.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::admin::v1::{Move, MoveStatus};

use super::{Survey, setbacks::Setbacks};
use crate::runtime::Instant;

/// A move without progress gives way to a repair after this long.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// A move without progress is given up after this long. A restart of its target is shorter, and
/// the copy resumes after it.
pub(super) const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// Verifying and installing a snapshot shows no progress, so a move without a known obstacle gets
/// the time to read its group at this rate.
const SLOWEST_READ_BYTES_PER_S: u64 = 20 << 20;

/// A move is given up after this many snapshots that were refused, or that arrived too late.
const MAX_ATTEMPTS: u32 = 3;

/// What a survey shows of a move.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    has_leader: bool,
    members_index: u64,
    copied_bytes: u64,
    /// The last entry that the new replica has.
    matched_index: u64,
    commit_index: u64,
    /// As the group's leader counts them.
    refusals: u32,
}

impl Sample {
    fn of(status: &MoveStatus, step: Move, survey: &Survey) -> Self {
        let Some((_, report)) = survey.groups.get(&status.group) else { return Self::default() };
        let new = report.replicas.iter().find(|replica| replica.node_id == step.to);
        Self {
            has_leader: true,
            members_index: report.members_index,
            copied_bytes: status.copied_bytes,
            matched_index: new.map_or(0, |replica| replica.matched_index),
            commit_index: report.commit_index,
            refusals: survey.copy(status.group, step.to).map_or(0, |copy| copy.refusals),
        }
    }
}

/// The history of one move.
#[derive(Debug)]
struct Watched {
    step: Move,
    /// The last sample in which the group had a leader.
    last: Sample,
    /// The fewest entries that the new replica has lacked since its last snapshot.
    least_lag: u64,
    advanced: Instant,
    /// Since when every round has found an obstacle.
    obstructed: Option<Instant>,
    first_refusal: Option<Instant>,
    /// Snapshots that were followed by another one, and the index of the last.
    late_snapshots: u32,
    late_index: u64,
    /// Why the move is stuck.
    stuck: Option<String>,
    /// Why the move has to be given up.
    failure: Option<String>,
}

impl Watched {
    fn new(step: Move, sample: Sample, now: Instant) -> Self {
        Self {
            step,
            last: sample,
            least_lag: u64::MAX,
            advanced: now,
            obstructed: None,
            first_refusal: None,
            late_snapshots: 0,
            late_index: 0,
            stuck: None,
            failure: None,
        }
    }

    /// Compares a sample with the last one. Returns whether the target keeps refusing the copy.
    fn advance(&mut self, sample: Sample, now: Instant) -> bool {
        let last = std::mem::replace(&mut self.last, sample);
        let has_copied = sample.copied_bytes != last.copied_bytes;
        // Under load, a replica's log grows even while its move is blocked. So the lag counts.
        let lag = sample.commit_index.saturating_sub(sample.matched_index);
        if has_copied || sample.members_index != last.members_index || lag < self.least_lag {
            self.least_lag = lag;
            self.advanced = now;
        }
        if has_copied && sample.copied_bytes > 0 && last.matched_index > self.late_index {
            self.late_snapshots += 1;
            self.late_index = last.matched_index;
        }
        if sample.refusals <= last.refusals {
            return false;
        }
        let first = *self.first_refusal.get_or_insert(now);
        sample.refusals >= MAX_ATTEMPTS && now >= first + STUCK_AFTER
    }

    /// Judges the move, and describes its `obstacle` if it is stuck without one. Without a lasting
    /// obstacle, it may show no progress for an additional `allowance`.
    fn observe(
        &mut self,
        sample: Sample,
        obstacle: &mut String,
        allowance: Duration,
        now: Instant,
    ) {
        self.obstructed = (!obstacle.is_empty()).then(|| self.obstructed.unwrap_or(now));
        let obstructed = self.obstructed.map_or(Duration::ZERO, |since| now.duration_since(since));
        if !sample.has_leader {
            // Another target would not help, and the next leader gets the full time.
            self.advanced = now;
            self.stuck = (obstructed >= STUCK_AFTER).then(|| obstacle.clone());
            return;
        }
        let is_refused = self.advance(sample, now);
        let idle = now.duration_since(self.advanced);
        let stalled = idle.saturating_sub(allowance).max(idle.min(obstructed));
        let is_outrun = self.late_snapshots >= MAX_ATTEMPTS;
        let is_stuck = stalled >= STUCK_AFTER;
        if is_outrun {
            *obstacle = format!("the group is written faster than node {} copies it", self.step.to);
        } else if is_stuck && obstacle.is_empty() {
            *obstacle = format!("it has made no progress for {} s", idle.as_secs());
        }
        self.stuck = is_stuck.then(|| obstacle.clone());
        if is_refused || is_outrun || stalled >= GIVE_UP_AFTER {
            self.failure = Some(obstacle.clone());
        }
    }
}

/// The running moves, by group.
#[derive(Debug, Default)]
pub(super) struct Progress(BTreeMap<u32, Watched>);

impl Progress {
    /// Notes the state of all `running` moves at the end of a round.
    pub fn observe(
        &mut self,
        running: &mut [MoveStatus],
        survey: &Survey,
        setbacks: &Setbacks,
        now: Instant,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for status in running {
            let Some(step) = status.moving else { continue };
            let sample = Sample::of(status, step, survey);
            let known = before.remove(&status.group).filter(|watched| watched.step == step);
            let mut watched = known.unwrap_or_else(|| Watched::new(step, sample, now));
            // Each attempt gets longer, so that a copy to a very slow disk ends eventually.
            let attempt = setbacks.failures(status.group, step.to) + 1;
            let reading = Duration::from_secs(status.total_bytes / SLOWEST_READ_BYTES_PER_S);
            watched.observe(sample, &mut status.obstacle, (STUCK_AFTER + reading) * attempt, now);
            self.0.insert(status.group, watched);
        }
    }

    fn watched(&self, group: u32, step: Move) -> Option<&Watched> {
        self.0.get(&group).filter(|watched| watched.step == step)
    }

    /// Why a move is stuck, if it is.
    pub fn stuck(&self, group: u32, step: Move) -> Option<&str> {
        self.watched(group, step)?.stuck.as_deref()
    }

    /// Why a move has to be given up.
    pub fn failure(&self, group: u32, step: Move) -> Option<String> {
        self.watched(group, step)?.failure.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second in which a move is given up, and why. It has an allowance of 100 s.
    fn end(obstacle: &str, at: impl Fn(u64, &mut Sample)) -> Option<(u64, String)> {
        let start = crate::runtime::now();
        let mut sample = Sample { has_leader: true, ..Sample::default() };
        let mut watched = Watched::new(Move { to: 4, ..Move::default() }, sample, start);
        (0..1000).find_map(|second| {
            at(second, &mut sample);
            let now = start + Duration::from_secs(second);
            watched.observe(sample, &mut obstacle.to_owned(), Duration::from_secs(100), now);
            Some((second, watched.failure.clone()?))
        })
    }

    #[test]
    fn a_move_continues_while_it_copies_catches_up_or_waits_for_a_leader() {
        assert_eq!(end("", |second, sample| sample.copied_bytes = second / 60), None);
        assert_eq!(end("no leader", |_, sample| sample.has_leader = false), None);
        let catching_up = end("lagging", |second, sample| {
            sample.commit_index = 1000 + second;
            sample.matched_index = 2 * second;
        });
        assert_eq!(catching_up, None);
    }

    #[test]
    fn a_move_without_progress_is_given_up_even_if_its_group_is_busy() {
        let busy = |second: u64, sample: &mut Sample| {
            sample.commit_index = second;
            sample.matched_index = second;
        };
        assert_eq!(end("drained", busy), Some((30, "drained".to_owned())));
        assert_eq!(end("", busy), Some((130, "it has made no progress for 130 s".to_owned())));
    }

    #[test]
    fn copying_the_group_again_and_again_is_no_progress() {
        let refused = end("damaged", |second, sample| {
            sample.copied_bytes = second % 20;
            sample.refusals = second as u32 / 20;
        });
        assert_eq!(refused, Some((60, "damaged".to_owned())));
        let late = end("", |second, sample| {
            sample.copied_bytes = second % 20;
            sample.matched_index = second / 20;
        });
        let why = "the group is written faster than node 4 copies it";
        assert_eq!(late, Some((61, why.to_owned())));
    }
}
