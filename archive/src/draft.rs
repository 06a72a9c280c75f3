//! A round in the making: from the responses of `Export` to a `Round`.

mod delta;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;
use quorate_proto::{
    admin::v1::Principal,
    copy::v1::{CutEnd, ExportResponse, HistoryPoint, LogChange, LogState, Rows},
    route::Layout,
};

use self::delta::{Past, add_log};
use crate::{
    Committed, Error, Outcome, Result, Writer, codec, forks,
    format::{Block, Header, LogDelta, MissingGroup, Principals, Round, StoredRows},
    packer::{Address, Packer, RowsOrigin, Source},
    uploads,
};

/// The next round of a [`Writer`]. Dropping it abandons the round.
///
/// Unless the round ends as committed or idle, its `Export` streams are ahead of the chain, and the
/// caller must open new ones.
pub struct Draft<'a> {
    writer: &'a mut Writer,
    requested_ms: u64,
    ends: Vec<Option<CutEnd>>,
    missing: Vec<MissingGroup>,
    deleted: BTreeSet<String>,
    logs: BTreeMap<String, Changed>,
    principals: Option<Principals>,
    lacks_principals: bool,
    has_tokens: bool,
    history: BTreeMap<u32, HistoryPoint>,
    packer: Packer,
    records: u64,
    /// The first error. It may have left out a change, so the round can't be committed.
    failure: Option<Error>,
}

struct Changed {
    incarnation: u64,
    delta: LogDelta,
    /// Where the next batch must begin.
    next_offset: u64,
    /// The export continues the chain's log of this name across a fork, from this offset.
    continues_at: Option<u64>,
    blocks: Vec<Block>,
    /// How many records have arrived.
    records: u64,
    /// While a table's rows arrive: the offsets that the next one may have.
    row_offsets: Option<Range<u64>>,
    /// The table's first rows, which an interrupted attempt has stored.
    resumed_rows: Vec<Block>,
    /// The rows below this offset are stored or packed.
    rows_end: u64,
}

impl Changed {
    /// Checks a table's next rows. They count only once they are complete.
    fn add_rows(&mut self, name: &str, rows: &Rows) -> Result<()> {
        let misplaced = || bad_cut(format!("the rows of {name:?} are out of order"));
        if rows.reset && self.row_offsets.replace(0..self.next_offset).is_some() {
            return Err(misplaced());
        }
        for row in &rows.rows {
            let offsets = self.row_offsets.as_mut().filter(|next| next.contains(&row.offset));
            offsets.ok_or_else(misplaced)?.start = row.offset + 1;
        }
        if rows.complete {
            let to_offset = self.row_offsets.take().ok_or_else(misplaced)?.end;
            self.delta.rows =
                Some(StoredRows { to_offset, blocks: std::mem::take(&mut self.resumed_rows) });
        }
        Ok(())
    }

    fn add_block(&mut self, block: Block) {
        match &mut self.delta.rows {
            _ if !block.has_rows => self.blocks.push(block),
            Some(rows) => rows.blocks.push(block),
            None => {}
        }
    }
}

fn bad_cut(problem: String) -> Error {
    Error::BadCut { problem }
}

impl<'a> Draft<'a> {
    pub(crate) fn new(writer: &'a mut Writer, requested_ms: u64) -> Self {
        let (archive, round) = (&writer.archive, writer.point().header().round + 1);
        let last = writer.point().header();
        Self {
            lacks_principals: last.lacks_principals,
            has_tokens: last.has_tokens,
            history: last.history.iter().map(|point| (point.group, *point)).collect(),
            requested_ms: requested_ms.max(writer.point().header().cuts_requested_ms()),
            ends: vec![None; writer.groups as usize],
            missing: Vec::new(),
            deleted: BTreeSet::new(),
            logs: BTreeMap::new(),
            principals: None,
            packer: Packer::new(
                archive.store.clone(),
                writer.chain(),
                round,
                writer.uploads.next_part,
            ),
            records: 0,
            failure: None,
            writer,
        }
    }

    /// Leaves the logs of these groups as they are, and records that the round has no cut of them.
    /// Call it before any response is added.
    pub async fn skip(&mut self, layout: Layout, groups: &[u32]) -> Result<()> {
        assert!(self.logs.is_empty() && self.deleted.is_empty(), "no cut is stored in part");
        for &group in groups {
            self.mark_missing(layout, group, Vec::new()).await?;
        }
        Ok(())
    }

