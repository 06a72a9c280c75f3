//! The state of one group in RocksDB.
//!
//! There is no WAL. All writes of an apply batch, with the applied point, are one atomic write. So
//! after a crash the store is at an earlier applied point, and the Raft log is applied again from
//! there: it is purged only up to a durable snapshot. The writes of small appends are collected in
//! `deferred` first.

mod deferred;
mod deleted_keys;
mod error;
mod files;
mod fronts;
mod garbage;
mod hot_rows;
mod open;
mod options;
mod reclaim;
mod repair;
mod replaced_rows;
mod row_files;
mod segments;
mod space;
#[cfg(test)]
mod tests;
mod view;

use std::{
    any::Any,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, atomic::AtomicBool},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use rocksdb::{DB, FlushOptions, WriteBatch, WriteOptions, checkpoint::Checkpoint};

use self::{
    deferred::Deferred,
    deleted_keys::DeletedKeys,
    files::KnownFiles,
    fronts::Fronts,
    garbage::Garbage,
    hot_rows::HotRows,
    replaced_rows::ReplacedRows,
    segments::{OpenSpans, Segments},
    view::{Cached, ForApply, Live, MetDamage},
};
pub use self::{error::StoreError, options::StoreOptions, view::Frozen};
pub use crate::store::{Compression, ReadView};
use crate::{
    apply::{self, ApplyItem},
    keys,
    outcome::Outcome,
    read::Reader,
    store::{self, Logged, Pointer, SegmentFiles},
    types::{Incarnation, LogPoint},
    view::{View, ViewError, Write, Writes},
};

/// What a write batch needs for the type and the lengths of one write.
const WRITE_OVERHEAD_BYTES: usize = 16;

/// A write takes no further entry once it has this many bytes of copied rows. A replica that catches up
/// gets thousands of small entries at once, and each may copy a large row.
const MAX_COPIED_BYTES: usize = 8 << 20;

/// Something to keep while a store is read, such as a lease on its directory.
type Guard = Arc<dyn Any + Send + Sync>;

/// An open store. It closes when it and the last of its views are dropped.
pub struct Store {
    dir: PathBuf,
    db: Arc<DB>,
    unlogged: WriteOptions,
    /// Held for a whole apply, so that each one reads what the one before it wrote.
    writer: Mutex<Writer>,
    /// Locked after the writer, and never during a write, so that views don't wait for one.
    deferred: Mutex<Deferred>,
    /// Only apply changes them.
    fronts: Mutex<Fronts>,
    /// How far the state is. Apply moves this after its write, and flush at its end.
    points: Mutex<Points>,
    /// Locked after the writer, and never during a disk operation.
    garbage: Mutex<Garbage>,
    replaced_rows: ReplacedRows,
    deleted_keys: Mutex<DeletedKeys>,
    /// Whether `options::small_compactions` are in force.
    has_small_compactions: AtomicBool,
    /// Held while space is freed.
    collecting: Mutex<space::Collecting>,
    segments: Mutex<Segments>,
    /// Held while a segment is linked or retired. Locked before the writer.
    retiring: Mutex<()>,
    compresses: bool,
    compacts: bool,
    met_damage: MetDamage,
    known_files: Mutex<KnownFiles>,
    lost_file: OnceLock<PathBuf>,
    /// The size at which a memtable is flushed, in bytes.
    memtable_limit: Mutex<usize>,
    /// Dropped after the database is closed.
    guard: Option<Guard>,
}

/// State that only apply uses.
#[derive(Default)]
struct Writer {
    hot_rows: HotRows,
    spans: OpenSpans,
}

/// How far a store is. `durable` never passes `applied`.
#[derive(Clone, Copy)]
struct Points {
    applied: Option<LogPoint>,
    durable: Option<LogPoint>,
}

impl Store {
    /// Opens the store in `dir`, and creates it if the directory is missing or empty.
    ///
    /// # Errors
    /// [`StoreError`]. Damage or missing files never result in an empty or an older state.
    pub fn open(dir: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        let store = Self::with(dir, open::writable(dir, options)?, options)?;
        store.open_segments()?;
        // Later checks compare the files with these.
        store.check_files()?;
        store.deferred.lock().fit_to(options.shared_memtable_bytes());
        Ok(store)
    }

    /// Opens a store for reading only, such as a checkpoint. It applies nothing.
    ///
    /// # Errors
    /// [`StoreError`]; also if there is no store.
    pub fn open_read_only(dir: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        Self::with(dir, open::read_only(dir, options)?, options)
    }

