//! Lets purges overtake the entries that wait for a segment on a full disk.
//!
//! Only a durable purge frees segments, so in the order of their calls each would wait for the
//! other. Each segment keeps a few blocks at its end for such purges.

use std::{
    collections::{BTreeMap, BTreeSet},
    io, thread,
};

use super::{
    frame::{BATCH_HEADER, BLOCK, Frame, Kind, blocks, frame_len},
    prepare::FULL_DISK_RETRY,
    shared::Op,
    spare::Spare,
    state::{GroupLogState, Point},
    writer::{Piece, Writer},
};

/// One part in this many of a segment is kept for purges.
const TAIL_PART: u64 = 256;

/// A purge that is not written yet.
struct WaitingPurge<'a> {
    group: u32,
    term: &'a mut u64,
    index: &'a mut u64,
}

/// The purges that may overtake all calls before them. None may overtake a truncation or a drop of
/// its group, because those would then reach below the purge point.
fn waiting_purges<'a>(pieces: &'a mut [Piece], queue: &'a mut [Op]) -> Vec<WaitingPurge<'a>> {
    let mut barred = BTreeSet::new();
    let mut purges = Vec::new();
    for Frame { kind, group, term, index, .. } in pieces.iter_mut().map(|piece| &mut piece.frame) {
        match kind {
            Kind::Truncate | Kind::Drop => _ = barred.insert(*group),
            Kind::Purge if !barred.contains(group) => {
                purges.push(WaitingPurge { group: *group, term, index });
            }
            _ => {}
        }
    }
    for op in queue {
        match op {
            Op::Truncate { group, .. } | Op::Drop { group, .. } => _ = barred.insert(group.number),
            Op::Purge { group, term, index, .. } if !barred.contains(&group.number) => {
                purges.push(WaitingPurge { group: group.number, term, index });
            }
            _ => {}
        }
    }
    purges
}

/// Whether the waiting calls may take the last space. A group's core does nothing else while it waits
/// for a vote or a truncation, and a few small entries may be deletions.
fn is_urgent(pieces: &[Piece], queue: &[Op]) -> bool {
    let bytes: usize = pieces.iter().map(|piece| piece.payload.len()).sum();
    let is_awaited =
        |op: &Op| matches!(op, Op::Vote { .. } | Op::Truncate { .. } | Op::Drop { .. } | Op::Close);
    let mut kinds = pieces.iter().map(|piece| piece.frame.kind);
    bytes <= BLOCK
        || kinds.any(|kind| matches!(kind, Kind::Vote | Kind::Truncate | Kind::Drop))
        || queue.iter().any(is_awaited)
}

impl WaitingPurge<'_> {
    /// How far it purges the written entries. The waiting ones must still follow those.
    fn within(&self, written: &GroupLogState) -> Option<Point> {
        let last = written.last?;
        let (term, index) = if *self.index <= last.1 { (*self.term, *self.index) } else { last };
        (term <= *self.term && index >= written.first_index()).then_some((term, index))
    }
}

impl Writer {
    /// The position at which a segment ends for calls that are written in their order.
    pub fn usable_bytes(&self) -> u64 {
        let tail_blocks = self.options.segment_bytes / TAIL_PART / BLOCK as u64;
        self.options.segment_bytes - tail_blocks * BLOCK as u64
    }

    /// Waits for a spare. `unwritten` has all frames that have left the queue and are not written.
    pub fn wait_for_spare(&mut self, unwritten: &mut [Piece]) -> io::Result<Spare> {
        loop {
            let is_urgent = self.shared.edit_queue(|queue| is_urgent(unwritten, queue));
            if let Some(spare) = self.preparer.try_take(is_urgent)? {
                return Ok(spare);
            }
            let points =
                self.shared.edit_queue(|queue| self.overtake(waiting_purges(unwritten, queue)));
            let piece = |(group, point)| Piece::purge(self.shared.group(group), point);
            let purges: Vec<Piece> = points.into_iter().map(piece).collect();
            if !purges.is_empty() {
                self.write_batch(&purges)?;
            }
            thread::sleep(FULL_DISK_RETRY);
        }
    }

    /// Returns the purge points that the caller must write next; none unless they free a segment.
    /// A waiting purge below such a point is changed to repeat it.
    fn overtake(&self, purges: Vec<WaitingPurge<'_>>) -> BTreeMap<u32, Point> {
        let mut points = BTreeMap::new();
        for purge in &purges {
            let point = self.states.get(&purge.group).and_then(|written| purge.within(written));
            points.extend(point.map(|point| (purge.group, point)));
        }
        let frees_oldest = self.segments[0].highest().iter().all(|(group, highest)| {
            let purged = points.get(group).copied().or_else(|| self.states.get(group)?.purged);
            purged.is_some_and(|(_, index)| index >= *highest)
        });
        let bytes = blocks(BATCH_HEADER + points.len() * frame_len(0)) as u64;
        if !frees_oldest || self.at + bytes > self.options.segment_bytes {
            return BTreeMap::new();
        }
        for purge in purges {
            if let Some(&(term, index)) = points.get(&purge.group)
                && *purge.index < index
            {
                *purge.term = term;
                *purge.index = index;
            }
        }
        points
    }
}
