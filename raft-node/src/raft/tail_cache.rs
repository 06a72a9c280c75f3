//! The recently applied batches of a group in memory, and the tails that follow its logs.
//!
//! Tails, and reads near the end of a log, get the bytes that came with the Raft entry. So however
//! many clients follow a log, its batches are not read from RocksDB again. The cache contains only
//! applied batches, which change only with the incarnation that clients see. So a cached batch is valid
//! for every view that has that incarnation and includes its offset. If something is *not* in the
//! cache, the caller must use a view, which also knows older batches, trims and deletions.
//!
//! The cache also keeps the logs' rows, the applied point and the term ([`CachedLog`]), so that a
//! read of recent records needs no storage.
//!
//! [`Head::changes`] counts a log's trims, its deletion, a new incarnation for clients, splits, and installed snapshots. When it changes,
//! a tail must use a view.

use std::{
    collections::{HashMap, VecDeque},
    mem::size_of,
    ops::Range,
    sync::Arc,
};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use quorate_state_machine::{
    apply::ApplyItem,
    change::Change,
    outcome::{Accepted, LogDescription, Mirrored, Outcome},
    planted,
    read::StoredBatch,
    split::Phase,
    types::{Incarnation, LogIndex, LogName, LogPoint, Offset, Term},
    view::Writes,
};
use tokio::sync::watch;

use super::touched::{Journal, Journals};

/// The end of a log, as its tails see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// One past the last record appended since a tail began to follow the log; 0 if there was none.
    pub next: Offset,
    /// The entry with that record.
    pub at: LogPoint,
    /// Changes after anything but an append. The tail must use a view then.
    pub changes: u64,
}

impl Head {
    /// A mirror's copy may have been cut.
    fn forget_end(&mut self) {
        self.next = Offset(0);
        self.changes += 1;
    }
}

/// A Raft entry with cached batches. They are evicted together, since they share its memory.
struct Entry {
    bytes: usize,
    /// Log and first offset of each batch, in order.
    batches: Vec<(Incarnation, Offset)>,
}

#[derive(Default)]
struct Log {
    /// Without a gap, the newest last.
    batches: VecDeque<StoredBatch>,
    /// Number of tails. The log has a head while there are any.
    followers: usize,
    head: Option<watch::Sender<Head>>,
    /// As of [`Inner::applied`]; `None` if the log has not changed since it entered the cache.
    row: Option<LogDescription>,
}

#[derive(Default)]
struct Inner {
    /// The last entry applied; `None` before the first, and after the state was replaced.
    applied: Option<LogPoint>,
    /// The first entry and the number of the term of `applied`, if known.
    term: Option<(LogIndex, Term)>,
    logs: HashMap<Incarnation, Log>,
    /// The logs that have a row, by name.
    names: HashMap<LogName, Incarnation>,
    /// Oldest first, which is the order of eviction.
    entries: VecDeque<Entry>,
    /// Sum of the entries' bytes.
    bytes: usize,
    limit_bytes: usize,
    journals: Journals,
    /// Number of tails, of all logs.
    tails: usize,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct TailCache {
    inner: Arc<RwLock<Inner>>,
}

/// A log at an applied point, from memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedLog {
    /// The applied point.
    pub applied: LogPoint,
    pub log: LogDescription,
    pub(crate) term: Option<(LogIndex, Term)>,
}

impl CachedLog {
    /// The term of the entry at `index`; `None` if it is not applied, or belongs to an earlier
    /// term.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        let (first, term) = self.term?;
        (first <= index && index <= self.applied.index).then_some(term)
    }
}

/// Follows a log for a tail.
pub struct Following {
    incarnation: Incarnation,
    head: watch::Receiver<Head>,
    recent: TailCache,
}

/// Tells whether a followed log has changed since some moment.
#[derive(Clone)]
pub struct Since(watch::Receiver<Head>);

impl Since {
    /// Also true if nothing follows the log any more.
    #[must_use]
    pub fn has_changed(&self) -> bool {
        self.0.has_changed().unwrap_or(true)
    }

    /// Resolves when [`Self::has_changed`] is true.
    pub async fn changed(mut self) {
        let _changed_or_closed = self.0.changed().await;
    }
}