    fn with(dir: &Path, db: DB, options: &StoreOptions) -> Result<Self, StoreError> {
        let files = SegmentFiles { dir: dir.to_owned(), waits: options.waits };
        let applied = Reader::new(Live(&db)).map_err(error::view(dir))?.applied();
        Ok(Self {
            dir: dir.to_owned(),
            db: Arc::new(db),
            unlogged: options::unlogged(),
            writer: Mutex::default(),
            deferred: Mutex::default(),
            fronts: Mutex::default(),
            // There is no WAL: all that a store has when it is opened was flushed.
            points: Mutex::new(Points { applied, durable: applied }),
            garbage: Mutex::default(),
            replaced_rows: ReplacedRows::new(),
            deleted_keys: Mutex::default(),
            has_small_compactions: AtomicBool::new(false),
            collecting: Mutex::default(),
            segments: Mutex::new(Segments::new(files, options.usage.clone())),
            retiring: Mutex::default(),
            compresses: options.compression != Compression::None,
            compacts: options.compacts,
            met_damage: MetDamage::default(),
            known_files: Mutex::default(),
            lost_file: OnceLock::new(),
            memtable_limit: Mutex::new(options.shared_memtable_bytes()),
            guard: None,
        })
    }

    /// Keeps `guard` until the store and the last of its views are dropped. RocksDB opens a file
    /// when it is first read, so the directory must stay as long as a view does.
    #[must_use]
    pub fn guarded(mut self, guard: Arc<dyn Any + Send + Sync>) -> Self {
        self.guard = Some(guard);
        self
    }

    /// Adopts the memtable size that `options` give a store at present.
    ///
    /// # Errors
    /// RocksDB can't write its file of options.
    pub fn resize_memtables(&self, options: &StoreOptions) -> Result<(), StoreError> {
        let mut limit = self.memtable_limit.lock();
        let bytes = options.shared_memtable_bytes();
        if *limit != bytes {
            let resized = self.db.set_options(&[("write_buffer_size", &bytes.to_string())]);
            resized.map_err(error::rocks(&self.dir))?;
            *limit = bytes;
            self.deferred.lock().fit_to(bytes);
        }
        Ok(())
    }

    /// Applies all entries, in as few atomic writes as [`Self::apply_and`] needs.
    ///
    /// # Errors
    /// [`StoreError`]; the failed write has changed nothing, and this replica must stop.
    pub fn apply(&self, items: &[ApplyItem]) -> Result<Vec<Vec<Outcome>>, StoreError> {
        let mut outcomes = self.apply_and(items, &[], |_, _| {})?;
        while outcomes.len() < items.len() {
            outcomes.extend(self.apply_and(&items[outcomes.len()..], &[], |_, _| {})?);
        }
        Ok(outcomes)
    }

