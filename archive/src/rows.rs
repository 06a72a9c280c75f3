//! The rows of tables. A chain stores them where its records of a table begin, and after each gap.
//! Later rows follow from the records.

use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use prost::Message;
use quorate_proto::v1::{RecordBatch, Row};

use crate::{
    Archive, Damage, Located, Log, LogBatches, Point, Result, Span, blocks, format::StoredRows,
    layout,
};

impl Log {
    /// Whether this is a table whose rows don't all follow from the chain. That happens while the
    /// archived table is itself an incomplete copy.
    #[must_use]
    pub fn lacks_rows(&self) -> bool {
        let Some(table) = self.info.table else { return false };
        let cleanup = table.limits.and_then(|limits| limits.cleanup).unwrap_or_default();
        self.contiguous_from > cleanup.first_offset && self.current_rows().is_none()
    }

    /// Where a table's rows below an offset come from: stored rows, and then records.
    #[must_use]
    pub fn row_spans(&self, to_offset: u64) -> [Span; 2] {
        // Records take precedence: a topic may not have built its rows for them yet, and doesn't
        // export the replaced rows of records that are still in its log.
        let rows_end = self.contiguous_from.min(to_offset);
        [0..rows_end, rows_end..to_offset].map(|offsets| Span {
            log: self.info.name.clone(),
            incarnation: self.info.incarnation,
            from_offset: offsets.start,
            to_offset: offsets.end,
        })
    }

    /// Rows from before a gap don't count: it may have changed or deleted any of them.
    fn current_rows(&self) -> Option<&StoredRows> {
        self.rows.as_deref().filter(|rows| rows.to_offset >= self.contiguous_from)
    }
}

impl StoredRows {
    pub(crate) fn locate(&self, log: &str, incarnation: u64) -> Vec<Located> {
        blocks::locate(log, incarnation, &self.blocks)
    }
}

impl Archive {
    /// What a copy of each table needs in addition to its batches from the given offset on: the
    /// stored rows below that offset, and then the later records below it, as rows. Those of each
    /// table are sorted by offset, and include deletions. The results have no batches.
    pub fn rows<'a>(
        &self,
        point: &Point,
        tables: impl IntoIterator<Item = (&'a Log, u64)>,
    ) -> BoxStream<'static, Result<LogBatches>> {
        let mut stored = Vec::new();
        let mut records = Vec::new();
        for (log, to_offset) in tables {
            let [of_rows, of_records] = log.row_spans(to_offset);
            stored.push(of_rows);
            records.push(of_records);
        }
        self.stored_rows(point, stored).chain(self.records_as_rows(point, records)).boxed()
    }

    /// The stored rows within the spans.
    pub fn stored_rows(
        &self,
        point: &Point,
        spans: Vec<Span>,
    ) -> BoxStream<'static, Result<LogBatches>> {
        let located = stream::iter([Ok(locate(point, &spans))]).boxed();
        self.read(point.header().chain, located, blocks::wanted(spans))
    }

    /// The records within the spans, as rows.
    pub fn records_as_rows(
        &self,
        point: &Point,
        spans: Vec<Span>,
    ) -> BoxStream<'static, Result<LogBatches>> {
        let chain = point.header().chain;
        let wanted = blocks::wanted(point.as_stored(spans.clone()));
        if wanted.is_empty() {
            // Looking for records would read every index of the chain.
            return stream::empty().boxed();
        }
        let rows = self.batches(point, spans).and_then(move |mut found| {
            let decoded = decode(chain, &mut found);
            found.trim(&wanted);
            std::future::ready(decoded.map(|()| found))
        });
        rows.boxed()
    }
}

/// The blocks of stored rows that overlap the spans.
pub(crate) fn locate(point: &Point, spans: &[Span]) -> Vec<Located> {
    let mut found = Vec::new();
    for span in spans {
        let rows = point.incarnation(&span.log, span.incarnation).and_then(Log::current_rows);
        let located = rows.map(|rows| rows.locate(&span.log, span.incarnation)).unwrap_or_default();
        found.extend(located.into_iter().filter(|Located { block, .. }| {
            block.first_offset.max(span.from_offset) < block.next_offset.min(span.to_offset)
        }));
    }
    blocks::sort(&mut found);
    found
}

/// Turns the batches into rows.
fn decode(chain: u64, found: &mut LogBatches) -> Result<()> {
    for batch in std::mem::take(&mut found.batches) {
        let (first, timestamp_ms) = (batch.first_offset, batch.timestamp_ms);
        let records = RecordBatch::decode(batch.batch).map(|decoded| decoded.records).ok();
        let Some(records) = records.filter(|all| all.len() == batch.count as usize) else {
            let problem = format!("the batch at {first} of {:?} can't be decoded", found.log);
            return Err(Damage::new(layout::chain(chain), &problem, chain, None).into());
        };
        let row = |(record, offset)| Row { record: Some(record), offset, timestamp_ms };
        found.rows.extend(records.into_iter().zip(first..).map(row));
    }
    Ok(())
}
