//! Moves the entries of resting groups out of the oldest segments, however many they are.
//!
//! A group *rests* while it appends nothing: its replica waits for a repair, or it has no leader.
//! It may then be unable to purge. Segments are freed in order, so its entries would keep all that
//! the other groups write later. The log stays within its retention, a few segments, and three
//! times the resting entries.
//!
//! A damaged entry can't be copied. It is replaced by a *stand-in*, which keeps its index and its
//! term, and which fails every read as the entry did.

use std::{io, sync::atomic::Ordering};

use super::{
    frame::{BATCH_HEADER, frame_len},
    read::{self, Wanted},
    table::Slot,
    tidy::HELD_BEFORE_COPYING,
    writer::{Piece, Writer},
};

/// Moved entries take one part in this many of a new segment.
const MOVED_PART: u64 = 2;

/// One step moves one part in this many of a segment. Calls wait for at most one step.
const STEP_PART: u64 = 16;

impl Writer {
    fn is_resting(&self, group: u32) -> bool {
        let recent = self.current().id.saturating_sub(HELD_BEFORE_COPYING as u64);
        self.last_changed_in.get(&group).is_none_or(|segment| *segment < recent)
    }

    /// How many bytes to move into the current segment. None unless that shortens the log.
    pub(super) fn bytes_worth_moving(&self) -> u64 {
        let old_segments = self.segments.len().saturating_sub(HELD_BEFORE_COPYING) as u64;
        let old_bytes = old_segments * self.options.segment_bytes;
        let excess = old_bytes.saturating_sub(self.options.retain_bytes);
        let resting = self.states.keys().filter(|group| self.is_resting(**group));
        let sizes = resting.map(|group| self.shared.group(*group).table().frame_bytes());
        if excess > 0 && excess > MOVED_PART * sizes.sum::<u64>() {
            self.options.segment_bytes / MOVED_PART
        } else {
            0
        }
    }

    /// Takes one step, and frees the segments that only resting groups have kept.
    pub(super) fn move_resting(&mut self) -> io::Result<()> {
        let step = self.options.segment_bytes / STEP_PART;
        let end = self.at + step;
        // Without a next segment, the rest of this one is needed for deletions and purges.
        while self.bytes_to_move > 0
            && self.at < end
            && self.segments.len() > HELD_BEFORE_COPYING
            && !self.shared.lacks_spare.load(Ordering::Relaxed)
        {
            let space = self.usable_bytes().saturating_sub(self.at);
            let pieces = self.oldest_resting(end - self.at, space)?;
            let moved = if pieces.is_empty() {
                self.copy_forward(space)?
            } else {
                self.write_batch(&pieces)?;
                Some(pieces.iter().map(|piece| frame_len(piece.payload.len()) as u64).sum())
            };
            self.bytes_to_move = moved.map_or(0, |moved| self.bytes_to_move.saturating_sub(moved));
        }
        Ok(())
    }

    /// Entries of resting groups in the oldest segment: about `enough` bytes, in a batch that fits `space`.
    fn oldest_resting(&self, enough: u64, space: u64) -> io::Result<Vec<Piece>> {
        let oldest = &self.segments[0];
        let mut highest = oldest.highest().clone();
        highest.retain(|group, _| self.is_resting(*group));
        let mut pieces = Vec::new();
        let mut bytes = BATCH_HEADER as u64;
        for (number, highest) in highest {
            let group = self.shared.group(number);
            let table = group.table();
            let fits = |(_, slot): &(u64, &Slot)| {
                let with_it = bytes + slot.frame_bytes() as u64;
                let fits = bytes < enough && with_it <= space;
                if fits {
                    bytes = with_it;
                }
                fits
            };
            let slots = table.slots_in(oldest, highest);
            // After a gap, only the last unreadable entry has its true term (`gap`). A restart must
            // never take an earlier one for the last.
            let slots: Vec<_> = if oldest.is_damaged() {
                let all: Vec<_> = slots.collect();
                let mut last: Vec<_> = all.into_iter().rev().take_while(fits).collect();
                last.reverse();
                last
            } else {
                slots.take_while(fits).collect()
            };
            let want =
                |&(index, slot): &(u64, &Slot)| Wanted::new(index, slot, table.payload(index));
            let wanted = slots.iter().map(want).collect();
            let serials: Vec<u32> = slots.iter().map(|(_, slot)| slot.serial).collect();
            drop(table);
            let entries = read::entries_or_stand_ins(number, wanted)?;
            for (entry, serial) in entries.into_iter().zip(serials) {
                pieces.push(Piece::entry(&group, entry, serial));
            }
        }
        Ok(pieces)
    }
}
