//! What clients did and were told, on the wall clock, which archivers and nodes on this machine share.

use std::collections::BTreeMap;

use serde::Serialize;

/// Plain appends, which are not repeated, and those of producers.
pub(super) const MIXED: &str = "mixed";
/// Each atomic append adds as many records to one as to the other.
pub(super) const PAIR: [&str; 2] = ["{pair}-left", "{pair}-right"];
/// A worker appends one result for each record that it acknowledges.
pub(super) const INPUT: &str = "{pipe}-input";
pub(super) const RESULTS: &str = "{pipe}-results";
pub(super) const CURSOR: &str = "work";
/// Its retention keeps [`KEPT`] records.
pub(super) const RETAINED: &str = "retained";
/// Trimmed on request.
pub(super) const TRIMMED: &str = "trimmed";
/// Deleted and created again.
pub(super) const RECREATED: &str = "recreated";

/// Fewer than are appended between two rounds.
pub(super) const KEPT: u64 = 10;
/// The most records in a batch of [`RETAINED`].
pub(super) const BATCH: u64 = 3;

pub(super) fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().cast_unsigned()
}

/// The value of a record, which names its append. Some are large enough to stay in the Raft log's segment.
pub(super) fn value(append: usize, index: u64) -> String {
    let length = if append.is_multiple_of(64) && index == 0 { 20_000 } else { append % 40 };
    format!("{append} {index} {}", "x".repeat(length))
}

/// When a request was first sent, and when it was acknowledged.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Span {
    pub invoked_ms: u64,
    pub acknowledged_ms: Option<u64>,
}

impl Span {
    pub(super) fn begin() -> Self {
        Self { invoked_ms: now_ms(), acknowledged_ms: None }
    }

    pub(super) fn is_acknowledged_before(&self, ms: u64) -> bool {
        self.acknowledged_ms.is_some_and(|acknowledged| acknowledged < ms)
    }
}

/// A record, with everything that a copy has to keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Stored {
    pub value: String,
    pub timestamp_ms: u64,
    pub producer: Option<([u8; 16], u64)>,
}

pub(super) type Records = BTreeMap<u64, Stored>;

/// One incarnation of a log.
#[derive(Debug, Serialize)]
pub(super) struct Life {
    pub name: &'static str,
    pub created: Span,
    pub deleted: Option<Span>,
    pub trims: Vec<(u64, Span)>,
    /// Those that were acknowledged, or read from the original.
    pub records: Records,
}

impl Life {
    pub(super) fn new(name: &'static str, created: Span) -> Self {
        Self { name, created, deleted: None, trims: Vec::new(), records: Records::new() }
    }

    pub(super) fn next_offset(&self) -> u64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// The highest offset of those trims that count.
    pub(super) fn trimmed(&self, counts: impl Fn(&Span) -> bool) -> u64 {
        let trims = self.trims.iter().filter(|(_, span)| counts(span));
        trims.map(|(offset, _)| *offset).max().unwrap_or(0)
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Append {
    pub span: Span,
    /// Indexes of [`Ledger::lives`].
    pub lives: Vec<usize>,
    pub records: u64,
}

/// See the module.
#[derive(Debug, Default, Serialize)]
pub(super) struct Ledger {
    pub lives: Vec<Life>,
    pub appends: Vec<Append>,
    /// The original logs were read at the end, so appends without an answer are settled.
    pub is_complete: bool,
}

impl Ledger {
    /// The append that has sent this value, if any.
    pub(super) fn append_of(&self, record: &Stored) -> Option<&Append> {
        let mut words = record.value.split(' ');
        let (number, index) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let append: &Append = self.appends.get(number)?;
        (index < append.records && record.value == value(number, index)).then_some(append)
    }

    /// The acknowledged records of a life from this offset on, with the times of their acknowledgements.
    pub(super) fn acknowledged<'a>(
        &'a self,
        life: &'a Life,
        from: u64,
    ) -> impl Iterator<Item = (u64, u64)> + 'a {
        let records = life.records.range(from..);
        records.filter_map(|(offset, record)| {
            Some((*offset, self.append_of(record)?.span.acknowledged_ms?))
        })
    }

    /// The newest life of a log.
    pub(super) fn life(&self, name: &str) -> &Life {
        self.lives.iter().rfind(|life| life.name == name).expect("the load creates its logs first")
    }
}
