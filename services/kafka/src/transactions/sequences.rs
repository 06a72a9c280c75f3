//! The sequence with which a producer's next transaction begins in each partition. Sequences continue for a whole
//! epoch, but an idle staging log is replaced, and a busy one forgets the partitions that were idle for a day.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use super::row::Row;
use crate::produce::{Beginning, REMEMBERED_HOURS};

/// Each Produce request reads the row. So above this many partitions, only those of the last transaction are kept.
pub const MAX_KEPT: usize = 256;
const UNKNOWN: i32 = -1;
const REMEMBERED_MS: i64 = REMEMBERED_HOURS * 3_600_000;

/// The sequence after a commit's last batch, by the tag of its partition. Any partition may be missing.
pub type Ends = BTreeMap<i64, i32>;

/// The default knows nothing. A row of 0.9.0 has it.
#[derive(Clone, PartialEq, Message)]
pub struct Sequences {
    /// By tag: a sequence, or [`UNKNOWN`].
    #[prost(btree_map = "sfixed64, sint32", tag = "1")]
    next: BTreeMap<i64, i32>,
    /// No finished transaction of this epoch has had any other partition.
    #[prost(bool, tag = "2")]
    is_complete: bool,
}

impl Sequences {
    pub fn of_new_epoch() -> Self {
        Self { next: BTreeMap::new(), is_complete: true }
    }

    /// Records the end of a transaction that had these partitions.
    pub fn advance(&mut self, tags: &BTreeSet<i64>, ends: &Ends) {
        for tag in tags {
            self.next.insert(*tag, ends.get(tag).copied().unwrap_or(UNKNOWN));
        }
        if self.next.len() > MAX_KEPT.max(tags.len()) {
            self.next.retain(|tag, _| tags.contains(tag));
            self.is_complete = false;
        }
    }

    fn next(&self, tag: i64) -> Option<u32> {
        match self.next.get(&tag) {
            Some(next) => u32::try_from(*next).ok(),
            None => self.is_complete.then_some(0),
        }
    }
}

impl Row {
    /// Where the open transaction begins in a partition.
    pub fn beginning(&self, tag: i64, now_ms: i64) -> Beginning {
        let recorded = self.sequences.next(tag);
        let is_long = now_ms.saturating_sub(self.started_ms) >= REMEMBERED_MS;
        Beginning { recorded, may_be_forgotten: recorded.is_none() || is_long }
    }
}
