//! The state of all logs at one round, and how a round changes it.

mod ancestry;

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use bytes::Bytes;
use quorate_proto::{
    admin::v1::Principal,
    copy::v1::{CursorState, LogState},
    v1::LogInfo,
};

use crate::{
    forks,
    format::{
        Block, Gap, Header, Index, LogBlocks, LogDelta, Piece, Principals, Round, StoredRows,
    },
};

/// A period normally ends after this many rounds, which a reader fetches within a second. Unit
/// tests need many periods.
const PERIOD_ROUNDS: u64 = if cfg!(test) { 4 } else { 256 };
/// It lasts up to this long while its index would be far larger than its rounds.
const MAX_PERIOD_ROUNDS: u64 = 2048;
/// It ends early at this many changes and blocks, which take about 20 MB of memory.
const PERIOD_CHANGES: usize = 200_000;

/// A log at one round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Log {
    /// Name, incarnation, offsets and settings.
    pub info: LogInfo,
    /// The principal whose quota the log counts against. Empty: none.
    pub owner: String,
    /// The highest offset that the log was trimmed to on request.
    pub trimmed_on_request: u64,
    /// Above the number of every claim that its cursors have granted.
    pub next_claim: u64,
    /// Changes whenever the state or a cursor does.
    pub fingerprint: u64,
    /// By name.
    pub cursors: BTreeMap<String, CursorState>,
    /// Where this chain's records and gaps of the log begin.
    pub first_offset: u64,
    /// The records below `first_offset` that the chain has stored for the log's ancestors.
    pub inherited: Vec<Piece>,
    /// The chain has every record from here to the end. Not above the start offset.
    pub contiguous_from: u64,
    /// The rows of a table that were last stored.
    pub(crate) rows: Option<Arc<StoredRows>>,
}

impl Log {
    pub(crate) fn state(&self) -> LogState {
        LogState {
            info: Some(self.info.clone()),
            owner: self.owner.clone(),
            trimmed_on_request: self.trimmed_on_request,
            next_claim: self.next_claim,
            fingerprint: self.fingerprint,
            ties: Vec::new(),
            lease_clock_ms: 0,
            skips: Default::default(),
        }
    }
}

impl Header {
    /// The period of the round after this one.
    pub(crate) fn next_period(&self) -> u64 {
        self.period + u64::from(self.ends_period)
    }
}

impl LogDelta {
    pub(crate) fn info(&self) -> Option<&LogInfo> {
        self.state.as_ref()?.info.as_ref()
    }
}

/// Everything that a chain knows at one round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Point {
    header: Header,
    pub(crate) hash: Bytes,
    logs: BTreeMap<String, Arc<Log>>,
    gaps: Vec<Gap>,
    principals: Vec<Principal>,
    /// What this round's period has added so far, by name and incarnation.
    pub(crate) blocks: BTreeMap<(String, u64), Vec<Block>>,
    /// The rounds and changes since the last end of a period.
    open_rounds: u64,
    open_changes: usize,
}

impl Point {
    /// The state before the first round.
    pub(crate) fn empty(chain: u64) -> Self {
        Self { header: Header { chain, ends_period: true, ..Header::default() }, ..Self::default() }
    }

    /// The round's number, times and positions.
    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The logs, by name.
    pub fn logs(&self) -> impl ExactSizeIterator<Item = &Log> {
        self.logs.values().map(Arc::as_ref)
    }

    /// The log of this name.
    #[must_use]
    pub fn log(&self, name: &str) -> Option<&Log> {
        self.logs.get(name).map(Arc::as_ref)
    }

    /// All gaps of the chain so far, oldest first.
    #[must_use]
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// The principals and their rules. The header says whether they have their tokens.
    #[must_use]
    pub fn principals(&self) -> &[Principal] {
        &self.principals
    }

    pub(crate) fn incarnation(&self, name: &str, incarnation: u64) -> Option<&Log> {
        self.log(name).filter(|log| log.info.incarnation == incarnation)
    }

    /// The offsets of a log that the chain has, in order.
    pub(crate) fn archived(&self, name: &str, incarnation: u64) -> Vec<Range<u64>> {
        let Some(log) = self.incarnation(name, incarnation) else { return Vec::new() };
        self.pieces(log).iter().map(Piece::offsets).collect()
    }

    /// The same, with the incarnations that they are stored under.
    pub(crate) fn pieces(&self, log: &Log) -> Vec<Piece> {
        let incarnation = log.info.incarnation;
        let mut pieces = log.inherited.clone();
        let mut from_offset = log.first_offset;
        for gap in
            self.gaps.iter().filter(|g| g.incarnation == incarnation && g.log == log.info.name)
        {
            pieces.push(Piece { incarnation, from_offset, to_offset: gap.from_offset });
            from_offset = gap.to_offset;
        }
        pieces.push(Piece { incarnation, from_offset, to_offset: log.info.next_offset });
        pieces.retain(|piece| !piece.offsets().is_empty());
        pieces
    }

    /// The number of entries that an index needs for the state.
    pub(crate) fn size(&self) -> usize {
        let row_blocks = |log: &Log| log.rows.as_ref().map_or(0, |rows| rows.blocks.len());
        let logs = self.logs().map(|log| 1 + log.cursors.len() + row_blocks(log));
        logs.sum::<usize>() + self.gaps.len()
    }

    /// Whether the period should end with this next round.
    pub(crate) fn period_ends_with(&self, round: &Round) -> bool {
        let (rounds, size) = (self.open_rounds + 1, self.size());
        let changes = self.open_changes + changes_in(round);
        rounds >= MAX_PERIOD_ROUNDS
            || (rounds >= PERIOD_ROUNDS && changes >= size / 2)
            || changes >= PERIOD_CHANGES.max(4 * size)
    }

