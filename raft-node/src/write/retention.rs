//! Looks after the retention of a group's logs (`quorate_state_machine::retention`).
//!
//! The replicated state lists the logs that are due, the most urgent first, so nothing is searched. The
//! leader proposes that they are looked at; what goes is decided in apply.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    clock::GRANT_MS,
    command::Command,
    level::Level,
    outcome::Accepted,
    planted,
    types::{GroupId, Incarnation, LogName, Term, TimestampMs},
    view::ViewError,
};

use super::{admission::Admission, proposer::Proposer};
use crate::{
    clock::{BootInstant, Clock},
    observe::{Metrics, metrics::Name},
    raft::group::{Group, Role},
    runtime,
};

/// Between two looks at the list.
const EVERY: Duration = Duration::from_secs(1);

/// Logs that are looked at in one round. The next round follows at once if there are more.
const ROUND: usize = 1000;

/// Of these, so many are on their way at a time. Appends that come meanwhile wait for them.
const AT_A_TIME: usize = 32;

/// How far the group's clock can have advanced. It follows the wall clock, but never runs much faster than
/// time passes. If the wall clock is ahead, a log is not due although it seems to be, and would be proposed
/// again and again.
struct Pace {
    term: Term,
    /// The group's clock when it moved last, as far as this node has seen.
    clock: TimestampMs,
    since: BootInstant,
    /// It has moved in this term. The first entry of a leader may move it further.
    moved: bool,
}

impl Pace {
    fn new(term: Term, clock: TimestampMs, now: BootInstant) -> Self {
        Self { term, clock, since: now, moved: false }
    }

    /// The time up to which logs may be due.
    fn until(
        &mut self,
        (term, clock): (Term, TimestampMs),
        now: BootInstant,
        wall_ms: u64,
    ) -> TimestampMs {
        if term != self.term {
            *self = Self::new(term, clock, now);
        } else if clock != self.clock {
            *self = Self { clock, since: now, moved: true, ..*self };
        }
        if planted::is("age_by_wall_clock") {
            return TimestampMs(wall_ms);
        }
        let passed_ms = now.since(self.since).as_millis() as u64;
        let grant_ms = if self.moved { 0 } else { GRANT_MS };
        let most = clock.0.saturating_add(passed_ms + passed_ms / 10).saturating_add(grant_ms);
        TimestampMs(wall_ms.min(most))
    }
}

/// Looks after the group until its core stops.
pub async fn run(
    group: Group,
    proposer: Proposer,
    admission: Admission,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
) {
    let mut pace = Pace::new(group.term(), TimestampMs(0), clock.boot());
    while group.vitals().stopped.is_none() {
        let leads = group.role() == Role::Leader && group.state().level() >= Level::RETENTION;
        let due = match leads {
            true => due(&group, &mut pace, &*clock).await,
            false => Ok(Vec::new()),
        };
        let due = due.unwrap_or_else(|error| {
            tracing::error!(group = group.id.0, %error, "can't read which logs are due");
            Vec::new()
        });
        let more = due.len() == ROUND;
        let mut done = !due.is_empty();
        for some in due.chunks(AT_A_TIME) {
            done = done && carry_out(group.id, some, &proposer, &admission, &metrics).await;
        }
        if !(more && done) {
            runtime::next_beat(EVERY).await;
        }
    }
}

/// Has the group look at these logs. Returns whether it has looked at all of them.
async fn carry_out(
    group: GroupId,
    logs: &[(LogName, Incarnation)],
    proposer: &Proposer,
    admission: &Admission,
    metrics: &Metrics,
) -> bool {
    let mut answers = Vec::with_capacity(logs.len());
    for (name, incarnation) in logs {
        let command = Command::Retain { name: name.clone(), incarnation: *incarnation };
        // Clients go first: without room, the logs are looked at later.
        let Ok(permit) = admission.admit(command.encoded_len()) else { break };
        answers.push(proposer.submit(command, permit));
    }
    let mut done = answers.len() == logs.len();
    for answer in answers {
        // A lost leadership: the next leader finds the same logs.
        let accepted = answer.await.ok().and_then(|answer| answer.ok()?.result.ok());
        done &= accepted.is_some();
        if let Some(Accepted::Retained { records, bytes, .. }) = accepted {
            metrics.add(Name::RetentionRecords, group, records);
            metrics.add(Name::RetentionBytes, group, bytes);
        }
    }
    done
}

async fn due(
    group: &Group,
    pace: &mut Pace,
    clock: &dyn Clock,
) -> Result<Vec<(LogName, Incarnation)>, ViewError> {
    let view = group.view()?;
    let Some(now) = view.clock() else { return Ok(Vec::new()) };
    let until = pace.until((group.term(), now), clock.boot(), clock.wall_ms());
    let due = runtime::blocking(move || view.due(until, ROUND)).await?;
    Ok(due.into_iter().map(|(_, name, incarnation)| (name, incarnation)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;

    #[test]
    fn a_wall_clock_that_is_ahead_makes_nothing_due() {
        let clock = ManualClock::default();
        let year = 365 * 86_400_000;
        let at = |term, ms| (Term(term), TimestampMs(ms));
        let mut pace = Pace::new(Term(1), TimestampMs(1000), clock.boot());
        assert_eq!(pace.until(at(1, 1000), clock.boot(), 1500).0, 1500);
        assert_eq!(pace.until(at(1, 1000), clock.boot(), year).0, 1000 + GRANT_MS);
        assert_eq!(
            pace.until(at(1, 2000), clock.boot(), year).0,
            2000,
            "it has moved in this term"
        );
        clock.advance(Duration::from_secs(100));
        assert_eq!(pace.until(at(1, 2000), clock.boot(), year).0, 112_000);
        assert_eq!(pace.until(at(1, 2000), clock.boot(), 90_000).0, 90_000);
        assert_eq!(pace.until(at(2, 2000), clock.boot(), year).0, 2000 + GRANT_MS);
    }
}
