//! Shares the memory for bodies among requests, so that slow senders can't block others.
//!
//! A request is charged for what has arrived, not for what it announces. When the budget is used up, one
//! request may finish outside it: otherwise uploads that have each received a part could all wait for one
//! another. Other requests take the memory of slow uploads, or wait for a limited time.

use std::{cmp::Reverse, collections::HashMap, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use quorate_client::Error;
use quorate_proto::{refusals::Refusal, v1 as wire};
use tokio::{
    sync::Notify,
    time::{self, Instant},
};

use crate::problem::Problem;

/// How much all bodies together may occupy.
const BUDGET_BYTES: usize = 256 << 20;

/// A body of up to this size is not counted, so it never waits.
pub const FREE_BYTES: usize = 128 << 10;

/// An upload that has held memory for this long is ended if another request needs it.
pub const SLOW: Duration = Duration::from_secs(2);

/// How long a request waits for memory. Longer than [`SLOW`], so that it outlasts slow uploads.
pub const MAX_WAIT: Duration = Duration::from_secs(5);

/// How often a waiting request checks again.
const POLL: Duration = Duration::from_millis(50);

/// The pause that a refused client is asked to make.
const RETRY_AFTER_MS: u64 = 1000;

/// Memory for bodies.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Ledger>>);

impl Default for Budget {
    fn default() -> Self {
        Self::of(BUDGET_BYTES)
    }
}

impl Budget {
    /// With a budget of this many bytes.
    pub(super) fn of(free: usize) -> Self {
        let ledger = Ledger { free, holders: HashMap::new(), outside: None, next_id: 0 };
        Self(Arc::new(Mutex::new(ledger)))
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock()
    }
}

struct Ledger {
    free: usize,
    holders: HashMap<u64, Holder>,
    /// The request that may finish outside the budget.
    outside: Option<u64>,
    next_id: u64,
}

struct Holder {
    bytes: usize,
    /// Since when it holds memory; `None` once its body has arrived, after which it is never ended.
    receiving_since: Option<Instant>,
    ended: Arc<Notify>,
}

impl Ledger {
    /// Ends the largest slow uploads other than `id`, if that makes `needed` bytes free.
    fn end_slow_uploads(&mut self, id: u64, needed: usize) {
        let is_slow =
            |holder: &Holder| holder.receiving_since.is_some_and(|at| at.elapsed() >= SLOW);
        let slow = self.holders.iter().filter(|(other, holder)| **other != id && is_slow(holder));
        let mut slow: Vec<(usize, u64)> =
            slow.map(|(other, holder)| (holder.bytes, *other)).collect();
        if self.free + slow.iter().map(|(bytes, _)| bytes).sum::<usize>() < needed {
            return;
        }
        slow.sort_unstable_by_key(|upload| Reverse(*upload));
        for (_, other) in slow {
            if self.free < needed
                && let Some(holder) = self.remove(other)
            {
                holder.ended.notify_one();
            }
        }
    }

    fn remove(&mut self, id: u64) -> Option<Holder> {
        self.holders.remove(&id).inspect(|holder| self.free += holder.bytes)
    }
}

/// The memory of one request, which is returned when this is dropped.
pub struct Share {
    budget: Budget,
    /// Assigned when it first needs more than [`FREE_BYTES`].
    id: Option<u64>,
    ended: Arc<Notify>,
}

impl Share {
    /// Holds nothing yet.
    pub fn new(budget: Budget) -> Self {
        Self { budget, id: None, ended: Arc::default() }
    }

    /// Holds `bytes` in total, which may be fewer than before.
    ///
    /// # Errors
    /// The memory did not become free in time, or the upload was ended.
    pub async fn resize(&mut self, bytes: usize) -> Result<(), Problem> {
        let deadline = Instant::now() + MAX_WAIT;
        while !self.try_resize(bytes.saturating_sub(FREE_BYTES))? {
            if Instant::now() >= deadline {
                return Err(busy("the gateway's memory for request bodies is in use"));
            }
            time::sleep(POLL).await;
        }
        Ok(())
    }

    fn try_resize(&mut self, bytes: usize) -> Result<bool, Problem> {
        if bytes == 0 && self.id.is_none() {
            return Ok(true);
        }
        let ledger = &mut *self.budget.ledger();
        let id = *self.id.get_or_insert_with(|| {
            ledger.next_id += 1;
            let (receiving_since, ended) = (Some(Instant::now()), self.ended.clone());
            ledger.holders.insert(ledger.next_id, Holder { bytes: 0, receiving_since, ended });
            ledger.next_id
        });
        if ledger.outside == Some(id) {
            return Ok(true);
        }
        let held = ledger.holders.get(&id).ok_or_else(too_slow)?.bytes;
        if bytes > ledger.free + held {
            if ledger.outside.is_none() {
                ledger.outside = Some(id);
                ledger.remove(id);
                return Ok(true);
            }
            ledger.end_slow_uploads(id, bytes - held);
        }
        let holder = ledger.holders.get_mut(&id).expect("an upload does not end itself");
        let Some(free) = (ledger.free + held).checked_sub(bytes) else {
            // Waiting for memory does not make the sender slow.
            holder.receiving_since = holder.receiving_since.map(|since| since + POLL);
            return Ok(false);
        };
        (ledger.free, holder.bytes) = (free, bytes);
        Ok(true)
    }

    /// Waits until another request takes this memory, and returns the answer for that case.
    pub async fn ended(&self) -> Problem {
        self.ended.notified().await;
        too_slow()
    }

    /// Notes that the body has arrived, so that its memory can't be taken.
    ///
    /// # Errors
    /// It was just taken.
    pub fn arrived(&mut self) -> Result<(), Problem> {
        let Some(id) = self.id else { return Ok(()) };
        let mut ledger = self.budget.ledger();
        if ledger.outside != Some(id) {
            ledger.holders.get_mut(&id).ok_or_else(too_slow)?.receiving_since = None;
        }
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let mut ledger = self.budget.ledger();
        ledger.remove(id);
        ledger.outside.take_if(|outside| *outside == id);
    }
}

fn too_slow() -> Problem {
    busy("the body arrived too slowly, and other requests needed its memory")
}

fn busy(message: &str) -> Problem {
    let detail = Refusal::of(wire::ErrorKind::ResourceExhausted).detail(message);
    let detail = wire::ErrorDetail { retry_after_ms: RETRY_AFTER_MS, ..detail };
    Problem::from(Error::from_detail(detail))
        .advise("send it again after retry_after_ms, or send smaller bodies")
}
