//! Frees the space of tables' rows that were deleted or overwritten.
//!
//! An old row stays until a compaction meets its successor, and a store without writes has no
//! compactions. Old rows are scattered among live ones, so a pass compacts all rows. It takes
//! steps, because the snapshot keeps the files that a step replaces.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::{Store, StoreError, error};
use crate::keys::{DELETION, Key, OF_TABLE, ROW};

/// Unless the disk is full, a pass may rewrite this many bytes for each replaced row.
const BYTES_PER_ROW: u64 = 4096;

const _: () = assert!(
    (DELETION - ROW) as usize + 1 == OF_TABLE.len(),
    "one range has the rows and their listings"
);

pub(super) struct ReplacedRows {
    /// Rows that were replaced since the last pass began.
    count: AtomicU64,
    /// Where the current pass continues.
    next: Mutex<Option<Key>>,
}

impl ReplacedRows {
    pub(super) fn new() -> Self {
        // Rows may have been replaced before the store was opened.
        Self { count: AtomicU64::new(1), next: Mutex::default() }
    }

    pub(super) fn add(&self) {
        self.count.fetch_add(1, Relaxed);
    }

    /// Whether a pass is under way. Begins one if that is worth rewriting `file_bytes`.
    pub(super) fn is_due(&self, file_bytes: u64, is_full: bool) -> bool {
        let mut next = self.next.lock();
        let least = if is_full { 0 } else { (file_bytes / BYTES_PER_ROW).max(1) };
        if next.is_none() && self.count.load(Relaxed) > least {
            self.count.store(0, Relaxed);
            *next = Some(Key::from_slice(&[ROW]));
        }
        next.is_some()
    }
}

impl Store {
    /// Continues the pass with files of about `budget` bytes, but with at least one file. Returns
    /// whether another step follows.
    pub(super) fn compact_rows(&self, budget: u64) -> Result<bool, StoreError> {
        let mut next = self.replaced_rows.next.lock();
        let Some(from) = next.clone() else { return Ok(false) };
        let end = Key::from_slice(&[DELETION + 1]);
        let files = self.db.live_files().map_err(error::rocks(&self.dir))?;
        let mut ahead: Vec<(Key, u64)> = files
            .into_iter()
            .filter_map(|file| Some((Key::from_slice(&file.end_key?), file.size as u64)))
            .filter(|(last, _)| from <= *last && *last < end)
            .collect();
        ahead.sort_unstable();
        let mut bytes = 0;
        let too_much = ahead.iter().position(|(_, size)| {
            bytes += size;
            bytes > budget
        });
        let last = too_much.map(|at| ahead[at.saturating_sub(1)].0.clone());
        self.compact([(from, last.clone().unwrap_or(end))])?;
        // A compaction includes the end of its range.
        *next = last.map(|last| last.into_iter().chain([0]).collect());
        Ok(next.is_some())
    }
}
