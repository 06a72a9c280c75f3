//! The numbers in a history, each of its own type so that none is taken for another.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A record's position in a log, dense from 0.
    Offset(u64)
);
number!(
    /// A writer epoch (fencing token) of a log.
    Epoch(u64)
);
number!(
    /// Distinguishes a log from earlier and later ones of the same name.
    Incarnation(u64)
);
number!(
    /// Identifies a record in a whole history; the record's payload carries it.
    RecordId(u64)
);
number!(
    /// One sequential client of the test; at most one of its operations is open at a time.
    Process(u32)
);
number!(
    /// A node of the cluster under test.
    Node(u64)
);
number!(
    /// Nanoseconds since the start of the run on the one clock of the test runner.
    Moment(u64)
);
number!(
    /// Identifies an operation in one history.
    OpId(u64)
);

impl Offset {
    /// The offset `records` further on.
    #[must_use]
    pub fn plus(self, records: usize) -> Self {
        Self(self.0 + records as u64)
    }
}

/// The point in the order of its group at which an answer was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The Raft group.
    pub group: u32,
    /// Term of the entry that decided.
    pub term: u64,
    /// Log index of the entry that decided.
    pub log_index: u64,
    /// The log's next offset right after that entry.
    pub next_offset: Offset,
    /// The log's writer epoch right after that entry; 0 when it was never fenced.
    pub writer_epoch: Epoch,
}

/// Formats a producer id or a digest as histories record it: in lowercase hex.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
