//! Frees segments: those without live batches, and those with so few that copying them into RocksDB pays.
//!
//! A segment is first *retired*: its spans are deleted, and no new view can point into it. Its link is removed later.

use std::{
    collections::BTreeMap,
    fs, io,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use rocksdb::WriteBatch;

#[cfg(test)]
use super::tests::copying::{Point, reached};
use super::{
    Linked, OpenSpans,
    spans::{self, Row},
};
use crate::{
    entry::PartHeader,
    rocks::{
        Store, StoreError, error,
        view::{Frozen, Live},
    },
    store::{Load, Obstacles, segment_files::path_in},
    view::{View, ViewError},
};

/// Under load, a segment stays while this share of it is live. So segments take at most 1.5 times their live bytes.
const DENSE_BUSY: f64 = 2.0 / 3.0;

/// The same in an idle store. The rest of this is about the padding of the smallest writes.
const DENSE_IDLE: f64 = 7.0 / 8.0;

/// A store does not keep a segment for less than this part of its length. That bounds the number of its files.
const SMALLEST_PART: u64 = 64;

/// A sweep ends after copying this many bytes.
const STEP_BYTES: u64 = 1 << 30;

/// Sealing wastes the rest of a segment. So it takes deleted batches of this part of its length,
/// or of [`SMALLEST_PART`] on a full disk.
const WORTH_SEALING: u64 = 4;

impl Linked {
    fn density(&self) -> f64 {
        self.live_on_node.load(Relaxed) as f64 / self.allocated.max(1) as f64
    }
}

impl Store {
    /// Frees segments, and copies at most `budget` bytes for that. Returns whether another sweep would free more.
    ///
    /// # Errors
    /// RocksDB's and the file system's, or damage in a segment. The next call continues.
    pub fn sweep(&self, load: Load, budget: u64) -> Result<bool, StoreError> {
        let _alone = self.collecting.lock();
        self.count_live().inspect_err(|_| self.segments.lock().trimmed = true)?;
        let (mut copied, mut more, mut failed) = (0, false, Ok(()));
        for (name, live) in self.sparse_segments(load) {
            if copied + live > budget || copied >= STEP_BYTES {
                more |= copied > 0;
                continue;
            }
            copied += live;
            match self.copy_out(name) {
                Ok(done) => more |= !done,
                // One damaged batch must not keep the space of all other segments.
                Err(error) => failed = failed.and(Err(error)),
            }
        }
        self.retire()?;
        self.remove_retired()?;
        failed.map(|()| more)
    }

    /// What has kept the last sweep from freeing more. Reads nothing.
    #[must_use]
    pub fn obstacles(&self, load: Load) -> Obstacles {
        let part = if load == Load::DiskFull { SMALLEST_PART } else { WORTH_SEALING };
        let is_worth_sealing = |file: &Linked| {
            let deleted = file.added.saturating_sub(file.live);
            // Under load, the segment is soon complete anyway.
            load != Load::Busy
                && !file.is_sealed()
                && deleted >= file.live_on_node.load(Relaxed).max(file.length / part)
        };
        let segments = self.segments.lock();
        let sparse = segments.linked.values().filter(|file| file.was_sparse && file.live > 0);
        let sparsest = sparse.min_by(|a, b| a.density().total_cmp(&b.density()));
        let unsealed = segments.linked.iter().find(|(_, file)| is_worth_sealing(file));
        Obstacles {
            copy_bytes: sparsest.map_or(0, |file| file.live),
            unsealed: unsealed.map(|(name, _)| *name),
        }
    }

    fn count_live(&self) -> Result<(), StoreError> {
        let (view, before): (Frozen, BTreeMap<u64, u64>) = {
            let _writer = self.writer.lock();
            let mut segments = self.segments.lock();
            if !std::mem::take(&mut segments.trimmed) || segments.linked.is_empty() {
                return Ok(());
            }
            let before = segments.linked.iter().map(|(name, file)| (*name, file.added)).collect();
            drop(segments);
            (self.frozen(), before)
        };
        let found = spans::live_bytes(&view).map_err(error::view(&self.dir))?;
        for (name, file) in &mut self.segments.lock().linked {
            let added_since = file.added - before.get(name).unwrap_or(&0);
            file.set_live(found.get(name).unwrap_or(&0) + added_since);
        }
        Ok(())
    }

    /// The segments to copy, the sparsest first: their names and live bytes.
    fn sparse_segments(&self, load: Load) -> Vec<(u64, u64)> {
        let mut sparse = Vec::new();
        for (name, file) in &mut self.segments.lock().linked {
            let dense = if load == Load::Busy { DENSE_BUSY } else { DENSE_IDLE };
            let is_sparse = file.live > 0
                && (file.density() < dense || file.live < file.length / SMALLEST_PART)
                && file.is_sealed()
                // A copy frees nothing before the log has purged the segment.
                && (load != Load::DiskFull || !file.is_in_log());
            // Under load, retention has often deleted the rest by the next sweep.
            let was_sparse = std::mem::replace(&mut file.was_sparse, is_sparse);
            if is_sparse && (load != Load::Busy || was_sparse) {
                sparse.push((file.density(), (*name, file.live)));
            }
        }
        sparse.sort_by(|a, b| a.0.total_cmp(&b.0));
        sparse.into_iter().map(|(_, segment)| segment).collect()
    }

    /// Replaces the pointers into a segment by their batches. `false`: RocksDB is too busy for the rest.
    fn copy_out(&self, name: u64) -> Result<bool, StoreError> {
        // Between two applies, so that the view has every pointer that was counted.
        let (view, added) = {
            let _writer = self.writer.lock();
            let added = self.segments.lock().linked[&name].added;
            #[cfg(test)]
            reached(Point::View);
            (self.frozen(), added)
        };
        let failed = error::view(&self.dir);
        for row in spans::rows_in(&view, name).map_err(&failed)? {
            let part = read_part(&view, &row).map_err(&failed)?;
            let pointing = row.pointer.row(&row.header);
            let is_live = || {
                let stored = Live(&self.db).get(&row.key).map_err(&failed)?;
                Ok::<_, StoreError>(stored.is_some_and(|stored| stored == pointing))
            };
            // Apply must wait neither for a write that stalls nor for a read. This one fills the block cache.
            if is_live()? && self.may_stall() {
                return Ok(false);
            }
            #[cfg(test)]
            reached(Point::Read);
            let _writer = self.writer.lock();
            // A batch that was deleted or given up meanwhile must not come back.
            if is_live()? {
                #[cfg(test)]
                reached(Point::Write);
                self.db.put_opt(&row.key, part, &self.unlogged).map_err(error::rocks(&self.dir))?;
            }
        }
        let mut segments = self.segments.lock();
        // Apply may be far behind the log, and still add to a sealed segment.
        if let Some(file) = segments.linked.get_mut(&name).filter(|file| file.added == added) {
            file.set_live(0);
        }
        Ok(true)
    }

    fn retire(&self) -> Result<(), StoreError> {
        let is_unused = |file: &Linked| file.live == 0 && file.is_sealed();
        if !self.segments.lock().linked.values().any(is_unused) || self.may_stall() {
            return Ok(());
        }
        let (_retiring, mut writer) = (self.retiring.lock(), self.writer.lock());
        let mut names = Vec::new();
        let mut batch = WriteBatch::default();
        for (name, _) in self.segments.lock().linked.iter().filter(|(_, file)| is_unused(file)) {
            let (from, to) = spans::range([*name]);
            batch.delete_range(from, to);
            names.push(*name);
        }
        self.db.write_opt(batch, &self.unlogged).map_err(error::rocks(&self.dir))?;
        writer.spans = OpenSpans::default();
        let mut segments = self.segments.lock();
        names.iter().for_each(|name| drop(segments.linked.remove(name)));
        let new = Arc::new((*segments.files).clone());
        let old = std::mem::replace(&mut segments.files, new);
        segments.retired.push_back((Arc::downgrade(&old), names));
        Ok(())
    }

    fn remove_retired(&self) -> Result<(), StoreError> {
        let unread: Vec<Vec<u64>> = {
            let segments = self.segments.lock();
            let unread = segments.retired.iter().take_while(|(held, _)| held.strong_count() == 0);
            unread.map(|(_, names)| names.clone()).collect()
        };
        if unread.is_empty() {
            return Ok(());
        }
        self.flush()?;
        for names in unread {
            for name in names {
                match fs::remove_file(path_in(&self.dir, name)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(error::io(&self.dir)(error));
                    }
                    _ => {}
                }
            }
            self.segments.lock().retired.pop_front();
        }
        let usage = self.segments.lock().usage.clone();
        usage.0.lock().retain(|_, live| live.strong_count() > 0);
        Ok(())
    }
}

/// The header and the verified batch of a row.
fn read_part(view: &Frozen, Row { pointer, header, .. }: &Row) -> Result<Vec<u8>, ViewError> {
    let what = format!("the batch at byte {} of segment {:016x}", pointer.at, pointer.segment);
    let (parsed, _) = PartHeader::parse(header).map_err(ViewError::damaged(&what))?;
    let batch = view.files.read(&[*pointer])?.concat();
    if crc32c::crc32c(&batch) != parsed.stored_crc32c() {
        return Err(ViewError::corrupt(what, "it does not have its checksum"));
    }
    Ok([header.as_slice(), &batch].concat())
}