impl TailCache {
    /// Keeps at most `limit_bytes` of entries.
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        Self { inner: Arc::new(RwLock::new(Inner { limit_bytes, ..Inner::default() })) }
    }

    /// Changes the limit, and evicts what exceeds it.
    pub fn set_limit(&self, limit_bytes: usize) {
        let mut inner = self.write();
        inner.limit_bytes = limit_bytes;
        inner.shrink_to(limit_bytes);
    }

    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Inner> {
        self.inner.write()
    }

    /// Adds entries that were applied. Must be called for all entries in order, when their writes
    /// are readable.
    pub fn applied(&self, items: &[ApplyItem], writes: &Writes, outcomes: &[Vec<Outcome>]) {
        // The store may have left the last entries for its next write.
        let items = &items[..outcomes.len()];
        let mut batches = Vec::new();
        let mut rows = Vec::new();
        for change in writes.0.iter().filter_map(Change::of) {
            match change {
                Change::Batch(log, batch) => batches.push((log, batch)),
                row => rows.push(row),
            }
        }
        let mut batches = batches.into_iter();
        let mut inner = self.write();
        let limit_bytes = inner.limit_bytes;
        let mut divided = false;
        for (item, outcomes) in items.iter().zip(outcomes) {
            let accepted = outcomes.iter().filter_map(|outcome| outcome.result.as_ref().ok());
            let mut entry = Entry { bytes: 0, batches: Vec::new() };
            for accepted in accepted {
                // Before the batches, which tails must not take for those of the log that they know.
                if let Accepted::Mirrored(Mirrored { deleted, changed, .. }) = accepted {
                    deleted.iter().chain(changed).for_each(|log| inner.changed(*log));
                    deleted.iter().for_each(|log| inner.forget(*log));
                }
                let parts = match accepted {
                    Accepted::Appended(parts)
                    | Accepted::AccessSet(_, parts)
                    | Accepted::Copied(parts, _)
                    | Accepted::LinkChanged(_, _, parts)
                    | Accepted::Mirrored(Mirrored { batches: parts, .. }) => parts.as_slice(),
                    Accepted::RowsRemoved(removed) => std::slice::from_ref(&removed.deletions),
                    Accepted::TableLimitsChanged(_, deletions) => deletions.as_slice(),
                    _ => &[],
                };
                let delivered = match accepted {
                    Accepted::RowsRemoved(removed) => removed.delivered.as_ref(),
                    _ => None,
                };
                let parts = parts.iter().chain(delivered);
                for part in parts.filter(|part| !part.deduplicated && part.records() > 0) {
                    let (log, batch) = batches.next().expect("apply writes each appended part");
                    assert_eq!(
                        (log, batch.first_offset),
                        (part.incarnation, part.first_offset),
                        "apply writes batches in the order of its outcomes"
                    );
                    if limit_bytes > 0 {
                        entry.batches.push((log, batch.first_offset));
                    }
                    // All other batches are slices of the entry's payload.
                    if matches!(
                        accepted,
                        Accepted::RowsRemoved(_)
                            | Accepted::TableLimitsChanged(..)
                            | Accepted::LinkChanged(..)
                    ) {
                        entry.bytes += batch.body.stored_len();
                    }
                    inner.appended(log, batch, item.at, limit_bytes > 0);
                }
                match accepted {
                    Accepted::LinkChanged(_, renamed, _) => {
                        renamed.iter().for_each(|log| inner.changed(*log))
                    }
                    Accepted::Mirrored(done) => {
                        done.reshaped.iter().for_each(|log| inner.reshaped(*log))
                    }
                    Accepted::Split(share) => divided |= share.phase == Phase::Divided,
                    Accepted::Trimmed(log, _) | Accepted::Compacted(log, _) => inner.changed(*log),
                    Accepted::Retained { incarnation, .. } => inner.changed(*incarnation),
                    Accepted::GivenUp(log) => {
                        batches.next().expect("apply writes one batch of placeholders");
                        inner.changed(*log);
                        inner.forget(*log);
                    }
                    Accepted::Copied(_, replaced) => {
                        for log in replaced {
                            inner.changed(*log);
                            inner.forget(*log);
                        }
                    }
                    Accepted::Deleted(..) if planted::is("delete_forgets_recent") => {}
                    Accepted::Deleted(log, schedule) => {
                        for log in [log].into_iter().chain(schedule) {
                            inner.changed(*log);
                            inner.forget(*log);
                        }
                    }
                    _ => {}
                }
            }
            if !entry.batches.is_empty() {
                let payload = item.payload.as_ref().map_or(0, bytes::Bytes::len);
                let each = size_of::<StoredBatch>() + size_of::<(Incarnation, Offset)>();
                entry.bytes += payload + size_of::<Entry>() + entry.batches.len() * each;
                inner.bytes += entry.bytes;
                inner.entries.push_back(entry);
            }
        }
        rows.into_iter().for_each(|row| inner.update(row));
        // The rows of the logs that have moved would never be updated again.
        if divided && !planted::is("cache_keeps_moved_log") {
            inner.forget_rows();
        }
        inner.applied = items.last().map(|item| item.at).or(inner.applied);
        inner.shrink_to(limit_bytes);
        inner.journals.applied(items, writes);
    }

    /// Records from now on which logs change.
    #[must_use]
    pub fn journal(&self) -> Journal {
        let mut inner = self.write();
        let applied = inner.applied.map(|at| at.index);
        inner.journals.open(applied)
    }

    /// Forgets the state after it was replaced by another one, which must be readable already.
    /// `term` is the first entry and the number of the new state's last term.
    pub fn reset(&self, term: Option<(LogIndex, Term)>) {
        let mut inner = self.write();
        (inner.applied, inner.term) = (None, term);
        inner.journals.reset();
        inner.entries.clear();
        inner.bytes = 0;
        inner.names.clear();
        for log in inner.logs.values_mut() {
            log.row = None;
            log.batches.clear();
            log.head.iter().for_each(|head| head.send_modify(Head::forget_end));
        }
        inner.logs.retain(|_, log| log.head.is_some());
    }

    /// Up to `limit` of the logs that were changed recently.
    #[must_use]
    pub fn changed_lately(&self, limit: usize) -> Vec<LogDescription> {
        let inner = self.read();
        inner.logs.values().filter_map(|log| log.row.clone()).take(limit).collect()
    }

    /// The log with this name as of the last entry applied. `None` if it is not cached, whether it
    /// exists or not.
    #[must_use]
    pub fn cached_log(&self, name: &LogName) -> Option<CachedLog> {
        let inner = self.read();
        let log = inner.logs.get(inner.names.get(name)?)?.row.clone()?;
        Some(CachedLog { applied: inner.applied?, log, term: inner.term })
    }

    /// The batches with the offsets from `from` (inclusive) to `to` (exclusive): as many as are
    /// cached and fit into `max_bytes`, but at least one. `None` if the first one is not cached.
    #[must_use]
    pub fn batches(
        &self,
        incarnation: Incarnation,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Option<Vec<StoredBatch>> {
        self.read().logs.get(&incarnation)?.batches(from, to, max_bytes)
    }

    /// The same, unless clients see another incarnation than `shown`. A mirror's copy may have been
    /// cut between the caller's view and this call.
    #[must_use]
    pub fn batches_shown_as(
        &self,
        incarnation: Incarnation,
        shown: Incarnation,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Option<Vec<StoredBatch>> {
        let inner = self.read();
        let is_same = |log: &&Log| log.row.as_ref().is_some_and(|row| row.shown() == shown);
        inner.logs.get(&incarnation).filter(is_same)?.batches(offsets.start, offsets.end, max_bytes)
    }

    /// Follows a log from now on. The head lacks earlier entries, so the caller must use a view
    /// once after this.
    #[must_use]
    pub fn follow(&self, incarnation: Incarnation) -> Following {
        let mut inner = self.write();
        inner.tails += 1;
        let log = inner.logs.entry(incarnation).or_default();
        let head = log.head.get_or_insert_with(|| watch::Sender::new(Head::default()));
        let mut head = head.subscribe();
        head.mark_unchanged();
        log.followers += 1;
        Following { incarnation, head, recent: self.clone() }
    }

    /// Whether any log is followed.
    #[must_use]
    pub fn has_tails(&self) -> bool {
        self.read().tails > 0
    }

    /// Bytes of cached entries.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.read().bytes
    }
}

