//! Finds intact copies of damaged batches on this node: in memory, a table's rows, the Raft log and the snapshot.
//!
//! A peer that is asked for a batch which it can't read makes the same search, and then supplies it.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use quorate_state_machine::{
    entry::EntryView,
    keys::BatchKey,
    read::{Fingerprint, Gap, Holding, LogRange, StoredRow},
    store::{ReadView, Store},
    types::{Incarnation, LogName, Offset, Term},
    view::ViewError,
};

use super::{Repair, RepairError};
use crate::{
    log_store::{self, RawEntry},
    raft::{
        generations, inspection,
        log_storage::{KIND_NORMAL, MAX_APPEND_BYTES, RaftLog},
        replay,
        state_machine::{self, GroupState, Recovered},
    },
    runtime,
};

/// The batches are held in memory. A later search finds the rest, once these are stored.
const MAX_BYTES: usize = 64 << 20;

/// The result of a search.
pub(super) struct Found {
    pub batches: Vec<Recovered>,
    /// This node has no copy of the other batches.
    pub is_complete: bool,
}

struct Search {
    view: ReadView,
    /// One batch each, or several whose keys are lost.
    wanted: Vec<LogRange>,
    /// Those that can be recognised in an entry. Equal batches have the same fingerprint.
    recognisable: BTreeMap<Fingerprint, Vec<(LogName, BatchKey)>>,
    /// The others. Their neighbours, or applying the entries again, show where their batches belong.
    unrecognisable: Vec<LogRange>,
    /// The searches for those by their neighbours.
    gaps: Vec<Gap>,
    /// By log and first offset.
    found: BTreeMap<(Incarnation, Offset), Recovered>,
    bytes: usize,
}

/// Searches for the unreadable batches among `damaged`.
pub(super) async fn search(
    repair: &Repair,
    state: &GroupState,
    log: &impl RaftLog,
    damaged: &[LogRange],
) -> Result<Found, RepairError> {
    let mut search = Search {
        view: state.store().view()?,
        wanted: Vec::new(),
        recognisable: BTreeMap::new(),
        unrecognisable: Vec::new(),
        gaps: Vec::new(),
        found: BTreeMap::new(),
        bytes: 0,
    };
    runtime::in_place(|| damaged.iter().try_for_each(|range| search.add_wanted(state, range)))?;
    runtime::in_place(|| search.add_gaps())?;
    search.read_log(log).await?;
    runtime::in_place(|| search.fill_gaps())?;
    match search.read_earlier_states(repair, state, log).await {
        // The snapshot shares most of its files with the damaged state.
        Err(RepairError::View(error)) if error.is_damage() => {
            tracing::info!(%error, "the snapshot is damaged too");
        }
        read => read?,
    }
    let is_complete = search.bytes < MAX_BYTES;
    Ok(Found { batches: search.found.into_values().collect(), is_complete })
}

impl Search {
    fn add_wanted(&mut self, state: &GroupState, range: &LogRange) -> Result<(), ViewError> {
        let log = range.log;
        let stored = self.view.still_stored(range)?;
        let Some((mut rest, name)) = stored.zip(self.view.name_of(log)?) else { return Ok(()) };
        let unverified = state.store().unverified_view()?;
        while !rest.offsets.is_empty() {
            let first = rest.offsets.start;
            let Some(key) = self.view.key_at(log, first)? else {
                self.unrecognisable.push(rest.clone());
                self.wanted.push(rest);
                break;
            };
            rest.offsets.start = Offset(key.last_offset.0 + 1);
            if self.view.row_at(log, first)?.is_some() || self.read_cache(state, log, first)? {
                continue;
            }
            let batch = LogRange { log, offsets: first..rest.offsets.start };
            match unverified.fingerprint(&key)? {
                Some(print) => {
                    if let Some(row) = self.view.batch_from_rows(&key, &print)? {
                        self.keep(log, first, row)?;
                        continue;
                    }
                    self.recognisable.entry(print).or_default().push((name.clone(), key))
                }
                None => self.unrecognisable.push(batch.clone()),
            }
            self.wanted.push(batch);
        }
        Ok(())
    }

    fn add_gaps(&mut self) -> Result<(), ViewError> {
        for LogRange { log, offsets } in &self.unrecognisable {
            let mut next = offsets.start;
            while next < offsets.end {
                let known = self.gaps.iter().find(|gap| gap.records.has(*log, next));
                let holding = match known {
                    Some(gap) => {
                        next = gap.records.offsets.end;
                        continue;
                    }
                    None => self.view.holding(*log, next)?,
                };
                if let Holding::Lost(_) = holding {
                    let Some(gap) = self.view.gap_at(*log, next)? else { break };
                    self.gaps.push(gap);
                }
                next = holding.next_offset().unwrap_or(offsets.end);
            }
        }
        Ok(())
    }

    fn fill_gaps(&mut self) -> Result<(), ViewError> {
        for gap in std::mem::take(&mut self.gaps) {
            let log = gap.records.log;
            for row in gap.rows().unwrap_or_default() {
                let last = Offset(row.next_offset()?.0 - 1);
                if self.view.key_at(log, last)?.is_none_or(|stored| stored.key() == row.key) {
                    self.keep(log, last, row)?;
                }
            }
        }
        Ok(())
    }

    /// Verifies the batch that holds `offset`, and keeps it.
    fn keep(&mut self, log: Incarnation, offset: Offset, row: StoredRow) -> Result<(), ViewError> {
        let batch = row.batch(log, offset)?;
        let place = (log, batch.first_offset);
        if self.bytes < MAX_BYTES && !self.found.contains_key(&place) {
            self.bytes += row.weight();
            let records = LogRange { log, offsets: batch.first_offset..batch.next_offset() };
            self.found.insert(place, Recovered { records, cut: self.view.last_cut(log)?, row });
        }
        Ok(())
    }

