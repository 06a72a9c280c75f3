//! Allocates segments before they are needed, on a separate thread. As long as this keeps up, the
//! sync thread has to neither create files nor sync directories.
//!
//! An allocation that fails is tried again, so a full disk does no harm: calls wait for disk space.
//! A failed sync of the directory is final: it may have lost names that others rely on, and the
//! next sync would succeed without them.

use std::{
    collections::VecDeque,
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};

use super::{
    Options,
    durability::{Disk, Method},
    segment::{self, Segment},
    shared::{Counters, Op, Shared},
    space::Pressure,
    spare::{Spare, ZeroPace},
};
use crate::disk::{full::is_disk_full, open_files::is_missing, volume};

/// Interval between attempts to allocate a segment on a full disk.
pub(super) const FULL_DISK_RETRY: Duration = Duration::from_millis(100);

enum Job {
    /// Allocate or remove spares until their number is right.
    Fill,
    /// Write this many zeros to the next spare.
    Zero(u64),
    /// Free a segment that is not needed any more.
    Recycle(Arc<Segment>),
}

/// Why a job failed.
#[derive(Debug)]
enum Failure {
    /// The next job tries again.
    Temporary(io::Error),
    /// Names in the directory may be lost.
    Final(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Temporary(error)
    }
}

struct Pool {
    dir: PathBuf,
    bytes: u64,
    /// Spares to allocate ahead.
    wanted: usize,
    /// Maximum number of spares to keep when segments are freed. More than `wanted`, so that under
    /// a steady load no file is created or removed.
    kept: usize,
    method: Method,
    disk: Arc<dyn Disk>,
    /// Locked while a spare gets zeros: they must never reach a file that has become a segment.
    ready: Mutex<Vec<Spare>>,
    /// Locked on a full disk from the check of its free space until the allocation, so that the two
    /// threads don't both count on the same space.
    last_space: Mutex<()>,
    next_number: AtomicU64,
    shared: Arc<Shared>,
}

/// The sync thread's side. Stops the thread when it is dropped.
pub(super) struct Preparer {
    pool: Arc<Pool>,
    pace: ZeroPace,
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Preparer {
    /// Starts the thread. `spares` are those that were found in the directory.
    pub fn start(
        dir: PathBuf,
        options: &Options,
        method: Method,
        spares: Vec<PathBuf>,
        shared: Arc<Shared>,
    ) -> io::Result<Self> {
        let next_number = next_number(&spares);
        let spares = spares.into_iter().map(|path| Spare::existing(path, options.segment_bytes));
        let pool = Arc::new(Pool {
            dir,
            bytes: options.segment_bytes,
            wanted: options.spare_segments,
            kept: options.spare_segments.saturating_add(options.kept_segments.max(1)),
            method,
            disk: options.disk.clone(),
            ready: Mutex::new(spares.collect()),
            last_space: Mutex::default(),
            next_number: AtomicU64::new(next_number),
            shared,
        });
        let (jobs, work) = mpsc::channel();
        let for_thread = pool.clone();
        let thread = thread::Builder::new().name("log-prepare".to_owned()).spawn(move || {
            let mut waiting = VecDeque::new();
            for job in work {
                match for_thread.carry_out(job, &mut waiting) {
                    Ok(()) => {}
                    // If this lasts, the sync thread gets the same error when it needs a segment. It stops the
                    // node, unless the disk is only full.
                    Err(Failure::Temporary(error)) => {
                        let dir = for_thread.dir.display();
                        tracing::warn!(%error, %dir, "could not prepare a log segment");
                    }
                    Err(Failure::Final(error)) => {
                        // Refused if the log is closed or has failed already.
                        if let Ok(wake) = for_thread.shared.push(Op::Broken(error)) {
                            wake.notify();
                        }
                        return;
                    }
                }
            }
        })?;
        let pace = ZeroPace::new(options.segment_bytes);
        let this = Self { pool, pace, jobs: Some(jobs), thread: Some(thread) };
        this.send(Job::Fill);
        Ok(this)
    }

    fn send(&self, job: Job) {
        // The thread ends before this handle only if the log fails.
        let _ = self.jobs.as_ref().expect("set until dropped").send(job);
    }

    /// Takes a spare, and waits while the disk is full.
    pub fn take(&self) -> io::Result<Spare> {
        loop {
            match self.try_take(true)? {
                Some(spare) => return Ok(spare),
                None => thread::sleep(FULL_DISK_RETRY),
            }
        }
    }

    /// Takes a spare, or allocates one at once. Returns `None` if the disk is full.
    pub fn try_take(&self, may_take_last_space: bool) -> io::Result<Option<Spare>> {
        let shared = &self.pool.shared;
        let was_waiting = shared.lacks_segment.load(Ordering::Relaxed);
        let ready = most_written(&mut self.pool.ready());
        if ready.is_some() || !was_waiting {
            self.send(Job::Fill);
        }
        Counters::add(&shared.counters.unprepared, u64::from(ready.is_none() && !was_waiting));
        let spare = match ready {
            Some(spare) => Ok(spare),
            None if may_take_last_space => self.pool.make(),
            None => self.pool.make_with_headroom().and_then(|spare| {
                spare.ok_or(Failure::Temporary(io::Error::from_raw_os_error(libc::ENOSPC)))
            }),
        };
        shared.lacks_segment.store(spare.is_err(), Ordering::Relaxed);
        shared.writes.advance();
        match spare {
            Ok(spare) => Ok(Some(spare)),
            Err(Failure::Temporary(error)) if is_disk_full(&error) && !shared.is_closing() => {
                if !was_waiting {
                    let dir = self.pool.dir.display();
                    tracing::error!(%error, %dir, "the Raft log is waiting for disk space");
                }
                Ok(None)
            }
            Err(Failure::Temporary(error) | Failure::Final(error)) => Err(error),
        }
    }

    /// Adapts the number of spares to the [`Pressure`].
    pub fn adapt(&self) {
        self.send(Job::Fill);
    }

    /// Counts a write to the current segment.
    pub fn wrote(&mut self, bytes: u64) {
        if let Some(zeros) = self.pace.wrote(bytes) {
            self.send(Job::Zero(zeros));
        }
    }

    /// Frees a segment without needed entries.
    pub fn recycle(&self, segment: Arc<Segment>) {
        segment.is_freed.store(true, Ordering::Release);
        self.send(Job::Recycle(segment));
    }

    /// Forgets the spares whose files are gone.
    pub fn forget_missing(&self) {
        self.pool.ready().retain(|spare| spare.path.exists());
    }

    /// Number of spares that are ready.
    pub fn ready(&self) -> usize {
        self.pool.ready().len()
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        drop(self.jobs.take());
        if let Some(thread) = self.thread.take() {
            // The panic hook has reported a panic of the thread.
            let _ = thread.join();
        }
    }
}

impl Pool {
    fn ready(&self) -> MutexGuard<'_, Vec<Spare>> {
        self.ready.lock()
    }

