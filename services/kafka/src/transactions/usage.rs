//! What the rows of tenants with a storage quota take in each table.
//!
//! The gateway that sweeps a table reads all of its rows, and FindCoordinator sends the table's producers there. So that
//! gateway counts, and the others let no such row grow much.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kafka_protocol::ResponseError;
use prost::Message;
use tokio::{sync::watch, time::timeout};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    names,
    row::Row,
    store::{Entry, Seen},
    sweep,
};
use crate::{call::Call, refusal::Refusal};

/// Every row counts with at least this size, so that a usual transaction doesn't change it.
const MIN_ROW_BYTES: usize = 1 << 10;

/// Any gateway lets an existing row grow to this size.
const UNCHECKED_BYTES: usize = 16 << 10;

/// How long a request waits for a sweep that has just begun.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

fn size_of(id: &str, row: &Row) -> usize {
    (id.len() + row.encoded_len()).max(MIN_ROW_BYTES)
}

#[derive(Default)]
struct Count {
    /// Whether the sweep has read all rows.
    is_complete: bool,
    /// The payer and the size of each row, by a hash of its id.
    rows: HashMap<u64, (Arc<str>, usize)>,
    by_payer: HashMap<Arc<str>, usize>,
}

impl Count {
    fn set(&mut self, id: &str, row: Option<&Row>) {
        let hash = xxh3_64(id.as_bytes());
        if let Some((payer, bytes)) = self.rows.remove(&hash) {
            let total = self.by_payer.get_mut(&payer).expect("each row is in its payer's total");
            *total -= bytes;
            if *total == 0 {
                self.by_payer.remove(&payer);
            }
        }
        let Some(row) = row.filter(|row| !row.payer.is_empty()) else { return };
        let known = self.by_payer.get_key_value(row.payer.as_str());
        let payer = known.map_or_else(|| row.payer.as_str().into(), |(payer, _)| payer.clone());
        let bytes = size_of(id, row);
        *self.by_payer.entry(payer.clone()).or_default() += bytes;
        self.rows.insert(hash, (payer, bytes));
    }
}

#[derive(Default)]
pub struct Usage([watch::Sender<Count>; names::TABLES]);

impl Usage {
    /// The gateway begins or stops to sweep the table.
    pub fn forget(&self, table: usize) {
        self.0[table].send_replace(Count::default());
    }

    /// `None`: the row has expired.
    pub fn note(&self, table: usize, id: &str, row: Option<&Row>) {
        self.0[table].send_modify(|count| count.set(id, row));
    }

    pub fn note_complete(&self, table: usize) {
        self.0[table].send_modify(|count| count.is_complete = true);
    }

    /// Checks a row that a caller is about to write, and counts it. If the write fails, the sweep corrects that with
    /// the row's next change.
    pub async fn admit(
        &self,
        call: &Call,
        entry: &Entry,
        seen: &Seen,
        row: &mut Row,
    ) -> Result<(), Refusal> {
        let tenant = &call.caller.tenant;
        let Some(limit) = tenant.shard_bytes() else {
            row.payer.clear();
            return Ok(());
        };
        row.payer = tenant.name().to_string();
        let before = seen.version.map(|_| size_of(&entry.id, &seen.row));
        let after = size_of(&entry.id, row);
        if before.is_some_and(|before| after <= before) {
            return Ok(());
        }
        let table = entry.table.index;
        if !self.is_counted(call, table).await {
            if before.is_some() && after <= UNCHECKED_BYTES {
                return Ok(());
            }
            let message = "another gateway counts the quota of this id's table";
            return Err(Refusal::new(ResponseError::NotCoordinator, message));
        }
        let used = self.0[table].borrow().by_payer.get(tenant.name()).copied().unwrap_or(0);
        if used.saturating_sub(before.unwrap_or(0)) + after > limit {
            let message = format!(
                "the transactional ids of {} would take more than {limit} bytes in {}, which is that \
                 table's part of the storage quota; nothing was changed. Use fewer ids or smaller \
                 transactions, or raise --stored-bytes. An unused id expires after two weeks",
                tenant.name(),
                entry.table.name()
            );
            return Err(Refusal::new(ResponseError::PolicyViolation, message));
        }
        self.note(table, &entry.id, Some(row));
        Ok(())
    }

    async fn is_counted(&self, call: &Call, table: usize) -> bool {
        let mut count = self.0[table].subscribe();
        sweep::owns(&call.gateway, table)
            && timeout(COUNT_TIMEOUT, count.wait_for(|count| count.is_complete)).await.is_ok()
    }
}
