//! Makes a copy equal to a source with another past, and keeps all that they have in common.
//!
//! The copy is *cut* at the fork, and *refilled* with the rows and the earlier batches that it lacks.
//! Nothing else ever lowers the end or the start of a log.

use std::ops::Range;

use bytes::Bytes;

use crate::{
    apply::Session,
    codec::{Input, Malformed, Output, list, put_option, put_varint},
    command::CopiedBatch,
    copy::commands::put_batches,
    cursor, digest,
    keys::BatchKey,
    outcome::Appended,
    producers, record_times,
    table::compaction::rewind,
    types::{Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// What a copy's row says about its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Following {
    /// An incomplete table lacks no row below this offset.
    pub rows_copied: Offset,
    /// The source is a copy too.
    pub relayed: bool,
}

/// Steps for a copy. The default takes none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reshape {
    /// Removes the records from this offset on, as the copy takes a new incarnation.
    pub cut_at: Option<Offset>,
    /// Makes the table incomplete, and keeps its rows. It lacks none below this offset.
    pub rows_from: Option<Offset>,
    /// Batches before the start, the newest first.
    pub earlier: Vec<CopiedBatch>,
    /// A complete table ignores them.
    pub kept: Vec<KeptRows>,
}

/// The source's rows in a range. The copy removes its others there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptRows {
    pub range: Range<Offset>,
    pub offsets: Vec<Offset>,
}

impl Reshape {
    pub(super) fn encode(&self, out: &mut impl Output) {
        put_option(out, self.cut_at.map(|offset| offset.0));
        put_option(out, self.rows_from.map(|offset| offset.0));
        put_batches(out, &self.earlier);
        put_varint(out, self.kept.len() as u64);
        for KeptRows { range, offsets } in &self.kept {
            put_varint(out, range.start.0);
            put_varint(out, range.end.0);
            put_varint(out, offsets.len() as u64);
            offsets.iter().for_each(|offset| put_varint(out, offset.0));
        }
    }

    pub(super) fn read(entry: &Bytes, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            cut_at: input.option()?.map(Offset),
            rows_from: input.option()?.map(Offset),
            earlier: list(input, |input| CopiedBatch::decode(entry, input))?,
            kept: list(input, |input| {
                let range = Offset(input.varint()?)..Offset(input.varint()?);
                Ok(KeptRows { range, offsets: list(input, |input| input.varint().map(Offset))? })
            })?,
        })
    }

    /// Whether the earlier batches lead up to `start` without a gap.
    pub(super) fn reaches(&self, mut start: Offset, source_start: Offset) -> bool {
        for (place, batch) in self.earlier.iter().enumerate() {
            let holds_start = place == 0 && batch.next_offset() > start;
            let is_next = batch.next_offset() == start || holds_start;
            if !is_next || batch.first_offset.max(source_start) >= start {
                return false;
            }
            start = batch.first_offset;
        }
        true
    }
}

/// The end of a copy after a cut.
#[derive(Clone, Copy)]
pub(super) struct Cut {
    at: Offset,
    /// The last batch that stays, if any does.
    last: Option<BatchKey>,
}

impl Cut {
    /// `at` is below the log's end. `None`: it would divide a batch that the source still has.
    pub(super) fn plan<V: View>(
        session: &Session<'_, V>,
        name: &str,
        log: &LogMeta,
        at: Offset,
        source_start: Offset,
    ) -> Result<Option<Self>, ViewError> {
        if at <= log.start_offset {
            return Ok(Some(Self { at, last: None }));
        }
        let before = Offset(at.0 - 1);
        let last = Some(session.batch(name, log, before)?).filter(|key| key.last_offset == before);
        Ok((last.is_some() || at <= source_start).then_some(Self { at, last }))
    }

    /// Changes only the log's offsets and its time.
    pub(super) fn move_end(self, log: &mut LogMeta) {
        log.next_offset = self.at;
        log.last_timestamp = self.last.map_or(TimestampMs(0), |last| last.timestamp);
        if self.last.is_none() {
            log.start_offset = self.at;
        }
    }

    /// The caller stores the log.
    pub(super) fn apply<V: View>(
        self,
        session: &mut Session<'_, V>,
        name: &str,
        log: &mut LogMeta,
    ) -> Result<(), ViewError> {
        assert!(log.mirroring.copy.is_some(), "only a copy is cut");
        let gone_from = self.last.map_or(Offset(0), |_| self.at);
        let first_gone = self.last.map(|_| session.batch(name, log, self.at)).transpose()?;
        log.total_bytes = first_gone.map_or(0, |key| key.bytes_before).max(log.trimmed_bytes);
        log.savings.total_bytes =
            first_gone.map_or(0, |key| key.saved_before).max(log.savings.trimmed_bytes);
        session.remove_batches_from(log, gone_from);
        self.move_end(log);
        log.digest = digest::of_bytes(&[&log.digest.0[..], &self.at.0.to_le_bytes()].concat());
        record_times::cut(session, log)?;
        // The source sends all of its producers after a fork.
        producers::apply::forget_from(session, log, gone_from)?;
        cursor::mirror::rewind(session, log.incarnation, self.at)?;
        rewind::cut(session, log)
    }
}

/// Stores checked batches before the start of a copy. The caller stores the log.
pub(super) fn prepend<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    earlier: &[CopiedBatch],
    source_start: Offset,
    appended: &mut Vec<Appended>,
) -> Result<(), ViewError> {
    let old_start = log.start_offset;
    session.clear_before_start(log);
    for batch in earlier {
        // The log has the batch that holds its start, unless it is empty.
        if batch.next_offset() == log.start_offset {
            // The count is too low only for batches that this site never had.
            log.trimmed_bytes = log.trimmed_bytes.saturating_sub(batch.bytes());
            log.savings.trimmed_bytes =
                log.savings.trimmed_bytes.saturating_sub(batch.saved_bytes());
            let key = BatchKey {
                incarnation: log.incarnation,
                last_offset: Offset(log.start_offset.0 - 1),
                timestamp: batch.timestamp,
                bytes_before: log.trimmed_bytes,
                saved_before: log.savings.trimmed_bytes,
            };
            session.put_earlier_batch(log, key, &batch.stored);
            appended.push(Appended {
                first_offset: batch.first_offset,
                next_offset: batch.next_offset(),
                timestamp: batch.timestamp,
                deduplicated: false,
                incarnation: log.incarnation,
                shown: log.mirroring.shown,
            });
        }
        log.start_offset = batch.first_offset.max(source_start);
        log.last_timestamp = log.last_timestamp.max(batch.timestamp);
    }
    let latest_ms = earlier.iter().filter_map(|batch| batch.header.fields.latest_ms).max();
    rewind::lower_start(log, old_start);
    record_times::lower_start(session, log, old_start, latest_ms)
}
