//! The application's data, and what its clients see of it.

use std::collections::BTreeMap;

use quorate_jepsen_core::ids::Moment;
use serde::{Deserialize, Serialize};

/// The consumer group of the orders.
pub(super) const GROUP: &str = "app-billing";

/// The results of jobs. The tag puts them into the group of the queue.
pub(super) const DONE: &str = "app.sdk.{jobs}-done";

/// The dead letters of the queue.
pub(super) const DEAD: &str = "app.sdk.{jobs}-dead";

/// Something that the application writes. Each has one writer, which sends one batch at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Stream {
    /// A topic with a consumer group.
    Orders,
    /// A compacted topic.
    Profiles,
    /// A table.
    Accounts,
    /// A queue.
    Jobs,
}

impl Stream {
    pub(super) const ALL: [Self; 4] = [Self::Orders, Self::Profiles, Self::Accounts, Self::Jobs];

    /// Those that keep only the latest value of each key, and have deletions.
    pub(super) const KEYED: [Self; 2] = [Self::Profiles, Self::Accounts];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Orders => "app.orders",
            Self::Profiles => "app.profiles",
            Self::Accounts => "app.sdk.accounts",
            Self::Jobs => "app.sdk.{jobs}",
        }
    }

    pub(super) fn partitions(self) -> usize {
        match self {
            Self::Orders => 4,
            Self::Profiles => 2,
            Self::Accounts | Self::Jobs => 1,
        }
    }
}

/// The number of a write, which is also its value. Later writes have higher numbers.
pub(super) type Id = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) partition: usize,
    pub(super) offset: u64,
}

/// A record to write. Without a value, it deletes its key.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Change {
    pub(super) key: String,
    pub(super) value: Option<String>,
}

/// A record that was read. Without a value, it is a tombstone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: Option<String>,
    pub(super) place: Place,
}

/// The latest record of each key that is not deleted.
pub(super) type Rows = BTreeMap<String, Entry>;

/// Applies records to rows, as the reader of a compacted topic does.
pub(super) fn apply(rows: &mut Rows, entries: impl IntoIterator<Item = Entry>) {
    for entry in entries {
        match entry.value {
            Some(_) => rows.insert(entry.key.clone(), entry),
            None => rows.remove(&entry.key),
        };
    }
}

/// The orders and the queue, read in full. The fields are in the order in which they are read, so
/// that nothing refers to a record that is too new to be here.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Contents {
    /// The group's offset in each partition.
    pub(super) committed: Vec<u64>,
    pub(super) orders: Vec<Entry>,
    /// The values of the results and of the dead letters.
    pub(super) outcomes: Vec<String>,
    pub(super) jobs: Vec<Entry>,
}

impl Contents {
    /// The offset after the last order of a partition.
    pub(super) fn end(&self, partition: usize) -> u64 {
        let last = self.orders.iter().rfind(|order| order.place.partition == partition);
        last.map_or(0, |order| order.place.offset + 1)
    }
}

/// One observation of a client.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Seen {
    Sent {
        stream: Stream,
        id: Id,
        change: Change,
    },
    Acknowledged {
        id: Id,
        place: Place,
    },
    /// A member of the group got consecutive orders. It should have continued at `expected`.
    Received {
        first: Place,
        expected: u64,
        values: Vec<String>,
    },
    /// A commit of the group was acknowledged.
    Committed(Place),
    /// The result or the dead letter of a job was acknowledged.
    Finished(String),
    Rows {
        stream: Stream,
        began: Moment,
        rows: Rows,
    },
    Contents {
        began: Moment,
        contents: Contents,
    },
    /// A promotion or a restore may have lost what was acknowledged or read since then.
    Fork {
        since: Moment,
    },
    /// Retention may have deleted the orders and jobs that were sent before then, and their outcomes.
    Expiry {
        before: Moment,
    },
}
