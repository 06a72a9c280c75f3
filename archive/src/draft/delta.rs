//! What a round says about one log: where its records begin, what it inherits, and its gap.

use quorate_proto::{copy::v1::CursorState, reserved::PROGRESS_CURSOR_PREFIX};

use super::Changed;
use crate::{
    Log, Point, forks,
    format::{Gap, LogBlocks, LogDelta, Round},
};

/// See `LogCopy.incarnation` in `copy.proto`.
const FIRST_RESTORED_INCARNATION: u64 = 1 << 52;

/// What the archive had before a round.
#[derive(Clone, Copy)]
pub(super) struct Past<'a> {
    pub(super) point: &'a Point,
    /// The end of the previous chain, if this is the chain's first cut of the log's group.
    pub(super) before: Option<&'a Point>,
    /// The archive begins to cover the log, so its earlier records were never meant to be in it.
    pub(super) is_beginning: bool,
}

impl Gap {
    /// Whether users have dropped the records on purpose, so that nothing needs attention.
    #[must_use]
    pub fn is_intended(&self) -> bool {
        self.trimmed_on_request || self.acknowledged
    }
}

/// Adds a log to the round, with the gap before its new records, unless it is unchanged. Returns
/// whether the log has gained records before those that the chain has.
pub(super) fn add_log(round: &mut Round, past: Past<'_>, name: String, log: Changed) -> bool {
    let Changed { incarnation, mut delta, next_offset, blocks, continues_at, .. } = log;
    let state = delta.state.as_ref().expect("a changed log has a state");
    let info = state.info.as_ref().expect("the draft has checked the state");
    let trimmed_on_request = state.trimmed_on_request;
    let known = past.point.incarnation(&name, incarnation);
    let is_related = |log: &&Log| continues_at.is_some() || log.common_end(info).is_some();
    let parent = past.point.log(&name).filter(|_| known.is_none()).filter(is_related);
    let earlier = known.or(parent).or_else(|| past.before?.log(&name).filter(is_related));
    let resumes = blocks.first().map_or(next_offset, |block| block.first_offset);
    let known_end = known.map(|log| log.info.next_offset).or(continues_at);
    let archived = match known_end.or_else(|| earlier?.common_end(info)) {
        Some(end) => end,
        None if past.is_beginning => resumes,
        None => match info.lineage.last() {
            // The earlier records were those of a log that this archive didn't follow.
            Some(ancestor) => ancestor.next_offset,
            // A restored log never had records below its first start.
            None if incarnation >= FIRST_RESTORED_INCARNATION => trimmed_on_request,
            None => 0,
        },
    };
    if known.is_none() {
        delta.first_offset = archived.min(resumes);
    }
    if let Some(parent) = parent {
        delta.inherited = forks::below(past.point.pieces(parent), delta.first_offset);
        if let Some(offset) = continues_at {
            forks::carry_over(&mut delta, parent, offset < parent.info.next_offset);
        }
    }
    if resumes > archived {
        round.gaps.push(Gap {
            log: name.clone(),
            incarnation,
            from_offset: archived,
            to_offset: resumes,
            trimmed_on_request: trimmed_on_request >= resumes,
            round: past.point.header().round + 1,
            acknowledged: is_acknowledged(&delta, earlier, resumes),
        });
    }
    // A rejoin or a restore can lower a log's start. A round claims only the records that it has.
    let contiguous_from = match known {
        _ if resumes > archived => resumes,
        Some(known) => known.contiguous_from,
        None => forks::contiguous_from(&delta.inherited, delta.first_offset),
    };
    let info = delta.state.as_mut().and_then(|state| state.info.as_mut()).expect("checked above");
    let has_earlier = info.start_offset < contiguous_from;
    info.start_offset = info.start_offset.max(contiguous_from);
    if !blocks.is_empty() {
        round.blocks.push(LogBlocks { log: name, incarnation, blocks });
    }
    let has_cursors = !delta.cursors.is_empty() || !delta.deleted_cursors.is_empty();
    let drops_cursors = delta.reset_cursors && known.is_some_and(|log| !log.cursors.is_empty());
    if has_cursors || drops_cursors || delta.rows.is_some() || known.map(Log::state) != delta.state
    {
        round.logs.push(delta);
    }
    has_earlier
}

/// Whether this is a queue whose consumers have all reached `offset`, and have missed no record
/// since the `earlier` round. Nobody needs a schedule's history either: the round has the rows that still wait.
fn is_acknowledged(delta: &LogDelta, earlier: Option<&Log>, offset: u64) -> bool {
    if delta.info().is_some_and(|info| info.schedule_target().is_some()) {
        return true;
    }
    let retention = delta.info().and_then(|info| info.retention.as_ref());
    if !retention.is_some_and(|retention| retention.trim_acknowledged) {
        return false;
    }
    let mut whole = delta.clone();
    if let Some(earlier) = earlier {
        forks::carry_over(&mut whole, earlier, true);
    }
    whole.cursors.retain(|cursor| !cursor.name.starts_with(PROGRESS_CURSOR_PREFIX));
    let is_done = |cursor: &CursorState| {
        let before = earlier.and_then(|log| log.cursors.get(&cursor.name));
        cursor.offset >= offset
            && cursor.missed_records <= before.map_or(0, |before| before.missed_records)
    };
    !whole.cursors.is_empty() && whole.cursors.iter().all(is_done)
}
