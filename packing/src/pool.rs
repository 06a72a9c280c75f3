//! Contexts and buffers that are used again, because making one costs more than unpacking a small batch.

use std::sync::Mutex;

/// Bounds the idle memory, however many threads have ever unpacked a batch.
const MAX_IDLE: usize = 4;

/// Nobody waits for the lock: in the child of a forked process, its holder may not exist.
pub(crate) struct Pool<T> {
    idle: Mutex<Vec<T>>,
    create: fn() -> T,
}

impl<T> Pool<T> {
    pub const fn new(create: fn() -> T) -> Self {
        Self { idle: Mutex::new(Vec::new()), create }
    }

    pub fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> R {
        let spare = self.idle.try_lock().ok().and_then(|mut idle| idle.pop());
        let mut item = spare.unwrap_or_else(self.create);
        let result = work(&mut item);
        if let Ok(mut idle) = self.idle.try_lock()
            && idle.len() < MAX_IDLE
        {
            idle.push(item);
        }
        result
    }
}