    /// Applies entries in one atomic write, and calls `then` with the writes and the outcomes
    /// before the next apply can begin. Large batches of the `logged` entries stay in their segments,
    /// if those are [linked](Self::link).
    ///
    /// If the entries replace many bytes of a topic's rows, it applies only the first ones: as many as it
    /// returns lists of outcomes, and at least one.
    ///
    /// # Errors
    /// Those of [`Self::apply`]; `then` is not called.
    pub fn apply_and(
        &self,
        items: &[ApplyItem],
        logged: &[Logged],
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Result<Vec<Vec<Outcome>>, StoreError> {
        let mut writer = self.writer.lock();
        let decided =
            self.decide(&mut writer, Live(&self.db), items).map_err(error::view(&self.dir))?;
        self.carry_out(&mut writer, (items, logged), decided, then)
    }

    /// The same, unless that takes a read from the disk: then nothing is done, and the result is `None`.
    #[must_use]
    pub fn apply_from_memory(
        &self,
        items: &[ApplyItem],
        logged: &[Logged],
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Option<Result<Vec<Vec<Outcome>>, StoreError>> {
        let mut writer = self.writer.lock();
        // `apply_and` meets any other failure again, and reports it.
        let decided = self.decide(&mut writer, Cached(&self.db), items).ok()?;
        Some(self.carry_out(&mut writer, (items, logged), decided, then))
    }

    fn decide(
        &self,
        writer: &mut Writer,
        stored: impl View,
        items: &[ApplyItem],
    ) -> Result<(Writes, Vec<Vec<Outcome>>), ViewError> {
        let store = self.deferred.lock().over(stored);
        let view = ForApply { rows: (&mut writer.hot_rows).into(), fronts: &self.fronts, store };
        apply::commit_until(&view, items, MAX_COPIED_BYTES)
    }

    fn carry_out(
        &self,
        writer: &mut Writer,
        (items, logged): (&[ApplyItem], &[Logged]),
        (writes, outcomes): (Writes, Vec<Vec<Outcome>>),
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Result<Vec<Vec<Outcome>>, StoreError> {
        let items = &items[..outcomes.len()];
        // A deferred batch is copied, so it could not stay in the Raft log.
        let is_deferred = logged.is_empty() && self.deferred.lock().try_add(items, &writes);
        if !is_deferred {
            self.write_deferred(writer)?;
            self.write(&writes, logged, &mut writer.spans)
                .inspect_err(|_| writer.spans = OpenSpans::default())?;
        }
        writer.hot_rows.follow(&writes);
        self.fronts.lock().follow(&writes);
        if let Some(last) = items.last() {
            self.points.lock().applied = Some(last.at);
        }
        then(&writes, &outcomes);
        self.note_garbage(&writes);
        Ok(outcomes)
    }

    fn write(
        &self,
        writes: &Writes,
        logged: &[Logged],
        spans: &mut OpenSpans,
    ) -> Result<(), StoreError> {
        let mut batch = WriteBatch::with_capacity_bytes(batch_bytes(writes, !logged.is_empty()));
        let shortened =
            segments::shortened(&Live(&self.db), writes).map_err(error::view(&self.dir))?;
        for write in shortened.0.iter().chain(&writes.0) {
            spans.follow(write);
            match write {
                Write::Put(key, value) if !logged.is_empty() && Pointer::is_worthwhile(value) => {
                    let rows = spans.point(&mut self.segments.lock(), logged, (key, value));
                    match rows {
                        Some(rows) => rows.into_iter().for_each(|(key, row)| batch.put(key, row)),
                        None => batch.put(key, value),
                    }
                }
                Write::Put(key, value) => batch.put(key, value),
                Write::Delete(key) => batch.delete(key),
                Write::DeleteRange(from, to) => batch.delete_range(from, to),
                Write::Trim(trimmed) if trimmed.may_stay => {}
                Write::Trim(trimmed) => {
                    let (from, to) = trimmed.keys();
                    batch.delete_range(from, to);
                }
            }
        }
        self.db.write_opt(batch, &self.unlogged).map_err(error::rocks(&self.dir))
    }

    /// Tells the code that frees space what `writes` have left to it. The caller holds the writer.
    fn note_garbage(&self, writes: &Writes) {
        for write in &writes.0 {
            match write {
                Write::Trim(_) | Write::DeleteRange(..) => {
                    self.garbage.lock().follow(write);
                    self.segments.lock().trimmed = true;
                    if let Write::DeleteRange(from, _) = write {
                        self.deleted_keys.lock().forget(from);
                    }
                }
                Write::Delete(key)
                    if matches!(key.first(), Some(&(keys::ROW_BY_OFFSET | keys::REPLACED_ROW))) =>
                {
                    self.replaced_rows.add();
                }
                Write::Delete(key) if DeletedKeys::follows(key) => {
                    self.deleted_keys.lock().add(key)
                }
                Write::Put(..) | Write::Delete(_) => {}
            }
        }
    }

    /// Whether apply can probably find the next start of this log without a read. Never waits.
    #[must_use]
    pub fn knows_oldest(&self, log: Incarnation) -> bool {
        // Apply may hold the lock while it reads from the disk.
        let knows = |fronts: MutexGuard<'_, Fronts>| {
            fronts.knows_next_trim(&keys::of_incarnation(keys::BATCH, log))
        };
        self.fronts.try_lock().is_some_and(knows)
    }

    /// The last entry applied. Reads nothing.
    #[must_use]
    pub fn applied(&self) -> Option<LogPoint> {
        self.points.lock().applied
    }

    /// The last entry known to survive a crash; later ones may survive too. Reads nothing.
    #[must_use]
    pub fn durable_applied(&self) -> Option<LogPoint> {
        self.points.lock().durable
    }

    /// The Raft membership as of the last entry applied; opaque here.
    pub fn raft_meta(&self) -> Result<Option<Bytes>, StoreError> {
        self.frozen().get(&keys::membership()).map_err(error::view(&self.dir))
    }

    /// A view of the current state. Later writes don't change it.
    pub fn view(&self) -> Result<ReadView, StoreError> {
        Reader::new(store::Frozen::Rocks(self.frozen())).map_err(error::view(&self.dir))
    }

    fn frozen(&self) -> Frozen {
        let files = self.segments.lock().files.clone();
        // The lock keeps apply from writing later versions of the deferred rows before RocksDB is frozen.
        let deferred = self.deferred.lock();
        Frozen::new(self.db.clone(), &deferred, files, self.met_damage.clone(), self.guard.clone())
    }

    /// Makes everything applied before the call durable. Returns the last entry that is known to be
    /// durable.
    pub fn flush(&self) -> Result<Option<LogPoint>, StoreError> {
        // Read before the flush: it may or may not include what is applied meanwhile.
        let applied = self.applied();
        self.write_applied()?;
        self.flush_memtable(true)?;
        let mut points = self.points.lock();
        points.durable = points.durable.max(applied);
        assert!(points.durable <= points.applied, "only what was applied is durable");
        Ok(points.durable)
    }

    /// Whether the next [`Self::apply`] may have to wait for a flush or a compaction. That is so if
    /// more than one full memtable waits for its flush, or if RocksDB delays writes or takes none.
    /// While it takes none, the rate of delayed writes is 0, so that has to be asked separately.
    #[must_use]
    pub fn may_stall(&self) -> bool {
        self.is_above("rocksdb.num-immutable-mem-table", 1)
            || self.is_above("rocksdb.actual-delayed-write-rate", 0)
            || self.is_stopped()
    }

    /// Whether RocksDB takes no writes, so that [`Self::apply`] waits. This lasts moments if
    /// flushes can't keep up. If they fail, it lasts until the disk has space again, and
    /// [`Self::flush`] returns the error.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.is_above("rocksdb.is-write-stopped", 0)
    }

    fn is_above(&self, property: &str, limit: u64) -> bool {
        // Without an answer, expect the worst.
        self.db.property_int_value(property).ok().flatten().is_none_or(|value| value > limit)
    }

    /// Returns the error that has stopped RocksDB, if any. No flush may be requested then: each request keeps a
    /// background thread busy for a second, and RocksDB recovers from a full disk only when none is busy.
    fn check_writable(&self) -> Result<(), StoreError> {
        let mut at_once = options::unlogged();
        at_once.set_no_slowdown(true);
        match self.db.write_opt(WriteBatch::default(), &at_once) {
            // Writes only have to wait.
            Err(error) if error.kind() == rocksdb::ErrorKind::Incomplete => Ok(()),
            written => written.map_err(error::rocks(&self.dir)),
        }
    }

    fn flush_memtable(&self, wait: bool) -> Result<(), StoreError> {
        self.check_writable()?;
        let mut options = FlushOptions::default();
        options.set_wait(wait);
        self.db.flush_opt(&options).map_err(error::rocks(&self.dir))
    }

    /// Makes a copy in `dest`, which must not exist, mostly of hard links. It contains everything
    /// applied before the call, and may contain later entries: see its own [`Self::applied`].
    pub fn checkpoint(&self, dest: &Path) -> Result<(), StoreError> {
        if dest.try_exists().map_err(error::io(dest))? {
            return Err(StoreError::Exists { dir: dest.to_owned() });
        }
        let files = self.segments.lock().files.clone();
        self.flush()?;
        let checkpoint = Checkpoint::new(&self.db).map_err(error::rocks(&self.dir))?;
        checkpoint.create_checkpoint(dest).map_err(error::rocks(&self.dir))?;
        let names = self.segments.lock().since(&files);
        segments::share(&self.dir, dest, &names).map_err(|failure| match failure.kind() {
            std::io::ErrorKind::NotFound if dest.is_dir() => {
                StoreError::Damaged { dir: self.dir.clone(), why: "a segment is missing".into() }
            }
            _ => error::io(dest)(failure),
        })
    }

    /// Approximate size of the files, bytes. Of segments, which groups share, only this store's batches count.
    #[must_use]
    pub fn approximate_disk_bytes(&self) -> u64 {
        let property = |name: &str| self.db.property_int_value(name).ok().flatten().unwrap_or(0);
        let own =
            property("rocksdb.total-sst-files-size") + property("rocksdb.total-blob-file-size");
        own + self.segments.lock().live_bytes()
    }

    /// Size of the memtables and of the deferred batches, bytes.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        let property = self.db.property_int_value("rocksdb.cur-size-all-mem-tables");
        property.ok().flatten().unwrap_or(0) + self.deferred.lock().bytes() as u64
    }
}

/// Approximate size of a write batch, so that it is allocated once.
fn batch_bytes(writes: &Writes, has_pointers: bool) -> usize {
    /// A pointer and its span, with their keys.
    const POINTER: usize = 192;
    let bytes = |write: &Write| match write {
        Write::Put(_, value) if has_pointers && Pointer::is_worthwhile(value) => POINTER,
        Write::Put(key, value) => key.len() + value.len(),
        Write::Delete(key) => key.len(),
        Write::DeleteRange(from, to) => from.len() + to.len(),
        Write::Trim(_) => 0,
    };
    writes.0.iter().map(|write| bytes(write) + WRITE_OVERHEAD_BYTES).sum()
}
