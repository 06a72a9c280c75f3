//! A log's records, or a table's rows, as Kafka's batches.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use quorate_client::table::RowBatch;

use super::{
    batch::{self, AROUND_BATCH},
    compression::{self, compress},
    log::{Bounds, Log, refusal, signed},
};
use crate::{
    codec::{BatchWriter, StoredRecord, Time, stored_records},
    refusal::Refusal,
};

/// Bounds what is read in vain when a log's batches suddenly stop being compressed.
const MAX_COMPRESSION: f64 = 16.0;

/// What Kafka's format adds at most to a record and to a header.
const AROUND_RECORD: usize = 32;
const AROUND_HEADER: usize = 6;

#[derive(Clone, Copy)]
pub(super) struct Wanted {
    /// Below the log's end.
    pub from: u64,
    /// Only a single batch may be larger.
    pub limit: usize,
}

/// What a log's batches were like in the last read.
#[derive(Clone, Copy, Default)]
pub(super) struct Shape {
    /// The size of the largest batch in Kafka's format.
    pub batch_bytes: usize,
    /// Plain bytes for each byte in Kafka's format.
    compression: f64,
}

impl Shape {
    /// The limit for a node, which counts plain bytes, that results in about `limit` bytes for the consumer.
    fn plain_limit(self, limit: usize) -> u64 {
        // A node stops after the batch that reaches the limit, and that batch would be read in vain.
        let before_last = limit.saturating_sub(self.batch_bytes) as f64;
        (before_last * self.compression.clamp(1.0, MAX_COMPRESSION)).max(1.0) as u64
    }
}

/// The part of an answer for one partition.
pub(super) struct Chunk {
    pub batches: Vec<Bytes>,
    /// Otherwise there is one empty batch, which moves the consumer to the end of the log.
    pub has_records: bool,
    /// Where the consumer continues.
    pub next: u64,
    /// The log when it was read.
    pub bounds: Bounds,
}

