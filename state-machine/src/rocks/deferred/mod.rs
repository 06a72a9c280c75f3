//! Collects the rows of small appends, and writes those of many applies at once (docs/adr/0034).
//!
//! An append writes its batch, and replaces the rows of its log, its producer and its group. A memtable would keep
//! every version of those rows. Here a new version replaces the previous one, so RocksDB gets little more than the batches.
//!
//! - All rows of an apply are deferred, or none. They are written atomically, and before any later write of apply. So
//!   RocksDB always has the complete state of some applied point, as recovery from the Raft log requires.
//! - Apply and all views read the deferred rows over those of RocksDB ([`Overlaid`]).
//! - Rows that a view holds never change. Apply writes them out instead, and starts a new collection.
//! - Trims, deletions and pointers into segments are never deferred, so the code that frees space can read RocksDB alone.

mod overlaid;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use rocksdb::WriteBatch;

pub(super) use self::overlaid::Overlaid;
use super::{Store, StoreError, WRITE_OVERHEAD_BYTES, Writer, error};
use crate::{
    apply::ApplyItem,
    keys::{BATCH, CHUNK, GROUP, Key, LOG, PRODUCER, STORED, STRETCH},
    view::{Write, Writes},
};

/// The apply that writes the deferred rows is delayed by that. These two limits bound the delay.
const MAX_ROWS: usize = 2048;
const MAX_BYTES: usize = 1 << 20;

/// Deferred entries also take at most this part of a memtable's size.
const PART_OF_MEMTABLE: usize = 16;

/// With this many batches for each other row, waiting longer would save little. So a load on few logs has short delays.
const BATCHES_PER_ROW: usize = 8;

/// An apply that writes more rows has too few successors within [`MAX_ROWS`] to save anything.
const MAX_ROWS_OF_APPLY: usize = MAX_ROWS / 4;

/// A larger batch costs more by its bytes than by its keys.
const MAX_VALUE_BYTES: usize = 8 << 10;

type Rows = BTreeMap<Key, Bytes>;

/// Rows that are applied, and that RocksDB may not have yet. Only the holder of the store's writer changes them.
#[derive(Default)]
pub(super) struct Deferred {
    rows: Arc<Rows>,
    /// How many of the rows are batches.
    batches: usize,
    /// The size of their entries. A batch is a slice that keeps its whole entry in memory.
    entry_bytes: usize,
    /// 0 in a store that defers nothing.
    limit_bytes: usize,
}

impl Deferred {
    pub(super) fn fit_to(&mut self, memtable_bytes: usize) {
        self.limit_bytes = MAX_BYTES.min(memtable_bytes / PART_OF_MEMTABLE);
    }

    pub(super) fn bytes(&self) -> usize {
        self.entry_bytes
    }

    /// Lays the rows over `store`, which must show no later apply than they do.
    pub(super) fn over<V>(&self, store: V) -> Overlaid<V> {
        Overlaid { rows: self.share(), store }
    }

    fn share(&self) -> Option<Arc<Rows>> {
        (!self.rows.is_empty()).then(|| self.rows.clone())
    }

    /// Takes all writes of an apply. If it returns `false`, it has taken none.
    pub(super) fn try_add(&mut self, items: &[ApplyItem], writes: &Writes) -> bool {
        let Some(new_batches) = batches_of_small_appends(writes) else { return false };
        let payloads = items.iter().filter_map(|item| item.payload.as_ref());
        let entry_bytes = self.entry_bytes + payloads.map(Bytes::len).sum::<usize>();
        let batches = self.batches + new_batches;
        let other_rows = (self.rows.len() - self.batches).max(writes.0.len() - new_batches);
        if entry_bytes > self.limit_bytes
            || self.rows.len() + writes.0.len() > MAX_ROWS
            || batches > other_rows * BATCHES_PER_ROW
        {
            return false;
        }
        let Some(rows) = Arc::get_mut(&mut self.rows) else { return false };
        for write in &writes.0 {
            let Write::Put(key, value) = write else { unreachable!("only puts are deferred") };
            let is_new = rows.insert(Key::from_slice(key), value.clone()).is_none();
            self.batches += usize::from(is_new && key[0] == BATCH);
        }
        self.entry_bytes = entry_bytes;
        true
    }

    fn clear(&mut self) {
        *self = Self { limit_bytes: self.limit_bytes, ..Self::default() };
    }
}

/// The number of batches in `writes`. `None` unless there are some, and all writes may be deferred.
fn batches_of_small_appends(writes: &Writes) -> Option<usize> {
    if writes.0.len() > MAX_ROWS_OF_APPLY {
        return None;
    }
    let mut batches = 0;
    for write in &writes.0 {
        let Write::Put(key, value) = write else { return None };
        match *key.first()? {
            _ if value.len() > MAX_VALUE_BYTES => return None,
            BATCH => batches += 1,
            GROUP | LOG | PRODUCER | CHUNK | STRETCH | STORED => {}
            _ => return None,
        }
    }
    (batches > 0).then_some(batches)
}

impl Store {
    /// Passes the deferred rows to RocksDB. After a failure they are still deferred.
    ///
    /// This has to be a write of its own. Until it has returned, new views lay these rows over RocksDB, and would hide
    /// later versions in it.
    pub(super) fn write_deferred(&self, _locked: &mut Writer) -> Result<(), StoreError> {
        let Some(rows) = self.deferred.lock().share() else { return Ok(()) };
        let sizes = rows.iter().map(|(key, value)| key.len() + value.len() + WRITE_OVERHEAD_BYTES);
        let mut batch = WriteBatch::with_capacity_bytes(sizes.sum());
        for (key, value) in rows.iter() {
            batch.put(key, value);
        }
        self.db.write_opt(batch, &self.unlogged).map_err(error::rocks(&self.dir))?;
        self.deferred.lock().clear();
        Ok(())
    }

    /// Passes everything that was applied before the call to RocksDB.
    pub(super) fn write_applied(&self) -> Result<(), StoreError> {
        if self.deferred.lock().rows.is_empty() {
            return Ok(());
        }
        // On a full disk this fails, where a write would wait for space.
        if self.may_stall() {
            self.flush_memtable(true)?;
        }
        self.write_deferred(&mut self.writer.lock())
    }
}

impl Drop for Store {
    /// RocksDB flushes when it closes. That only shortens the next start: if this write or that flush fails, the Raft
    /// log is applied from an earlier point, as after a crash.
    fn drop(&mut self) {
        let _replayed_after_failure = self.write_applied();
    }
}
