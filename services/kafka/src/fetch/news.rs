//! The partitions of a session that need attention. Watches add to them, so a request can ignore all others.

use std::{collections::HashSet, mem, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

/// The first version of Fetch that names topics by their ids.
pub(super) const IDS_SINCE: i16 = 13;

/// A topic, as a request names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TopicKey {
    Name(Arc<str>),
    Id(Uuid),
}

impl TopicKey {
    /// A request has only one of the two. The name is copied, because it keeps its whole frame in memory.
    pub fn of(name: &str, id: Uuid) -> Self {
        if id.is_nil() { Self::Name(name.into()) } else { Self::Id(id) }
    }

    /// Empty if the request has an id.
    pub fn name(&self) -> &str {
        match self {
            Self::Name(name) => name,
            Self::Id(_) => "",
        }
    }

    /// Nil if the request has a name.
    pub fn id(&self) -> Uuid {
        match self {
            Self::Name(_) => Uuid::nil(),
            Self::Id(id) => *id,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct PartitionName {
    pub topic: TopicKey,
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
