//! What Kafka's gateways store for transactions, as far as nodes, mirrors and restores read it.
//!
//! Stored data depends on these names, so they must never change.

use bytes::{BufMut, Bytes, BytesMut};

pub use crate::reserved::{TRANSACTION_CURSOR_PREFIX, TRANSACTION_LOG_PREFIX};

/// A hash assigns each transactional id to one of this many tables.
pub const TRANSACTION_TABLES: usize = 16;

/// The key of an id's row is this, followed by the id.
pub const TRANSACTION_KEY_PREFIX: &str = "id/";

/// The header of a row whose transaction is open or being published. Its value is [`OPEN`] or [`COMMITTING`].
pub const UNFINISHED: &str = "unfinished";
/// The transaction is undecided.
pub const OPEN: &str = "open";
/// The commit is decided, and some of its records may be in their partitions.
pub const COMMITTING: &str = "committing";

/// While a table has a row with this key, gateways open no transaction in it.
pub const DRAIN_KEY: &str = "drain";

/// A rule names a transactional id as this, followed by the id.
pub const TRANSACTION_RULE_PREFIX: &str = "kafka-txn:";

/// If a principal with `delegate` creates a log with this attribute, the principal that it names owns the log.
pub const OWNER_ATTRIBUTE: &str = "quorate.owner";

/// A gateway admits no transaction's offset that needs a new cursor in a log with this many.
pub const MAX_CURSORS_PER_LOG: u64 = 10_000;

/// A gateway admits no transaction to a compacted topic's partition with more keys.
pub const MAX_TABLE_KEYS: u64 = 10_000_000;

/// Messages and cursors have this much of a transactional id.
pub const SHOWN_ID_CHARACTERS: usize = 200;

/// The braces are a tag, which keeps a table and its staging logs in one group.
#[must_use]
pub fn transaction_table(index: usize) -> String {
    format!("{TRANSACTION_LOG_PREFIX}{{{index}}}")
}

/// The state of a cursor with [`TRANSACTION_CURSOR_PREFIX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress<'a> {
    /// The partition has all its batches before this offset of the staging log.
    pub published_to: u64,
    /// The beginning of the transactional id. It is empty in states that were stored for gateways of 0.9.0.
    pub id: &'a str,
}

impl<'a> Progress<'a> {
    /// `None`: nothing is published yet, or no gateway has written the state.
    #[must_use]
    pub fn decode(state: &'a [u8]) -> Option<Self> {
        let (offset, id) = state.split_first_chunk()?;
        Some(Self { published_to: u64::from_be_bytes(*offset), id: str::from_utf8(id).ok()? })
    }

    /// The state to store.
    #[must_use]
    pub fn encode(self) -> Bytes {
        let shown: String = self.id.chars().take(SHOWN_ID_CHARACTERS).collect();
        let mut state = BytesMut::new();
        state.put_u64(self.published_to);
        state.put_slice(shown.as_bytes());
        state.freeze()
    }
}