    /// Leaves these logs of a group as they are, after its cut has ended without completing them.
    ///
    /// The group counts as missing, although its other logs are stored. So no reader of any release
    /// takes the round for complete, and no older chain is deleted in favour of one without them.
    pub async fn leave_out(&mut self, layout: Layout, group: u32, logs: Vec<String>) -> Result<()> {
        let end = self.ends.get(group as usize).copied().flatten();
        let end = end.ok_or_else(|| bad_cut(format!("the cut of group {group} has not ended")))?;
        self.mark_missing(layout, group, logs.clone()).await?.epoch_floor = end.epoch_floor;
        for log in logs.iter().filter_map(|name| self.logs.remove(name)) {
            self.records -= log.records;
        }
        Ok(())
    }

    /// Returns the position that the group keeps.
    async fn mark_missing(
        &mut self,
        layout: Layout,
        group: u32,
        unreadable_logs: Vec<String>,
    ) -> Result<&mut CutEnd> {
        let last = self.writer.point().header();
        let ancestor = last.ancestor(layout, group);
        let was_missing = last.missing.iter().any(|missing| missing.group == ancestor);
        let current_ms = match last.current_ms_of(ancestor) {
            Some(ms) if !was_missing => ms.max(self.writer.idle_until_ms().await?),
            ms => ms.unwrap_or(0),
        };
        let patterns = &self.writer.archive.manifest().patterns;
        let unselected = !patterns.iter().any(|pattern| layout.may_hold(group, pattern));
        self.missing.push(MissingGroup { group, current_ms, unselected, unreadable_logs });
        self.missing.sort_by_key(|missing| missing.group);
        Ok(self.ends[group as usize].insert(last.kept_position(layout, group)))
    }

    /// Adds the next response of a group's cut. Waits while the uploads are behind.
    pub async fn add(&mut self, group: u32, response: ExportResponse) -> Result<()> {
        // Stays if the caller drops this future.
        let interrupted = bad_cut("adding a response was interrupted".to_owned());
        self.failure = match self.failure.replace(interrupted) {
            None => self.add_response(group as usize, response).await.err(),
            failure => failure,
        };
        self.failure.clone().map_or(Ok(()), Err)
    }

    async fn add_response(&mut self, group: usize, response: ExportResponse) -> Result<()> {
        if self.ends.get(group) != Some(&None) {
            return Err(bad_cut(format!("group {group} is unknown, or its cut has ended")));
        }
        for change in response.changes {
            self.add_change(change, response.history).await?;
        }
        if let (Some(end), Some(last)) =
            (&response.end, self.writer.point().header().positions.get(group))
            && (end.log_index < last.log_index || end.term < last.term)
        {
            let problem = format!(
                "group {group} is at term {}, index {}, and the archive at term {}, index {}",
                end.term, end.log_index, last.term, last.log_index
            );
            return Err(Error::Rewound { problem });
        }
        self.history.extend(response.history.map(|point| (point.group, point)));
        self.ends[group] = response.end;
        Ok(())
    }

