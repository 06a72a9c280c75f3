//! How the views of a store wait for the disk (docs/adr/0042).

use std::cell::Cell;

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(false) };
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Runs every read of a view that memory can't answer. So the store's owner decides in one place what
/// happens to the other work of a thread that has to wait.
#[derive(Clone, Copy, Debug)]
pub struct DiskWaits(fn(&mut dyn FnMut()));

impl DiskWaits {
    /// `wait` must call its argument once, on the calling thread.
    #[must_use]
    pub const fn new(wait: fn(&mut dyn FnMut())) -> Self {
        Self(wait)
    }

    /// Whether the calling thread is inside [`Self::run`], where trying memory first gains nothing.
    pub(crate) fn may_wait() -> bool {
        MAY_WAIT.get()
    }

    /// How often the calling thread has begun to wait. Nested calls of [`Self::run`] don't count.
    #[must_use]
    pub fn count() -> u64 {
        COUNT.get()
    }

    /// Runs reads that may wait for the disk. A caller with many lookups saves time by running all of them in one call.
    pub fn run<T>(self, read: impl FnOnce() -> T) -> T {
        let mut read = Some(read);
        let mut result = None;
        let outer = MAY_WAIT.replace(true);
        COUNT.set(COUNT.get() + u64::from(!outer));
        self.0(&mut || result = read.take().map(|read| read()));
        MAY_WAIT.set(outer);
        result.expect("invariant: a wait runs its read once")
    }
}

impl Default for DiskWaits {
    /// The calling thread has no other work.
    fn default() -> Self {
        Self(|read| read())
    }
}
