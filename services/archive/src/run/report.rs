//! The exposure, and the reports from which the cluster raises its alarms.

use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

use quorate_client::{Error, ErrorKind};
use quorate_kit::exit::Failure;
use quorate_proto::copy::v1::ArchiveReport;

use super::{
    archiver::Archiver,
    problem::{Problem, Trouble},
    shortfalls::Duty,
    timing::ms,
};
use crate::chains;

/// How soon a change is reported.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The cluster dates a report by its arrival, so one that took longer understates the exposure and is
/// replaced.
const SLOW: Duration = Duration::from_secs(1);

/// The limit of `ArchiveReport.location`.
const MAX_LOCATION_BYTES: usize = 255;

/// How far the archive is behind, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Exposure {
    since: Instant,
    /// The exposure at `since`.
    initial: Duration,
    /// Is added to the limit: the first copy of old logs has as much time as any other round.
    grace: Duration,
    /// Completed by this process.
    rounds: u64,
}

impl Exposure {
    pub fn at_start(initial: Duration, is_new_archive: bool) -> Self {
        let grace = if is_new_archive { initial } else { Duration::ZERO };
        Self { since: Instant::now(), initial, grace, rounds: 0 }
    }

    /// A full copy can complete after later rounds of the chain that it replaces.
    pub fn after_round(self, requested: Instant) -> Self {
        let since = requested.max(self.since);
        Self { since, initial: Duration::ZERO, grace: Duration::ZERO, rounds: self.rounds + 1 }
    }

    fn at(&self, now: Instant) -> Duration {
        self.initial + now.saturating_duration_since(self.since)
    }
}

/// What is reported.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standing {
    pub exposure: Duration,
    pub limit: Option<Duration>,
    rounds: u64,
    pub gaps: u64,
    pub damaged: bool,
    unverified: bool,
    partial_topics: u64,
    lacking_groups: usize,
}

impl Standing {
    pub fn of(archiver: &Archiver, now: Instant) -> Self {
        let exposure = archiver.exposure.get();
        Self {
            exposure: exposure.at(now),
            limit: archiver.timing.limit.map(|limit| limit.saturating_add(exposure.grace)),
            rounds: exposure.rounds,
            unverified: archiver.unverified.get(),
            gaps: archiver.open_gaps(),
            damaged: chains::has_open_damage(&archiver.chains.borrow()),
            partial_topics: archiver.partial_topics.borrow().len() as u64,
            lacking_groups: archiver.lacking_groups.borrow().len(),
        }
    }

    /// Whether the exposure exceeds the limit if no round completes within `time`.
    fn is_late_after(&self, time: Duration) -> bool {
        self.limit.is_some_and(|limit| self.exposure + time > limit)
    }

    /// Whether to report this, `age` after `last`.
    fn is_due(&self, last: &Self, age: Duration, interval: Duration) -> bool {
        let alarms = |of: &Self| {
            (
                of.gaps,
                of.damaged,
                of.unverified,
                of.partial_topics,
                of.lacking_groups,
                of.is_late_after(Duration::ZERO),
            )
        };
        // The cluster extrapolates from the last report, and would raise a false alarm.
        let has_caught_up =
            self.rounds > last.rounds && (last.rounds == 0 || last.is_late_after(interval));
        age >= interval || alarms(self) != alarms(last) || has_caught_up
    }
}

pub struct Reporter<'a> {
    archiver: &'a Archiver,
    last: Option<(Instant, Standing)>,
    trouble: Trouble,
}

impl<'a> Reporter<'a> {
    pub fn new(archiver: &'a Archiver) -> Self {
        let trouble = archiver.trouble("report to the cluster for the archive's alarms");
        Self { archiver, last: None, trouble }
    }

    pub async fn keep_reporting(&mut self) -> Infallible {
        let interval = self.archiver.timing.report;
        loop {
            let standing = Standing::of(self.archiver, Instant::now());
            let is_due =
                self.last.is_none_or(|(at, last)| standing.is_due(&last, at.elapsed(), interval));
            if is_due && !self.report().await {
                self.trouble.pause().await;
            }
            tokio::time::sleep(CHECK_EVERY.min(interval / 4)).await;
        }
    }

    /// Returns whether it succeeded.
    pub async fn report(&mut self) -> bool {
        let Archiver { client, name, archive, args, .. } = self.archiver;
        let now = Instant::now();
        let standing = Standing::of(self.archiver, now);
        let mut location = archive.location().to_owned();
        while location.len() > MAX_LOCATION_BYTES {
            location.pop();
        }
        let report = ArchiveReport {
            location,
            exposure_ms: ms(standing.exposure) + 1,
            max_exposure_ms: standing.limit.map_or(0, |limit| ms(limit).max(1)),
            gaps: standing.gaps,
            damaged: standing.damaged,
            partial_topics: standing.partial_topics,
            unverified: standing.unverified,
            holds_nothing: args.hold_bytes == 0,
            fingerprint: self.archiver.fingerprint.into(),
            missing_groups: self.archiver.lacking_groups.borrow().clone(),
        };
        let sent = client.report_archive_of(name, &args.logs, Some(report)).await;
        self.last = (sent.is_ok() && now.elapsed() < SLOW).then_some((now, standing));
        let sent = sent.map_err(explained);
        Duty::Alarms.note(&self.archiver.service, args, sent.as_ref().err());
        self.trouble.check(sent)
    }
}

/// Adds the missing rule to a refusal, which names no log.
fn explained(error: Error) -> Problem {
    if error.kind() != ErrorKind::NotAllowed {
        return error.into();
    }
    Problem::Unpermitted(Failure::refused(format!(
        "{}. Archiving continues, but no alarm will show if it stops. That takes configure on \
         the archive's patterns",
        error.message()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_exposure_counts_from_the_newest_request() {
        let start = Exposure::at_start(seconds(100), false);
        let time = |s| start.since + seconds(s);
        assert_eq!(start.at(time(7)), seconds(107));
        let old_chain = start.after_round(time(20));
        assert_eq!(old_chain.at(time(23)), seconds(3));
        assert_eq!(old_chain.after_round(time(10)).at(time(30)), seconds(10));
    }

    #[test]
    fn a_report_is_due_when_it_changes_an_alarm() {
        let standing = |exposure, rounds| Standing {
            exposure: seconds(exposure),
            limit: Some(seconds(180)),
            rounds,
            ..Standing::default()
        };
        let usual = standing(3, 5);
        for (why, last, now, age, is_due) in [
            ("nothing special", usual, standing(4, 9), 59, false),
            ("a minute has passed", usual, standing(4, 9), 60, true),
            ("the first round", standing(3, 0), standing(1, 1), 1, true),
            ("a gap", usual, Standing { gaps: 1, ..usual }, 1, true),
            ("a missing group", usual, Standing { lacking_groups: 1, ..usual }, 1, true),
            ("damage", usual, Standing { damaged: true, ..usual }, 1, true),
            ("behind", standing(170, 5), standing(181, 5), 11, true),
            ("still behind", standing(181, 5), standing(190, 5), 9, false),
            ("caught up", standing(190, 5), standing(2, 6), 1, true),
            ("caught up in time", standing(170, 5), standing(2, 6), 1, true),
        ] {
            assert_eq!(now.is_due(&last, seconds(age), seconds(60)), is_due, "{why}");
        }
    }
}
