//! Removes directories of large files without blocking the log's writes.
//!
//! A file system mounted with `discard`, as in most cloud images, reports each freed block to the
//! device, and devices do little else meanwhile. Removing eight files of 64 MiB in a row can leave
//! a writer like the log 18 durable writes a second instead of 32,000. So one thread per process
//! frees large files in steps, with pauses between them.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use quorate_state_machine::simulation;

/// Bytes freed in one step. With a quarter of it, a removal takes twice as long; with four times as
/// much, the log's writes are delayed ten times as long (docs/adr/0015).
const STEP: u64 = 8 << 20;

/// Length of a pause, as a multiple of the step before it. It gets shorter when more is waiting.
const PAUSE: f64 = 3.0;

/// With this many waiting bytes there are no pauses, because the space may be needed.
const NO_PAUSE_BYTES: u64 = 4 << 30;

/// The longest pause. If a device hangs once, the next step must not wait for minutes.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Removes the obsolete directory `path` on another thread, without waiting. Its name must not be
/// used again. If the process exits first, the next start has to remove the rest.
///
/// Files with another hard link, or open in this process, are not truncated, so they stay complete
/// for their other users.
pub fn directory(path: PathBuf) {
    // Simulations must be deterministic, so they can't use another thread.
    if simulation::is_on() {
        return at_once(&path);
    }
    static QUEUE: OnceLock<Sender<PathBuf>> = OnceLock::new();
    let queue = QUEUE.get_or_init(|| {
        let (queue, jobs) = mpsc::channel();
        if let Err(error) = thread::Builder::new().name("remove".to_owned()).spawn(|| run(jobs)) {
            tracing::warn!(%error, "no thread to remove directories: removing them at once");
        }
        queue
    });
    if let Err(mpsc::SendError(path)) = queue.send(path) {
        at_once(&path);
    }
}

/// Removes the directory `path`, if it exists, before returning.
pub fn at_once(path: &Path) {
    log_failure(path, fs::remove_dir_all(path));
}

/// A failure only costs disk space, because the next start removes leftovers.
fn log_failure(path: &Path, removed: io::Result<()>) {
    if let Err(error) = removed
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "could not remove an obsolete directory");
    }
}

fn run(jobs: Receiver<PathBuf>) {
    let mut backlog = Backlog { jobs, waiting: VecDeque::new(), left: 0 };
    while let Ok(path) = backlog.next() {
        log_failure(&path, remove(&path, &mut backlog));
    }
}

/// The directories that wait, each with the bytes that its removal frees.
struct Backlog {
    jobs: Receiver<PathBuf>,
    waiting: VecDeque<(PathBuf, u64)>,
    /// Bytes that are left in the directory that is being removed.
    left: u64,
}

impl Backlog {
    fn next(&mut self) -> Result<PathBuf, mpsc::RecvError> {
        self.take_all();
        let next = match self.waiting.pop_front() {
            Some(next) => next,
            None => measured(self.jobs.recv()?),
        };
        self.left = next.1;
        Ok(next.0)
    }

    fn take_all(&mut self) {
        while let Ok(path) = self.jobs.try_recv() {
            self.waiting.push_back(measured(path));
        }
    }

    /// Pauses after a step that took `took` and freed `bytes`.
    fn pause(&mut self, took: Duration, bytes: u64) {
        self.take_all();
        self.left = self.left.saturating_sub(bytes);
        let waiting: u64 = self.waiting.iter().map(|(_, bytes)| bytes).sum();
        thread::sleep(pause(took, self.left + waiting));
    }
}

fn measured(path: PathBuf) -> (PathBuf, u64) {
    let bytes = bytes_of(&path).unwrap_or(0);
    (path, bytes)
}

fn pause(took: Duration, waiting: u64) -> Duration {
    let part = 1.0 - waiting.min(NO_PAUSE_BYTES) as f64 / NO_PAUSE_BYTES as f64;
    took.mul_f64(PAUSE * part).min(LONGEST_PAUSE)
}

/// Bytes that removing the directory frees.
fn bytes_of(path: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for item in fs::read_dir(path)? {
        let item = item?;
        let meta = item.metadata()?;
        bytes += if meta.is_dir() { bytes_of(&item.path())? } else { 0 };
        bytes += if meta.is_file() && meta.nlink() == 1 { meta.len() } else { 0 };
    }
    Ok(bytes)
}

