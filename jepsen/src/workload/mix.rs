//! How many clients of each kind a run has, and what they do.

use std::{sync::Arc, time::Duration};

use quorate_jepsen_core::{op::Append, seed::Seed};

use super::{Job, KEEPER, LATE};
use crate::sdk::Runner;

/// From 16 KiB on, a node leaves a batch in its Raft log's segment (docs/adr/0023).
const LARGE_BYTES: usize = 20 << 10;

/// From 128 KiB on, the Raft log writes through the page cache.
const HUGE_BYTES: usize = 160 << 10;

/// One in this many large batches is huge.
const HUGE_ONE_IN: u64 = 8;

/// The number of clients of each kind, and what they send.
#[derive(Clone, Debug)]
pub struct Mix {
    /// The SDK that producers and readers use. Without one, they send requests themselves.
    pub runner: Option<Arc<Runner>>,
    /// With a runner, as many producers and readers again send requests themselves.
    pub also_direct: bool,
    pub producers: usize,
    /// Plain writers.
    pub plain: usize,
    /// One in this many appends of plain writers expects an offset; with 0, none does.
    pub expect_one_in: u64,
    /// Wary writers.
    pub wary: usize,
    /// Fenced writers.
    pub fenced: usize,
    pub readers: usize,
    /// Readers with a staleness bound.
    pub followers: usize,
    pub sessions: usize,
    /// Further logs, with a session each.
    pub session_logs: Vec<String>,
    pub trimmers: usize,
    pub recreators: usize,
    /// What each worker does.
    pub jobs: Vec<Job>,
    /// Latecomers. They read the log of [`LATE`].
    pub latecomers: usize,
    pub feeders: usize,
    /// Writers of the table. With any, it exists and is trimmed.
    pub table_writers: usize,
    pub table_readers: usize,
    pub table_followers: usize,
    /// There is a second table, whose keys expire. It needs `table_sdk`.
    pub expiry: bool,
    /// The followers' client, for a cluster that needs credentials.
    pub table_sdk: Option<quorate_client::Client>,
    /// Some clocks of nodes run fast, so that leases end early.
    pub fast_clocks: bool,
    /// Some clocks of nodes are wrong, so that records may seem old.
    pub wrong_clocks: bool,
    /// The most records of an append.
    pub max_records: u64,
    /// The size of a record, unless its batch is large.
    pub record_bytes: usize,
    /// One in this many appends is a large batch; with 0, none is. The logs of workers and latecomers get
    /// none, because their limits assume records of one size.
    pub large_one_in: u64,
    /// This many records of 1 to 10 MiB are appended in addition.
    pub large_records: usize,
    /// The average time between two operations of a client.
    pub pause: Duration,
    /// How long a client waits for an answer.
    pub deadline: Duration,
    /// Every second reader with a staleness bound waits for this long instead, to get an answer that a node
    /// had begun before it was paused.
    pub long_deadline: Option<Duration>,
    /// The clients take over from those of another site, so the logs exist and have their settings.
    pub continues: bool,
}

impl Default for Mix {
    fn default() -> Self {
        Self {
            runner: None,
            also_direct: false,
            producers: 4,
            plain: 4,
            expect_one_in: 2,
            wary: 0,
            fenced: 2,
            readers: 2,
            followers: 1,
            sessions: 1,
            session_logs: Vec::new(),
            trimmers: 0,
            recreators: 0,
            jobs: Vec::new(),
            latecomers: 0,
            feeders: 0,
            table_writers: 0,
            table_readers: 0,
            table_followers: 0,
            expiry: false,
            table_sdk: None,
            fast_clocks: false,
            wrong_clocks: false,
            max_records: 5,
            record_bytes: 100,
            large_one_in: 32,
            large_records: 0,
            pause: Duration::from_millis(2),
            deadline: Duration::from_secs(2),
            long_deadline: None,
            continues: false,
        }
    }
}

impl Mix {
    /// The clients of both.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            producers: self.producers + other.producers,
            plain: self.plain + other.plain,
            wary: self.wary + other.wary,
            fenced: self.fenced + other.fenced,
            readers: self.readers + other.readers,
            followers: self.followers + other.followers,
            sessions: self.sessions + other.sessions,
            trimmers: self.trimmers + other.trimmers,
            recreators: self.recreators + other.recreators,
            latecomers: self.latecomers + other.latecomers,
            feeders: self.feeders + other.feeders,
            table_writers: self.table_writers + other.table_writers,
            table_readers: self.table_readers + other.table_readers,
            table_followers: self.table_followers + other.table_followers,
            expiry: self.expiry || other.expiry,
            expect_one_in: if self.plain > 0 { self.expect_one_in } else { other.expect_one_in },
            session_logs: [self.session_logs, other.session_logs].concat(),
            jobs: [self.jobs, other.jobs].concat(),
            max_records: self.max_records.min(other.max_records),
            ..self
        }
    }

    /// The size of each record of an append. It depends only on their ids, so a retry sends the same bytes.
    pub(super) fn record_bytes_in(&self, append: &Append) -> usize {
        let Some(first) = append.records.first() else { return self.record_bytes };
        let mut seed = Seed::new(first.0);
        if self.large_one_in == 0 || !seed.one_in(self.large_one_in) {
            return self.record_bytes;
        }
        let batch = if seed.one_in(HUGE_ONE_IN) { HUGE_BYTES } else { LARGE_BYTES };
        self.record_bytes.max(batch / append.records.len())
    }

    pub(super) fn is_kafka(&self) -> bool {
        self.runner.as_ref().is_some_and(|runner| runner.sdk().is_kafka())
    }

    pub(super) fn has_table(&self) -> bool {
        self.table_writers > 0
    }

    /// The logs to which feeders append.
    pub(super) fn fed(&self) -> Vec<&'static str> {
        let late = (self.latecomers > 0).then_some(LATE.log);
        let mut logs: Vec<_> = self.jobs.iter().map(|job| job.log).chain(late).collect();
        logs.sort_unstable();
        logs.dedup();
        logs
    }

    /// All logs of workers and latecomers.
    pub(super) fn worked_on(&self) -> Vec<&'static str> {
        let mut logs = self.fed();
        logs.extend(self.jobs.iter().filter_map(|job| job.output));
        if logs.contains(&LATE.log) || logs.contains(&KEEPER.log) {
            // Both have limits.
            logs.extend([LATE.log, KEEPER.log]);
        }
        logs
    }
}

#[cfg(test)]
mod tests {
    use quorate_jepsen_core::ids::RecordId;

    use super::*;

    #[test]
    fn a_few_batches_are_large_and_fewer_are_huge() {
        let at_least = |mix: &Mix, bytes: usize| {
            let appends = (0..3000).step_by(3).map(|first| Append {
                records: (first..first + 3).map(RecordId).collect(),
                ..Append::default()
            });
            appends.filter(|append| 3 * mix.record_bytes_in(append) >= bytes).count()
        };
        let mix = Mix::default();
        assert!((15..60).contains(&at_least(&mix, 16 << 10)));
        assert!((1..15).contains(&at_least(&mix, 128 << 10)));
        assert_eq!(at_least(&Mix { large_one_in: 0, ..mix }, 16 << 10), 0);
    }
}
