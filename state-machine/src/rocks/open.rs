//! Creates stores, and checks them when they are opened.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use rocksdb::DB;

use super::{
    error::{self, StoreError},
    options::{StoreOptions, unlogged},
};
use crate::{keys, planted, store::FORMAT, values::LogMeta};

/// RocksDB's root file. Without it, RocksDB takes a directory for an empty database.
pub(super) const ROOT: &str = "CURRENT";

/// Opens the database in `dir` for writing, and creates it if the directory is missing or empty.
pub(super) fn writable(dir: &Path, options: &StoreOptions) -> Result<DB, StoreError> {
    if !exists(&dir.join(ROOT)).map_err(error::io(dir))? {
        if !is_missing_or_empty(dir).map_err(error::io(dir))? {
            return Err(StoreError::NotAStore { dir: dir.to_owned() });
        }
        create(dir, options)?;
    }
    let db = DB::open(&options.rocksdb(), dir).map_err(|failure| match names_a_manifest(dir) {
        Ok(false) => StoreError::Damaged { dir: dir.to_owned(), why: failure.into_string() },
        Ok(true) | Err(_) => error::rocks(dir)(failure),
    })?;
    check_format(dir, &db)?;
    if planted::is("fence_not_persisted") {
        forget_epochs(&db).map_err(error::rocks(dir))?;
    }
    Ok(db)
}

/// The root file has no checksum, so RocksDB takes damage in it for a failure to open a file.
fn names_a_manifest(dir: &Path) -> io::Result<bool> {
    exists(&dir.join(String::from_utf8_lossy(&fs::read(dir.join(ROOT))?).trim_end()))
}

/// A planted fault: removes writer epochs.
fn forget_epochs(db: &DB) -> Result<(), rocksdb::Error> {
    for row in db.prefix_iterator([keys::LOG]) {
        let (key, value) = row?;
        if key.first() != Some(&keys::LOG) {
            break;
        }
        if let Ok(log) = LogMeta::decode(&value) {
            let mut value = Vec::new();
            LogMeta { writer_epoch: None, ..log }.encode_to(&mut value);
            db.put_opt(key, value, &unlogged())?;
        }
    }
    Ok(())
}

/// Opens the database in `dir` for reading only.
pub(super) fn read_only(dir: &Path, options: &StoreOptions) -> Result<DB, StoreError> {
    if !exists(&dir.join(ROOT)).map_err(error::io(dir))? {
        return Err(StoreError::NotAStore { dir: dir.to_owned() });
    }
    let db = DB::open_for_read_only(&options.rocksdb(), dir, false).map_err(error::rocks(dir))?;
    check_format(dir, &db)?;
    Ok(db)
}

/// Creates an empty store next to `dir`, and moves it there when it is complete and durable. So a
/// crash at any time leaves a complete store in the directory, or none.
fn create(dir: &Path, options: &StoreOptions) -> Result<(), StoreError> {
    let parent = match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    fs::create_dir_all(parent).map_err(error::io(parent))?;
    let mut new = dir.as_os_str().to_owned();
    new.push(".new");
    let new = PathBuf::from(new);
    match fs::remove_dir_all(&new) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(error::io(&new)(e)),
        _ => {}
    }
    let mut options = options.rocksdb();
    options.create_if_missing(true);
    options.set_error_if_exists(true);
    let db = DB::open(&options, &new).map_err(error::rocks(&new))?;
    db.put_opt(keys::format(), [FORMAT], &unlogged()).map_err(error::rocks(&new))?;
    db.flush().map_err(error::rocks(&new))?;
    drop(db);
    File::open(&new).and_then(|d| d.sync_all()).map_err(error::io(&new))?;
    // This replaces an empty directory, and fails for any other.
    fs::rename(&new, dir).map_err(error::io(dir))?;
    File::open(parent).and_then(|d| d.sync_all()).map_err(error::io(parent))
}

/// Must come before any other read: in another format, all rows may look different.
fn check_format(dir: &Path, db: &DB) -> Result<(), StoreError> {
    let found = db.get(keys::format()).map_err(error::rocks(dir))?;
    let found = match found.as_deref() {
        Some([FORMAT]) => return Ok(()),
        Some([other]) => other.to_string(),
        Some(other) => format!("{other:?}"),
        None => "none".into(),
    };
    Err(StoreError::Format { dir: dir.to_owned(), found })
}

fn exists(path: &Path) -> io::Result<bool> {
    path.try_exists()
}

fn is_missing_or_empty(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut entries) => entries.next().transpose().map(|first| first.is_none()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(e) => Err(e),
    }
}