fn remove(dir: &Path, backlog: &mut Backlog) -> io::Result<()> {
    for item in fs::read_dir(dir)? {
        let item = item?;
        if item.file_type()?.is_dir() {
            remove(&item.path(), backlog)?;
        } else {
            match remove_file(&item.path(), |took, bytes| backlog.pause(took, bytes)) {
                // RocksDB may have removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
    }
    fs::remove_dir(dir)
}

/// Removes one file. Truncates it in steps first, if this is its only hard link and this process
/// doesn't have it open. No one can open it meanwhile, because its directory is obsolete.
fn remove_file(path: &Path, mut pause: impl FnMut(Duration, u64)) -> io::Result<()> {
    let meta = fs::symlink_metadata(path)?;
    let only_here = meta.is_file() && meta.nlink() == 1;
    let mut left = if only_here { meta.len() } else { 0 };
    if left > STEP && !is_open(&meta)? {
        let file = File::options().write(true).open(path)?;
        for step in (1..left.div_ceil(STEP)).rev() {
            let began = Instant::now();
            file.set_len(step * STEP)?;
            pause(began.elapsed(), left - step * STEP);
            left = step * STEP;
        }
    }
    let began = Instant::now();
    fs::remove_file(path)?;
    pause(began.elapsed(), left);
    Ok(())
}

/// Whether this process has the file open. A read of a replaced state may, because its RocksDB
/// keeps removed files open.
fn is_open(meta: &fs::Metadata) -> io::Result<bool> {
    for open in fs::read_dir("/proc/self/fd")? {
        // Ignore descriptors that were closed meanwhile.
        let Ok(open) = fs::metadata(open?.path()) else { continue };
        if (open.dev(), open.ino()) == (meta.dev(), meta.ino()) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn large(path: &Path) {
        let file = File::create(path).unwrap();
        file.set_len(3 * STEP + 1).unwrap();
    }

    #[test]
    fn a_file_is_removed_in_steps() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("7.blob");
        large(&path);
        let mut left = Vec::new();
        remove_file(&path, |_, _| left.push(fs::metadata(&path).ok().map(|meta| meta.len())))
            .unwrap();
        assert_eq!(left, [Some(3 * STEP), Some(2 * STEP), Some(STEP), None]);
    }

    #[test]
    fn a_file_with_another_hard_link_stays_complete() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("7.blob"), dir.path().join("other"));
        large(&path);
        fs::hard_link(&path, &other).unwrap();
        let mut steps = 0;
        remove_file(&path, |_, _| steps += 1).unwrap();
        assert!(!path.exists());
        assert_eq!((fs::metadata(&other).unwrap().len(), steps), (3 * STEP + 1, 1));
    }

    #[test]
    fn an_open_file_stays_complete_for_its_reader() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("7.blob");
        large(&path);
        let reader = File::open(&path).unwrap();
        remove_file(&path, |_, bytes| assert_eq!(bytes, 3 * STEP + 1, "at once")).unwrap();
        assert!(!path.exists());
        assert_eq!(reader.metadata().unwrap().len(), 3 * STEP + 1);
    }

    #[test]
    fn pauses_get_shorter_when_more_is_waiting() {
        assert_eq!(pause(ms(10), 0), ms(30));
        assert_eq!(pause(ms(10), NO_PAUSE_BYTES / 2), ms(15));
        assert_eq!(pause(ms(10), NO_PAUSE_BYTES), Duration::ZERO);
        assert_eq!(pause(ms(10), u64::MAX), Duration::ZERO);
        assert_eq!(pause(Duration::from_secs(60), 0), LONGEST_PAUSE);
    }

    #[test]
    fn only_bytes_that_a_removal_frees_count() {
        let dir = tempfile::tempdir().unwrap();
        let (one, two) = (dir.path().join("1"), dir.path().join("2"));
        fs::create_dir(&one).unwrap();
        fs::create_dir(&two).unwrap();
        large(&one.join("a"));
        fs::hard_link(one.join("a"), two.join("a")).unwrap();
        large(&two.join("b"));
        assert_eq!((bytes_of(&one).unwrap(), bytes_of(&two).unwrap()), (0, 3 * STEP + 1));
        assert!(bytes_of(&dir.path().join("3")).is_err());
    }

    #[test]
    fn all_directories_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [1, 2, 3].map(|n| dir.path().join(n.to_string()));
        for path in &paths {
            fs::create_dir_all(path.join("sub")).unwrap();
            large(&path.join("a"));
            directory(path.clone());
        }
        directory(dir.path().join("missing"));
        let end = Instant::now() + Duration::from_secs(30);
        while paths.iter().any(|path| path.exists()) {
            assert!(Instant::now() < end, "they are removed");
            thread::sleep(ms(5));
        }
    }
}
