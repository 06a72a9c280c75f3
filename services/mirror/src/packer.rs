//! Turns the cuts of one source group into requests for the groups of the target. No I/O.
//!
//! A cut's changes to one group travel in one request, so atomic appends and acknowledgements stay atomic. If they are
//! too large for that, or the cut is too large to be held until its end, batches travel ahead and mark their logs
//! `partial`. Cursors follow all batches, and the marks are cleared last. So states and cursors are always held until
//! the end of their cut. A table's rows travel like batches, and before them. So do producers, but after them.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorate_client::{
    LogInfo,
    copy::{CursorState, KnownLog, LogChange, LogUpdate},
};
use quorate_proto::{
    copy::v1::{Refill, Rows},
    lineage::Line,
    route::Layout,
    v1::StoredBatch,
};

/// A group of the target, and the updates of one request to it.
pub(crate) type Request = (u32, Vec<LogUpdate>);

#[derive(Clone, Copy)]
struct Sizes {
    /// Rows, batches, producers and cursors of a cut that are held before its batches are streamed.
    held: usize,
    /// The usual size of a request.
    request: usize,
    /// The largest request with more than one row, batch or cursor.
    atomic: usize,
}

const SIZES: Sizes = Sizes { held: 8 << 20, request: 1 << 20, atomic: 4 << 20 };

/// The least that a log counts for. The group applies nothing else during a request, and a log costs more than its
/// bytes suggest. This also keeps a request within its 4096 logs.
const LOG_BYTES: usize = 1024;

/// More than a row, a batch, a cursor or a span takes in an entry in addition to its size on the wire.
const FRAMING_BYTES: usize = 64;

pub(crate) struct Packer {
    layout: Layout,
    sizes: Sizes,
    /// What the target has once all requests so far have taken effect.
    known: BTreeMap<String, KnownLog>,
    /// The changes of the current cut that are in no request yet.
    pending: BTreeMap<String, LogUpdate>,
    /// The pending logs that have rows, batches or producers.
    with_records: BTreeSet<String>,
    /// Rows, batches, producers and cursors that were added since the last request.
    held_bytes: usize,
    streaming: bool,
}

/// The fingerprint stays 0, so an export sends the log's state and cursors again.
pub(crate) fn known_log(info: &LogInfo) -> KnownLog {
    KnownLog {
        name: info.name.clone(),
        incarnation: info.incarnation,
        next_offset: info.next_offset,
        start_offset: info.start_offset,
        lacks_rows: info.table.is_some_and(|table| table.incomplete),
        lineage: info.lineage.clone(),
        last_timestamp_ms: info.last_timestamp_ms,
        created_ms: info.created_ms,
        producers_until: if info.partial { 0 } else { info.next_offset },
        ..KnownLog::default()
    }
}

/// The end of a copy once it follows the source's `log`. `None`: it is replaced.
pub(crate) fn common_end(known: &KnownLog, log: &LogInfo) -> Option<u64> {
    let line = Line { incarnation: known.incarnation, ancestors: &known.lineage };
    log.line().agrees_until(line).map(|end| end.min(known.next_offset))
}

/// What the target has after the rows and batches of an update, which may not be all of its cut. `None`: a deletion.
fn known_after(before: Option<KnownLog>, update: &LogUpdate) -> Option<KnownLog> {
    let info = info(update)?;
    let same = |log: &KnownLog| log.incarnation == update.continues.unwrap_or(info.incarnation);
    let before = before.filter(same).unwrap_or_default();
    let kept_to = update.cut_at.unwrap_or(before.next_offset);
    let refill = update.refill.as_ref();
    let earliest = refill.and_then(|refill| refill.earlier.last());
    let start_offset =
        earliest.map_or(before.start_offset.min(kept_to), |batch| batch.first_offset);
    // The state says whether the source's table is complete, and not whether the copy is.
    let lacked_rows = before.lacks_rows || refill.is_some_and(|refill| refill.rows_from.is_some());
    let mut after = KnownLog {
        start_offset: start_offset.max(info.start_offset),
        next_offset: kept_to.max(info.start_offset),
        lacks_rows: update.rows.as_ref().map_or(lacked_rows, |rows| !rows.complete),
        last_timestamp_ms: 0,
        producers_until: if update.continues.is_some() { 0 } else { before.producers_until },
        ..known_log(info)
    };
    if let Some(last) = update.batches.last() {
        after.next_offset = last.first_offset + u64::from(last.count);
        after.last_timestamp_ms = last.timestamp_ms;
        after.last_crc32c = Some(last.batch_crc32c);
    } else if update.cut_at.is_none() && after.next_offset == before.next_offset {
        after.last_timestamp_ms = before.last_timestamp_ms;
        after.last_crc32c = before.last_crc32c;
    }
    Some(after)
}

