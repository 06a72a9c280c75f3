//! How far the compaction of a table has got. It is stored in the row of the table's log.

use std::ops::Range;

use bytes::Bytes;

use crate::{
    codec::{Input, Malformed, list, put_option, put_sized, put_varint, sized},
    types::{Offset, TimestampMs},
};

/// The bits of the stored form's first byte.
const IS_TOPIC: u8 = 1;
const HAS_REPLACED_BYTES: u8 = 2;
const HAS_MOVES: u8 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// The table keeps replaced rows.
    pub(super) is_topic: bool,
    /// When the next step is due: the table's key in the list of due tables.
    pub(super) due: Option<TimestampMs>,
    /// Records that may lack their rows. If the policy doesn't compact, it ends with the log.
    pub(super) backlog: Range<Offset>,
    /// The backlog has all its rows except forgotten deletions.
    pub(super) lacks_only_deletions: bool,
    /// In a mirror, the start of the source's log. The backlog can delay the trim to it.
    pub(super) source_start: Offset,
    /// When remembered deletions left the log, the earliest first.
    pub(super) departures: Vec<Departure>,
    /// The number of replaced rows.
    pub(crate) replaced: u64,
    /// The wrapping sum of their hashes.
    pub(crate) replaced_digest: u128,
    /// The bytes of their values.
    pub(crate) replaced_bytes: u64,
    /// None of them has an earlier successor.
    pub(super) first_successor: Offset,
    /// No current row is stored below this offset.
    pub(super) cleared_to: Offset,
    /// The current rows below this offset have `measured_bytes`. Only a limit on the size moves it.
    pub(super) measured_to: Offset,
    pub(super) measured_bytes: u64,
    pub(super) oldest: Oldest,
    /// The rows from this key on may have to [move](super::moves).
    pub(crate) move_from: Option<Bytes>,
}

/// All records below `offset` had left the log at the time `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Departure {
    pub offset: Offset,
    pub at: TimestampMs,
}

/// The next row that a limit would delete. If it is unknown, the fields are lower bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Oldest {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub bytes: u64,
}

impl Compaction {
    /// The state after all rows were deleted, in a log that has these records.
    pub(crate) fn reset(&self, records: Range<Offset>, first_offset: Offset) -> Self {
        // The source sends no replaced rows for these records, and may have a backlog of its own.
        let from = if self.is_topic { records.start.max(first_offset) } else { records.end };
        Self {
            is_topic: self.is_topic,
            backlog: from..records.end,
            source_start: self.source_start,
            cleared_to: first_offset,
            ..Self::default()
        }
    }

    pub(super) fn lacks_rows(&self) -> bool {
        !self.backlog.is_empty() && !self.lacks_only_deletions
    }

    /// What a current row adds to `measured_bytes`.
    pub(super) fn measure(&self, offset: Offset, record_bytes: u64) -> u64 {
        if offset < self.measured_to { record_bytes } else { 0 }
    }

    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        let bit = |bit: u8, is_set: bool| if is_set { bit } else { 0 };
        out.push(
            bit(IS_TOPIC, self.is_topic)
                | bit(HAS_REPLACED_BYTES, self.replaced_bytes > 0)
                | bit(HAS_MOVES, self.move_from.is_some()),
        );
        if self.replaced_bytes > 0 {
            put_varint(out, self.replaced_bytes);
        }
        if let Some(key) = &self.move_from {
            put_sized(out, key);
        }
        out.push(u8::from(self.lacks_only_deletions));
        put_option(out, self.due.map(|due| due.0));
        out.extend_from_slice(&self.replaced_digest.to_le_bytes());
        for number in [
            self.backlog.start.0,
            self.backlog.end.0,
            self.source_start.0,
            self.replaced,
            self.first_successor.0,
            self.cleared_to.0,
            self.measured_to.0,
            self.measured_bytes,
            self.oldest.offset.0,
            self.oldest.timestamp.0,
            self.oldest.bytes,
            self.departures.len() as u64,
        ] {
            put_varint(out, number);
        }
        for departure in &self.departures {
            put_varint(out, departure.offset.0);
            put_varint(out, departure.at.0);
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let bits = input.u8()?;
        if bits > IS_TOPIC | HAS_REPLACED_BYTES | HAS_MOVES {
            return Err(Malformed("a state of compaction this build does not know"));
        }
        let has = |bit: u8| bits & bit != 0;
        Ok(Self {
            is_topic: has(IS_TOPIC),
            replaced_bytes: if has(HAS_REPLACED_BYTES) { input.varint()? } else { 0 },
            move_from: has(HAS_MOVES)
                .then(|| sized(input).map(Bytes::copy_from_slice))
                .transpose()?,
            lacks_only_deletions: input.flag()?,
            due: input.option()?.map(TimestampMs),
            replaced_digest: u128::from_le_bytes(input.array()?),
            backlog: Offset(input.varint()?)..Offset(input.varint()?),
            source_start: Offset(input.varint()?),
            replaced: input.varint()?,
            first_successor: Offset(input.varint()?),
            cleared_to: Offset(input.varint()?),
            measured_to: Offset(input.varint()?),
            measured_bytes: input.varint()?,
            oldest: Oldest {
                offset: Offset(input.varint()?),
                timestamp: TimestampMs(input.varint()?),
                bytes: input.varint()?,
            },
            departures: list(input, |input| {
                Ok(Departure { offset: Offset(input.varint()?), at: TimestampMs(input.varint()?) })
            })?,
        })
    }
}
