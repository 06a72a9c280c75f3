//! The one budget for the answers that callers have not taken yet.
//!
//! - `allowance`: reads, tails, scans and gets wait for their tenant's part before they queue a large message.
//! - `body`: whatever any call hands to HTTP/2 counts until it is sent.
//!
//! HTTP/2 can't take a message back. So memory is freed by closing the connection of a caller that has stopped reading,
//! and only while others need that memory. The SDKs resume their reads on a new connection.

mod allowance;
mod body;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak, atomic::AtomicU64},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_budget::Budget;

pub(super) use self::allowance::{Allowance, Held, Sender, Slot, channel};
pub use self::body::AnswersLayer;
use self::body::Reader;
use super::context::Context;
use crate::runtime;

/// The budget is this many times `limits.inflight_mb`.
const PER_INFLIGHT: usize = 2;

/// A caller that takes nothing for this long has stopped reading.
const STALLED_AFTER: Duration = Duration::from_secs(2);

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// One per node.
pub struct Answers {
    budget: Budget,
    /// The calls whose answers are being sent.
    readers: Mutex<BTreeMap<u64, Weak<Reader>>>,
    next_id: AtomicU64,
}

impl Answers {
    /// `inflight_bytes` is the setting `limits.inflight_mb`.
    #[must_use]
    pub fn new(inflight_bytes: usize) -> Self {
        Self {
            budget: Budget::new(PER_INFLIGHT * inflight_bytes),
            readers: Mutex::default(),
            next_id: AtomicU64::new(0),
        }
    }

    /// Answers that can't wait may exceed the budget, but only until they reach this size.
    fn is_exhausted(&self) -> bool {
        self.budget.used_bytes() > 2 * self.budget.limit_bytes()
    }
}

/// Closes the connections of stalled readers whose memory is needed, until the node stops.
pub async fn drop_stalled_readers(context: Arc<Context>) {
    while !context.stop.is_cancelled() {
        runtime::next_beat(CHECK_EVERY).await;
        // A reader that is dropped takes the lock.
        let readers: Vec<Weak<Reader>> = context.answers.readers.lock().values().cloned().collect();
        for reader in readers.iter().filter_map(Weak::upgrade) {
            if reader.is_stalled() {
                reader.close_if_needed();
            }
        }
    }
}
