//! A view of RocksDB together with the deferred rows.

use std::{
    ops::{
        Bound::{Excluded, Included},
        ControlFlow::{self, Continue},
    },
    sync::Arc,
};

use bytes::Bytes;

use super::Rows;
use crate::{
    keys::Key,
    view::{View, ViewError, Visit},
};

/// Shows the rows of both. A deferred row hides a stored one with the same key.
pub(in crate::rocks) struct Overlaid<V> {
    pub(super) rows: Option<Arc<Rows>>,
    pub store: V,
}

impl<V> Overlaid<V> {
    /// The same deferred rows over another view of the same store.
    pub(in crate::rocks) fn over<W>(&self, store: W) -> Overlaid<W> {
        Overlaid { rows: self.rows.clone(), store }
    }
}

impl<V: View> View for Overlaid<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match self.rows.as_ref().and_then(|rows| rows.get(key)) {
            Some(row) => Ok(Some(row.clone())),
            None => self.store.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        let Some(rows) = self.rows.as_ref().filter(|_| from < to) else {
            return self.store.scan(from, to, visit);
        };
        let mut deferred = rows.range::<[u8], _>((Included(from), Excluded(to))).peekable();
        let mut visit_up_to = |stored_key: &[u8], stored_row: &[u8]| -> ControlFlow<()> {
            while let Some((key, row)) = deferred.next_if(|(key, _)| key.as_slice() <= stored_key) {
                visit(key, row)?;
                if key.as_slice() == stored_key {
                    return Continue(());
                }
            }
            visit(stored_key, stored_row)
        };
        let mut flow: ControlFlow<()> = Continue(());
        self.store.scan(from, to, &mut |key, row| {
            flow = visit_up_to(key, row);
            flow
        })?;
        if flow.is_continue() {
            let _ended = deferred.try_for_each(|(key, row)| visit(key, row));
        }
        Ok(())
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        let stored = self.store.last_key(from, to)?;
        let Some(rows) = self.rows.as_ref().filter(|_| from < to) else { return Ok(stored) };
        let deferred = rows.range::<[u8], _>((Included(from), Excluded(to))).next_back();
        Ok(stored.max(deferred.map(|(key, _)| key.clone())))
    }
}
