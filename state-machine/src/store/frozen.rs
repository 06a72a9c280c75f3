//! The state of either kind of store, at one moment.

use std::sync::Arc;

use bytes::Bytes;

use super::SegmentFiles;
use crate::{
    keys::Key,
    memory::Memory,
    read::Reader,
    rocks,
    view::{View, ViewError, Visit, VisitKey},
};

/// Reads of a frozen state.
pub type ReadView = Reader<Frozen>;

/// The state at one moment. It doesn't show later writes.
pub enum Frozen {
    Rocks(rocks::Frozen),
    Image(Arc<Memory>),
}

/// This forwards the provided methods too, because RocksDB's view has its own versions of them.
impl View for Frozen {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match self {
            Self::Rocks(rows) => rows.get(key),
            Self::Image(rows) => rows.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        match self {
            Self::Rocks(rows) => rows.scan(from, to, visit),
            Self::Image(rows) => rows.scan(from, to, visit),
        }
    }

    fn first_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        match self {
            Self::Rocks(rows) => rows.first_key(from, to),
            Self::Image(rows) => rows.first_key(from, to),
        }
    }

    fn front(&self, from: &Key, visit: &mut VisitKey<'_>) -> Result<(), ViewError> {
        match self {
            Self::Rocks(rows) => rows.front(from, visit),
            Self::Image(rows) => rows.front(from, visit),
        }
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        match self {
            Self::Rocks(rows) => rows.last_key(from, to),
            Self::Image(rows) => rows.last_key(from, to),
        }
    }

    fn segment_files(&self) -> Option<&SegmentFiles> {
        match self {
            Self::Rocks(rows) => rows.segment_files(),
            Self::Image(rows) => rows.segment_files(),
        }
    }
}
