//! A log's records, or a table's rows, as Kafka's batches.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use quorate_client::{ReadBatch, table::Row};

use super::log::{Bounds, Log, refusal, signed};
use crate::{
    codec::{BatchWriter, stored_records},
    refusal::Refusal,
};

/// What Kafka's format adds at most to a batch, to a record and to a header.
const AROUND_BATCH: usize = 61;
const AROUND_RECORD: usize = 32;
const AROUND_HEADER: usize = 6;

#[derive(Clone, Copy)]
pub(super) struct Wanted {
    /// Below the log's end.
    pub from: u64,
    /// Only a single batch may be larger.
    pub limit: usize,
    /// The expected size of a batch.
    pub batch_bytes: usize,
}

/// The part of an answer for one partition.
pub(super) struct Chunk {
    pub batches: Bytes,
    /// Otherwise there is one empty batch, which moves the consumer to the end of the log.
    pub has_records: bool,
    /// Where the consumer continues.
    pub next: u64,
    /// The log when it was read.
    pub bounds: Bounds,
    /// The size of the largest batch.
    pub batch_bytes: usize,
}

/// Reads at least one batch. The log has had the bounds `known`.
pub(super) async fn read(
    log: &Log,
    mut wanted: Wanted,
    mut known: Bounds,
) -> Result<Chunk, Refusal> {
    loop {
        if log.is_compacted(known, wanted.from) {
            let rows = read_rows(log, wanted).await?;
            // Rows that have expired are not skipped silently: the read below reports them.
            if wanted.from >= log.earliest(rows.bounds) {
                // Not all clients move past an empty batch, so it is sent only if no record follows.
                if rows.has_records || rows.next == rows.bounds.end {
                    return Ok(rows);
                }
                wanted.from = rows.next;
            }
        }
        known = match read_records(log, wanted).await {
            Err(refusal) if refusal.error == ResponseError::OffsetOutOfRange => {
                let bounds = log.bounds().await?;
                log.is_compacted(bounds, wanted.from).then_some(bounds).ok_or(refusal)?
            }
            // An archive has answered, and may have values whose tombstones the table has forgotten.
            Ok(chunk) if log.is_compacted(chunk.bounds, wanted.from) => chunk.bounds,
            chunk => return chunk,
        };
    }
}

async fn read_records(log: &Log, wanted: Wanted) -> Result<Chunk, Refusal> {
    let Wanted { from, limit, batch_bytes } = wanted;
    // A node stops after the batch that reaches the limit, and that batch would be read in vain.
    let max_bytes = limit.saturating_sub(batch_bytes).max(1) as u64;
    let read = log.read().from_offset(from).max_bytes(max_bytes);
    let mut reader = read.open().await.map_err(refusal)?;
    let bounds = Bounds::from(reader.header());
    let (mut out, mut next, mut batch_bytes, mut is_full) = (Vec::new(), from, 0, false);
    // The stream is read to its end in any case, because nodes close a connection that resets many streams.
    while let Some(batch) = reader.next_batch().await.transpose() {
        let before = out.len();
        let batch = match batch {
            Ok(batch) => batch,
            // The error is for the offset after these records, for example at a gap in an archive. If it lasts, the
            // next request gets it.
            Err(_) if before > 0 => break,
            Err(error) => return Err(refusal(error)),
        };
        if before == 0 {
            let batches = (bounds.end - batch.first_offset()).div_ceil(batch.count().max(1).into());
            let each = batch.bytes().len() + AROUND_BATCH + 4 * batch.count() as usize;
            out.reserve(each.saturating_mul(batches as usize).min(limit).max(each));
        }
        is_full |= before > 0 && before + batch.bytes().len() > limit;
        if is_full {
            batch_bytes = batch_bytes.max(batch.bytes().len());
            continue;
        }
        write_batch(&mut out, &batch, log)?;
        batch_bytes = batch_bytes.max(out.len() - before);
        is_full = before > 0 && out.len() > limit;
        match is_full {
            true => out.truncate(before),
            false => next = batch.offsets().end,
        }
    }
    Ok(Chunk { batches: out.into(), has_records: next > from, next, bounds, batch_bytes })
}

