//! Frees old segments: those without needed entries, and those with only a few.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use super::{
    frame::{BATCH_HEADER, BLOCK, frame_len},
    read::{self, Wanted},
    segment::Segment,
    writer::{Piece, Writer},
};

/// With more segments than this, the last needed entries are copied from the oldest one.
pub(super) const HELD_BEFORE_COPYING: usize = 4;

impl Writer {
    /// Frees segments, and copies the few entries that keep the oldest ones.
    pub fn tidy(&mut self) -> io::Result<()> {
        self.free_segments();
        let mut budget = self.options.segment_bytes / 8;
        while self.segments.len() > HELD_BEFORE_COPYING || self.has_sealed_damage() {
            let Some(copied) = self.copy_forward(budget)? else { break };
            budget = budget.saturating_sub(copied);
        }
        self.bytes_to_move = self.bytes_worth_moving();
        Ok(())
    }

    fn has_sealed_damage(&self) -> bool {
        self.segments.iter().rev().skip(1).any(|segment| segment.is_damaged())
    }

    /// Frees the oldest segments in which all entries are purged.
    pub fn free_segments(&mut self) {
        while self.segments.len() > 1 {
            let oldest = &self.segments[0];
            let needed = oldest.highest().iter().any(|(group, index)| {
                let purged = self.states.get(group).and_then(|state| state.purged);
                purged.is_none_or(|(_, purged)| purged < *index)
            });
            if needed {
                break;
            }
            let oldest = self.segments.pop_front().expect("checked above");
            assert_eq!(oldest.id + 1, self.segments[0].id, "segments are numbered without gaps");
            self.assert_unused(&oldest);
            self.preparer.recycle(oldest);
        }
        *self.shared.in_use.lock() = self.segments.iter().map(Arc::downgrade).collect();
        let files = self.segments.len() + self.preparer.ready();
        self.shared.segments.store(self.segments.len() as u64, Ordering::Relaxed);
        let bytes = files as u64 * self.options.segment_bytes;
        self.shared.disk_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Panics if an entry of the log is still located in `segment`.
    fn assert_unused(&self, segment: &Arc<Segment>) {
        for (number, highest) in segment.highest().iter() {
            let group = self.shared.group(*number);
            let needed = group.table().slots_in(segment, *highest).next().map(|(index, _)| index);
            assert_eq!(needed, None, "a freed segment has no needed entry of group {number}");
        }
    }

    /// Copies the needed entries of the oldest segment to the current one and frees the segment, if
    /// these are few. Otherwise a group without appends would keep this segment, and with it all
    /// later ones. Also, each start begins a segment, which may get few entries. Returns how many
    /// bytes were copied; `None` if the segment stays, because it has too many needed entries, or
    /// the current one too little space.
    pub(super) fn copy_forward(&mut self, budget: u64) -> io::Result<Option<u64>> {
        assert!(self.segments.len() > 1, "entries are never copied within one segment");
        let oldest = self.segments[0].clone();
        let space = self.options.segment_bytes - self.at;
        let limit =
            (self.options.segment_bytes / 16).min(budget).min(space.saturating_sub(BLOCK as u64));
        let Some(pieces) = self.needed_of(&oldest, limit)? else { return Ok(None) };
        let copied = pieces.iter().map(|piece| frame_len(piece.payload.len()) as u64).sum();
        assert!(copied <= limit, "the copied entries fit into the current segment");
        if !pieces.is_empty() {
            self.write_batch(&pieces)?;
        }
        self.assert_unused(&oldest);
        oldest.highest().clear();
        drop(oldest);
        self.free_segments();
        Ok(Some(copied))
    }

    /// The entries in `segment` that are neither purged nor truncated; `None` if they have more
    /// than `limit` bytes, or if a purge or truncation of the group is still to be written. Until
    /// that is durable, recovery needs the entries that it removes.
    fn needed_of(&self, segment: &Arc<Segment>, limit: u64) -> io::Result<Option<Vec<Piece>>> {
        let mut pieces = Vec::new();
        let mut bytes = BATCH_HEADER as u64;
        for (number, highest) in segment.highest().clone() {
            let group = self.shared.group(number);
            let mut wanted = Vec::new();
            let mut serials = Vec::new();
            {
                let table = group.table();
                let written = self.states.get(&number).copied().unwrap_or_default();
                if !table.is_settled(&written) {
                    return Ok(None);
                }
                for (index, slot) in table.slots_in(segment, highest) {
                    bytes += slot.frame_bytes() as u64;
                    if bytes > limit {
                        return Ok(None);
                    }
                    wanted.push(Wanted::new(index, slot, table.payload(index)));
                    serials.push(slot.serial);
                }
            }
            let entries = match read::entries(number, wanted) {
                // The segment stays until the damaged entry is purged.
                Err(error) if super::is_damage(&error) => return Ok(None),
                entries => entries?,
            };
            for (entry, serial) in entries.into_iter().zip(serials) {
                pieces.push(Piece::entry(&group, entry, serial));
            }
        }
        Ok(Some(pieces))
    }
}
