//! How the views of a store wait for the disk (docs/adr/0042).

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

    pub(crate) fn run<T>(self, read: impl FnOnce() -> T) -> T {
        let mut read = Some(read);
        let mut result = None;
        self.0(&mut || result = read.take().map(|read| read()));
        result.expect("invariant: a wait runs its read once")
    }
}

impl Default for DiskWaits {
    /// The calling thread has no other work.
    fn default() -> Self {
        Self(|read| read())
    }
}
