//! What clients did to each log and were told, on the wall clock, in which archives state times.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorate_jepsen_core::{
    ids::{Moment, RecordId},
    restore::Receipt,
};

use crate::{record::Recorder, world::archive::records::Stored};

const NS_PER_MS: u64 = 1_000_000;

fn now_ns() -> u64 {
    jiff::Timestamp::now().as_nanosecond() as u64
}

/// Converts between the moments of a history and the runner's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct WallClock {
    start_ns: u64,
}

impl WallClock {
    #[must_use]
    pub fn of(recorder: &Recorder) -> Self {
        // A pause between the two readings makes a sample too early.
        let samples = (0..8).map(|_| now_ns() - recorder.moment().0);
        Self { start_ns: samples.fold(0, u64::max) }
    }

    #[must_use]
    pub fn ms(self, moment: Moment) -> u64 {
        (self.start_ns + moment.0) / NS_PER_MS
    }

    #[must_use]
    pub fn moment(self, ms: u64) -> Moment {
        Moment((ms * NS_PER_MS).saturating_sub(self.start_ns))
    }
}

/// When a request was first sent, and when it was acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    pub invoked_ms: u64,
    pub acknowledged_ms: Option<u64>,
}

impl Span {
    pub(super) fn is_acknowledged_before(&self, ms: u64) -> bool {
        self.acknowledged_ms.is_some_and(|acknowledged| acknowledged < ms)
    }
}

/// One incarnation of a log.
#[derive(Debug, Default)]
pub struct Life {
    pub name: String,
    pub created: Span,
    pub deleted: Option<Span>,
    pub trims: Vec<(u64, Span)>,
    /// If it has retention, how many of the newest records stay in any case.
    pub kept: Option<u64>,
    /// The acknowledged records, by offset.
    pub records: BTreeMap<u64, RecordId>,
}

impl Life {
    /// The highest offset of those trims that count.
    pub(super) fn trimmed(&self, counts: impl Fn(&Span) -> bool) -> u64 {
        let trims = self.trims.iter().filter(|(_, span)| counts(span));
        trims.map(|(offset, _)| *offset).max().unwrap_or(0)
    }
}

/// An append that was not refused.
#[derive(Clone, Debug)]
pub struct Append {
    pub span: Span,
    /// The indexes in [`Ledger::lives`] of the lives that may have it.
    pub lives: std::ops::Range<usize>,
    pub receipt: Option<Receipt>,
}

/// A cursor whose workers append one result for each record that they acknowledge.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pipe {
    pub input: String,
    pub cursor: String,
    pub output: String,
    /// Its workers may have finished records past the cursor's offset.
    pub is_shared: bool,
}

/// A view of the history. [`Ledger::of`] derives it.
#[derive(Debug, Default)]
pub struct Ledger {
    pub lives: Vec<Life>,
    /// The append of each record.
    pub appends: HashMap<RecordId, Append>,
    pub pipes: BTreeSet<Pipe>,
}

impl Ledger {
    /// The append that has sent this record, if any.
    pub(super) fn append_of(&self, record: &Stored) -> Option<&Append> {
        self.appends.get(&record.id?)
    }

    /// Whether this is the record that was acknowledged at an offset, as far as its client knows it.
    #[must_use]
    pub fn confirms(&self, life: &Life, offset: u64, record: &Stored) -> bool {
        let Some(id) = life.records.get(&offset) else { return false };
        let is_kept = |receipt: Receipt| {
            receipt.timestamp_ms == record.timestamp_ms && receipt.producer == record.producer
        };
        record.id == Some(*id) && self.appends[id].receipt.is_none_or(is_kept)
    }

    /// The acknowledged offsets of a life from this one on, with the times of their answers.
    pub fn acknowledged(&self, life: &Life, from: u64) -> impl Iterator<Item = (u64, u64)> {
        let records = life.records.range(from..);
        records.filter_map(|(offset, id)| Some((*offset, self.appends[id].span.acknowledged_ms?)))
    }

    /// Whether the history has calls about this log.
    #[must_use]
    pub fn knows(&self, name: &str) -> bool {
        self.lives.iter().any(|life| life.name == name)
    }

    /// The life of a log that the history knows, and that nobody has tried to delete.
    #[must_use]
    pub fn only_life(&self, name: &str) -> Option<&Life> {
        let mut lives = self.lives.iter().filter(|life| life.name == name);
        lives.next().filter(|life| life.deleted.is_none() && lives.next().is_none())
    }
}
