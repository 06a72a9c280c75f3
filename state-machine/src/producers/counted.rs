//! Producers whose sequences count records, as in Kafka.
//!
//! Such a producer has no chunks. Its head holds the last [`COUNTED_WINDOW`] appends of its current epoch. They are
//! consecutive, so their sequences follow from the next one and their numbers of records.

use super::{Head, Remembered};
use crate::{limits::COUNTED_WINDOW, types::Sequence};

/// Sequences that count records are below this, and wrap around.
pub const SEQUENCES: u64 = 1 << 31;

/// Says that the sequence of an append counts records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counting {
    /// A higher one begins at sequence 0, and fences the lower ones.
    pub epoch: u32,
    /// A producer that the log doesn't know may begin at any sequence.
    pub may_resume: bool,
}

/// What the head of such a producer has in addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counted {
    pub epoch: u32,
    /// How many records before the next sequence the log has seen. At most half of [`SEQUENCES`]: the other half
    /// counts as ahead.
    pub records: u64,
}

/// How an append relates to the earlier ones of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Next,
    Repetition(Remembered),
    /// It overlaps other appends.
    Reused,
    /// Its records were appended, but before the remembered appends.
    Stale,
    Gap {
        expected: Sequence,
    },
    Fenced {
        current: u32,
    },
}

impl Head {
    /// Places an append of `count` records. The log knows the producer.
    pub(crate) fn order_of(&self, epoch: u32, sequence: Sequence, count: u32) -> Order {
        let Some(counted) = self.counted else { return Order::Reused };
        if epoch < counted.epoch {
            return Order::Fenced { current: counted.epoch };
        }
        let expected = Sequence(if epoch > counted.epoch { 0 } else { self.next });
        if sequence == expected {
            return Order::Next;
        }
        let back = (self.next + SEQUENCES - sequence.0) % SEQUENCES;
        if epoch > counted.epoch || back > counted.records {
            return Order::Gap { expected };
        }
        let mut remembered = 0;
        for append in self.recent.iter().rev() {
            remembered += u64::from(append.count);
            if remembered == back && append.count == count {
                return Order::Repetition(*append);
            }
        }
        if back >= remembered + u64::from(count) { Order::Stale } else { Order::Reused }
    }

    /// Remembers an append. One that doesn't continue the earlier ones replaces them: it begins an epoch, resumes a
    /// forgotten producer, or is the first one that a copy has.
    pub(crate) fn push_counted(&mut self, epoch: u32, sequence: Sequence, append: Remembered) {
        let follows = self.next == sequence.0
            && self.recent.last().is_some_and(|last| last.first_offset < append.first_offset);
        let continued = self.counted.filter(|counted| follows && counted.epoch == epoch);
        if continued.is_none() {
            self.recent.clear();
        } else if self.recent.len() == COUNTED_WINDOW {
            self.recent.remove(0);
        }
        let count = u64::from(append.count);
        let records = continued.map_or(0, |counted| counted.records) + count;
        self.counted = Some(Counted { epoch, records: records.min(SEQUENCES / 2) });
        self.next = (sequence.0 + count) % SEQUENCES;
        self.recent.push(append);
    }
}
