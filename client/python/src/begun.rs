//! Which records of a delivery Python has begun.
//!
//! The SDK gives the records that a loop has not reached to idle workers. Every other way of getting or settling
//! records must stop that first, and must leave out those that are gone. Otherwise a program would append results for
//! records that another worker has.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use quorate_client::{Delivery, Jobs};

use crate::process::Owned;

/// Shared by a delivery and its batch. The interpreter's lock orders all calls.
pub struct Begun {
    delivery: Owned<Delivery>,
    is_shared: bool,
    has_loop: AtomicBool,
    /// All the records that this worker has left count as begun.
    is_all: AtomicBool,
    /// The records from this offset on are known to have gone to other workers.
    end: AtomicU64,
}

impl Begun {
    pub fn new(delivery: Delivery, is_shared: bool) -> Self {
        Self {
            end: AtomicU64::new(delivery.batch.offsets().end),
            delivery: Owned::new(delivery),
            is_shared,
            has_loop: AtomicBool::new(false),
            is_all: AtomicBool::new(false),
        }
    }

    /// Starts a loop. `None` if all records have begun, or belong to the parent of this process.
    pub fn jobs(&self) -> Option<Jobs> {
        let delivery = self.delivery.get().ok().filter(|_| !self.is_all.load(Relaxed))?;
        self.has_loop.store(true, Relaxed);
        Some(delivery.jobs())
    }

    /// Begins all the records that are left.
    pub fn all(&self) {
        // Without a loop, the SDK counts the whole delivery as begun.
        if !self.is_all.swap(true, Relaxed)
            && self.has_loop.load(Relaxed)
            && let Ok(delivery) = self.delivery.get()
        {
            self.end_at(delivery.batch.offsets().start + delivery.jobs().count() as u64);
        }
    }

    /// Notes that the SDK's jobs end before `offset`. An ordered cursor's delivery stays whole, because the SDK appends
    /// results for all its records or for none.
    pub fn end_at(&self, offset: u64) {
        if self.is_shared {
            self.end.fetch_min(offset, Relaxed);
        }
    }

    pub fn end(&self) -> u64 {
        self.end.load(Relaxed)
    }
}
