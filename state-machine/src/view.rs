//! The interface between apply and a store: an ordered map to read, and a list of writes.
//! Implemented by [`crate::memory`], `crate::rocks` and [`crate::image`].

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    codec::Malformed,
    keys::{self, Key},
    level::Newer,
    store::SegmentFiles,
    types::{Incarnation, Offset},
    values::Unreadable,
};

/// A local failure to read. It is not an outcome: it says nothing about the replicated state, and
/// apply stops.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ViewError {
    /// The storage below failed.
    #[error("reading the state failed: {0}")]
    Storage(String),
    /// The storage had to write before it could read, and the disk is full.
    #[error("reading the state failed: {0}")]
    DiskFull(String),
    /// What was read is damaged. It is never served.
    #[error("damaged state: {what}: {why}")]
    Corrupt {
        /// What is damaged.
        what: String,
        why: String,
        file: FileKind,
    },
    /// The disk has answered with `EIO`.
    #[error("reading the state failed: {why}")]
    BadSector { why: String, file: FileKind },
    /// Only a later build can read this state, or apply this entry. Nothing is damaged.
    #[error(transparent)]
    Newer(#[from] Newer),
}

/// The kind of file that has damage. It decides which repair is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// One of RocksDB's tables. Each of its blocks has many rows, with their keys.
    Table,
    /// One of RocksDB's files of large values.
    Blob,
    /// Any other file, or none in particular.
    Other,
}

impl ViewError {
    /// Whether the data has to come from another copy: it is wrong, or the disk can't read it.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.damaged_file().is_some()
    }

    /// `None` unless it is damage.
    pub(crate) fn damaged_file(&self) -> Option<FileKind> {
        match self {
            Self::Corrupt { file, .. } | Self::BadSector { file, .. } => Some(*file),
            Self::Storage(_) | Self::DiskFull(_) | Self::Newer(_) => None,
        }
    }

    /// Damage that is not known to be in one of RocksDB's files.
    pub fn corrupt(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Corrupt { what: what.into(), why: why.into(), file: FileKind::Other }
    }

    /// Why the group's row can't be used.
    pub(crate) fn group(why: Unreadable) -> Self {
        match why {
            Unreadable::Malformed(why) => Self::corrupt("the group's row", why.0),
            Unreadable::Newer(newer) => newer.into(),
        }
    }

    /// Turns a decoder's error into damage of `what`.
    pub(crate) fn damaged(what: &str) -> impl FnOnce(Malformed) -> Self {
        move |why| Self::corrupt(what, why.0)
    }
}

/// Called by [`View::scan`] for each row: key and value. [`ControlFlow::Break`] ends the scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// The same for [`View::front`], with the key only.
pub type VisitKey<'a> = dyn FnMut(&[u8]) -> ControlFlow<()> + 'a;

/// An ordered map of bytes, as of one moment.
pub trait View {
    /// The value under `key`.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError>;

    /// Visits the rows from `from` (inclusive) to `to` (exclusive) in ascending order.
    ///
    /// # Errors
    /// [`ViewError`]; some rows may have been visited by then.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError>;

    /// The key of the first row from `from` (inclusive) to `to` (exclusive).
    fn first_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        let mut first = None;
        self.scan(from, to, &mut |key, _| {
            first = Some(Key::from_slice(key));
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    /// Visits the keys of one log's batches or holds, in ascending order from `from` on, which is where the first of them is
    /// expected. Retention asks for these again and again, so a store may keep them at hand.
    ///
    /// # Errors
    /// [`ViewError`]; some keys may have been visited by then.
    fn front(&self, from: &Key, visit: &mut VisitKey<'_>) -> Result<(), ViewError> {
        self.scan(from, &keys::after_incarnation_of(from), &mut |key, _| visit(key))
    }

    /// The key of the last row from `from` (inclusive) to `to` (exclusive).
    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError>;

    /// The files that rows of batches may point into, if the store has any.
    fn segment_files(&self) -> Option<&SegmentFiles> {
        None
    }
}

impl<V: View + ?Sized> View for &V {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        (**self).get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        (**self).scan(from, to, visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        (**self).last_key(from, to)
    }

    fn segment_files(&self) -> Option<&SegmentFiles> {
        (**self).segment_files()
    }
}

impl<V: View + ?Sized> View for Arc<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        (**self).get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        (**self).scan(from, to, visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        (**self).last_key(from, to)
    }

    fn segment_files(&self) -> Option<&SegmentFiles> {
        (**self).segment_files()
    }
}

/// One change of the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a value.
    Put(Key, Bytes),
    /// Removes a key, if it is there.
    Delete(Key),
    /// Removes every key from the first (inclusive) to the second (exclusive).
    DeleteRange(Key, Key),
    /// Gives up the batches that a log's start has passed.
    Trim(TrimmedBatches),
}

/// Batches that neither apply nor any read uses again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrimmedBatches {
    pub log: Incarnation,
    /// From the log's previous start to its new one. The batches that end in this range are meant.
    pub offsets: Range<Offset>,
    /// Their plain bytes.
    pub bytes: u64,
    /// The plain bytes of the log's other batches.
    pub kept_bytes: u64,
    /// Whether a store may delete them later. Otherwise an older build may get the state, and would take them for live.
    pub may_stay: bool,
}

impl TrimmedBatches {
    /// Their keys: from (inclusive) and to (exclusive).
    #[must_use]
    pub fn keys(&self) -> (Key, Key) {
        let from = keys::batches_from(self.log, self.offsets.start);
        (from, keys::batches_from(self.log, self.offsets.end))
    }
}

/// Changes to be made in this order, all or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Writes(pub Vec<Write>);

impl Writes {
    pub(crate) fn put(&mut self, key: Key, value: impl Into<Bytes>) {
        self.0.push(Write::Put(key, value.into()));
    }

    pub(crate) fn delete(&mut self, key: Key) {
        self.0.push(Write::Delete(key));
    }

    pub(crate) fn delete_range(&mut self, from: Key, to: Key) {
        assert!(from <= to, "a range never ends before it starts");
        self.0.push(Write::DeleteRange(from, to));
    }
}