impl Log {
    fn batches(&self, from: Offset, to: Offset, max_bytes: usize) -> Option<Vec<StoredBatch>> {
        let kept = &self.batches;
        if kept.front()?.first_offset > from {
            return None;
        }
        let first = position(kept, from);
        let mut bytes = 0;
        let found: Vec<StoredBatch> = kept
            .range(first..)
            .take_while(|batch| {
                let fits = bytes == 0 || bytes + batch.body.plain_len() <= max_bytes;
                bytes += batch.body.plain_len();
                fits && batch.first_offset < to
            })
            .cloned()
            .collect();
        (!found.is_empty()).then_some(found)
    }
}

/// The position of the batch with the offset `from`, or of the first one after it. No batch is
/// empty, so the position is at most the distance in offsets. It is equal if each batch has one
/// record. Trying that first avoids a search through memory that no CPU cache holds.
fn position(kept: &VecDeque<StoredBatch>, from: Offset) -> usize {
    let front = kept.front().map_or(from, |batch| batch.first_offset);
    let most = usize::try_from(from.0.saturating_sub(front.0)).unwrap_or(usize::MAX);
    match kept.get(most) {
        Some(batch) if batch.first_offset == from => most,
        _ => kept.partition_point(|batch| batch.next_offset() <= from),
    }
}

