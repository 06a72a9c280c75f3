//! How the log gives space back on a full disk, and reports that it is running out itself.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use quorate_state_machine::store::LogSegment;

use super::{
    GroupLog, LogStore,
    shared::{Op, Shared},
};
use crate::disk::reserve::Space;

/// How scarce disk space is. Each level adds to the one before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    #[default]
    None,
    /// The disk was full, and is still close to that. One spare is allocated ahead, and purged
    /// segments are removed instead of being kept.
    Eased,
    /// A spare is allocated only if that leaves some space.
    Full,
    /// All spares but one are removed.
    Exhausted,
}

/// A handle that does not keep the log open.
pub struct LogSpace {
    shared: Arc<Shared>,
    segment_bytes: u64,
}

impl LogStore {
    #[must_use]
    pub fn space(&self) -> LogSpace {
        LogSpace { shared: self.inner.shared.clone(), segment_bytes: self.inner.segment_bytes }
    }
}

impl LogSpace {
    /// To be called regularly, so that a missing spare is allocated once there is space.
    pub fn adapt(&self, pressure: Pressure, reserve_bytes: u64) {
        self.shared.headroom_bytes.store((reserve_bytes / 2).max(self.segment_bytes / 4), Relaxed);
        let before = std::mem::replace(&mut *self.shared.pressure.lock(), pressure);
        if before != pressure || (pressure != Pressure::None && self.left() != Space::Enough) {
            request(&self.shared, Op::AdaptSpares);
        }
    }

    /// Without a next segment, the rest of the current one is needed for deletions and purges.
    #[must_use]
    pub fn left(&self) -> Space {
        let written = (self.shared.end.load(Relaxed) - 1) % self.segment_bytes;
        match self.shared.lacks_spare.load(Relaxed) {
            _ if self.shared.lacks_segment.load(Relaxed) => Space::None,
            true if written > self.segment_bytes / 8 * 7 => Space::None,
            true => Space::Low,
            false => Space::Enough,
        }
    }
}

impl GroupLog {
    /// Asks the log to stop writing to the segment of this name, so that it can be freed.
    pub fn seal(&self, segment: u64) {
        request(&self.shared, Op::Seal(segment));
    }

    /// The index of the last entry that keeps a sealed segment.
    #[must_use]
    pub fn last_sealed_index(&self) -> Option<u64> {
        let table = self.group.table();
        (table.first()..table.end()).rfind(|index| {
            let segment = table.slot(*index).and_then(|slot| slot.segment.as_ref());
            segment.is_some_and(|segment| segment.is_sealed())
        })
    }
}

fn request(shared: &Shared, op: Op) {
    // Refused if the log is closed or has failed.
    if let Ok(wake) = shared.push(op) {
        wake.notify();
    }
}
