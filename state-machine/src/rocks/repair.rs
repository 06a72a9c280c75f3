//! Writes rows that come from another copy of the state, and not from apply.

use rocksdb::WriteBatch;

use super::{ReadView, Store, StoreError, error, view::Live};
use crate::{
    keys::Key,
    read::{LogRange, Reader, StoredRow},
    store::Frozen,
    view::ViewError,
};

impl Store {
    /// Writes a verified copy of a batch over its row. It is durable after the next flush.
    pub fn replace_batch(&self, row: &StoredRow) -> Result<(), StoreError> {
        let failed = error::view(&self.dir);
        let key = row.batch_key().map_err(&failed)?;
        let offsets = key.last_offset..row.next_offset().map_err(&failed)?;
        let last_record = LogRange { log: key.incarnation, offsets };
        // Apply must not wait for a write that stalls.
        if self.may_stall() {
            self.flush()?;
        }
        let mut writer = self.writer.lock();
        self.write_deferred(&mut writer)?;
        let live = Reader::new(Live(&self.db)).map_err(&failed)?;
        // A batch that was trimmed meanwhile must not come back.
        if live.still_stored(&last_record).map_err(&failed)?.is_none() {
            return Ok(());
        }
        if live.is_from_another_fork(row).map_err(&failed)? {
            return Ok(());
        }
        // Neither must one that the other replicas have given up meanwhile.
        let placeholders =
            live.placeholders_at(key.incarnation, key.last_offset).map_err(&failed)?;
        if placeholders.is_some_and(|placeholders| placeholders.row() != *row) {
            return Ok(());
        }
        self.db.put_opt(&row.key, &row.value, &self.unlogged).map_err(error::rocks(&self.dir))?;
        // A compaction drops the damaged version, on which the collection of blobs would fail.
        self.garbage.lock().add_rewritten(&row.key);
        Ok(())
    }

    /// A view whose scans also show damaged blocks. It is only for [`Reader::rescue`] and
    /// [`Reader::fingerprint`].
    pub fn unverified_view(&self) -> Result<ReadView, StoreError> {
        Reader::new(Frozen::Rocks(self.frozen().unverified())).map_err(error::view(&self.dir))
    }

    /// Adds rows to a new store. It has to be flushed and opened again before it applies entries.
    pub fn import(&self, rows: &[StoredRow]) -> Result<(), StoreError> {
        assert!(self.applied().is_none(), "only a new store imports rows");
        // On a full disk this fails, where a write would wait for space.
        if self.may_stall() {
            self.flush()?;
        }
        let mut batch = WriteBatch::default();
        for row in rows.iter().filter(|row| !row.describes_files()) {
            batch.put(&row.key, &row.value);
        }
        self.db.write_opt(batch, &self.unlogged).map_err(error::rocks(&self.dir))
    }

    /// Damage that a view has met since the last call, with the key at which its read began.
    #[must_use]
    pub fn take_damage(&self) -> Option<(Key, ViewError)> {
        self.met_damage.lock().take()
    }
}
