//! Lets another thread see that an operation on the disk does not end. It needs no lock or clock.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Tells one operation from the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation(pub u64);

/// The operations of one worker. The counter is odd during each of them.
#[derive(Debug, Default)]
pub struct Activity(AtomicU64);

/// Ends an operation when it is dropped.
pub struct Busy<'a>(&'a Activity);

impl Activity {
    #[must_use]
    pub fn begin(&self) -> Busy<'_> {
        let before = self.0.fetch_add(1, Relaxed);
        assert!(before.is_multiple_of(2), "a worker has one operation at a time");
        Busy(self)
    }

    /// The disk has answered, so the rest of the work counts as a new operation.
    pub fn advance(&self) {
        self.0.fetch_add(2, Relaxed);
    }

    /// The operation that is under way.
    #[must_use]
    pub fn current(&self) -> Option<Operation> {
        let count = self.0.load(Relaxed);
        (!count.is_multiple_of(2)).then_some(Operation(count))
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_add(1, Relaxed);
    }
}
