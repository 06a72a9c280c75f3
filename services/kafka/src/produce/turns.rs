//! Keeps the pieces of a large batch together in their partition.
//!
//! Clients compute every record's offset from that of the first. All of them send a partition's batches to the same
//! gateway, so a batch with several pieces takes its turn alone there. Only the offsets in an answer depend on this, so
//! a batch doesn't wait long for its turn.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock},
    time::timeout,
};

/// A large batch is usually appended in a fraction of this time.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// Held until the batch is answered.
pub(super) enum Turn {
    Shared { _guard: OwnedRwLockReadGuard<()> },
    Alone { _guard: OwnedRwLockWriteGuard<()> },
}

/// The partitions that have batches in flight, by log.
#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<Arc<str>, Weak<RwLock<()>>>>);

impl Turns {
    /// `None`: the batch goes ahead without a turn.
    pub async fn take(&self, log: &Arc<str>, pieces: usize) -> Option<Turn> {
        let lock = self.lock_of(log);
        if pieces > 1 {
            let guard = timeout(LONGEST_WAIT, lock.write_owned()).await.ok()?;
            return Some(Turn::Alone { _guard: guard });
        }
        let guard = match lock.clone().try_read_owned() {
            Ok(guard) => guard,
            Err(_) => timeout(LONGEST_WAIT, lock.read_owned()).await.ok()?,
        };
        Some(Turn::Shared { _guard: guard })
    }

    fn lock_of(&self, log: &Arc<str>) -> Arc<RwLock<()>> {
        let mut all = self.0.lock();
        if let Some(lock) = all.get(log).and_then(Weak::upgrade) {
            return lock;
        }
        if all.len() == all.capacity() {
            all.retain(|_, lock| lock.strong_count() > 0);
            let in_use = all.len();
            all.reserve(in_use);
        }
        let lock = Arc::default();
        all.insert(log.clone(), Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_batch_in_pieces_has_its_partition_to_itself_for_a_while() {
        let turns = Turns::default();
        let log = Arc::from("orders");
        let small = [turns.take(&log, 1).await.unwrap(), turns.take(&log, 1).await.unwrap()];
        let mut large = pin!(turns.take(&log, 3));
        assert!(poll!(&mut large).is_pending());
        drop(small);
        let _alone = large.await.unwrap();
        assert!(turns.take(&Arc::from("other"), 1).now_or_never().is_some());
        assert!(turns.take(&log, 1).now_or_never().is_none());
        assert!(turns.take(&log, 1).await.is_none());
    }
}
