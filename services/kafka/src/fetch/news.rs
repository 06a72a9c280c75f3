//! The partitions of a session that need attention. Watches add to them, so a request can ignore all others.

use std::{collections::HashSet, mem, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct PartitionName {
    pub topic: Arc<str>,
    pub index: i32,
}

#[derive(Default)]
pub(super) struct News {
    partitions: Mutex<HashSet<PartitionName>>,
    added: Notify,
}

impl News {
    pub fn add(&self, partition: PartitionName) {
        self.partitions.lock().insert(partition);
        self.added.notify_one();
    }

    pub fn take(&self) -> HashSet<PartitionName> {
        mem::take(&mut *self.partitions.lock())
    }

    /// Waits until there is something to take. Only one task may wait.
    pub async fn wait(&self) {
        while self.partitions.lock().is_empty() {
            self.added.notified().await;
        }
    }
}
