//! Reads records with everything that a copy has to keep.

use std::collections::BTreeMap;

use anyhow::Result;
use prost::Message as _;
use quorate_client::{Consistency, ErrorKind, Read, ReadBatch};
use quorate_jepsen_core::ids::RecordId;
use quorate_proto::v1::RecordBatch;

use crate::wire::id_of;

/// A record as a node serves it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// `None` unless it is an intact record of a client that writes the history.
    pub id: Option<RecordId>,
    /// Of its whole batch, so it also covers keys and headers.
    pub crc32c: u32,
    pub timestamp_ms: u64,
    pub producer: Option<([u8; 16], u64)>,
}

/// Records by their offsets.
pub type Records = BTreeMap<u64, Stored>;

/// Does a linearizable read to the end of the log.
pub async fn read(read: Read) -> Result<Records> {
    let mut reader = read.consistency(Consistency::linearizable()).open().await?;
    let mut records = Records::new();
    while let Some(batch) = reader.next_batch().await? {
        add(&mut records, &batch)?;
    }
    Ok(records)
}

/// Adds the records of a batch that were asked for.
pub fn add(records: &mut Records, batch: &ReadBatch) -> Result<()> {
    let producer = batch.producer().map(|(id, sequence)| (id.0, sequence));
    let crc32c = crc32c::crc32c(batch.bytes());
    let timestamp_ms = batch.timestamp_ms();
    let all = RecordBatch::decode(batch.bytes().clone())?.records;
    for (offset, record) in (batch.first_offset()..).zip(&all) {
        if batch.offsets().contains(&offset) {
            records.insert(offset, Stored { id: id_of(record), crc32c, timestamp_ms, producer });
        }
    }
    Ok(())
}

/// Whether a node has refused a read for this reason.
#[must_use]
pub fn is_refused_as(error: &anyhow::Error, kind: ErrorKind) -> bool {
    error.downcast_ref::<quorate_client::Error>().is_some_and(|error| error.kind() == kind)
}
