//! A table's keyspaces as the next command must see them, however the entries were divided among
//! sessions.

use std::ops::{
    Bound::{Excluded, Included},
    ControlFlow::Continue,
};

use bytes::Bytes;

use crate::{
    apply::Session,
    keys::Key,
    types::Incarnation,
    view::{View, ViewError, Visit},
};

/// The keyspaces of one table, with the changes that a session has not written yet.
pub(super) struct Pending<'a, V> {
    session: &'a Session<'a, V>,
    /// The session's view still shows the rows that it has cleared.
    is_cleared: bool,
}

impl<'a, V> Pending<'a, V> {
    pub(super) fn new(session: &'a Session<'a, V>, of: Incarnation) -> Self {
        Self { session, is_cleared: session.cleared_tables.contains(&of) }
    }
}

impl<V: View> View for Pending<'_, V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match self.session.rows.get(key) {
            Some(changed) => Ok(changed.clone()),
            None if self.is_cleared => Ok(None),
            None => self.session.view.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        if from >= to {
            return Ok(());
        }
        let changed = &self.session.rows;
        let written = changed.range::<[u8], _>((Included(from), Excluded(to)));
        let mut written = written.filter_map(|(key, row)| Some((key, row.as_ref()?))).peekable();
        // Visits the written rows below a key, and then the key's stored row.
        let mut advance = |key: &[u8], stored: Option<&[u8]>| {
            while let Some((at, row)) = written.next_if(|(at, _)| at.as_slice() < key) {
                visit(at, row)?;
            }
            stored.map_or(Continue(()), |stored| visit(key, stored))
        };
        let mut flow = Continue(());
        if !self.is_cleared {
            self.session.view.scan(from, to, &mut |key, stored| {
                flow = advance(key, (!changed.contains_key(key)).then_some(stored));
                flow
            })?;
        }
        if flow.is_continue() {
            let _ended = advance(to, None);
        }
        Ok(())
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        let mut last = None;
        self.scan(from, to, &mut |key, _| {
            last = Some(Key::from_slice(key));
            Continue(())
        })?;
        Ok(last)
    }
}