fn info(update: &LogUpdate) -> Option<&LogInfo> {
    update.state.as_ref()?.info.as_ref()
}

fn item_bytes<T: Message>(item: &T) -> usize {
    item.encoded_len() + FRAMING_BYTES
}

/// A packed batch counts with its plain size, as it does for the target's limits.
fn batch_bytes(batch: &StoredBatch) -> usize {
    item_bytes(batch) + batch.saved_bytes()
}

fn cursor_bytes(cursor: &CursorState) -> usize {
    cursor.encoded_len() + FRAMING_BYTES + cursor.delivered.len() * FRAMING_BYTES / 4
}

fn bytes(updates: &[LogUpdate]) -> usize {
    let of = |update: &LogUpdate| {
        let spans: usize = update.cursors.iter().map(|cursor| cursor.delivered.len()).sum();
        let rows = update.rows.as_ref().map_or(0, |rows| rows.rows.len());
        let earlier = update.refill.as_ref().map_or(0, |refill| refill.earlier.len());
        let items = 1 + earlier + rows + update.batches.len() + update.cursors.len() + spans / 4;
        let saved: usize = update.batches.iter().map(StoredBatch::saved_bytes).sum();
        (update.encoded_len() + saved + items * FRAMING_BYTES).max(LOG_BYTES)
    };
    updates.iter().map(of).sum()
}

/// Splits `items` into runs of at most `limit` bytes, or of one item.
fn runs<T>(items: Vec<T>, size: fn(&T) -> usize, limit: usize) -> Vec<Vec<T>> {
    let (mut runs, mut used) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let size = size(&item);
        used += size;
        match runs.last_mut() {
            Some(run) if used <= limit => run.push(item),
            _ => {
                runs.push(vec![item]);
                used = size;
            }
        }
    }
    runs
}

/// An update that travels ahead of the rest of `update`, and so is the first to name the old incarnation.
fn piece(update: &mut LogUpdate) -> LogUpdate {
    let (name, state) = (update.name.clone(), update.state.clone());
    LogUpdate {
        name,
        state,
        continues: update.continues.take(),
        cut_at: update.cut_at.take(),
        partial: true,
        ..Default::default()
    }
}

impl Packer {
    /// `known`: the target's copies of this source group's logs.
    pub fn new(layout: Layout, known: impl IntoIterator<Item = KnownLog>) -> Self {
        let known = known.into_iter().map(|log| (log.name.clone(), log)).collect();
        let (pending, with_records) = Default::default();
        Self { layout, sizes: SIZES, known, pending, with_records, held_bytes: 0, streaming: false }
    }

    /// Drops what is held of an unfinished cut, and returns the known logs for a new export.
    pub fn restart(&mut self) -> Vec<KnownLog> {
        (self.pending, self.with_records, self.held_bytes, self.streaming) = Default::default();
        self.known.values().cloned().collect()
    }

    /// Treats a source log as copied, so that an export doesn't send its records.
    pub fn skip(&mut self, log: &LogInfo) {
        self.known.insert(log.name.clone(), known_log(log));
    }

    /// Whether the current cut is too large to be held.
    pub fn is_streaming(&self) -> bool {
        self.streaming
    }

    /// The number of a source log's records that the target lacks.
    pub fn lacks(&self, log: &LogInfo) -> u64 {
        let common = self.known.get(&log.name).and_then(|known| {
            Some(common_end(known, log)?.saturating_sub(known.start_offset.max(log.start_offset)))
        });
        (log.next_offset - log.start_offset).saturating_sub(common.unwrap_or(0))
    }

