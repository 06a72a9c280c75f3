//! The budget for the records that are being read, were read ahead, or wait to be sent.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) const MIB: usize = 1024 * 1024;

/// Records exist twice for a moment, while they are converted. So the peak can be up to twice as high.
const BUDGET_BYTES: usize = 40 * MIB;

/// In addition, for answers that need no read. So consumers that keep up don't wait for those that replay.
const KEPT_BUDGET_BYTES: usize = 8 * MIB;

/// The most records in one answer, unless its first batch is larger.
const MAX_ANSWER_BYTES: usize = 8 * MIB;

/// Answers shrink no further when memory is scarce. One of this size fits into a socket's buffer.
const MIN_ANSWER_BYTES: usize = 64 * 1024;

/// A part of the budget, in bytes.
pub(super) type Share = OwnedSemaphorePermit;

pub(super) struct Memory {
    general: Arc<Semaphore>,
    for_kept: Arc<Semaphore>,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            general: Arc::new(Semaphore::new(BUDGET_BYTES)),
            for_kept: Arc::new(Semaphore::new(KEPT_BUDGET_BYTES)),
        }
    }
}

impl Memory {
    /// How large the next answer may be. Each leaves most of the free memory to others, so a few consumers that stop
    /// reading from their sockets can't stall the rest.
    pub fn answer_bytes(&self) -> usize {
        (self.general.available_permits() / 4).clamp(MIN_ANSWER_BYTES, MAX_ANSWER_BYTES)
    }

    /// Waits for a share. The caller must not hold another one, or requests could wait for each other.
    pub async fn reserve(&self, bytes: usize) -> Share {
        let share = self.general.clone().acquire_many_owned(permits(bytes)).await;
        share.expect("the semaphore is never closed")
    }

    pub fn try_reserve(&self, bytes: usize) -> Option<Share> {
        self.general.clone().try_acquire_many_owned(permits(bytes)).ok()
    }

    /// A share for records that are in memory already. An answer keeps them there after their eviction.
    pub fn try_reserve_for_kept(&self, bytes: usize) -> Option<Share> {
        let share = self.for_kept.clone().try_acquire_many_owned(permits(bytes));
        share.ok().or_else(|| self.try_reserve(bytes))
    }

    /// Whether requests wait for memory, or get much smaller answers than usual.
    pub fn is_scarce(&self) -> bool {
        self.general.available_permits() < BUDGET_BYTES / 8
    }

    /// A share for work that no request waits for. Such work leaves half of the budget alone.
    pub fn try_spare(&self, bytes: usize) -> Option<Share> {
        let is_plenty = self.general.available_permits() >= BUDGET_BYTES / 2 + bytes;
        is_plenty.then(|| self.try_reserve(bytes))?
    }
}

/// Makes an estimated share exact. `None` if the estimate was too low and the rest is not available.
pub(super) fn settle(mut share: Share, bytes: usize) -> Option<Share> {
    let missing = permits(bytes.saturating_sub(share.num_permits()));
    share.merge(share.semaphore().clone().try_acquire_many_owned(missing).ok()?);
    share.split(bytes)
}

fn permits(bytes: usize) -> u32 {
    bytes.min(BUDGET_BYTES) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_corrected_in_both_directions_but_never_past_the_budget() {
        let memory = Memory::default();
        let used = || BUDGET_BYTES - memory.general.available_permits();
        let share = settle(memory.try_reserve(MIB).unwrap(), 10).unwrap();
        assert_eq!(used(), 10);
        let share = settle(share, 5 * MIB).unwrap();
        assert_eq!(used(), 5 * MIB);
        let rest = memory.try_reserve(BUDGET_BYTES - 5 * MIB).unwrap();
        let share = settle(share, 5 * MIB).unwrap();
        assert!(settle(share, 5 * MIB + 1).is_none());
        drop(rest);
        assert_eq!(used(), 0);
    }

    #[test]
    fn replays_leave_memory_for_consumers_that_keep_up() {
        let memory = Memory::default();
        assert!(!memory.is_scarce());
        let _replays = memory.try_reserve(BUDGET_BYTES).unwrap();
        assert!(memory.is_scarce());
        let live: Vec<_> = std::iter::from_fn(|| memory.try_reserve_for_kept(MIB)).collect();
        assert_eq!(live.len() * MIB, KEPT_BUDGET_BYTES);
    }

    #[test]
    fn reading_ahead_and_a_few_unsent_answers_leave_memory_for_others() {
        let memory = Memory::default();
        let ahead: Vec<_> = std::iter::from_fn(|| memory.try_spare(MIB)).collect();
        assert_eq!(ahead.len() * MIB, BUDGET_BYTES / 2);
        drop(ahead);
        let unsent: Vec<_> = (0..10).map(|_| memory.try_reserve(memory.answer_bytes())).collect();
        assert!(unsent.iter().all(Option::is_some));
        assert!(memory.try_reserve(2 * MIB).is_some());
    }
}
