//! The row of a transactional id: one protobuf message.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Enumeration, Message};

use super::sequences::Sequences;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum State {
    /// The producer has had no transaction in this epoch.
    Empty = 0,
    Open = 1,
    /// The decision is stored, and final.
    Committing = 2,
    Committed = 3,
    Aborted = 4,
}

#[derive(Clone, PartialEq, Message)]
pub struct Row {
    /// The only principal that may use the id, apart from administrators. Empty: nobody has claimed it.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// The principal that has raised the epoch. It owns the staging log.
    #[prost(string, tag = "2")]
    pub principal: String,
    /// `None`: the id has no row.
    #[prost(message, optional, tag = "3")]
    pub producer: Option<Producer>,
    /// The producer that has raised its own epoch, and may repeat that request.
    #[prost(message, optional, tag = "4")]
    pub previous: Option<Producer>,
    #[prost(uint32, tag = "5")]
    pub timeout_ms: u32,
    #[prost(message, required, tag = "6")]
    pub place: Place,
    /// Rises with each transaction, also across epochs.
    #[prost(uint64, tag = "7")]
    pub number: u64,
    #[prost(enumeration = "State", tag = "8")]
    pub state: i32,
    /// When the transaction began, since the Unix epoch. It is a gateway's wall clock, so nothing expires by it.
    #[prost(int64, tag = "9")]
    pub started_ms: i64,
    /// The epoch's staging log, from its first partition on.
    #[prost(message, optional, tag = "10")]
    pub staging: Option<Staging>,
    /// The transaction's first offset in the staging log, if it has partitions.
    #[prost(uint64, tag = "11")]
    pub staged_from: u64,
    /// The end of that range, from the decision on.
    #[prost(uint64, tag = "12")]
    pub staged_to: u64,
    /// The partitions of the unfinished transaction, by log.
    #[prost(btree_map = "string, message", tag = "13")]
    pub targets: BTreeMap<String, Target>,
    /// Its consumer offsets, by group.
    #[prost(btree_map = "string, message", tag = "14")]
    pub groups: BTreeMap<String, GroupOffsets>,
    /// Oldest first.
    #[prost(message, repeated, tag = "15")]
    pub leftovers: Vec<Leftover>,
    /// The connection that may send EndTxn without being held. `None`: any connection, because no such
    /// request of this epoch can be late yet.
    #[prost(fixed64, optional, tag = "16")]
    pub ending_connection: Option<u64>,
    /// The same for TxnOffsetCommit.
    #[prost(fixed64, optional, tag = "17")]
    pub offsets_connection: Option<u64>,
    /// The principal has staged too much, so this transaction can't stage more.
    #[prost(bool, tag = "18")]
    pub is_over_quota: bool,
    #[prost(message, required, tag = "19")]
    pub sequences: Sequences,
    /// The tenant in whose storage quota the row counts. Empty: it has none.
    #[prost(string, tag = "20")]
    pub payer: String,
    /// From the decision on, at least the size of the staged records. 0: a gateway of 0.9.0 has decided.
    #[prost(uint64, tag = "21")]
    pub staged_bytes: u64,
    /// The request that would have opened the next transaction was refused, so the producer may abort that one.
    #[prost(bool, tag = "22")]
    pub was_refused: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Producer {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Kafka's epochs have 16 bits. A higher one fences all of them.
    #[prost(int32, tag = "2")]
    pub epoch: i32,
}

impl Producer {
    pub fn new(id: i64, epoch: i16) -> Self {
        Self { id, epoch: epoch.into() }
    }

    /// The epoch as an answer has it.
    pub fn short_epoch(self) -> i16 {
        i16::try_from(self.epoch).unwrap_or(i16::MAX)
    }
}

/// Identifies one transaction of an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transaction {
    pub producer_id: i64,
    pub number: u64,
}

/// Where a row was written. Elsewhere it may be older than what its producer has done since.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Place {
    /// The table's, which changes with a restore.
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    /// The term of the link between the gateway's sites, which rises with each switch.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Staging {
    /// The random part of its name.
    #[prost(fixed64, tag = "1")]
    pub nonce: u64,
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
}

/// A partition's log, as it was when it joined the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Target {
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub next_offset: u64,
    /// What its own limits still allowed.
    #[prost(uint64, optional, tag = "3")]
    pub left_bytes: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    pub left_records: Option<u64>,
    #[prost(message, optional, tag = "5")]
    pub quota: Option<Quota>,
}

/// The storage quota of a log's owner.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Quota {
    /// A hash of its name.
    #[prost(fixed64, tag = "1")]
    pub owner: u64,
    #[prost(uint64, tag = "2")]
    pub left_bytes: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct GroupOffsets {
    /// The member that has sent the offsets. Empty: it has not named itself.
    #[prost(string, tag = "1")]
    pub member: String,
    /// By log.
    #[prost(btree_map = "string, message", tag = "2")]
    pub offsets: BTreeMap<String, Offset>,
}

/// The commit of a group's cursor.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Offset {
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub metadata: Bytes,
    /// From the group's coordinator. It orders this commit among all others of the group.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
    /// The group's owner, as the commit of the cursor states it.
    #[prost(string, optional, tag = "5")]
    pub owner: Option<String>,
}

/// What remains to be deleted after a transaction or an epoch.
#[derive(Clone, PartialEq, Message)]
pub struct Leftover {
    /// That of the staging log.
    #[prost(fixed64, tag = "1")]
    pub nonce: u64,
    /// `None`: the whole staging log is deleted.
    #[prost(uint64, optional, tag = "2")]
    pub trim_to: Option<u64>,
    #[prost(uint64, tag = "3")]
    pub number: u64,
    /// The logs that may have the transaction's cursor.
    #[prost(string, repeated, tag = "4")]
    pub logs: Vec<String>,
    /// The principal that has created those cursors.
    #[prost(string, tag = "5")]
    pub principal: String,
}

impl Row {
    /// The current or last transaction.
    pub fn transaction(&self) -> Transaction {
        let producer_id = self.producer.map_or(-1, |producer| producer.id);
        Transaction { producer_id, number: self.number }
    }

    pub fn is_unfinished(&self) -> bool {
        matches!(self.state(), State::Open | State::Committing)
    }

    pub fn is_in(&self, state: State, transaction: Transaction) -> bool {
        self.state() == state && self.transaction() == transaction
    }

    /// Whether nothing would be lost or left behind if the row expired.
    pub fn is_at_rest(&self) -> bool {
        !self.is_unfinished() && self.staging.is_none() && self.leftovers.is_empty()
    }
}