    /// Checks that a round follows this one, and that its blocks and gaps cover all new offsets.
    pub(crate) fn check(&self, round: &Round) -> Result<(), String> {
        let header = round.header.as_ref().ok_or("it has no header")?;
        if (header.round, header.period) != (self.header.round + 1, self.header.next_period())
            || header.previous_hash != self.hash
        {
            return Err("it doesn't follow the previous round".to_owned());
        }
        let mut added: BTreeMap<(&str, u64), Vec<(u64, u64)>> = BTreeMap::new();
        for log in &round.blocks {
            let offsets = log.blocks.iter().map(|block| (block.first_offset, block.next_offset));
            added.entry((&log.log, log.incarnation)).or_default().extend(offsets);
        }
        for gap in &round.gaps {
            let offsets = (gap.from_offset, gap.to_offset);
            added.entry((&gap.log, gap.incarnation)).or_default().push(offsets);
        }
        for delta in &round.logs {
            let info = delta.info().ok_or("a log has no state")?;
            let known = self.incarnation(&info.name, info.incarnation);
            let start = known.map_or(delta.first_offset, |log| log.info.next_offset);
            let mut ranges = added.remove(&(&info.name, info.incarnation)).unwrap_or_default();
            ranges.sort_unstable();
            let end = ranges.iter().try_fold(start, |at, &(from, to)| (at == from).then_some(to));
            if end != Some(info.next_offset) {
                return Err(format!("the offsets of {:?} are not consecutive", info.name));
            }
        }
        added.keys().next().map_or(Ok(()), |(log, _)| Err(format!("{log:?} has no state")))
    }

    /// Moves on to the next round. An error leaves the state as it was.
    pub(crate) fn apply(&mut self, round: Round, hash: Bytes) -> Result<(), String> {
        self.check(&round)?;
        self.merge(round, hash);
        Ok(())
    }

    pub(crate) fn merge(&mut self, round: Round, hash: Bytes) {
        if self.header.ends_period {
            self.blocks.clear();
        }
        let changes = changes_in(&round);
        (self.header, self.hash) = (round.header.unwrap_or_default(), hash);
        (self.open_rounds, self.open_changes) = match self.header.ends_period {
            true => (0, 0),
            false => (self.open_rounds + 1, self.open_changes + changes),
        };
        for name in &round.deleted_logs {
            self.logs.remove(name);
        }
        round.logs.into_iter().for_each(|delta| self.merge_log(delta));
        for LogBlocks { log, incarnation, blocks } in round.blocks {
            self.blocks.entry((log, incarnation)).or_default().extend(blocks);
        }
        for gap in round.gaps {
            let log = self.logs.get_mut(&gap.log);
            if let Some(log) = log.filter(|log| log.info.incarnation == gap.incarnation) {
                Arc::make_mut(log).contiguous_from = gap.to_offset;
            }
            self.gaps.push(gap);
        }
        if let Some(Principals { principals }) = round.principals {
            self.principals = principals;
        }
    }

    fn merge_log(&mut self, delta: LogDelta) {
        let LogState { info, owner, trimmed_on_request, next_claim, fingerprint, .. } =
            delta.state.unwrap_or_default();
        let (info, first_offset) = (info.unwrap_or_default(), delta.first_offset);
        let old = self.logs.remove(&info.name).filter(|l| l.info.incarnation == info.incarnation);
        let inherited = old.as_ref().map_or(delta.inherited, |old| old.inherited.clone());
        let (mut cursors, contiguous_from, rows) = match old.map(Arc::unwrap_or_clone) {
            Some(old) => (old.cursors, old.contiguous_from, old.rows),
            None => (BTreeMap::new(), forks::contiguous_from(&inherited, first_offset), None),
        };
        if delta.reset_cursors {
            cursors.clear();
        }
        for name in &delta.deleted_cursors {
            cursors.remove(name);
        }
        cursors.extend(delta.cursors.into_iter().map(|cursor| (cursor.name.clone(), cursor)));
        let log = Log {
            info,
            owner,
            trimmed_on_request,
            next_claim,
            fingerprint,
            cursors,
            first_offset,
            inherited,
            contiguous_from,
            rows: delta.rows.map(Arc::new).or(rows),
        };
        self.logs.insert(log.info.name.clone(), Arc::new(log));
    }

    pub(crate) fn from_index(index: Index) -> Self {
        let Index { header, round_hash, logs, blocks, gaps, principals } = index;
        let mut point = Self::default();
        let deleted_logs = Vec::new();
        point.merge(Round { header, deleted_logs, logs, blocks, gaps, principals }, round_hash);
        point
    }

    pub(crate) fn into_index(self) -> Index {
        assert!(self.header.ends_period, "an index describes the end of a period");
        let logs = self.logs().map(|log| LogDelta {
            state: Some(log.state()),
            first_offset: log.first_offset,
            inherited: log.inherited.clone(),
            cursors: log.cursors.values().cloned().collect(),
            rows: log.rows.as_deref().cloned(),
            ..LogDelta::default()
        });
        let logs = logs.collect();
        let blocks = self.blocks.into_iter();
        Index {
            header: Some(self.header),
            round_hash: self.hash,
            logs,
            blocks: blocks
                .map(|((log, incarnation), blocks)| LogBlocks { log, incarnation, blocks })
                .collect(),
            gaps: self.gaps,
            principals: Some(Principals { principals: self.principals }),
        }
    }
}

fn changes_in(round: &Round) -> usize {
    let logs = round.logs.iter().map(|log| 1 + log.cursors.len());
    let blocks = round.blocks.iter().map(|log| log.blocks.len());
    logs.chain(blocks).sum::<usize>() + round.deleted_logs.len()
}
