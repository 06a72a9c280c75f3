//! Finds batches in Raft entries after their keys or headers were lost, by their readable neighbours.
//!
//! An entry doesn't say whether its batch was accepted, nor at which offset. But every lost batch is
//! among those that were proposed between the two neighbours. If these have exactly the missing
//! records and bytes, none of them was refused or repeated, and so they are the lost ones.

use bytes::Bytes;

use super::{Fingerprint, Holding, LogRange, Reader, StoredRow, Sums};
use crate::{
    clock::GroupClock,
    entry::{EntryView, PartHeader},
    level::FormatLevel,
    limits::MAX_BATCH_RECORDS,
    types::{Incarnation, LogName, Offset, Term, TimestampMs},
    view::{View, ViewError},
};

/// The batches are held in memory.
const MAX_BYTES: usize = 64 << 20;

/// Unreadable records of one log, and the search for them.
pub struct Gap {
    pub records: LogRange,
    name: LogName,
    level: FormatLevel,
    before: Edge,
    after: Edge,
    search: Search,
}

/// A readable batch next to a gap, or the creation or the end of the log.
struct Edge {
    batch: Option<Fingerprint>,
    time: TimestampMs,
    /// At the gap's side of it.
    sums: Sums,
}

enum Search {
    /// Without an entry from before the gap's first edge, a later batch could pass for that edge.
    Unproven,
    Before,
    Within(Proposed),
    After(Proposed),
    Failed,
}

/// The log's batches since the gap's first edge, with the times that apply would have given them.
struct Proposed {
    clock: GroupClock,
    batches: Vec<(TimestampMs, Bytes)>,
    bytes: usize,
}

impl<V: View> Reader<V> {
    /// The gap around an unreadable record. `None` if Raft entries can't fill it.
    pub fn gap_at(&self, log: Incarnation, offset: Offset) -> Result<Option<Gap>, ViewError> {
        let Some((meta, name)) = self.stored_log(log)?.zip(self.name_of(log)?) else {
            return Ok(None);
        };
        // A table adds batches of its own, and a copy has the times of its source.
        if meta.table.is_some() || meta.mirroring.copy.is_some() {
            return Ok(None);
        }
        let mut start = offset;
        let before = loop {
            if start.0 == 0 && meta.lineage.last().is_none() {
                break Edge { batch: None, time: meta.created, sums: Sums::default() };
            } else if start <= meta.start_offset || offset.0 - start.0 > MAX_BATCH_RECORDS as u64 {
                return Ok(None);
            }
            if let Some(row) = self.row_at(log, Offset(start.0 - 1))? {
                start = row.next_offset()?;
                break Edge::of(&row, row.sums_after()?)?;
            }
            start.0 -= 1;
        };
        let mut end = start;
        let after = loop {
            match self.holding(log, end)? {
                Holding::Lost(loss) => end = loss.next_offset(),
                Holding::Intact(key) => match self.row_at(log, key.last_offset)? {
                    Some(row) => break Edge::of(&row, Sums::before(&key))?,
                    None => return Ok(None),
                },
                Holding::Absent => {
                    break Edge {
                        batch: None,
                        time: meta.last_timestamp,
                        sums: Sums::of_all(&meta),
                    };
                }
                Holding::LostWithoutEnd => return Ok(None),
            }
        };
        let records = LogRange { log, offsets: start..end };
        let gap =
            Gap { records, name, level: self.level(), before, after, search: Search::Unproven };
        Ok((start < end).then_some(gap))
    }
}

impl Edge {
    fn of(row: &StoredRow, sums: Sums) -> Result<Self, ViewError> {
        Ok(Self { batch: Fingerprint::of(&row.value), time: row.batch_key()?.timestamp, sums })
    }

    fn is(&self, time: TimestampMs, batch: &Bytes) -> bool {
        time == self.time && self.batch == Fingerprint::of(batch)
    }
}

impl Gap {
    /// Whether later entries can change the result.
    #[must_use]
    pub fn needs_entries(&self) -> bool {
        !matches!(self.search, Search::After(_) | Search::Failed)
    }

    /// Takes the next applied entry of the group.
    pub fn add_entry(&mut self, term: Term, entry: &EntryView) {
        self.search = match std::mem::replace(&mut self.search, Search::Failed) {
            Search::Unproven if entry.timestamp() < self.before.time => Search::Before,
            Search::Before if entry.timestamp() == self.before.time => self.begin(term, entry),
            Search::Within(mut proposed) => {
                proposed.clock.advance(self.level, term, entry.stamp());
                if proposed.clock.now() > self.after.time {
                    Search::After(proposed)
                } else {
                    proposed.add(self.batches_in(entry))
                }
            }
            unchanged => unchanged,
        };
    }

    /// Notes that the next entry can't be read.
    pub fn miss_entry(&mut self) {
        match self.search {
            Search::Before => self.search = Search::Unproven,
            Search::Within(_) => self.search = Search::Failed,
            Search::Unproven | Search::After(_) | Search::Failed => {}
        }
    }

    fn batches_in(&self, entry: &EntryView) -> Vec<Bytes> {
        let mut batches = Vec::new();
        entry.visit_batches(&mut |log, batch| {
            if log == self.name.as_str() {
                // A slice would keep the whole entry in memory.
                batches.push(Bytes::copy_from_slice(batch));
            }
        });
        batches
    }

    /// Of equal batches, the first counts as the first edge, and the last as the other one. So no
    /// lost batch is outside the edges.
    fn begin(&self, term: Term, entry: &EntryView) -> Search {
        let mut batches = self.batches_in(entry);
        if self.before.batch.is_some() {
            let is_edge = |batch: &Bytes| self.before.is(entry.timestamp(), batch);
            let Some(edge) = batches.iter().position(is_edge) else { return Search::Before };
            batches.drain(..=edge);
        }
        let mut clock = GroupClock::starting(self.before.time, term);
        clock.advance(self.level, term, entry.stamp());
        Proposed { clock, batches: Vec::new(), bytes: 0 }.add(batches)
    }

    /// The rows of the lost batches, after the last applied entry. `None` unless they are certain.
    #[must_use]
    pub fn rows(self) -> Option<Vec<StoredRow>> {
        let (Search::Within(proposed) | Search::After(proposed)) = self.search else { return None };
        let mut batches = proposed.batches;
        if self.after.batch.is_some() {
            let edge = batches.iter().rposition(|(time, batch)| self.after.is(*time, batch))?;
            batches.truncate(edge);
        } else if batches.last()?.0 != self.after.time {
            return None;
        }
        let mut next = self.records.offsets.start;
        let mut sums = self.before.sums;
        let mut rows = Vec::new();
        for (time, value) in batches {
            let (header, _) = PartHeader::parse(&value).ok()?;
            // The guard of an atomic append stores nothing.
            if header.count == 0 {
                continue;
            }
            next.0 += u64::from(header.count);
            let key = sums.key(self.records.log, Offset(next.0 - 1), time);
            let row = StoredRow { key: key.key(), value };
            sums = row.sums_after().ok()?;
            rows.push(row);
        }
        (next == self.records.offsets.end && sums == self.after.sums).then_some(rows)
    }
}

impl Proposed {
    fn add(mut self, batches: Vec<Bytes>) -> Search {
        for batch in batches {
            self.bytes += batch.len();
            self.batches.push((self.clock.now(), batch));
        }
        if self.bytes > MAX_BYTES { Search::Failed } else { Search::Within(self) }
    }
}