    async fn add_change(&mut self, change: LogChange, history: Option<HistoryPoint>) -> Result<()> {
        let LogChange { name, incarnation, batches, .. } = change;
        // The manifest decides, whatever the export was opened with.
        if self.writer.archive.manifest().excludes(&name) {
            return Ok(());
        }
        if change.deleted {
            if self.writer.point().incarnation(&name, incarnation).is_some() {
                self.deleted.insert(name);
            }
            return Ok(());
        }
        if let Some(state) = change.state {
            let mut continues_at = None;
            if let Some(parent) = change.continues {
                let parent = self.writer.point().incarnation(&name, parent);
                let parent =
                    parent.ok_or_else(|| bad_cut(format!("{name:?} continues an unknown log")))?;
                continues_at = Some(parent.info.next_offset.min(change.cut_at.unwrap_or(u64::MAX)));
            }
            self.add_state(&name, incarnation, state, continues_at)?;
        }
        let log = self.logs.get_mut(&name).filter(|log| log.incarnation == incarnation);
        let log = log.ok_or_else(|| bad_cut(format!("{name:?} has no state")))?;
        if change.reset_cursors {
            log.delta.reset_cursors = true;
            log.delta.cursors.clear();
        }
        for mut cursor in change.cursors {
            // A slice would keep the whole response in memory for as long as the cursor exists.
            cursor.state = Bytes::copy_from_slice(&cursor.state);
            log.delta.cursors.push(cursor);
        }
        log.delta.deleted_cursors.extend(change.deleted_cursors);
        let rows = change.rows.unwrap_or_default();
        log.add_rows(&name, &rows)?;
        let mut rows = rows.rows;
        let from_offset = log.rows_end;
        // A row that was resumed must not be stored twice.
        rows.retain(|row| row.offset >= from_offset);
        log.rows_end = rows.last().map_or(from_offset, |row| row.offset + 1);
        let changed_from = log.delta.info().map_or(0, uploads::rows::changed_from);
        let origin = RowsOrigin { from_offset, changed_from, history };
        let start_offset = log.delta.info().map_or(0, |info| info.start_offset);
        for batch in &batches {
            let (offset, end) = (batch.first_offset, codec::end_of(batch));
            // A log's first batch may begin before its start offset.
            let is_first = log.next_offset == start_offset && offset < start_offset;
            if end <= log.next_offset || (offset != log.next_offset && !is_first) {
                let expected = log.next_offset;
                return Err(bad_cut(format!("{name:?} continues at {offset}, not at {expected}")));
            }
            if crc32c::crc32c(&batch.batch) != batch.batch_crc32c {
                return Err(bad_cut(format!("the batch at {offset} of {name:?} is damaged")));
            }
            log.next_offset = end;
            log.records += u64::from(batch.count);
            self.records += u64::from(batch.count);
        }
        let source = Source { name: &name, incarnation, start_offset, rows: origin };
        self.packer.add(source, rows, batches).await
    }

    fn add_state(
        &mut self,
        name: &str,
        incarnation: u64,
        state: LogState,
        continues_at: Option<u64>,
    ) -> Result<()> {
        let info = state.info.as_ref().filter(|i| i.name == name && i.incarnation == incarnation);
        let Some(info) = info.filter(|_| !self.logs.contains_key(name)) else {
            return Err(bad_cut(format!("{name:?} has a second state, or that of another log")));
        };
        let known = self.writer.point().incarnation(name, incarnation);
        let blocks = self.writer.uploads.blocks(name, incarnation, info.start_offset);
        let uploaded = blocks.last().map(|block| block.next_offset);
        let archived =
            known.map(|log| log.info.next_offset).or(continues_at).or(uploaded).unwrap_or(0);
        if info.next_offset < archived {
            let end = info.next_offset;
            let problem = format!("{name:?} ends at offset {end}, and its copy at {archived}");
            return Err(Error::Rewound { problem });
        }
        let next_offset = archived.max(info.start_offset);
        let resumed_rows = self.writer.uploads.rows(info, next_offset);
        let first_offset = known.map_or(0, |log| log.first_offset);
        let delta = LogDelta { state: Some(state), first_offset, ..LogDelta::default() };
        self.logs.insert(
            name.to_owned(),
            Changed {
                incarnation,
                delta,
                next_offset,
                continues_at,
                blocks,
                records: 0,
                row_offsets: None,
                rows_end: resumed_rows.last().map_or(0, |block| block.next_offset),
                resumed_rows,
            },
        );
        Ok(())
    }