impl Inner {
    fn appended(&mut self, incarnation: Incarnation, batch: StoredBatch, at: LogPoint, keep: bool) {
        let log = match keep {
            true => self.logs.entry(incarnation).or_default(),
            // Nothing is cached, but tails must be notified.
            false => match self.logs.get_mut(&incarnation) {
                Some(log) => log,
                None => return,
            },
        };
        let next = batch.next_offset();
        if keep {
            // With a gap, the older batches belong to a state that was replaced.
            if log.batches.back().is_some_and(|last| last.next_offset() != batch.first_offset) {
                log.batches.clear();
            }
            log.batches.push_back(batch);
        }
        if let Some(head) = &log.head {
            head.send_modify(|head| (head.next, head.at) = (next, at));
        }
    }

    /// Updates what is cached besides batches. Must be called after the batches were added, because
    /// only cached logs keep their rows.
    fn update(&mut self, row: Change) {
        match row {
            Change::Log(row) => {
                let Some(log) = self.logs.get_mut(&row.incarnation) else { return };
                if self.names.get(&row.name) != Some(&row.incarnation) {
                    self.names.insert(row.name.clone(), row.incarnation);
                }
                // An append has notified the tails already.
                if log.row.as_ref().is_none_or(|old| old.next_offset >= row.next_offset) {
                    log.head.iter().for_each(|head| head.send_modify(|_| {}));
                }
                log.row = Some(row);
            }
            Change::Gone(_) if planted::is("delete_forgets_recent") => {}
            Change::Gone(name) => {
                self.names.remove(&name);
            }
            Change::Term(first, term) => self.term = Some((first, term)),
            Change::Batch(..) => unreachable!("batches are added with their entries"),
        }
    }

    /// Makes reads and tails of all logs take a view.
    fn forget_rows(&mut self) {
        self.names.clear();
        for log in self.logs.values_mut() {
            log.row = None;
            if let Some(head) = &log.head {
                head.send_modify(|head| head.changes += 1);
            }
        }
    }

    fn changed(&mut self, incarnation: Incarnation) {
        if let Some(head) = self.logs.get(&incarnation).and_then(|log| log.head.as_ref()) {
            head.send_modify(|head| head.changes += 1);
        }
    }

    fn reshaped(&mut self, incarnation: Incarnation) {
        if let Some(head) = self.logs.get(&incarnation).and_then(|log| log.head.as_ref()) {
            head.send_modify(Head::forget_end);
        }
        self.forget(incarnation);
    }

    fn forget(&mut self, incarnation: Incarnation) {
        if let Some(log) = self.logs.get_mut(&incarnation) {
            log.batches.clear();
            if let Some(row) = log.row.take() {
                self.names.remove(&row.name);
            }
        }
        self.drop_if_unused(incarnation);
    }

    /// Removes a log, and its row, if it has neither tails nor cached batches.
    fn drop_if_unused(&mut self, incarnation: Incarnation) {
        let unused = |log: &Log| log.batches.is_empty() && log.head.is_none();
        if self.logs.get(&incarnation).is_some_and(unused)
            && let Some(Log { row: Some(row), .. }) = self.logs.remove(&incarnation)
        {
            self.names.remove(&row.name);
        }
    }

    fn shrink_to(&mut self, limit_bytes: usize) {
        while self.bytes > limit_bytes
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.bytes;
            for (incarnation, first_offset) in entry.batches {
                let Some(log) = self.logs.get_mut(&incarnation) else { continue };
                // It may have been removed with its log.
                if log.batches.front().is_some_and(|batch| batch.first_offset == first_offset) {
                    log.batches.pop_front();
                }
                self.drop_if_unused(incarnation);
            }
        }
    }
}

impl Following {
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The current end of the log. Any later change ends the next [`Self::moved`].
    pub fn head(&mut self) -> Head {
        *self.head.borrow_and_update()
    }

    /// Notices every change of the log's records or of its row after the last [`Self::head`].
    #[must_use]
    pub fn since_head(&self) -> Since {
        Since(self.head.clone())
    }

    /// Resolves when the log has changed since the last [`Self::head`].
    pub async fn moved(&mut self) {
        // The sender exists as long as there are tails.
        let moved = self.head.changed().await;
        assert!(moved.is_ok(), "a followed log has a head");
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let mut inner = self.recent.write();
        inner.tails -= 1;
        let Some(log) = inner.logs.get_mut(&self.incarnation) else { return };
        log.followers -= 1;
        if log.followers == 0 {
            log.head = None;
            inner.drop_if_unused(self.incarnation);
        }
    }
}

#[cfg(test)]
#[path = "tail_cache_tests.rs"]
mod tests;
