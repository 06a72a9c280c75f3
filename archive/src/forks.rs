//! A log's history across a fork. Blocks stay under the incarnation that stored them, and the
//! successor lists those records as its pieces.

use std::{collections::BTreeMap, ops::Range};

use futures::StreamExt;
use quorate_proto::v1::LogInfo;

use crate::{
    Archive, Log, Point, Result, Span,
    error::split_damage,
    format::{LogDelta, Piece},
};

impl Log {
    /// The incarnations under which the chain stores this log's records, with their offsets, in
    /// order. A block may reach past the end of its range.
    #[must_use]
    pub fn stored_as(&self) -> Vec<(u64, Range<u64>)> {
        let pieces = self.inherited.iter().map(|piece| (piece.incarnation, piece.offsets()));
        pieces.chain([(self.info.incarnation, self.first_offset..u64::MAX)]).collect()
    }

    /// The end of the records that this log has in common with another. `None`: they are unrelated.
    pub(crate) fn common_end(&self, other: &LogInfo) -> Option<u64> {
        let agreed = self.info.line().agrees_until(other.line())?;
        (self.info.created_ms == other.created_ms).then(|| agreed.min(self.info.next_offset))
    }
}

impl Piece {
    pub(crate) fn offsets(&self) -> Range<u64> {
        self.from_offset..self.to_offset
    }
}

/// Where the records begin that lead to `offset` without a hole.
pub(crate) fn contiguous_from(pieces: &[Piece], offset: u64) -> u64 {
    let extend =
        |from, piece: &Piece| if piece.to_offset == from { piece.from_offset } else { from };
    pieces.iter().rev().fold(offset, extend)
}

/// Sorted pieces without overlaps, with all offsets of `all` that are below `end`.
pub(crate) fn below(mut all: Vec<Piece>, end: u64) -> Vec<Piece> {
    all.sort_by_key(|piece| piece.from_offset);
    let mut pieces: Vec<Piece> = Vec::new();
    for mut piece in all {
        piece.from_offset = piece.from_offset.max(pieces.last().map_or(0, |last| last.to_offset));
        piece.to_offset = piece.to_offset.min(end);
        match pieces.last_mut() {
            _ if piece.offsets().is_empty() => {}
            Some(last)
                if last.incarnation == piece.incarnation && last.to_offset == piece.from_offset =>
            {
                last.to_offset = piece.to_offset;
            }
            _ => pieces.push(piece),
        }
    }
    pieces
}

/// An export describes a continued log as the difference to its `parent`, but a round describes a
/// new incarnation in full.
pub(crate) fn carry_over(delta: &mut LogDelta, parent: &Log, is_cut_back: bool) {
    if !delta.reset_cursors {
        let mut cursors = parent.cursors.clone();
        for name in std::mem::take(&mut delta.deleted_cursors) {
            cursors.remove(&name);
        }
        cursors.extend(delta.cursors.drain(..).map(|cursor| (cursor.name.clone(), cursor)));
        delta.cursors = cursors.into_values().collect();
        delta.reset_cursors = true;
    }
    // The stored rows may lack keys that only the lost records had replaced.
    if delta.rows.is_none() && !is_cut_back {
        delta.rows = parent.rows.as_deref().cloned();
    }
}

/// Gives new logs the older records of their ancestors that were deleted before `point`, as after
/// the restore of a deleted log.
pub(crate) async fn inherit_from_deleted(
    archive: &Archive,
    point: &Point,
    logs: &mut [LogDelta],
) -> Result<()> {
    let mut ends = BTreeMap::new();
    for delta in logs.iter().filter(|delta| delta.first_offset > 0 && delta.inherited.is_empty()) {
        let Some(info) = delta.info() else { continue };
        if point.log(&info.name).is_none_or(|known| known.common_end(info).is_none()) {
            for ancestor in &info.lineage {
                let end = ancestor.next_offset.min(delta.first_offset);
                ends.insert((info.name.clone(), ancestor.incarnation), (info.created_ms, end));
            }
        }
    }
    if ends.is_empty() || point.header().round == 0 {
        return Ok(());
    }
    let mut spans = Vec::new();
    for ((log, incarnation), (_, end)) in &ends {
        spans.push(Span {
            log: log.clone(),
            incarnation: *incarnation,
            from_offset: 0,
            to_offset: *end,
        });
    }
    let mut found = BTreeMap::<String, Vec<Piece>>::new();
    let mut are_ancestors = BTreeMap::new();
    let mut last_loaded = Point::default();
    let mut periods = archive.blocks(point, spans);
    while let Some(blocks) = periods.next().await {
        // Verification reports damage. The round itself doesn't depend on older ones.
        let Ok(blocks) = split_damage(blocks)? else { break };
        for located in blocks {
            let incarnation = located.incarnation;
            let key = (located.log.to_string(), incarnation);
            let Some(&(created_ms, end)) = ends.get(&key) else { continue };
            // A log from another cluster may have an ancestor with the incarnation of a local log.
            if !are_ancestors.contains_key(&key) {
                if last_loaded.incarnation(&key.0, incarnation).is_none() {
                    let loaded = archive.point(point.header().chain, located.block.round).await;
                    last_loaded = split_damage(loaded)?.unwrap_or_default();
                }
                let log = last_loaded.incarnation(&key.0, incarnation);
                are_ancestors
                    .insert(key.clone(), log.is_some_and(|log| log.info.created_ms == created_ms));
            }
            if are_ancestors[&key] {
                let from_offset = located.block.first_offset;
                let to_offset = located.block.next_offset.min(end);
                found.entry(key.0).or_default().push(Piece { incarnation, from_offset, to_offset });
            }
        }
        for pieces in found.values_mut() {
            *pieces = below(std::mem::take(pieces), u64::MAX);
        }
    }
    for delta in logs {
        if let Some(pieces) = delta.info().and_then(|info| found.remove(&info.name)) {
            delta.inherited = pieces;
        }
    }
    Ok(())
}
