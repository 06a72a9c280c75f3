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
        let (mut stored, mut below, mut records) = (Vec::new(), Vec::new(), Vec::new());
        for (log, to_offset) in tables {
            let (name, incarnation) = (&log.info.name, log.info.incarnation);
            let span =
                |from_offset| Span { log: name.clone(), incarnation, from_offset, to_offset };
            let rows = log.current_rows();
            let located = rows.map(|rows| rows.locate(name, incarnation)).unwrap_or_default();
            // Records take precedence: a topic may not have built its rows for them yet, and doesn't
            // export the replaced rows of records that are still in its log.
            let rows_end = log.contiguous_from.min(to_offset);
            stored.extend(located.into_iter().filter(|l| l.block.first_offset < rows_end));
            below.push(Span { to_offset: rows_end, ..span(0) });
            records.push(span(log.contiguous_from));
        }
        blocks::sort(&mut stored);
        let (chain, wanted) = (point.header().chain, blocks::wanted(records.clone()));
        let stored = self.read(chain, stream::iter([Ok(stored)]).boxed(), blocks::wanted(below));
        if wanted.is_empty() {
            // Looking for records would read every index of the chain.
            return stored;
        }
        let records = self.batches(point, records).and_then(move |mut found| {
            let decoded = decode(chain, &mut found);
            found.trim(&wanted);
            std::future::ready(decoded.map(|()| found))
        });
        stored.chain(records).boxed()
    }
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
