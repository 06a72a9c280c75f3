//! The rows, the batches and the producers that the caller of an export lacks of one log.

use std::{collections::BTreeSet, ops::Range};

use quorate_proto::copy::v1::{KeptRows, KnownLog, LogChange, Refill, Rows};
use quorate_state_machine::{
    outcome::LogDescription,
    producers::Search,
    read::{LogRange, StoredBatch},
    store::ReadView,
    table::{Policy, Row},
    types::{Incarnation, LogName, Offset},
    view::ViewError,
};

use super::handover;
use crate::api::{errors::ApiError, read::Packings, tables};

/// A response takes no more once it has this many bytes. Batches count with their plain size.
pub(super) const RESPONSE_BYTES: usize = 1024 * 1024;

/// Bounds the batches of one change: the fields around tiny batches are larger than the batches.
const CHANGE_RECORDS: u64 = 16_384;

const NOTHING: Range<Offset> = Offset(0)..Offset(0);

/// Returns the first batches of a range in the cut's view, verified, up to a number of bytes.
pub(super) type ReadBatches<'a> =
    &'a dyn Fn(&LogRange, usize) -> Result<Vec<StoredBatch>, ViewError>;

pub(super) fn change(name: &LogName, incarnation: Incarnation) -> LogChange {
    LogChange { name: name.to_string(), incarnation: incarnation.0, ..LogChange::default() }
}

/// What is still to be sent of a log, in the order of the fields.
pub(super) struct Rest {
    log: LogDescription,
    /// The caller lacks rows, but none below this offset.
    pub(super) rows_from: Option<Offset>,
    /// The rows that the caller had replaced with records past the fork.
    single_rows: BTreeSet<Offset>,
    rows: Range<Offset>,
    batches: Range<Offset>,
    /// The records before the caller's start.
    earlier: Range<Offset>,
    /// How many of those fit into a change, as far as is known.
    earlier_step: u64,
    /// Where the caller may have rows that are deleted here.
    kept: Range<Offset>,
    /// That its table is complete.
    pub(super) complete: bool,
    /// The producers that don't follow from the caller's batches.
    pub(super) producers: Option<Search>,
    /// Records that are read before anything is sent, because they may have no intact copy.
    suspects: Vec<Offset>,
    /// The damaged record at which it has failed.
    unreadable: Option<Offset>,
}

impl Rest {
    /// The caller has the records of `log` up to `end`. `refills`: it understands [`Refill`].
    pub(super) fn new(
        view: &ReadView,
        log: &LogDescription,
        known: &KnownLog,
        end: Offset,
        refills: bool,
    ) -> Result<Self, ViewError> {
        let start = log.start_offset;
        let mut this = Self {
            log: log.clone(),
            rows_from: None,
            single_rows: BTreeSet::new(),
            rows: NOTHING,
            batches: end.max(start)..log.next_offset,
            earlier: if refills { start..end.min(Offset(known.start_offset)) } else { NOTHING },
            earlier_step: CHANGE_RECORDS,
            kept: NOTHING,
            complete: false,
            producers: None,
            suspects: Vec::new(),
            unreadable: None,
        };
        let Some(table) = &log.table else { return Ok(this) };
        let is_cut = end.0 < known.next_offset;
        let has_missed = end < start || known.lacks_rows;
        // A policy may have deleted rows at the caller that are still here.
        let may_differ = table.limits.cleanup.is_some_and(|it| it.policy != Policy::Compact)
            && (this.has_earlier() || refills && end.0 > 0 && known.incarnation != log.shown().0);
        if !(is_cut || has_missed || may_differ || table.incomplete) {
            return Ok(this);
        }
        let keys =
            known.keys.as_ref().filter(|keys| keys.from_offset <= end.0 && !known.lacks_rows);
        let from = match keys {
            _ if !refills && keeps_rows(log, known, this.batches.start) => {
                Offset(known.rows_copied)
            }
            _ if !refills || may_differ => Offset(0),
            _ if known.lacks_rows && !is_cut => end.min(Offset(known.rows_copied)),
            // The copy of a topic may skip records before they have their rows.
            _ if table.limits.cleanup.is_some() && (has_missed || table.incomplete) => Offset(0),
            _ if !is_cut => end,
            Some(written) if !table.incomplete => {
                for key in &written.keys {
                    let offset = view.row(log, key)?.map(|row| row.offset);
                    this.single_rows.extend(offset.filter(|offset| *offset < end));
                }
                end
            }
            _ => Offset(0),
        };
        this.rows_from = Some(this.single_rows.first().copied().unwrap_or(from));
        if !table.incomplete {
            this.rows = from..this.batches.start;
            this.complete = true;
            if refills && has_missed {
                this.kept = table.first_offset()..start.min(end);
            }
        }
        Ok(this)
    }

    /// Makes it fail at once if it would fail at one of these damaged ranges.
    pub(super) fn suspecting(mut self, damaged: &[LogRange]) -> Self {
        for range in damaged.iter().filter(|range| range.log == self.log.incarnation) {
            let first = range.offsets.start.max(self.batches.start);
            self.suspects
                .extend((first < range.offsets.end.min(self.batches.end)).then_some(first));
        }
        self
    }

    /// The log and the record, if [`Self::next_change`] has failed at a damaged batch.
    pub(super) fn unreadable(&self) -> Option<(LogName, LogRange)> {
        Some((self.log.name.clone(), LogRange::at(self.log.incarnation, self.unreadable?)))
    }

