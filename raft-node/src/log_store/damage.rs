//! Finds damaged segments, and tells what keeps them in the log.
//!
//! A damaged segment is not repaired in place. Votes are repeated in each new segment's header, and
//! applied entries are in the states, so the log is whole again once the segment is freed.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Weak, atomic::Ordering},
};

use serde::{Deserialize, Serialize};

use super::{
    GroupLog, LogStore,
    frame::{BATCH_HEADER, BatchHeader, blocks},
    segment::{Header, Segment},
    shared::Op,
};

/// How much one step reads, unless a batch is larger. It exceeds any segment's header.
const STEP_BYTES: u64 = 256 << 10;

/// How far a check of the log has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    segment: u64,
    at: u64,
    /// The newest segment when the check began. The log may grow faster than it is checked.
    last_segment: Option<u64>,
}

/// Whether a failed read means that the data is wrong, missing, or on a bad sector.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
        || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

impl Segment {
    pub(super) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    /// Marks the segment as damaged if a read has failed for that reason.
    pub(super) fn note_failure(&self, error: &io::Error) {
        if is_damage(error) && !self.damaged.swap(true, Ordering::AcqRel) {
            tracing::error!(segment = %self.path.display(), %error, "the Raft log can't be read");
        }
    }

    /// Checks the header or some batches at `at`, and returns the position after them.
    fn check(&self, at: u64, end: u64) -> io::Result<u64> {
        let damaged = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why);
        let mut bytes = self.read(at, STEP_BYTES.min(end - at) as usize)?;
        if at == 0 {
            return Ok(Header::parse(&bytes).map_err(damaged)?.1 as u64);
        }
        let mut checked = 0;
        while checked < bytes.len() {
            let header = BatchHeader::parse(&bytes[checked..], self.salt);
            let header = header.ok_or_else(|| damaged("a batch has no valid header"))?;
            let body = checked + BATCH_HEADER..checked + BATCH_HEADER + header.length as usize;
            if body.end > bytes.len() {
                bytes.extend(self.read(at + bytes.len() as u64, body.end - bytes.len())?);
            }
            checked = blocks(body.end);
            if crc32c::crc32c(&bytes[body]) != header.crc {
                return Err(damaged("a batch does not have its checksum"));
            }
        }
        Ok(at + checked as u64)
    }
}

impl LogStore {
    pub(super) fn in_use(&self) -> Vec<Arc<Segment>> {
        self.inner.shared.in_use.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// Checks the next part of the log, and returns its size in bytes; `None` at the end. Damage
    /// shows in [`Self::keeping_damage`]. Blocks.
    ///
    /// # Errors
    /// A failure that says nothing about the data.
    pub fn check(&self, position: &mut LogPosition) -> io::Result<Option<u64>> {
        let segments = self.in_use();
        let last = *position.last_segment.get_or_insert(segments.last().map_or(0, |last| last.id));
        let next = segments.into_iter().find(|next| (position.segment..=last).contains(&next.id));
        let Some(segment) = next else { return Ok(None) };
        let from = if segment.id == position.segment { position.at } else { 0 };
        let end = segment.written.load(Ordering::Acquire).max(from);
        if from == 0 {
            segment.evict()?;
        }
        let reached = match segment.check(from, end) {
            Ok(reached) => reached,
            Err(error) if is_damage(&error) => {
                segment.note_failure(&error);
                *position = LogPosition { segment: segment.id + 1, at: 0, ..*position };
                return Ok(Some(0));
            }
            Err(error) => return Err(error),
        };
        *position = match reached < end {
            true => LogPosition { segment: segment.id, at: reached, ..*position },
            false => LogPosition { segment: segment.id + 1, at: 0, ..*position },
        };
        Ok(Some(reached - from))
    }

    /// For each group, the index up to which it has to purge so that all damaged segments are
    /// freed. `None` if no segment is known to be damaged.
    #[must_use]
    pub fn keeping_damage(&self) -> Option<BTreeMap<u32, u64>> {
        let segments = self.in_use();
        let last = segments.iter().rposition(|segment| segment.is_damaged())?;
        let mut needed = BTreeMap::new();
        for (group, index) in segments[..=last].iter().flat_map(|older| older.highest().clone()) {
            let highest = needed.entry(group).or_insert(index);
            *highest = index.max(*highest);
        }
        Some(needed)
    }

    /// Has the sync thread leave a damaged segment, and free the segments that it can.
    pub fn shed_damage(&self) {
        // A log that is closed has nothing to free.
        if let Ok(wake) = self.inner.shared.push(Op::ShedDamage) {
            wake.notify();
        }
    }
}

impl GroupLog {
    /// The index of the last entry that is known to be unreadable. Blocks.
    #[must_use]
    pub fn last_damaged_entry(&self) -> Option<u64> {
        let suspects: Vec<u64> = {
            let table = self.group.table();
            let is_suspect = |index: &u64| {
                table.slot(*index).is_some_and(|slot| {
                    slot.is_stand_in() || slot.segment.as_deref().is_some_and(Segment::is_damaged)
                })
            };
            (table.first()..table.end()).filter(is_suspect).collect()
        };
        suspects.into_iter().rfind(|index| self.read(*index, index + 1, u64::MAX).is_err())
    }
}
