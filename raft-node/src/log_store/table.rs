//! One group's entries: the location of each on the disk, and the payloads of the newest ones.
//! Pure.
//!
//! The table changes with each call, before the disk does. The sync thread adds the locations
//! later. It finds a slot by its index and serial number, because after a truncation the index may
//! be used again while the old entry is still being written.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use super::{
    frame::{UNREADABLE, frame_len},
    segment::Segment,
    state::GroupLogState,
};

/// An entry without its payload.
pub(super) struct Slot {
    pub term: u64,
    /// The segment that has it; `None` until it is written.
    pub segment: Option<Arc<Segment>>,
    /// Position of its frame in the segment.
    pub at: u32,
    /// Length of the payload.
    pub length: u32,
    /// Differs from that of any queued entry with the same index. It may wrap around.
    pub serial: u32,
    pub kind: u8,
}

const _: () = assert!(size_of::<Slot>() <= 32, "each entry of the log has a slot in memory");

impl Slot {
    /// Size of its frame, bytes.
    pub fn frame_bytes(&self) -> usize {
        frame_len(self.length as usize)
    }

    /// Whether its frame only stands in for a damaged one.
    pub fn is_stand_in(&self) -> bool {
        self.kind & UNREADABLE != 0
    }

    /// Position in the node's log as a whole, to compute distances.
    fn position(&self) -> Option<u64> {
        self.segment.as_ref().map(|segment| segment.start + u64::from(self.at))
    }
}

/// See the module. Only the last slots can lack a location, and the payloads of those are
/// cached.
#[derive(Default)]
pub(super) struct Table {
    pub state: GroupLogState,
    /// Index of the first slot.
    first: u64,
    slots: VecDeque<Slot>,
    /// Payloads of the last slots, which followers need most.
    cached: VecDeque<Bytes>,
    next_serial: u32,
    /// Whether the commit point is in no frame yet.
    pub unsaved_committed: bool,
}

fn offset(index: u64, first: u64) -> Option<usize> {
    usize::try_from(index.checked_sub(first)?).ok()
}

fn bytes_of(payloads: impl Iterator<Item = Bytes>) -> u64 {
    payloads.map(|payload| payload.len() as u64).sum()
}

impl Table {
    /// Panics unless the state, the slots and the cache describe the same log.
    pub fn assert_consistent(&self) {
        assert!(self.cached.len() <= self.slots.len(), "only entries of the log are in memory");
        let GroupLogState { purged, last, .. } = self.state;
        if self.slots.is_empty() {
            assert_eq!(last, purged, "a log without entries ends where it was purged");
        } else {
            let next = last.map(|(_, index)| index + 1);
            assert_eq!(next, Some(self.end()), "the slots end with the last entry");
            assert!(self.state.first_index() <= self.first, "no purged entry has a slot");
        }
    }

    pub fn first(&self) -> u64 {
        self.first
    }

    /// One more than the last index with a slot.
    pub fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Size of all entries' frames, bytes.
    pub fn frame_bytes(&self) -> u64 {
        self.slots.iter().map(|slot| slot.frame_bytes() as u64).sum()
    }

