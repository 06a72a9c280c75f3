//! Enforces the retention of a group's logs (`quorate_state_machine::retention`).
//!
//! The replicated state lists the logs that are due, the most urgent first, so nothing is searched.
//! The leader proposes a check of them; apply decides what expires.
//!
//! Appends wait for whatever is applied before them. So the logs that are due are spread over the
//! second until the next scan of the list, a few to an entry, and the leader reads beforehand what
//! apply will need from its disk.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use quorate_state_machine::{
    clock::GRANT_MS,
    command::{Command, Retain},
    level::FormatLevel,
    outcome::Accepted,
    planted,
    types::{Incarnation, LogName, Term, TimestampMs},
    view::ViewError,
};
use tokio::sync::oneshot;

use super::{
    admission::Admission,
    proposer::{Answer, Proposer},
};
use crate::{
    clock::{BootInstant, Clock},
    observe::{Metrics, metrics::Name},
    raft::group::{Group, Role},
    runtime,
};

/// Time between scans of the list.
const EVERY: Duration = Duration::from_secs(1);

/// Time between portions of the list.
const STEP: Duration = Duration::from_millis(10);

/// Portions that a list is divided into. They fit into [`EVERY`] with some time to spare.
const STEPS: usize = 80;

/// The fewest logs in a portion, because on an idle group each portion costs an entry.
const SMALLEST_PORTION: usize = 4;

/// Logs that are taken from the list at a time. If there are more, the next page follows at once.
const PAGE: usize = STEPS * 256;

/// Maximum logs that are proposed and not yet answered. Portions don't wait for each other, so that
/// slow commits don't make records stay longer.
const ON_THEIR_WAY: usize = 512;

const _: () = assert!(PAGE / STEPS <= ON_THEIR_WAY, "a portion can be on its way");
const _: () = assert!(STEP.as_millis() * (STEPS as u128) < EVERY.as_millis());

/// A row of the list.
type Due = (TimestampMs, LogName, Incarnation);

/// How far the group's clock can have advanced. It follows the wall clock, but never runs much faster than
/// time passes. If the wall clock is ahead, a log is not due although it seems to be, and would be proposed
/// again and again.
pub(super) struct Pace {
    term: Term,
    /// The group's clock when it moved last, as far as this node has seen.
    clock: TimestampMs,
    since: BootInstant,
    /// It has moved in this term. The first entry of a leader may move it further.
    moved: bool,
}

impl Pace {
    pub(super) fn new(term: Term, clock: TimestampMs, now: BootInstant) -> Self {
        Self { term, clock, since: now, moved: false }
    }

    /// The time up to which logs may be due.
    pub(super) fn until(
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

/// Enforces the group's retention until its core stops.
pub async fn run(
    group: Group,
    proposer: Proposer,
    admission: Admission,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
) {
    let mut pace = Pace::new(group.term(), TimestampMs(0), clock.boot());
    // Busy logs are due again at once, and are listed before all others. So each pass goes to the end of the list.
    let mut after = None;
    while group.vitals().stopped.is_none() {
        let leads = group.role() == Role::Leader && group.state().level() >= FormatLevel::RETENTION;
        let due = match leads {
            true => due(&group, after, &mut pace, &*clock).await,
            false => Ok(Vec::new()),
        };
        let due = due.unwrap_or_else(|error| {
            tracing::error!(group = group.id.0, %error, "can't read which logs are due");
            Vec::new()
        });
        after = due.get(PAGE - 1).map(|(at, _, log)| (*at, *log));
        let portions = carry_out(&group, &due, (&proposer, &admission), &*clock, &metrics);
        match after {
            Some(_) => portions.await,
            None => tokio::join!(portions, runtime::next_beat(EVERY)).0,
        }
    }
}

/// Brings the oldest batches of these logs into memory.
async fn read_ahead(group: &Group, logs: &[Due], wall: TimestampMs) {
    let store = group.store();
    let logs: Vec<Due> =
        logs.iter().filter(|(.., log)| !store.knows_oldest(*log)).cloned().collect();
    if logs.is_empty() {
        return;
    }
    let read = runtime::blocking(move || {
        let view = store.view()?;
        logs.iter().try_for_each::<_, Result<(), ViewError>>(|(_, name, _)| {
            match view.log(name)?.and_then(|log| log.retention) {
                Some(retention) => view.first_kept(name, &retention, wall).map(drop),
                None => Ok(()),
            }
        })
    });
    if let Err(error) = read.await {
        tracing::error!(group = group.id.0, %error, "can't read the oldest records of a log");
    }
}

/// Proposes a check of these logs, portion by portion, for as long as this node leads.
async fn carry_out(
    group: &Group,
    mut logs: &[Due],
    (proposer, admission): (&Proposer, &Admission),
    clock: &dyn Clock,
    metrics: &Metrics,
) {
    let count = async |answer: oneshot::Receiver<Answer>| {
        // A lost leadership: the next leader finds the same logs.
        let accepted = answer.await.ok().and_then(|answer| answer.ok()?.result.ok());
        if let Some(Accepted::Retained { records, bytes, .. }) = accepted {
            metrics.add(Name::RetentionRecords, group.id, records);
            metrics.add(Name::RetentionBytes, group.id, bytes);
        }
    };
    let portion = logs.len().div_ceil(STEPS).max(SMALLEST_PORTION);
    let mut answers = VecDeque::new();
    while !logs.is_empty() && group.role() == Role::Leader {
        let (began, some) = (runtime::now(), &logs[..portion.min(logs.len())]);
        read_ahead(group, some, TimestampMs(clock.wall_ms())).await;
        for answer in answers.drain(..(answers.len() + some.len()).saturating_sub(ON_THEIR_WAY)) {
            count(answer).await;
        }
        for (_, name, incarnation) in some {
            let command = Command::Retain(Retain { name: name.clone(), incarnation: *incarnation });
            // Clients go first: at the admission limit, the rest waits for the next portion.
            let Ok(permit) = admission.admit(command.encoded_len()) else { break };
            answers.push_back(proposer.submit_chore(command, permit));
            logs = &logs[1..];
        }
        runtime::sleep(STEP.saturating_sub(began.elapsed())).await;
    }
    for answer in answers {
        count(answer).await;
    }
}

async fn due(
    group: &Group,
    after: Option<(TimestampMs, Incarnation)>,
    pace: &mut Pace,
    clock: &dyn Clock,
) -> Result<Vec<Due>, ViewError> {
    let view = group.view()?;
    let Some(now) = view.clock() else { return Ok(Vec::new()) };
    let until = pace.until((group.term(), now), clock.boot(), clock.wall_ms());
    runtime::blocking(move || view.due(after, until, PAGE)).await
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
