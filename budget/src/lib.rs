//! Memory that the tenants of a node or a gateway share. Every pool of bytes in those programs is a [`Budget`].
//!
//! - **No tenant gets all of it.** A tenant may hold seven times what it leaves free ([`allowance`]). So one that never
//!   returns its memory still leaves an eighth to the others.
//! - **The smaller tenant goes first.** While a tenant waits, those that hold more than it needs get nothing.
//! - **One share at a time may exceed the budget.** That *overdraft* serves a request that is larger than the budget,
//!   and keeps requests that have each received a part from waiting for one another.
//!
//! So a budget takes at most its limit plus its largest request, apart from what [`Share::set`] adds.
//! `ledger` has these rules, and `share` the handles with which callers use them. Nothing here reads a clock.

mod ledger;
mod share;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use parking_lot::Mutex;

use self::ledger::Ledger;
pub use self::share::{Account, Share};

/// A tenant may hold this many times what it leaves free.
const HELD_PER_FREE: usize = 7;

/// How many more bytes a tenant may take that has `held_bytes` of the `used_bytes`.
#[must_use]
pub fn allowance(limit_bytes: usize, used_bytes: usize, held_bytes: usize) -> usize {
    let free_bytes = limit_bytes.saturating_sub(used_bytes);
    free_bytes.saturating_mul(HELD_PER_FREE).saturating_sub(held_bytes) / (HELD_PER_FREE + 1)
}

/// A limited number of bytes. Clones share them.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Mutex<Ledger>>);

impl Budget {
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        Self(Arc::new(Mutex::new(Ledger::new(limit_bytes))))
    }

    /// The part of a tenant, which is usually a principal. Accounts with the same name are one.
    #[must_use]
    pub fn account(&self, tenant: impl Into<Arc<str>>) -> Account {
        Account::new(self.clone(), tenant.into())
    }

    #[must_use]
    pub fn limit_bytes(&self) -> usize {
        self.0.lock().limit_bytes
    }

    /// All shares together, including the overdraft.
    #[must_use]
    pub fn used_bytes(&self) -> usize {
        let ledger = self.0.lock();
        ledger.used_bytes + ledger.overdraft_bytes.unwrap_or(0)
    }
}