    fn make(&self) -> Result<Spare, Failure> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        // Startup alone writes a few blocks.
        let is_idle =
            || self.shared.counters.written_bytes.load(Ordering::Relaxed) < self.bytes / 32;
        let path = segment::spare_path(&self.dir, number);
        let spare = Spare::create(path, self.bytes, self.method, is_idle)?;
        self.sync_names()?;
        Ok(spare)
    }

    fn sync_names(&self) -> Result<(), Failure> {
        self.disk.sync_dir(&self.dir).map_err(|error| {
            // No sync was attempted, and the sync thread makes the directory again.
            if is_missing(&error) {
                return Failure::Temporary(error);
            }
            let why = format!("names in {} could not be made durable: {error}", self.dir.display());
            Failure::Final(io::Error::new(error.kind(), why))
        })
    }

    /// Does `job`, after freeing the segments that an earlier job could not free. They are freed in
    /// order: with a gap between the remaining segments, the next start would report lost data.
    fn carry_out(&self, job: Job, waiting: &mut VecDeque<Arc<Segment>>) -> Result<(), Failure> {
        match job {
            Job::Fill => {}
            Job::Zero(bytes) => return Ok(self.zero(bytes)?),
            Job::Recycle(segment) => {
                assert!(
                    waiting.back().is_none_or(|older| older.id < segment.id),
                    "segments are freed oldest first"
                );
                waiting.push_back(segment);
            }
        }
        while let Some(oldest) = waiting.front() {
            self.recycle(oldest)?;
            waiting.pop_front();
        }
        self.fill()
    }

    fn zero(&self, bytes: u64) -> io::Result<()> {
        let mut ready = self.ready();
        let Some(mut spare) = most_written(&mut ready) else { return Ok(()) };
        if let Err(error) = spare.zero(bytes, self.method) {
            // A file with a failed sync is not trusted with entries.
            std::fs::remove_file(&spare.path)?;
            return Err(error);
        }
        ready.push(spare);
        Ok(())
    }

    fn fill(&self) -> Result<(), Failure> {
        let pressure = *self.shared.pressure.lock();
        self.remove_spares_beyond(match pressure {
            Pressure::None => usize::MAX,
            Pressure::Eased | Pressure::Full => self.wanted.max(1),
            Pressure::Exhausted => 1,
        })?;
        let filled = self.allocate_spares(pressure);
        let lacks_space = match &filled {
            Ok(is_complete) => !is_complete,
            Err(Failure::Temporary(error)) => is_disk_full(error),
            Err(Failure::Final(_)) => false,
        };
        self.shared.lacks_spare.store(lacks_space && self.ready().is_empty(), Ordering::Relaxed);
        filled.map(drop)
    }

    /// Returns `None` if a new spare would leave too little for the flushes and snapshots that free space.
    fn make_with_headroom(&self) -> Result<Option<Spare>, Failure> {
        if *self.shared.pressure.lock() < Pressure::Full {
            return self.make().map(Some);
        }
        let _turn = self.last_space.lock();
        let needed = self.bytes + self.shared.headroom_bytes.load(Ordering::Relaxed);
        if volume::free_bytes(&self.dir)? < needed {
            return Ok(None);
        }
        self.make().map(Some)
    }

    /// Returns `false` if a spare would take the last space.
    fn allocate_spares(&self, pressure: Pressure) -> Result<bool, Failure> {
        let wanted = if pressure == Pressure::None { self.wanted } else { self.wanted.min(1) };
        while self.ready().len() < wanted {
            let Some(spare) = self.make_with_headroom()? else { return Ok(false) };
            self.ready().push(spare);
        }
        Ok(true)
    }

    fn remove_spares_beyond(&self, most: usize) -> io::Result<()> {
        let mut ready = self.ready();
        let kept = most.min(ready.len());
        let surplus = ready.split_off(kept);
        drop(ready);
        surplus.iter().try_for_each(|spare| std::fs::remove_file(&spare.path))
    }

    fn recycle(&self, segment: &Arc<Segment>) -> Result<(), Failure> {
        let kept = if *self.shared.pressure.lock() == Pressure::None { self.kept } else { 1 };
        // If a read or a state still holds the segment, only its name is removed. Handles are
        // counted before links, because a link is made through a handle.
        if self.ready().len() >= kept
            || Arc::strong_count(segment) > 1
            || !segment.is_reusable(self.bytes)?
        {
            std::fs::remove_file(&segment.path).or_else(gone_already)?;
            return self.sync_names();
        }
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let spare = match segment::retire(&self.dir, &segment.path, number) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return self.sync_names(),
            spare => spare?,
        };
        self.sync_names()?;
        Counters::add(&self.shared.counters.recycled, 1);
        let spare = Spare::existing(spare, self.bytes);
        self.ready().push(spare);
        Ok(())
    }
}

