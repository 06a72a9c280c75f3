//! The index from segments to batches. A *span* is a run of one log's batches, some of which are in one segment.
//!
//! Every pointer is written together with a span that covers it. A log's row tells how much of a span is left after
//! trims. The rare cut of a mirror's copy shortens the spans themselves.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::ControlFlow::{Break, Continue},
};

use super::Segments;
use crate::{
    codec::{Input, Malformed},
    entry::PartHeader,
    keys::{self, BATCH, BatchKey, Key},
    store::{Logged, Pointer},
    types::{Incarnation, Offset},
    values::{GroupMeta, LogMeta},
    view::{View, ViewError, Write, Writes},
};

#[derive(Clone, Copy, Debug)]
struct Span {
    segment: u64,
    log: Incarnation,
    /// The last offsets of its first and its last batch.
    first: Offset,
    last: Offset,
    /// The log's count of plain bytes before its first batch, and after its last.
    from_bytes: u64,
    to_bytes: u64,
    /// The stored size of the batches that are in the segment.
    bytes: u64,
}

impl Span {
    fn encode(&self) -> (Key, Vec<u8>) {
        let numbers = [self.last.0, self.from_bytes, self.to_bytes, self.bytes];
        let key = keys::span([self.segment, self.log.0, self.first.0]);
        (key, numbers.map(u64::to_le_bytes).concat())
    }

    fn decode(key: &[u8], row: &[u8]) -> Result<Self, Malformed> {
        let (mut key, mut row) = (Input(key), Input(row));
        key.bytes(keys::span([]).len())?;
        let span = Self {
            segment: key.u64_be()?,
            log: Incarnation(key.u64_be()?),
            first: Offset(key.u64_be()?),
            last: Offset(row.u64()?),
            from_bytes: row.u64()?,
            to_bytes: row.u64()?,
            bytes: row.u64()?,
        };
        key.end().and(row.end()).map(|()| span)
    }

    /// An estimate of the bytes that are left in a log that starts at `start`. It is 0 only if no batch is left.
    fn live_bytes(&self, start: Offset, trimmed_bytes: u64) -> u64 {
        if start > self.last {
            return 0;
        }
        let all = self.to_bytes.saturating_sub(self.from_bytes).max(1);
        let left = self.to_bytes.saturating_sub(trimmed_bytes).min(all);
        ((u128::from(self.bytes) * u128::from(left) / u128::from(all)) as u64).max(1)
    }
}

/// The spans that apply extends: those of the segment that it used last. Forgetting them only starts new ones.
#[derive(Default)]
pub(in crate::rocks) struct OpenSpans(BTreeMap<Incarnation, Span>);

impl OpenSpans {
    /// Ends the span of a log if `write` cuts it, because its next batch has an earlier offset.
    pub(in crate::rocks) fn follow(&mut self, write: &Write) {
        if let Some((log, _)) = cut_by(write) {
            self.0.remove(&log);
        }
    }

    /// The rows to write instead of the row of a batch: a pointer and its span. `None` unless it is in a linked segment.
    pub(in crate::rocks) fn point(
        &mut self,
        segments: &mut Segments,
        logged: &[Logged],
        (key, part): (&Key, &[u8]),
    ) -> Option<[(Key, Vec<u8>); 2]> {
        const OURS: &str = "apply writes batches in the form that it reads";
        if key.first() != Some(&BATCH) {
            return None;
        }
        let (parsed, batch_at) = PartHeader::parse(part).expect(OURS);
        let (header, batch) = part.split_at(batch_at);
        let pointer = logged.iter().find_map(|entry| entry.locate(batch))?;
        let file =
            segments.linked.get_mut(&pointer.segment).filter(|file| file.source.is_some())?;
        assert!(pointer.end() <= file.length, "a pointer stays within its segment");
        let bytes = u64::from(pointer.length);
        file.added += bytes;
        file.set_live(file.live + bytes);

        if self.0.values().next().is_some_and(|span| span.segment != pointer.segment) {
            self.0.clear();
        }
        let at = BatchKey::parse(key).expect(OURS);
        let span = self.0.entry(at.incarnation).or_insert(Span {
            segment: pointer.segment,
            log: at.incarnation,
            first: at.last_offset,
            last: at.last_offset,
            from_bytes: at.bytes_before,
            to_bytes: at.bytes_before,
            bytes: 0,
        });
        assert!(span.last <= at.last_offset, "a span grows at its end");
        span.last = at.last_offset;
        span.to_bytes = at.bytes_before + parsed.plain_len(batch.len()) as u64;
        span.bytes += bytes;
        Some([(key.clone(), pointer.row(header)), span.encode()])
    }
}