    /// Takes the next changes of a cut.
    pub fn add(&mut self, changes: Vec<LogChange>) -> Vec<Request> {
        for change in changes {
            self.held_bytes += change.cursors.iter().map(cursor_bytes).sum::<usize>();
            if change.rows.is_some() || !change.batches.is_empty() || !change.producers.is_empty() {
                self.held_bytes += change.producers.iter().map(item_bytes).sum::<usize>();
                let rows = change.rows.iter().flat_map(|rows| &rows.rows).map(item_bytes);
                self.held_bytes +=
                    rows.chain(change.batches.iter().map(batch_bytes)).sum::<usize>();
                self.with_records.insert(change.name.clone());
            }
            // An update without a state is a deletion. A recreation adds the state, and then replaces the old log.
            let new = |name: &String| LogUpdate { name: name.clone(), ..LogUpdate::default() };
            let update = self.pending.entry(change.name).or_insert_with_key(new);
            if change.state.is_some() {
                (update.state, update.continues) = (change.state, change.continues);
                update.cut_at = change.cut_at;
                update.partial = info(update).is_some_and(|info| info.partial);
            }
            if let Some(Rows { reset, rows, complete }) = change.rows {
                let held = update.rows.get_or_insert_default();
                held.reset |= reset;
                held.rows.extend(rows);
                held.complete |= complete;
            }
            if let Some(Refill { rows_from, earlier, kept }) = change.refill {
                self.held_bytes += earlier
                    .iter()
                    .map(batch_bytes)
                    .chain(kept.iter().map(item_bytes))
                    .sum::<usize>();
                self.with_records.insert(update.name.clone());
                let held = update.refill.get_or_insert_default();
                held.rows_from = held.rows_from.or(rows_from);
                held.earlier.extend(earlier);
                held.kept.extend(kept);
            }
            update.batches.extend(change.batches);
            update.producers.extend(change.producers);
            update.reset_cursors |= change.reset_cursors;
            update.cursors.extend(change.cursors);
            update.deleted_cursors.extend(change.deleted_cursors);
        }
        let mut requests = Requests::new(self);
        self.streaming |= self.held_bytes > self.sizes.held;
        if self.streaming && self.held_bytes >= self.sizes.request {
            self.held_bytes = 0;
            for name in std::mem::take(&mut self.with_records) {
                let update = self.pending.get_mut(&name).expect("a log with records is pending");
                let known = known_after(self.known.remove(&name), update);
                let end = known.as_ref().map(|known| known.next_offset);
                self.known.extend(known.map(|known| (name, known)));
                requests.records_ahead(update);
                if end == info(update).map(|info| info.next_offset) {
                    requests.producers_ahead(update);
                }
            }
        }
        requests.all()
    }

    /// Sends the records that have arrived of a log which the cut doesn't complete, and leaves it
    /// `partial`. Its cursors and producers are dropped, because they may be past those records.
    pub fn interrupt(&mut self, name: &str) -> Vec<Request> {
        let has_state = self.pending.get(name).is_some_and(|update| update.state.is_some());
        let update = has_state.then(|| self.pending.remove(name)).flatten();
        let Some(mut update) = update else { return Vec::new() };
        self.with_records.remove(name);
        let known = known_after(self.known.remove(name), &update);
        self.known.extend(known.map(|known| (name.to_owned(), known)));
        let mut requests = Requests::new(self);
        requests.records_ahead(&mut update);
        requests.push(vec![piece(&mut update)]);
        requests.all()
    }

    /// Ends the cut. The first requests have no cursors, and should take effect before the second ones are sent: a cursor
    /// may stand for records in another group.
    pub fn finish(&mut self) -> [Vec<Request>; 2] {
        let mut groups = BTreeMap::<u32, Vec<LogUpdate>>::new();
        for (name, update) in std::mem::take(&mut self.pending) {
            let group = self.layout.group_of(&name);
            let known = known_after(self.known.remove(&name), &update);
            if let (Some(KnownLog { lacks_rows, last_crc32c, .. }), Some(info), Some(state)) =
                (known, info(&update), &update.state)
            {
                let fingerprint = if lacks_rows { 0 } else { state.fingerprint };
                let known = KnownLog { fingerprint, lacks_rows, last_crc32c, ..known_log(info) };
                self.known.insert(name, known);
            }
            groups.entry(group).or_default().push(update);
        }
        (self.with_records, self.held_bytes, self.streaming) = Default::default();
        let (mut first, mut second) = (Requests::new(self), Requests::new(self));
        for mut updates in groups.into_values() {
            if bytes(&updates) > self.sizes.atomic {
                updates.iter_mut().for_each(|update| first.records_ahead(update));
            }
            let has_cursors = updates.iter().any(|update| !update.cursors.is_empty());
            let rest = if has_cursors { &mut second } else { &mut first };
            if bytes(&updates) <= self.sizes.atomic {
                rest.push(updates);
                continue;
            }
            updates.iter_mut().for_each(|update| rest.cursors_ahead(update));
            updates.into_iter().for_each(|update| rest.push(vec![update]));
        }
        [first.all(), second.all()]
    }
}

