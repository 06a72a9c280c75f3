//! Converts answers of nodes to the form that a history has.

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::{
    ids::{Epoch, Offset, RecordId, Stamp, hex},
    op::{Batch, EPOCH_MARK},
    payload,
};
use quorate_proto::v1::{ReadHeader, Record, RecordBatch, StoredBatch};

/// The id of a record. A deletion can't have a value, so its payload is in a header.
#[must_use]
pub fn id_of(record: &Record) -> Option<RecordId> {
    match record.deleted {
        true => payload::decode(&record.headers.first()?.value),
        false => payload::decode(&record.value),
    }
}

/// The state that a header is of, as a history has it.
#[must_use]
pub fn header_stamp(header: &ReadHeader) -> Stamp {
    Stamp {
        group: header.group,
        term: header.term,
        log_index: header.applied_index,
        next_offset: Offset(header.next_offset),
        writer_epoch: Epoch(0),
    }
}

/// Converts a stored batch for the history. Each record becomes the id in its payload, or none if it is
/// damaged. That is not an error here, because the checkers must find a node that serves such bytes.
///
/// # Errors
/// It is intact but not a batch, or has another number of records than stated.
pub fn batch_of(stored: StoredBatch) -> Result<Batch> {
    use prost::Message as _;
    let crc32c = crc32c::crc32c(&stored.batch);
    let at = stored.first_offset;
    let intact = crc32c == stored.batch_crc32c;
    let decoded = RecordBatch::decode(&stored.batch[..]);
    let mut records: Vec<_> = match decoded {
        Ok(batch) => batch.records.iter().map(id_of).collect(),
        Err(why) if intact => return Err(why).context(format!("batch at {at}: no RecordBatch")),
        Err(_) => Vec::new(),
    };
    ensure!(
        !intact || records.len() == stored.count as usize,
        "batch at {at}: {} records instead of {}",
        records.len(),
        stored.count
    );
    records.resize(stored.count as usize, None);
    if !intact && records.iter().all(Option::is_some) {
        // If the damage is outside of the values, it can't be attributed to a record.
        records.fill(None);
    }
    let end = at + u64::from(stored.count);
    let from = stored.visible_from.clamp(at, end);
    let to = if stored.visible_to == 0 { end } else { stored.visible_to.clamp(from, end) };
    let visible = &records[(from - at) as usize..(to - at) as usize];
    Ok(Batch {
        first_offset: Offset(from),
        records: visible.to_vec(),
        timestamp_ms: stored.timestamp_ms,
        crc32c,
        writer_epoch: stored.writer_epoch.map(Epoch),
        producer: stored.producer.map(|producer| {
            let epoch =
                producer.counts_records.map(|counts| format!("{EPOCH_MARK}{}", counts.epoch));
            (hex(&producer.id) + &epoch.unwrap_or_default(), producer.sequence)
        }),
    })
}