    /// Returns whether the cache of recent batches has this one.
    fn read_cache(
        &mut self,
        state: &GroupState,
        log: Incarnation,
        offset: Offset,
    ) -> Result<bool, ViewError> {
        let cached = state.recent().batches(log, offset, Offset(offset.0 + 1), 0);
        let Some(batch) = cached.and_then(|mut batches| batches.pop()) else { return Ok(false) };
        let Some(sums) = self.view.stored_sums(log, &batch) else { return Ok(false) };
        self.keep(log, offset, StoredRow::of_batch(log, sums, &batch))?;
        Ok(true)
    }

    async fn read_log(&mut self, log: &impl RaftLog) -> Result<(), RepairError> {
        let end = self.view.applied().unwrap_or_default().index.0 + 1;
        let mut next = 0;
        // One damaged entry fails a whole read, so the entries up to it are then read one by one.
        let mut is_near_damage = false;
        // The index after the last entry that was read.
        let mut following = None;
        while !self.recognisable.is_empty() || self.gaps.iter().any(Gap::needs_entries) {
            next = log.state().first_index().max(next);
            if next >= end {
                break;
            }
            let to = if is_near_damage { next + 1 } else { end };
            let entries = match log.read(next, to, MAX_APPEND_BYTES).await {
                Err(error) if log_store::is_damage(&error) => {
                    next += u64::from(is_near_damage);
                    is_near_damage = !is_near_damage;
                    continue;
                }
                entries => entries?,
            };
            // Damage or a purge has come in between.
            if entries.first().is_some_and(|first| Some(first.index) != following) {
                self.gaps.iter_mut().for_each(Gap::miss_entry);
            }
            following = entries.last().map(|last| last.index + 1);
            next = following.unwrap_or(next + 1);
            let mut normal = entries.iter().filter(|entry| entry.kind == KIND_NORMAL);
            runtime::in_place(|| normal.try_for_each(|entry| self.read_entry(entry)))?;
            tokio::task::yield_now().await;
        }
        if following != Some(end) {
            self.gaps.iter_mut().for_each(Gap::miss_entry);
        }
        Ok(())
    }

    fn read_entry(&mut self, raw: &RawEntry) -> Result<(), ViewError> {
        // Apply has refused such an entry.
        let Ok(entry) = EntryView::parse(&raw.payload) else { return Ok(()) };
        self.gaps.iter_mut().for_each(|gap| gap.add_entry(Term(raw.term), &entry));
        let mut matches = Vec::new();
        entry.visit_batches(&mut |log, value| {
            let Some(print) = Fingerprint::of(value) else { return };
            let Some(wanted) = self.recognisable.get_mut(&print) else { return };
            for (_, key) in wanted.extract_if(.., |(name, _)| name.as_str() == log) {
                // A slice would keep the whole read in memory.
                matches.push((key, Bytes::copy_from_slice(value)));
            }
            if wanted.is_empty() {
                self.recognisable.remove(&print);
            }
        });
        for (key, value) in matches {
            self.keep(key.incarnation, key.last_offset, StoredRow { key: key.key(), value })?;
        }
        Ok(())
    }

    /// Reads the snapshot, and a scratch state to which the Raft log is applied again.
    async fn read_earlier_states(
        &mut self,
        repair: &Repair,
        state: &GroupState,
        log: &impl RaftLog,
    ) -> Result<(), RepairError> {
        let dir = Arc::new(generations::scratch(state.dir()));
        if let Some(snapshot) = runtime::in_place(|| state.complete_snapshot())? {
            let earlier = runtime::in_place(|| inspection::view_in(snapshot.path()))?;
            runtime::in_place(|| self.read_state(&earlier))?;
            if log.state().purged.is_some() {
                let is_later =
                    |range: &LogRange| earlier.still_stored(range) != Ok(Some(range.clone()));
                self.unrecognisable.retain(is_later);
                runtime::in_place(|| generations::duplicate(snapshot.path(), dir.path()))?;
            }
        } else if log.state().purged.is_some() {
            return Ok(());
        }
        if self.unrecognisable.is_empty() {
            return Ok(());
        }
        let options = repair.store.clone().without_compactions();
        let scratch = runtime::in_place(|| Store::open(dir.path(), &options));
        let scratch = scratch.map_err(ViewError::from)?.guarded(dir);
        let end = self.view.applied().unwrap_or_default().index.0 + 1;
        match replay::apply(&scratch, log, end, &mut |_| {}).await {
            Err(error) if log_store::is_damage(&error) || state_machine::is_damaged(&error) => {
                tracing::info!(%error, "the Raft log can be applied only in part");
            }
            applied => applied?,
        }
        Ok(runtime::in_place(|| self.read_state(&scratch.view()?))?)
    }

    fn read_state(&mut self, other: &ReadView) -> Result<(), ViewError> {
        for LogRange { log, mut offsets } in self.wanted.clone() {
            if other.last_cut(log)? != self.view.last_cut(log)? {
                continue;
            }
            // That state may lack some of the batches, and have later ones.
            while !offsets.is_empty() {
                let holding = other.holding(log, offsets.start)?;
                if let Holding::Intact(key) = holding
                    && let Some(row) = other.row_at(log, key.last_offset)?
                {
                    self.keep(log, key.last_offset, row)?;
                }
                offsets.start = holding.next_offset().unwrap_or(offsets.end);
            }
        }
        Ok(())
    }
}