/// Takes the spare that is best to write to.
fn most_written(spares: &mut Vec<Spare>) -> Option<Spare> {
    let best = (0..spares.len()).max_by_key(|at| spares[*at].written)?;
    Some(spares.swap_remove(best))
}

/// Ignores that a file is missing already, so that later segments don't have to wait.
fn gone_already(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// The lowest number for the names of new spares, which only have to be unique.
pub(super) fn next_number(spares: &[PathBuf]) -> u64 {
    spares
        .iter()
        .filter_map(|p| u64::from_str_radix(p.file_stem()?.to_str()?, 16).ok())
        .max()
        .map_or(0, |n| n + 1)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path, sync::Barrier};

    use super::{
        super::{durability::RealDisk, tests::full_disk::SmallDisk},
        *,
    };

    fn pool(dir: &Path, bytes: u64) -> Pool {
        Pool {
            dir: dir.to_owned(),
            bytes,
            wanted: 0,
            kept: 1,
            method: Method::Fdatasync,
            disk: Arc::new(RealDisk),
            ready: Mutex::default(),
            last_space: Mutex::default(),
            next_number: AtomicU64::new(0),
            shared: Arc::new(Shared::new(std::collections::BTreeMap::new())),
        }
    }

    #[test]
    fn two_threads_do_not_both_take_the_space_for_one_segment() {
        let Some(disk) = SmallDisk::mount() else { return };
        let pool = pool(disk.path(), 4 << 20);
        *pool.shared.pressure.lock() = Pressure::Full;
        pool.shared.headroom_bytes.store(12 << 20, Ordering::Relaxed);
        let start = Barrier::new(2);
        let make = || {
            start.wait();
            pool.make_with_headroom().unwrap()
        };
        for _ in 0..200 {
            let made =
                thread::scope(|scope| [scope.spawn(make), scope.spawn(make)].map(|it| it.join()));
            let spares: Vec<Spare> = made.into_iter().filter_map(Result::unwrap).collect();
            assert_eq!(spares.len(), 1);
            fs::remove_file(&spares[0].path).unwrap();
        }
    }

    #[test]
    fn a_newer_segment_is_never_freed_before_an_older_one() {
        let dir = tempfile::tempdir().unwrap();
        // The size differs from that of the files, so that both are removed.
        let pool = pool(dir.path(), 1);
        let (older, younger) = (dir.path().join("1"), dir.path().join("2"));
        // A directory can't be removed as a file.
        fs::create_dir(&older).unwrap();
        fs::write(&younger, "").unwrap();
        let job = |id, path: &PathBuf| {
            Job::Recycle(Arc::new(Segment::open(id, path.clone(), 0, 0).unwrap()))
        };
        let mut waiting = VecDeque::new();
        pool.carry_out(job(1, &older), &mut waiting).unwrap_err();
        pool.carry_out(job(2, &younger), &mut waiting).unwrap_err();
        assert!(younger.exists());
        fs::remove_dir(&older).unwrap();
        pool.carry_out(Job::Fill, &mut waiting).unwrap();
        assert!(!younger.exists() && waiting.is_empty());
    }
}