    pub fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(offset(index, self.first)?)
    }

    pub fn slot_mut(&mut self, index: u64) -> Option<&mut Slot> {
        self.slots.get_mut(offset(index, self.first)?)
    }

    fn first_cached(&self) -> u64 {
        self.end() - self.cached.len() as u64
    }

    /// The payload, if it is in memory.
    pub fn payload(&self, index: u64) -> Option<&Bytes> {
        self.cached.get(offset(index, self.first_cached())?)
    }

    /// Adds the next slot, and returns its serial number.
    ///
    /// # Panics
    /// If `index` is not the next one.
    pub fn push(&mut self, index: u64, term: u64, kind: u8, length: u32) -> u32 {
        if self.slots.is_empty() {
            self.first = index;
        }
        assert_eq!(index, self.end(), "the entries of a group have no gap");
        let serial = self.next_serial;
        self.next_serial = serial.wrapping_add(1);
        self.slots.push_back(Slot { term, segment: None, at: 0, length, serial, kind });
        serial
    }

    /// Adds the next slot with its payload, and returns its serial number.
    pub fn push_cached(&mut self, index: u64, term: u64, kind: u8, payload: Bytes) -> u32 {
        let length = u32::try_from(payload.len()).expect("entries are bounded far below 4 GiB");
        let serial = self.push(index, term, kind, length);
        self.cached.push_back(payload);
        serial
    }

    /// Removes the entries from `next` on. Returns how many payload bytes left the cache.
    pub fn truncate(&mut self, next: u64) -> u64 {
        let first_cached = self.first_cached();
        let keep = |from: u64, len: usize| offset(next, from).unwrap_or(0).min(len);
        self.slots.truncate(keep(self.first, self.slots.len()));
        bytes_of(self.cached.drain(keep(first_cached, self.cached.len())..))
    }

    /// Removes the entries up to and including `upto`. Returns how many payload bytes left the
    /// cache.
    pub fn purge(&mut self, upto: u64) -> u64 {
        let first_cached = self.first_cached();
        let gone = |from: u64, len: usize| offset(upto + 1, from).unwrap_or(0).min(len);
        let freed = bytes_of(self.cached.drain(..gone(first_cached, self.cached.len())));
        self.slots.drain(..gone(self.first, self.slots.len()));
        self.first = self.first.max(upto + 1);
        freed
    }

    /// Removes all entries and the state. Returns how many payload bytes left the cache.
    pub fn clear(&mut self) -> u64 {
        let old =
            std::mem::replace(self, Self { next_serial: self.next_serial, ..Self::default() });
        bytes_of(old.cached.into_iter())
    }

    /// Removes payloads of written entries up to and including `upto` from the cache. Returns how
    /// many bytes these were.
    pub fn evict(&mut self, upto: u64) -> u64 {
        let first_cached = self.first_cached();
        let written = (first_cached..self.end().min(upto.saturating_add(1)))
            .take_while(|index| self.slot(*index).is_some_and(|slot| slot.segment.is_some()))
            .count();
        bytes_of(self.cached.drain(..written))
    }

    /// Position of an entry; `end` if it is not written yet.
    fn position(&self, index: u64, end: u64) -> u64 {
        self.slot(index).and_then(Slot::position).unwrap_or(end)
    }

    /// See `GroupLog::bytes_between`. `end` is the position after the last batch written.
    pub fn bytes_between(&self, after: u64, upto: u64, end: u64) -> u64 {
        let from = after.saturating_add(1).max(self.first);
        if upto < from || from >= self.end() {
            return 0;
        }
        let last = self.position(upto, end);
        let frame = self.slot(upto).map_or(0, |slot| slot.frame_bytes() as u64);
        (last + frame).min(end).saturating_sub(self.position(from, end))
    }

    /// See `GroupLog::index_keeping`.
    pub fn index_keeping(&self, bytes: u64, end: u64) -> u64 {
        let limit = end.saturating_sub(bytes);
        // Positions rise with the index, except for the few entries that were copied from an old
        // segment. Those can only lower the result.
        let below = self.slots.partition_point(|slot| {
            slot.position().is_some_and(|p| p + slot.frame_bytes() as u64 <= limit)
        });
        if below == 0 { 0 } else { self.first + below as u64 - 1 }
    }

    /// Whether the table has every entry that recovery would find, so that no purge or truncation
    /// is still to be written. `written` is the state on the disk.
    pub fn is_settled(&self, written: &GroupLogState) -> bool {
        let kept = written.last.filter(|last| Some(*last) != written.purged);
        self.state.purged == written.purged
            && kept.is_none_or(|(_, index)| self.slot(index).is_some_and(|s| s.segment.is_some()))
    }

    /// The slots in `segment` with their indexes, up to the index `highest`.
    pub fn slots_in<'a>(
        &'a self,
        segment: &'a Arc<Segment>,
        highest: u64,
    ) -> impl Iterator<Item = (u64, &'a Slot)> {
        (self.first..)
            .zip(&self.slots)
            .take_while(move |(index, _)| *index <= highest)
            .filter(|(_, slot)| slot.segment.as_ref().is_some_and(|s| Arc::ptr_eq(s, segment)))
    }

    /// The first entry without a location. After recovery there must be none.
    pub fn first_unlocated(&self) -> Option<u64> {
        let n = self.slots.iter().position(|slot| slot.segment.is_none())?;
        Some(self.first + n as u64)
    }
}
