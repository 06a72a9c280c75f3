//! Where transactions are stored. Stored data depends on these functions, so their results must never change.

use bytes::Bytes;
use quorate_client::table::MAX_TABLE_KEY_BYTES;
use xxhash_rust::xxh3::xxh3_64;

use crate::brokers::Broker;

pub use quorate_proto::kafka::{
    SHOWN_ID_CHARACTERS, TRANSACTION_TABLES as TABLES, transaction_table as table,
};
use quorate_proto::kafka::{
    TRANSACTION_CURSOR_PREFIX, TRANSACTION_KEY_PREFIX as ID_PREFIX,
    TRANSACTION_LOG_PREFIX as LOG_PREFIX,
};

pub const MAX_ID_BYTES: usize = 4000;

const _: () = assert!(ID_PREFIX.len() + MAX_ID_BYTES <= MAX_TABLE_KEY_BYTES);

pub fn index_of(id: &str) -> usize {
    crc32c::crc32c(id.as_bytes()) as usize % TABLES
}

pub fn staging_prefix(index: usize) -> String {
    format!("{}/", table(index))
}

pub fn staging_log(index: usize, nonce: u64) -> String {
    format!("{}{nonce:016x}", staging_prefix(index))
}

/// No partition has such a name.
pub(crate) fn is_staging_log(log: &str) -> bool {
    log.starts_with(LOG_PREFIX)
}

pub fn key(id: &str) -> Bytes {
    format!("{ID_PREFIX}{id}").into()
}

/// The inverse of [`key`].
pub fn id_of(key: &[u8]) -> Option<&str> {
    str::from_utf8(key).ok()?.strip_prefix(ID_PREFIX)
}

/// The key in table 0 with which a gateway shows that it serves transactions.
pub fn gateway_key(broker: &Broker) -> Bytes {
    format!("gateway/{}:{}", broker.host, broker.port).into()
}

/// The cursor on each partition that says how much of a transaction has been published there. After a restore, a
/// number can be used again, but never with the same staging log.
pub fn cursor(nonce: u64, number: u64) -> String {
    format!("{TRANSACTION_CURSOR_PREFIX}{nonce:016x}.{number}")
}

/// The producer id of a partition's batches in a staging log. So the log checks Kafka's sequences for each partition,
/// and each batch names its partition.
pub fn tag(log: &str) -> i64 {
    (xxh3_64(log.as_bytes()) >> 3).cast_signed()
}

/// The topic and the index of a partition's log.
pub fn partition_of(log: &str) -> (&str, i32) {
    let later = log.split_once('/').and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    later.unwrap_or((log, 0))
}
