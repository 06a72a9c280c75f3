//! Finds the rows that applying an entry will look up, so that they can be fetched together.

use bytes::Bytes;

use super::Reader;
use crate::{
    batch,
    entry::{EntryView, PartHeader},
    keys::{self, Key},
    types::LogName,
    view::{View, ViewError},
};

/// Where the row is that a record replaces, if there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldRowKey {
    row: Key,
    /// Only if the table remembers deletions.
    deletion: Option<Key>,
}

impl<V: View> Reader<V> {
    /// One for each record that `entry` appends to a table of this view, in their order.
    pub fn old_row_keys(&self, entry: &EntryView) -> Result<Vec<OldRowKey>, ViewError> {
        let mut parts: Vec<(LogName, Bytes)> = Vec::new();
        // Apply refuses what is skipped here.
        entry.visit_batches(&mut |name, part| {
            if let Ok((header, at)) = PartHeader::parse(part)
                && header.packed.is_none()
                && let Ok(name) = LogName::new(name)
            {
                parts.push((name, part.slice(at..)));
            }
        });
        let mut found = Vec::new();
        for (name, batch) in parts {
            let Some(log) = self.log(&name)? else { continue };
            let Some(table) = &log.table else { continue };
            let records = batch::records(&batch).map_while(Result::ok);
            let row_keys = records.filter_map(|record| record.key);
            found.extend(row_keys.map(|key| OldRowKey {
                row: keys::row(log.incarnation, key),
                deletion: (table.deletions > 0).then(|| keys::deletion(log.incarnation, key)),
            }));
        }
        Ok(found)
    }

    /// Reads a row into the caches.
    pub fn fetch(&self, old: &OldRowKey) -> Result<(), ViewError> {
        match (self.view.get(&old.row)?, &old.deletion) {
            (None, Some(deletion)) => self.view.get(deletion).map(drop),
            _ => Ok(()),
        }
    }
}