/// Writes the requested records of a batch. The ones before them may have been trimmed.
fn write_batch(out: &mut Vec<u8>, batch: &ReadBatch, log: &Log) -> Result<(), Refusal> {
    let append_time = log.partition.log_append_time;
    let offsets = batch.offsets();
    let mut writer = BatchWriter::new(out, signed(offsets.start), append_time);
    writer.leader_epoch = log.partition.epochs.at(offsets.end.saturating_sub(1));
    let mut records = stored_records(batch.bytes());
    for offset in batch.first_offset()..offsets.end {
        let record = records.next().unwrap_or_else(|| Err(lacks(offset)))?;
        if offset >= offsets.start {
            let time = time_ms(append_time, record.timestamp_ms, batch.timestamp_ms());
            writer.push_stored(signed(offset), time, &record);
        }
    }
    writer.finish();
    Ok(())
}

pub(super) fn lacks(offset: u64) -> Refusal {
    let message = format!("a stored batch lacks its record at offset {offset}");
    Refusal::new(ResponseError::UnknownServerError, message)
}

/// The time that consumers see for a record.
pub(super) fn time_ms(append_time: bool, own_ms: Option<i64>, appended_ms: u64) -> i64 {
    own_ms.filter(|_| !append_time).unwrap_or(signed(appended_ms))
}

/// Consecutive rows from the part of a table that its log no longer has.
pub(super) struct Page {
    pub rows: Vec<Row>,
    /// Where the next page begins. The log's start, if there are no more rows below it.
    pub next: u64,
    pub bounds: Bounds,
}

impl Page {
    pub async fn read(log: &Log, from: u64, bytes: usize) -> Result<Self, Refusal> {
        let scan = log.scan().from_offset(from).max_bytes(bytes.max(1) as u64);
        let scanner = scan.open().await.map_err(refusal)?;
        let bounds = Bounds::from(scanner.header());
        let mut rows = scanner.collect().await.map_err(refusal)?;
        let next = rows.last().map_or(u64::MAX, |last| last.offset + 1).min(bounds.start).max(from);
        rows.retain(|row| row.offset < next);
        Ok(Self { rows, next, bounds })
    }
}

/// Reads rows up to the log's start.
async fn read_rows(log: &Log, Wanted { from, limit, .. }: Wanted) -> Result<Chunk, Refusal> {
    let append_time = log.partition.log_append_time;
    let (mut out, mut next) = (Vec::new(), from);
    let mut has_records = false;
    let mut writer = BatchWriter::new(&mut out, signed(from), append_time);
    let bounds = 'pages: loop {
        // Rows are cheap to leave to the next request, but a page costs a call.
        let page = Page::read(log, next, (limit - limit / 8).saturating_sub(writer.len())).await?;
        for row in &page.rows {
            if has_records && writer.len() + most_bytes(row) > limit {
                break 'pages page.bounds;
            }
            write_row(&mut writer, row, append_time);
            writer.leader_epoch = log.partition.epochs.at(row.offset);
            (has_records, next) = (true, row.offset + 1);
        }
        next = page.next;
        if next >= page.bounds.start || writer.len() >= limit / 2 {
            break page.bounds;
        }
    };
    writer.leader_epoch = log.partition.epochs.at(next.saturating_sub(1));
    writer.finish_at(signed(next) - 1);
    Ok(Chunk { batch_bytes: out.len(), batches: out.into(), has_records, next, bounds })
}

/// A row's size in Kafka's format, even if it begins a batch.
fn most_bytes(row: &Row) -> usize {
    let headers = row.headers.iter().map(|(name, value)| name.len() + value.len() + AROUND_HEADER);
    AROUND_BATCH + AROUND_RECORD + row.key.len() + row.value.len() + headers.sum::<usize>()
}

fn write_row(writer: &mut BatchWriter<'_>, row: &Row, append_time: bool) {
    let headers = row.headers.iter().enumerate().map(|(index, (name, value))| {
        (name.as_bytes(), (!row.null_headers.contains(&index)).then_some(&value[..]))
    });
    let time = time_ms(append_time, row.record_timestamp_ms, row.timestamp_ms);
    let value = (!row.deleted).then_some(&row.value[..]);
    writer.push(signed(row.offset), time, Some(&row.key[..]), value, headers);
}