/// The log and the offset, if `write` deletes the last batches of a log that stays.
fn cut_by(write: &Write) -> Option<(Incarnation, Offset)> {
    let Write::DeleteRange(from, to) = write else { return None };
    let mut numbers = Input(from.strip_prefix(&[BATCH])?);
    let log = Incarnation(numbers.u64_be().ok()?);
    let offset = Offset(numbers.u64_be().ok()?);
    (*to == keys::after_incarnation(BATCH, log)).then_some((log, offset))
}

/// The changes of the stored spans that let a sweep free the batches which `writes` cut off.
pub(in crate::rocks) fn shortened(view: &impl View, writes: &Writes) -> Result<Writes, ViewError> {
    let cuts: BTreeMap<Incarnation, Offset> = writes.0.iter().filter_map(cut_by).collect();
    let mut changes = Writes::default();
    if cuts.is_empty() {
        return Ok(changes);
    }
    try_scan(view, range([]), |key, row| {
        let span = Span::decode(key, row).map_err(ViewError::damaged("a span's row"))?;
        match cuts.get(&span.log) {
            Some(end) if *end <= span.first => changes.delete(Key::from_slice(key)),
            Some(end) if *end <= span.last => {
                let share = (end.0 - span.first.0) as f64 / (span.last.0 - span.first.0 + 1) as f64;
                let bytes = (span.bytes as f64 * share) as u64;
                let (key, row) = Span { last: Offset(end.0 - 1), bytes, ..span }.encode();
                changes.put(key, row);
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok(changes)
}

/// The keys of the spans that begin with `numbers`: from (inclusive) and to (exclusive).
pub(super) fn range<const N: usize>(numbers: [u64; N]) -> (Key, Key) {
    let from = keys::span(numbers);
    let to = from.iter().copied().chain([0xff; 25]).collect();
    (from, to)
}

/// Visits the rows of a range until `visit` fails.
fn try_scan(
    view: &impl View,
    (from, to): (Key, Key),
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), ViewError>,
) -> Result<(), ViewError> {
    let mut visited = Ok(());
    view.scan(&from, &to, &mut |key, row| {
        visited = visit(key, row);
        if visited.is_ok() { Continue(()) } else { Break(()) }
    })?;
    visited
}

/// The start offset and the trimmed bytes of a log; `None` if it was deleted, or released after a split.
fn start_of(view: &impl View, log: Incarnation) -> Result<Option<(Offset, u64)>, ViewError> {
    let Some(name) = view.get(&keys::name(log))? else { return Ok(None) };
    let what = format!("the row of log {log}");
    let name = String::from_utf8_lossy(&name);
    let row = view.get(&keys::log(&name))?;
    // A released log keeps the row with its name.
    if row.is_none()
        && let Some(group) = view.get(&keys::group())?
        && let Some(share) = GroupMeta::decode(&group).map_err(ViewError::group)?.share
        && !share.owns(&name)
    {
        return Ok(None);
    }
    let row = row.ok_or_else(|| ViewError::corrupt(&what, "it is missing"))?;
    let meta = LogMeta::decode(&row).map_err(ViewError::damaged(&what))?;
    Ok(Some((meta.start_offset, meta.trimmed_bytes)))
}

/// The live bytes in every segment that has a span. `view` must not change meanwhile.
pub(super) fn live_bytes(view: &impl View) -> Result<BTreeMap<u64, u64>, ViewError> {
    let (mut live, mut starts) = (BTreeMap::new(), BTreeMap::new());
    try_scan(view, range([]), |key, row| {
        let span = Span::decode(key, row).map_err(ViewError::damaged("a span's row"))?;
        let start = match starts.entry(span.log) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(start_of(view, span.log)?),
        };
        *live.entry(span.segment).or_default() +=
            start.map_or(0, |(start, trimmed_bytes)| span.live_bytes(start, trimmed_bytes));
        Ok(())
    })?;
    Ok(live)
}

/// The row of a batch that is in a segment.
pub(super) struct Row {
    pub key: Key,
    pub pointer: Pointer,
    /// The encoded header of its part.
    pub header: Vec<u8>,
}

/// The rows of live batches that point into a segment.
pub(super) fn rows_in(view: &impl View, segment: u64) -> Result<Vec<Row>, ViewError> {
    let mut rows = Vec::new();
    try_scan(view, range([segment]), |key, row| {
        let span = Span::decode(key, row).map_err(ViewError::damaged("a span's row"))?;
        let Some((start, _)) = start_of(view, span.log)? else { return Ok(()) };
        let from = |offset| keys::batches_from(span.log, offset);
        let batches = (from(span.first.max(start)), from(Offset(span.last.0.saturating_add(1))));
        try_scan(view, batches, |key, row| {
            let (pointer, header) =
                Pointer::split(row).map_err(ViewError::damaged("a batch's row"))?;
            if let Some(pointer) = pointer.filter(|pointer| pointer.segment == segment) {
                rows.push(Row { key: Key::from_slice(key), pointer, header: header.to_vec() });
            }
            Ok(())
        })
    })?;
    Ok(rows)
}
