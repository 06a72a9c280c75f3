//! One change of a topic at a time, so that all partitions get concurrent changes in the same order.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use tokio::sync::{Mutex, OwnedMutexGuard};

/// The next change begins when all clones are dropped.
pub(super) type Turn = Arc<OwnedMutexGuard<()>>;

/// The topics that this node is changing.
#[derive(Default)]
pub struct Turns(parking_lot::Mutex<BTreeMap<String, Weak<Mutex<()>>>>);

impl Turns {
    /// Waits for the earlier changes of this topic.
    pub(super) async fn take(&self, topic: &str) -> Turn {
        Arc::new(self.queue(topic).lock_owned().await)
    }

    fn queue(&self, topic: &str) -> Arc<Mutex<()>> {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = queues.get(topic).and_then(Weak::upgrade).unwrap_or_default();
        queues.insert(topic.to_owned(), Arc::downgrade(&queue));
        queue
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_change_waits_only_for_those_of_its_own_topic() {
        let turns = Turns::default();
        let first = turns.take("a").now_or_never().unwrap();
        let detached = first.clone();
        drop(first);
        assert!(turns.take("a").now_or_never().is_none());
        assert!(turns.take("b").now_or_never().is_some());
        drop(detached);
        assert!(turns.take("a").now_or_never().is_some());
        assert_eq!(turns.0.lock().len(), 1);
    }
}