/// Fills requests, keeping the order within each group.
struct Requests {
    layout: Layout,
    limit: usize,
    full: Vec<Request>,
    /// Each group's next request, its logs and its size.
    open: BTreeMap<u32, (Vec<LogUpdate>, BTreeSet<String>, usize)>,
}

impl Requests {
    fn new(packer: &Packer) -> Self {
        let (layout, limit) = (packer.layout, packer.sizes.request);
        Self { layout, limit, full: Vec::new(), open: BTreeMap::new() }
    }

    /// Adds updates that must be in one request.
    fn push(&mut self, updates: Vec<LogUpdate>) {
        let (group, size) = (self.layout.group_of(&updates[0].name), bytes(&updates));
        let (logs, names, used) = self.open.entry(group).or_default();
        let again = updates.iter().any(|update| names.contains(&update.name));
        if !logs.is_empty() && (again || *used + size > self.limit) {
            self.full.push((group, std::mem::take(logs)));
            (*names, *used) = Default::default();
        }
        names.extend(updates.iter().map(|update| update.name.clone()));
        logs.extend(updates);
        *used += size;
    }

    /// Sends the rows, the batches and then the refill. The first piece has `reset` and `rows_from`,
    /// and the last has `complete`.
    fn records_ahead(&mut self, update: &mut LogUpdate) {
        let Rows { reset, rows, complete } = update.rows.take().unwrap_or_default();
        let mut pieces = Vec::new();
        for rows in runs(rows, item_bytes, self.limit) {
            pieces
                .push(LogUpdate { rows: Some(Rows { rows, ..Rows::default() }), ..piece(update) });
        }
        for batches in runs(std::mem::take(&mut update.batches), batch_bytes, self.limit) {
            pieces.push(LogUpdate { batches, ..piece(update) });
        }
        let Refill { rows_from, earlier, kept } = update.refill.take().unwrap_or_default();
        for earlier in runs(earlier, batch_bytes, self.limit) {
            let refill = Some(Refill { earlier, ..Refill::default() });
            pieces.push(LogUpdate { refill, ..piece(update) });
        }
        for kept in runs(kept, item_bytes, self.limit) {
            let refill = Some(Refill { kept, ..Refill::default() });
            pieces.push(LogUpdate { refill, ..piece(update) });
        }
        if pieces.is_empty() && (reset || complete || rows_from.is_some()) {
            pieces.push(piece(update));
        }
        if let Some(first) = pieces.first_mut().filter(|_| rows_from.is_some()) {
            first.refill.get_or_insert_default().rows_from = rows_from;
        }
        if let Some(first) = pieces.first_mut().filter(|_| reset) {
            first.rows.get_or_insert_default().reset = true;
        }
        if let Some(last) = pieces.last_mut().filter(|_| complete) {
            last.rows.get_or_insert_default().complete = true;
        }
        pieces.into_iter().for_each(|piece| self.push(vec![piece]));
    }

    /// Producers must follow all batches of their log.
    fn producers_ahead(&mut self, update: &mut LogUpdate) {
        for producers in runs(std::mem::take(&mut update.producers), item_bytes, self.limit) {
            self.push(vec![LogUpdate { producers, ..piece(update) }]);
        }
    }

    /// Sends the remaining producers, and then the cursors.
    fn cursors_ahead(&mut self, update: &mut LogUpdate) {
        self.producers_ahead(update);
        for cursors in runs(std::mem::take(&mut update.cursors), cursor_bytes, self.limit) {
            let reset_cursors = std::mem::take(&mut update.reset_cursors);
            self.push(vec![LogUpdate { reset_cursors, cursors, ..piece(update) }]);
        }
    }

    fn all(mut self) -> Vec<Request> {
        self.full.extend(self.open.into_iter().map(|(group, (logs, ..))| (group, logs)));
        self.full
    }
}

#[cfg(test)]
#[path = "packer_table_tests.rs"]
mod table_tests;
#[cfg(test)]
#[path = "packer_tests.rs"]
mod tests;
