//! The small rows that apply used recently. Each append reads those of its group, its log, its producer and its
//! principal again, and a lookup in RocksDB costs several times more.

use bytes::Bytes;

use crate::{
    keys::{BATCH, COMPACTION_DUE, DELETION, DUE, EXPIRY, Key, ROW, ROWS_DUE},
    view::{View, ViewError, Write, Writes},
};

/// With more rows, all are forgotten. Those in use come back with their next write. Retention reads the row of a log
/// a second or two after an append has written it.
const MAX_ROWS: usize = 8192;

const MAX_ROW_BYTES: usize = 1024;

/// Apply never reads batches or due logs by key, and expiry entries at most once. The rows of users' tables would displace all others.
fn is_kept(key: &[u8]) -> bool {
    !matches!(
        key.first(),
        Some(&(BATCH | DUE | EXPIRY | ROW..=DELETION | COMPACTION_DUE | ROWS_DUE))
    )
}

#[expect(
    clippy::disallowed_types,
    reason = "rows are only found by key, so their order never shows"
)]
type Rows = std::collections::HashMap<Key, Option<Bytes>>;

/// Each row here equals the one in the store; `None` if there is none. The store maintains this by passing every write to [`Self::follow`].
#[derive(Default)]
pub(super) struct HotRows(Rows);

impl HotRows {
    /// Follows writes that have succeeded.
    pub(super) fn follow(&mut self, writes: &Writes) {
        let is_batch = |key: &Key| key.first() == Some(&BATCH);
        for write in &writes.0 {
            match write {
                Write::Put(key, _) | Write::Delete(key) if !is_kept(key) => {}
                Write::DeleteRange(from, to) if is_batch(from) && is_batch(to) => {}
                Write::Trim(_) => {}
                Write::Put(key, row) => self.keep(key, Some(row)),
                Write::Delete(key) => drop(self.0.remove(key)),
                Write::DeleteRange(..) => self.0.clear(),
            }
        }
    }

    /// The row from here, or else from `store`.
    pub(super) fn get(
        &mut self,
        store: &impl View,
        key: &[u8],
    ) -> Result<Option<Bytes>, ViewError> {
        if let Some(row) = self.0.get(key) {
            return Ok(row.clone());
        }
        let row = store.get(key)?;
        if is_kept(key) {
            self.keep(key, row.as_deref());
        }
        Ok(row)
    }

    fn keep(&mut self, key: &[u8], row: Option<&[u8]>) {
        if row.is_some_and(|row| row.len() > MAX_ROW_BYTES) {
            self.0.remove(key);
            return;
        }
        if self.0.len() == MAX_ROWS {
            self.0.clear();
        }
        // A copy, because a slice would keep its whole entry in memory.
        self.0.insert(Key::from_slice(key), row.map(Bytes::copy_from_slice));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::memory::Memory;

    fn a_key() -> impl Strategy<Value = Key> {
        (BATCH - 1..=BATCH + 1, 0..3_u8).prop_map(|(table, row)| Key::from_slice(&[table, row]))
    }

    fn a_write() -> impl Strategy<Value = Write> {
        prop_oneof![
            4 => (a_key(), 0..2 * MAX_ROW_BYTES).prop_map(|(key, n)| Write::Put(key, vec![7; n].into())),
            1 => a_key().prop_map(Write::Delete),
            1 => (a_key(), a_key())
                .prop_map(|(a, b)| Write::DeleteRange(a.clone().min(b.clone()), a.max(b))),
        ]
    }

    proptest! {
        #[test]
        fn hot_rows_never_differ_from_the_store(steps in prop::collection::vec((a_write(), a_key()), 0..60)) {
            let (mut hot, mut store) = (HotRows::default(), Memory::new());
            for (write, key) in steps {
                let writes = Writes(vec![write]);
                hot.follow(&writes);
                store.write(writes);
                prop_assert_eq!(hot.get(&store, &key), store.get(&key));
            }
        }
    }
}
