//! Recognises the intact copy of a damaged batch in a Raft entry, or in a table's rows.
//!
//! An entry doesn't say at which offset its batch was stored. But the stored header has a checksum
//! of its own, so it usually survives the damage.

use std::ops::ControlFlow::Break;

use bytes::Bytes;

use super::{Reader, StoredRow, lost::unless_damaged};
use crate::{
    batch,
    command::{CommandView, CopiedBatch},
    entry::{EntryView, PartHeader},
    keys::{self, BATCH, BatchKey},
    store::Pointer,
    table::compaction::page::{Page, ROW_BYTES, Size},
    types::Offset,
    view::{View, ViewError},
};

/// The header of a batch, with its checksum, producer and sequence, and the length of its records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint {
    header: Vec<u8>,
    length: usize,
}

impl Fingerprint {
    /// `None` if the header in this row of a batch is damaged.
    #[must_use]
    pub fn of(row: &[u8]) -> Option<Self> {
        let (pointer, part) = Pointer::split(row).ok()?;
        let (_, at) = PartHeader::parse(part).ok()?;
        let length = pointer.map_or(part.len() - at, |pointer| pointer.length as usize);
        Some(Self { header: part[..at].to_vec(), length })
    }
}

impl<V: View> Reader<V> {
    /// The fingerprint of a batch, if its header can be read. A damaged blob needs an unverified view.
    pub fn fingerprint(&self, key: &BatchKey) -> Result<Option<Fingerprint>, ViewError> {
        let end = keys::after_incarnation(BATCH, key.incarnation);
        let first = self.batches_from(key.incarnation, key.last_offset)?;
        let key = key.key();
        let mut found = None;
        let scanned = self.view.scan(&first.max(key.clone()), &end, &mut |stored_key, row| {
            found = Fingerprint::of(row).filter(|_| *stored_key == key[..]);
            Break(())
        });
        match scanned {
            Err(error) if !error.is_damage() => Err(error),
            _ => Ok(found),
        }
    }

    /// The batch with this key and fingerprint, if a table still has all its records as rows.
    pub fn batch_from_rows(
        &self,
        key: &BatchKey,
        print: &Fingerprint,
    ) -> Result<Option<StoredRow>, ViewError> {
        let (header, _) =
            PartHeader::parse(&print.header).map_err(ViewError::damaged("a batch's row"))?;
        let log = key.incarnation;
        let end = key.last_offset.0.saturating_add(1);
        let offsets = Offset(end.saturating_sub(header.count.into()))..Offset(end);
        let count = header.count as usize;
        let size = Size { rows: count, bytes: print.length + count * ROW_BYTES };
        let page = Page::current(&self.view, log, offsets.clone(), size)
            .and_then(|page| page.with_replaced(&self.view, log, offsets, size));
        let Some(page) = unless_damaged(page)? else { return Ok(None) };
        let records = batch::of_serialized(page.rows.iter().map(|row| &row.record[..]));
        let value = [&print.header[..], &records[..]].concat().into();
        let row = StoredRow { key: key.key(), value };
        let is_same = records.len() == print.length && row.batch(log, key.last_offset).is_ok();
        Ok(is_same.then_some(row))
    }
}

impl EntryView {
    /// Visits each batch that has its checksum: the name of its log, and the value of its row.
    pub fn visit_batches(&self, visit: &mut dyn FnMut(&str, &Bytes)) {
        // Apply has stored nothing of a command that can't be decoded.
        self.commands().flatten().for_each(|command| visit_batches(&command, visit));
    }
}

fn visit_batches(command: &CommandView<'_>, visit: &mut dyn FnMut(&str, &Bytes)) {
    let mut visit_copied = |log: &str, batches: &[CopiedBatch]| {
        batches.iter().for_each(|batch| visit(log, &batch.stored));
    };
    match command {
        CommandView::CopyLogs(copy) => {
            copy.logs.iter().for_each(|log| visit_copied(log.name.as_str(), &log.batches));
        }
        CommandView::MirrorLogs(mirror) => {
            for log in &mirror.logs {
                visit_copied(log.name.as_str(), &log.batches);
                visit_copied(log.name.as_str(), &log.reshape.earlier);
            }
        }
        CommandView::Append(parts) | CommandView::Step { parts, .. } => {
            parts.iter().for_each(|part| visit(part.log, &part.stored));
        }
        CommandView::As { command, .. } => visit_batches(command, visit),
        _ => {}
    }
}