    pub(super) fn has_earlier(&self) -> bool {
        !self.earlier.is_empty()
    }

    pub(super) fn next_change(
        &mut self,
        view: &ReadView,
        read: ReadBatches<'_>,
        packings: Packings,
    ) -> Result<Option<LogChange>, ApiError> {
        while let Some(offset) = self.suspects.pop() {
            self.read(read, offset..Offset(offset.0 + 1))?;
        }
        let mut next = change(&self.log.name, self.log.shown());
        let rows = self.next_rows(view)?;
        if !rows.is_empty() {
            let rows = rows.into_iter().map(tables::wire_row).collect::<Result<_, _>>()?;
            next.rows = Some(Rows { rows, ..Rows::default() });
        } else if !self.batches.is_empty() {
            let from = self.batches.start;
            let to = self.batches.end.min(Offset(from.0.saturating_add(CHANGE_RECORDS)));
            let mut batches = self.read(read, from..to)?;
            // Placeholders may stand for several batches, of which the caller has the first ones.
            let first = &mut batches[0];
            if first.first_offset < from && first.is_given_up() {
                *first = StoredBatch::of_placeholders(from..first.next_offset(), first.timestamp);
            }
            self.batches.start = batches[batches.len() - 1].next_offset();
            next.batches = packings.whole_batches(batches)?;
        } else if self.has_earlier() {
            let mut earlier = Packings::NONE.whole_batches(self.next_earlier(read)?)?;
            earlier.reverse();
            next.refill = Some(Refill { earlier, ..Refill::default() });
        } else if !self.kept.is_empty() {
            let from_offset = self.kept.start.0;
            let rows = take_rows(view, &self.log, &mut self.kept)?;
            let offsets = rows.iter().map(|row| row.offset.0).collect();
            let kept = vec![KeptRows { from_offset, to_offset: self.kept.start.0, offsets }];
            next.refill = Some(Refill { kept, ..Refill::default() });
        } else if std::mem::take(&mut self.complete) {
            next.rows = Some(Rows { complete: true, ..Rows::default() });
        } else {
            let Some(search) = &mut self.producers else { return Ok(None) };
            let producers = view.next_producers(search)?;
            if producers.is_empty() {
                return Ok(None);
            }
            next.producers = producers.iter().map(handover::producer_to_wire).collect();
        }
        Ok(Some(next))
    }

    fn next_rows(&mut self, view: &ReadView) -> Result<Vec<Row>, ViewError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        while bytes < RESPONSE_BYTES
            && (rows.len() as u64) < CHANGE_RECORDS
            && let Some(offset) = self.single_rows.pop_first()
        {
            for row in take_rows(view, &self.log, &mut (offset..Offset(offset.0 + 1)))? {
                bytes += row.record.len();
                rows.push(row);
            }
        }
        if rows.is_empty() { take_rows(view, &self.log, &mut self.rows) } else { Ok(rows) }
    }

    /// The last batches of `earlier`. A log can be read only forwards, so this may take a few tries.
    fn next_earlier(&mut self, read: ReadBatches<'_>) -> Result<Vec<StoredBatch>, ApiError> {
        let Range { start, end } = self.earlier;
        loop {
            let from = start.max(Offset(end.0.saturating_sub(self.earlier_step)));
            let batches = self.read(read, from..end)?;
            let reached = batches[batches.len() - 1].next_offset();
            if reached >= end {
                self.earlier.end = batches[0].first_offset;
                self.earlier_step =
                    (self.earlier_step + self.earlier_step.div_ceil(8)).min(CHANGE_RECORDS);
                return Ok(batches);
            }
            self.earlier_step = (reached.0 - from.0).div_ceil(2);
        }
    }

    /// At least one batch.
    fn read(
        &mut self,
        read: ReadBatches<'_>,
        offsets: Range<Offset>,
    ) -> Result<Vec<StoredBatch>, ApiError> {
        let from = offsets.start;
        let batches = read(&LogRange { log: self.log.incarnation, offsets }, RESPONSE_BYTES);
        self.unreadable = batches.as_ref().is_err_and(ViewError::is_damage).then_some(from);
        let batches = batches?;
        if batches.is_empty() {
            let name = &self.log.name;
            return Err(ApiError::corrupt(format!(
                "log {name:?} lacks its records from offset {from} on"
            )));
        }
        Ok(batches)
    }
}

/// Whether the rows that the caller has from an earlier view are still of use, because the log
/// still has every record that has changed one of them. Its batches are sent from `batches_from` on.
fn keeps_rows(log: &LogDescription, known: &KnownLog, batches_from: Offset) -> bool {
    known.incarnation == log.shown().0
        && known.rows_changed_from.is_some_and(|offset| log.start_offset.0 <= offset)
        && known.rows_copied <= batches_from.0
}

/// Removes a page of rows from the start of `range`. It is empty only at the end.
fn take_rows(
    view: &ReadView,
    log: &LogDescription,
    range: &mut Range<Offset>,
) -> Result<Vec<Row>, ViewError> {
    if range.start >= range.end {
        return Ok(Vec::new());
    }
    let mut rows =
        view.rows_by_offset(log, (range.start, range.end), (usize::MAX, RESPONSE_BYTES))?;
    // A topic adds its replaced rows up to the log's start.
    rows.retain(|row| row.offset < range.end);
    range.start = rows.last().map_or(range.end, |last| Offset(last.offset.0 + 1));
    Ok(rows)
}