    /// Whether the cuts of all groups have ended.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.ends.iter().all(Option::is_some)
    }

    /// The size of the batches and rows so far.
    #[must_use]
    pub fn raw_bytes(&self) -> u64 {
        self.packer.raw_bytes
    }

    /// Records that the archiver may not read the principals.
    pub fn lack_principals(&mut self) {
        self.lacks_principals = true;
    }

    /// Sets the principals, which otherwise stay as they are. Usage is left out, and so are
    /// tokens other than logins.
    pub fn set_principals(&mut self, mut principals: Vec<Principal>) {
        principals.iter_mut().for_each(Principal::keep_only_logins);
        self.set_principals_with_tokens(principals);
        self.has_tokens = false;
    }

    /// The same, with the hashes of their tokens.
    pub fn set_principals_with_tokens(&mut self, mut principals: Vec<Principal>) {
        self.lacks_principals = false;
        self.has_tokens = true;
        for principal in &mut principals {
            principal.stored_bytes_now = 0;
        }
        principals.sort_by(|a, b| a.name.cmp(&b.name));
        self.principals =
            (principals != self.writer.point().principals()).then_some(Principals { principals });
    }

    /// Waits for the uploads, and commits the round unless nothing has changed. `completed_ms` is
    /// when the last cut ended. After an error, the round may still have been committed; the next
    /// is then [`Outcome::Lost`].
    pub async fn commit(mut self, completed_ms: u64) -> Result<Outcome> {
        self.failure.map_or(Ok(()), Err)?;
        let positions: Option<Vec<CutEnd>> = self.ends.into_iter().collect();
        let positions = positions.ok_or_else(|| bad_cut("a cut has not ended".to_owned()))?;
        let (point, raw_bytes) = (self.writer.point(), self.packer.raw_bytes);
        let last = point.header();
        let mut summary = Committed {
            round: last.round + 1,
            records: self.records,
            raw_bytes,
            ..Committed::default()
        };
        for Address { log, block, .. } in self.packer.finish().await? {
            summary.stored_bytes += u64::from(block.stored_bytes);
            // No round refers to the blocks of a log that was left out.
            if let Some(log) = self.logs.get_mut(&log) {
                log.add_block(block);
            }
        }

        let manifest = self.writer.archive.manifest();
        if !manifest.excluded.is_empty() {
            let names = point.logs().map(|log| &log.info.name);
            self.deleted.extend(names.filter(|name| manifest.excludes(name)).cloned());
        }
        let deleted_logs = self.deleted.into_iter().collect();
        let mut round = Round { deleted_logs, principals: self.principals, ..Round::default() };
        let is_first_cut =
            |log: &Changed| log.delta.info().is_some_and(|info| !last.has_cut_of(info));
        let needs_predecessor = last.round == 0 || self.logs.values().any(is_first_cut);
        let before = if needs_predecessor { self.writer.predecessor().await? } else { None };
        for (name, log) in self.logs {
            let is_first_cut = is_first_cut(&log);
            let before = before.as_ref().filter(|_| is_first_cut);
            let is_beginning = is_first_cut
                && before.is_none_or(|before| manifest.is_closed(before.header().chain));
            summary.needs_new_chain |=
                add_log(&mut round, Past { point, before, is_beginning }, name, log);
        }
        forks::inherit_from_deleted(&self.writer.archive, point, &mut round.logs).await?;
        let same_floor = |(a, b): (&CutEnd, &CutEnd)| a.epoch_floor == b.epoch_floor;
        if last.round > 0
            && round == Round::default()
            && self.missing == last.missing
            && self.lacks_principals == last.lacks_principals
            && self.has_tokens == last.has_tokens
            && positions.iter().zip(&last.positions).all(same_floor)
        {
            return self.writer.confirm(self.requested_ms).await;
        }
        let lacking = self.missing.iter().filter(|missing| !missing.unselected);
        let requested_ms =
            lacking.map(|missing| missing.current_ms).fold(self.requested_ms, u64::min);
        round.header = Some(Header {
            chain: last.chain,
            round: summary.round,
            previous_hash: point.hash.clone(),
            period: last.next_period(),
            ends_period: point.period_ends_with(&round),
            requested_ms,
            others_requested_ms: if self.missing.is_empty() { 0 } else { self.requested_ms },
            missing: self.missing,
            completed_ms: completed_ms.max(self.requested_ms).max(last.completed_ms),
            positions,
            lacks_principals: self.lacks_principals,
            has_tokens: self.has_tokens,
            history: self.history.into_values().collect(),
        });
        point.check(&round).map_err(bad_cut)?;
        summary.gaps = round.gaps.clone();
        let names = round.logs.iter().filter_map(LogDelta::info).map(|info| info.name.clone());
        summary.changed_logs = names.collect();
        let is_committed = self.writer.commit(round).await?;
        Ok(if is_committed { Outcome::Committed(summary) } else { Outcome::Lost })
    }
}
