//! Reads a checkpoint or a snapshot back from its files. All functions block.
//!
//! A running store answers from its block cache, which hides damage. So the files are opened a
//! second time, with an empty cache. That also checks the manifest and the tables' indexes.

use std::{fs, io, path::Path, sync::Arc};

use quorate_state_machine::{
    read::{CheckPosition, Damage, LogRange, StoredRow},
    store::{ReadView, Store, StoreOptions},
    view::ViewError,
};
use rustix::fs::{Advice, fadvise};

use super::{generations, state_machine::GroupState};

/// How many bytes of a state are checked, copied or sent at a time.
pub const PAGE_BYTES: usize = 256 << 10;

/// These are in addition to the node's budget of open files.
const OPEN_FILES: i32 = 32;

fn open(dir: &Path) -> Result<Store, ViewError> {
    Ok(Store::open_read_only(dir, &StoreOptions::default().open_files(OPEN_FILES))?)
}

/// A view of the closed store in `dir`.
///
/// # Errors
/// It can't be opened, possibly because of damage.
pub fn view_in(dir: &Path) -> Result<ReadView, ViewError> {
    Ok(open(dir)?.view()?)
}

/// Checks everything in the store in `dir`, and returns the damage that `is_expected`.
///
/// # Errors
/// The first other damage, or any other failure to read.
pub fn verify_except(
    dir: &Path,
    is_expected: impl Fn(&Damage) -> bool,
) -> Result<Vec<Damage>, ViewError> {
    let view = view_in(dir)?;
    let mut expected = Vec::new();
    let mut position = CheckPosition::Start;
    while position != CheckPosition::Done {
        let checked = view.check(&mut position, PAGE_BYTES)?;
        match checked.damage {
            Some(damage) if !is_expected(&damage) => return Err(damage.error),
            damage => expected.extend(damage),
        }
    }
    Ok(expected)
}

/// A page of the rows that are not batches, which ends before any damage.
///
/// # Errors
/// The first row can't be read.
pub fn intact_rows(
    view: &ReadView,
    from: &[u8],
    mut max_bytes: usize,
) -> Result<Vec<StoredRow>, ViewError> {
    loop {
        match view.other_rows(from, max_bytes) {
            Err(error) if error.is_damage() && max_bytes > 0 => max_bytes /= 4,
            rows => return rows,
        }
    }
}

/// The first batches of `range`: at least one, also if the search for its first record leads through
/// a damaged block before it.
///
/// # Errors
/// The first batch can't be read.
pub fn intact_batches(
    view: &ReadView,
    range: &LogRange,
    max_bytes: usize,
) -> Result<Vec<StoredRow>, ViewError> {
    view.batch_rows(range, max_bytes).or_else(|error| {
        let Some(damaged) = view.damaged_keys(range)? else { return Err(error) };
        let next = view.row_at(range.log, damaged.offsets.end)?;
        let first = next.filter(|row| row.batch(range.log, range.offsets.start).is_ok());
        first.map(|row| vec![row]).ok_or(error)
    })
}

/// A view of a new checkpoint of `state`, which is removed when the view is dropped.
///
/// # Errors
/// The checkpoint can't be made or opened, possibly because of damage.
pub fn of(state: &GroupState) -> Result<ReadView, ViewError> {
    let dir = Arc::new(generations::scratch(state.dir()));
    state.store().checkpoint(dir.path())?;
    Ok(open(dir.path())?.guarded(dir).view()?)
}

/// Drops the files in `dir` from the page cache, so that the next read comes from the disk.
///
/// # Errors
/// The file system's.
pub fn evict(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        match fs::File::open(entry?.path()) {
            Ok(file) => fadvise(&file, 0, None, Advice::DontNeed)?,
            // A compaction has just removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
