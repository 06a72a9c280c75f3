//! What the clients of the workload `transactions` have sent and seen.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;

use crate::workload::kafka::Protocol;

/// A record of the input topic. A writer reads none, and counts its records in a partition of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, serde::Deserialize)]
pub(super) struct Input {
    pub partition: u32,
    pub offset: u64,
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of input partition {}", self.offset, self.partition)
    }
}

/// A record that a transaction has sent.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Output {
    /// No other record of the run has this value.
    pub value: String,
    pub input: Input,
    pub log: String,
    /// The offset in the answer to Produce.
    pub answered: Option<u64>,
}

/// What a worker knows about the end of its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    Committed,
    /// The client has aborted it.
    Aborted,
    /// The worker never asked for a commit.
    Abandoned,
    /// The worker asked for a commit after another producer had taken over its id.
    Fenced,
    /// The worker asked for a commit, and got an error or was killed.
    Unknown,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Transaction {
    /// Its transactional id, and its number in the run.
    pub name: String,
    /// Each protocol has one group. A writer has none.
    pub group: Option<Protocol>,
    pub outputs: Vec<Output>,
    pub outcome: Outcome,
}

/// A client has learned that a group has processed an input, and has then read the ends of the output logs. They
/// must include the outputs of that input and of all earlier ones in its partition.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Progress {
    pub group: Protocol,
    pub processed: Input,
    pub ends: BTreeMap<String, u64>,
}

/// The values of each output log, from its first offset.
pub(super) type Contents = BTreeMap<String, Vec<String>>;

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Evidence {
    pub transactions: Vec<Transaction>,
    pub progress: Vec<Progress>,
    /// What each reader has got while the workers ran.
    pub read: BTreeMap<&'static str, Contents>,
    /// What the logs hold at the end.
    pub stored: Contents,
    /// Each group's committed offsets at the end, by partition.
    pub committed: BTreeMap<Protocol, Vec<u64>>,
    /// The cursors of transactions that still exist at the end, with their logs.
    pub cursors_left: Vec<String>,
    /// The sequence errors that writers have got.
    pub sequence_errors: Vec<String>,
}
