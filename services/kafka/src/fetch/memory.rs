//! The budget for the records that are being read, were read ahead, or wait to be sent.

pub(super) use quorate_budget::Share;
use quorate_budget::{Account, Budget};

use crate::security::Tenant;

pub(super) const MIB: usize = 1024 * 1024;

/// Records exist twice for a moment, while they are converted. So the peak can be up to twice as high.
const BUDGET_BYTES: usize = 48 * MIB;

/// In addition, for answers that need no read. So consumers that keep up don't wait for those that replay.
const KEPT_BUDGET_BYTES: usize = 8 * MIB;

/// The most records in one answer, unless its first batch is larger.
const MAX_ANSWER_BYTES: usize = 8 * MIB;

/// Answers shrink no further when memory is scarce. One of this size fits into a socket's buffer.
const MIN_ANSWER_BYTES: usize = 64 * 1024;

pub(super) struct Budgets {
    general: Budget,
    for_kept: Budget,
}

impl Default for Budgets {
    fn default() -> Self {
        Self { general: Budget::new(BUDGET_BYTES), for_kept: Budget::new(KEPT_BUDGET_BYTES) }
    }
}

impl Budgets {
    pub fn of(&self, tenant: &Tenant) -> Memory {
        Memory { general: tenant.account(&self.general), for_kept: tenant.account(&self.for_kept) }
    }
}

/// One tenant's part.
pub(super) struct Memory {
    general: Account,
    for_kept: Account,
}

impl Memory {
    /// How large the next answer may be. Each leaves most of the free memory to others, so a few consumers that stop
    /// reading from their sockets can't stall the rest.
    pub fn answer_bytes(&self) -> usize {
        (self.general.available_bytes() / 4).clamp(MIN_ANSWER_BYTES, MAX_ANSWER_BYTES)
    }

    /// Waits for a share. The caller must not hold another one, or requests could wait for each other.
    pub async fn reserve(&self, bytes: usize) -> Share {
        self.general.take(bytes).await
    }

    pub fn try_reserve(&self, bytes: usize) -> Option<Share> {
        self.general.try_take(bytes)
    }

    /// A share for records that are in memory already. An answer keeps them there after their eviction.
    pub fn try_reserve_for_kept(&self, bytes: usize) -> Option<Share> {
        self.for_kept.try_take(bytes).or_else(|| self.try_reserve(bytes))
    }

    /// Whether requests wait for the tenant's memory, or its own get much smaller answers than usual.
    pub fn is_scarce(&self) -> bool {
        self.general.is_needed() || self.general.available_bytes() < BUDGET_BYTES / 10
    }

    /// A share for work that no request waits for. Such work leaves half of the budget alone.
    pub fn try_spare(&self, bytes: usize) -> Option<Share> {
        let is_plenty = self.general.available_bytes() >= BUDGET_BYTES / 2 + bytes;
        is_plenty.then(|| self.try_reserve(bytes))?
    }
}

/// Makes an estimated share exact. `None` if the estimate was too low and the rest is not available.
pub(super) fn settle(mut share: Share, bytes: usize) -> Option<Share> {
    share.try_grow(bytes.saturating_sub(share.bytes())).then(|| {
        share.set(bytes);
        share
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory() -> Memory {
        Budgets::default().of(&Tenant::default())
    }

    #[test]
    fn a_share_is_corrected_in_both_directions_but_never_past_the_budget() {
        let budgets = Budgets::default();
        let memory = budgets.of(&Tenant::default());
        let used = || budgets.general.used_bytes();
        let share = settle(memory.try_reserve(MIB).unwrap(), 10).unwrap();
        assert_eq!(used(), 10);
        let share = settle(share, 5 * MIB).unwrap();
        assert_eq!(used(), 5 * MIB);
        let rest = memory.try_reserve(memory.general.available_bytes()).unwrap();
        let share = settle(share, 5 * MIB).unwrap();
        assert!(settle(share, 5 * MIB + 1).is_none());
        drop(rest);
        assert_eq!(used(), 0);
    }

    #[test]
    fn replays_leave_memory_for_consumers_that_keep_up() {
        let memory = memory();
        assert!(!memory.is_scarce());
        let _replays = memory.try_reserve(memory.general.available_bytes()).unwrap();
        assert!(memory.is_scarce());
        let live: Vec<_> = std::iter::from_fn(|| memory.try_reserve_for_kept(MIB)).collect();
        assert_eq!(live.len() * MIB, KEPT_BUDGET_BYTES / 8 * 7);
    }

    #[test]
    fn reading_ahead_and_a_few_unsent_answers_leave_memory_for_others() {
        let memory = memory();
        let ahead: Vec<_> = std::iter::from_fn(|| memory.try_spare(MIB)).collect();
        assert!((BUDGET_BYTES / 3..=BUDGET_BYTES / 2).contains(&(ahead.len() * MIB)));
        drop(ahead);
        let unsent: Vec<_> = (0..10).map(|_| memory.try_reserve(memory.answer_bytes())).collect();
        assert!(unsent.iter().all(Option::is_some));
        assert!(memory.try_reserve(2 * MIB).is_some());
    }
}