impl Chunk {
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// Reads at least one batch, and updates `shape`. The log has had the bounds `known`.
pub(super) async fn read(
    log: &Log,
    mut wanted: Wanted,
    mut known: Bounds,
    shape: &mut Shape,
) -> Result<Chunk, Refusal> {
    loop {
        if log.is_compacted(known, wanted.from) {
            let rows = read_rows(log, wanted).await?;
            // Rows that have expired are not skipped silently: the read below reports them.
            if wanted.from >= log.earliest(rows.bounds) {
                // Not all clients move past an empty batch, so it is sent only if no record follows.
                if rows.has_records || rows.next == rows.bounds.end {
                    shape.batch_bytes = rows.bytes();
                    return Ok(rows);
                }
                wanted.from = rows.next;
            }
        }
        known = match read_records(log, wanted, shape).await {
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

async fn read_records(log: &Log, wanted: Wanted, shape: &mut Shape) -> Result<Chunk, Refusal> {
    let Wanted { from, limit } = wanted;
    let read =
        log.read().keep_kafka_batches().from_offset(from).max_bytes(shape.plain_limit(limit));
    let mut reader = read.open().await.map_err(refusal)?;
    let bounds = Bounds::from(reader.header());
    let mut out = Vec::new();
    let mut next = from;
    let mut plain_bytes = 0;
    let mut batch_bytes: usize = 0;
    let mut is_full = false;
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
        let expected = batch::expected_bytes(&batch, log);
        if before == 0 {
            let batches = (bounds.end - batch.first_offset()).div_ceil(batch.count().max(1).into());
            out.reserve(expected.saturating_mul(batches as usize).min(limit).max(expected));
        }
        is_full |= before > 0 && before + expected.min(batch.plain_len()) > limit;
        if is_full {
            batch_bytes = batch_bytes.max(expected);
            continue;
        }
        batch::write(&mut out, &batch, log)?;
        batch_bytes = batch_bytes.max(out.len() - before);
        is_full = before > 0 && out.len() > limit;
        if is_full {
            out.truncate(before);
        } else {
            next = batch.offsets().end;
            plain_bytes += batch.plain_len();
        }
    }
    *shape = Shape { batch_bytes, compression: plain_bytes as f64 / out.len().max(1) as f64 };
    let mut out = compress(out, compression::codec(log, reader.header())).await?;
    // The budget counts only the length.
    if out.capacity() > 2 * out.len() {
        out.shrink_to_fit();
    }
    Ok(Chunk { batches: vec![out.into()], has_records: next > from, next, bounds })
}

/// Consecutive rows from the part of a table that its log no longer has.
pub(super) struct Page {
    batches: Vec<RowBatch>,
    /// Where the next page begins. The log's start, if there are no more rows below it.
    pub next: u64,
    pub bounds: Bounds,
    codec: u16,
}

impl Page {
    pub async fn read(log: &Log, from: u64, bytes: usize) -> Result<Self, Refusal> {
        let scan = log.scan().max_bytes(bytes.max(1) as u64);
        let (header, batches) = scan.compacted(from).await.map_err(refusal)?;
        let bounds = Bounds::from(&header);
        let last = batches.last().and_then(|batch| batch.offsets.last());
        let next = last.map_or(bounds.start.max(from), |last| last + 1);
        Ok(Self { batches, next, bounds, codec: compression::codec(log, &header) })
    }

    pub fn rows(&self) -> impl Iterator<Item = Result<Row<'_>, Refusal>> {
        self.batches.iter().flat_map(|batch| {
            let mut records = stored_records(&batch.records).zip(&batch.timestamps_ms);
            batch.offsets.iter().map(move |&offset| {
                let (record, appended_ms) = records.next().ok_or_else(|| batch::lacks(offset))?;
                let record = record?;
                Ok(Row { offset, time: Time::of(record.timestamp_ms, *appended_ms), record })
            })
        })
    }
}

pub(super) struct Row<'a> {
    pub offset: u64,
    pub time: Time,
    record: StoredRecord<'a>,
}

/// Reads rows up to the log's start.
async fn read_rows(log: &Log, Wanted { from, limit }: Wanted) -> Result<Chunk, Refusal> {
    let (mut out, mut next) = (Vec::new(), from);
    let mut has_records = false;
    let mut writer = BatchWriter::new(&mut out, signed(from));
    let (bounds, codec) = 'pages: loop {
        // Rows are cheap to leave to the next request, but a page costs a call.
        let page = Page::read(log, next, (limit - limit / 8).saturating_sub(writer.len())).await?;
        for row in page.rows() {
            let row = row?;
            if has_records && writer.len() + most_bytes(&row.record) > limit {
                break 'pages (page.bounds, page.codec);
            }
            writer.push_stored(signed(row.offset), row.time, &row.record);
            writer.leader_epoch = log.partition.epochs.at(row.offset);
            (has_records, next) = (true, row.offset + 1);
        }
        next = page.next;
        if next >= page.bounds.start || writer.len() >= limit / 2 {
            break (page.bounds, page.codec);
        }
    };
    writer.leader_epoch = log.partition.epochs.at(next.saturating_sub(1));
    writer.finish_at(signed(next) - 1);
    let out = compress(out, codec).await?;
    Ok(Chunk { batches: vec![out.into()], has_records, next, bounds })
}

/// A row's size in Kafka's format, even if it begins a batch.
fn most_bytes(record: &StoredRecord<'_>) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers().map(|(name, value)| name.len() + len(value) + AROUND_HEADER);
    AROUND_BATCH + AROUND_RECORD + len(record.key) + len(record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::Shape;

    #[test]
    fn a_node_is_asked_for_the_plain_size_of_what_fits() {
        let table =
            [(0, 0.0, 1000), (100, 0.9, 900), (100, 6.0, 5400), (0, 500.0, 16_000), (2000, 6.0, 1)];
        for (batch_bytes, compression, expected) in table {
            assert_eq!(Shape { batch_bytes, compression }.plain_limit(1000), expected);
        }
    }
}
