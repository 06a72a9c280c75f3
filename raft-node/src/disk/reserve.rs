//! Keeps disk space in reserve, so that a node with a full disk can still operate.
//!
//! A placeholder file in the data directory holds the space. When the disk is nearly full, the node
//! refuses appends and deletes the file, which leaves space for flushes, trims, deletions and
//! elections. Once there is enough space again, the file is recreated and appends resume.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{
    GROUPS_DIR, LOG_DIR,
    volume::{self, Volume},
};
use crate::runtime;

/// The name of the file in the data directory.
pub const FILE: &str = "reserve";

/// Time between checks of the disk: normally, and when it is close to full. A fast disk fills 300
/// MB in a second.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const CHECK_OFTEN: Duration = Duration::from_millis(100);
const NEAR: u64 = 16;

/// At most one part in this many of a file system is reserved.
const PART: u64 = 10;

/// A deletion is stored in the Raft log, in its log, as a row, and in the list of rows.
const DELETION_COPIES: u64 = 4;

/// With [`Space::None`], a replica accepts entries for one part in this many of the free bytes.
const LAST_ENTRIES_PART: u64 = 8;

/// The least that a write takes in the Raft log, bytes.
const SMALLEST_WRITE: u64 = 4096;

/// Directories in the data directory that may be on other volumes.
const PARTS: [&str; 2] = [LOG_DIR, GROUPS_DIR];

/// How much disk space is left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    #[default]
    Enough,
    /// Enough for flushes, trims, elections and deletions of keys. Other appends are refused.
    Low,
    /// Hardly any: this replica accepts only a few more entries from its leader.
    None,
}

/// One per node.
#[derive(Debug)]
pub struct Reserve {
    space: watch::Sender<Space>,
    is_full: AtomicBool,
    bytes: AtomicU64,
    /// On the disk with the groups' states.
    free_bytes: AtomicU64,
    is_near: AtomicBool,
    /// The space that deletions of keys may take until the next check.
    deletion_bytes: AtomicU64,
    /// The entries that were accepted since the space became [`Space::None`].
    last_entry_bytes: AtomicU64,
    needs: Mutex<Needs>,
    checked: Notify,
    /// On a full disk, a group holds this while it writes files in order to free others.
    pub turn: tokio::sync::Mutex<()>,
}

/// What other parts of the node have reported for the next check.
#[derive(Clone, Copy, Debug, Default)]
struct Needs {
    /// What is left in the Raft log's files.
    log: Space,
    /// Freeing space takes more than is free next to the reserve file.
    release: bool,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            space: watch::Sender::new(Space::Enough),
            is_full: AtomicBool::new(false),
            bytes: AtomicU64::new(0),
            free_bytes: AtomicU64::new(u64::MAX),
            is_near: AtomicBool::new(false),
            deletion_bytes: AtomicU64::new(0),
            last_entry_bytes: AtomicU64::new(0),
            needs: Mutex::default(),
            checked: Notify::new(),
            turn: tokio::sync::Mutex::default(),
        }
    }
}

/// The bytes that stay free on a volume, if `wanted` are configured.
#[must_use]
pub fn bytes_on(volume: &Volume, wanted: u64) -> u64 {
    wanted.min(volume.total_bytes / PART)
}

/// Classifies the free space. `kept`: the file exists, so `free` excludes it.
fn classify(before: Space, free: u64, reserve: u64, kept: bool) -> Space {
    let back = reserve + reserve / 2 + if kept { 0 } else { reserve };
    match before {
        Space::Enough if free >= reserve => Space::Enough,
        _ if free >= back => Space::Enough,
        Space::None if free < reserve / 2 => Space::None,
        _ if !kept && free < reserve / 4 => Space::None,
        _ => Space::Low,
    }
}

fn allocate(path: &Path, bytes: u64) -> io::Result<()> {
    let file = OpenOptions::new().create(true).truncate(true).write(true).open(path)?;
    volume::allocate(&file, bytes)
}

pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// In a copy of the data directory that was made with holes, the file has its length but holds no space.
fn remove_if_sparse(path: &Path) -> io::Result<()> {
    let is_sparse = fs::metadata(path).is_ok_and(|file| file.blocks() * 512 < file.len() / 2);
    if is_sparse { remove(path) } else { Ok(()) }
}

impl Reserve {
    /// Whether appends have to be refused here.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// The size of the reserve, which is smaller than the setting on a small disk.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    /// Free bytes on the disk with the groups' states; `u64::MAX` if the disk isn't monitored.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Acquire)
    }

    #[must_use]
    pub fn space(&self) -> Space {
        *self.space.borrow()
    }

    /// Whether the disk is full, or close to that.
    #[must_use]
    pub fn is_near(&self) -> bool {
        self.is_near.load(Ordering::Acquire)
    }

    /// The free bytes, if the reserve is used up ([`Space::None`]).
    #[must_use]
    pub fn last_free_bytes(&self) -> Option<u64> {
        (self.space() == Space::None).then(|| self.free_bytes())
    }

    /// Takes the space for `bytes` of deletions of keys. They never get the last quarter of the
    /// reserve, because freeing the rows takes space too.
    #[must_use]
    pub fn admit_deletions(&self, bytes: u64) -> bool {
        let take = |left: u64| left.checked_sub(bytes * DELETION_COPIES);
        !self.is_full()
            || self.deletion_bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, take).is_ok()
    }

    /// Waits until there is space for `bytes` of a leader's entries. A few pass even when the
    /// reserve is used up, because they may be the ones that free space.
    pub async fn space_for_entries(&self, bytes: u64) {
        while self.is_full()
            && let Some(free) = self.last_free_bytes()
        {
            let add = |taken: u64| {
                Some(taken + bytes + SMALLEST_WRITE).filter(|sum| *sum <= free / LAST_ENTRIES_PART)
            };
            if self.last_entry_bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, add).is_ok()
            {
                return;
            }
            runtime::sleep(CHECK_OFTEN).await;
        }
    }

    /// The disk counts as at least as full as the Raft log's files are.
    pub fn set_log_space(&self, space: Space) {
        self.needs.lock().log = space;
    }

    /// Has the next check delete the reserve file, if the disk is full.
    pub fn release(&self) {
        self.needs.lock().release = true;
    }

    /// Waits until the disk was checked again. Without a reserve, it never is.
    pub async fn next_check(&self) {
        self.checked.notified().await;
    }

    /// Waits until [`Self::space`] changes.
    pub async fn changed(&self) {
        // Can't fail: `self` owns the sender.
        let _ = self.space.subscribe().changed().await;
    }

    fn set(&self, space: Space) {
        if space != Space::None {
            self.last_entry_bytes.store(0, Ordering::Release);
        }
        self.is_full.store(space != Space::Enough, Ordering::Release);
        self.space.send_if_modified(|before| std::mem::replace(before, space) != space);
    }

    /// Maintains the reserve of a data directory until the process exits. 0 bytes disables it.
    pub async fn keep(self: Arc<Self>, data_dir: PathBuf, bytes: u64) {
        let path = data_dir.join(FILE);
        if bytes == 0 {
            if let Err(error) = runtime::blocking(move || remove(&path)).await {
                tracing::warn!(%error, "can't remove the reserve file, although disk.reserve_mb is 0");
            }
            return;
        }
        let at = path.clone();
        if let Err(error) = runtime::blocking(move || remove_if_sparse(&at)).await {
            tracing::warn!(%error, "can't replace the reserve file, which holds no space");
        }
        let mut can_allocate = true;
        loop {
            let (dir, at, before) = (data_dir.clone(), path.clone(), *self.space.borrow());
            let needs = *self.needs.lock();
            self.needs.lock().release &= !needs.release;
            let found =
                runtime::blocking(move || check(&dir, &at, bytes, before, needs, can_allocate))
                    .await;
            let near = match found {
                Ok(found) => {
                    can_allocate = found.can_allocate;
                    self.report(before, found.space, &data_dir);
                    self.bytes.store(found.reserve_bytes, Ordering::Release);
                    self.free_bytes.store(found.free_bytes, Ordering::Release);
                    self.deletion_bytes.store(found.deletion_bytes, Ordering::Release);
                    self.is_near.store(found.near, Ordering::Release);
                    self.set(found.space);
                    found.near
                }
                Err(error) => {
                    tracing::warn!(%error, "can't check free disk space");
                    false
                }
            };
            self.checked.notify_waiters();
            runtime::next_beat(if near { CHECK_OFTEN } else { CHECK_EVERY }).await;
        }
    }

    fn report(&self, before: Space, now: Space, data_dir: &Path) {
        if before == now {
            return;
        }
        let dir = data_dir.display();
        match now {
            Space::Enough => {
                tracing::info!(%dir, "there is disk space again: accepting appends")
            }
            Space::Low => tracing::error!(
                %dir,
                "the disk is nearly full: appends are refused until there is space. Trim or \
                 delete logs, or enlarge the disk"
            ),
            Space::None => {
                tracing::error!(%dir, "the disk is full: this replica is waiting for space")
            }
        }
    }
}

struct Found {
    space: Space,
    reserve_bytes: u64,
    /// On the disk with the groups' states.
    free_bytes: u64,
    deletion_bytes: u64,
    /// The disk is close to full.
    near: bool,
    /// The file system can set space aside.
    can_allocate: bool,
}

/// Checks the free space, and creates or deletes the reserve file.
fn check(
    dir: &Path,
    path: &Path,
    wanted: u64,
    before: Space,
    needs: Needs,
    mut can_allocate: bool,
) -> io::Result<Found> {
    let volume = Volume::of(dir)?;
    let reserve = bytes_on(&volume, wanted);
    let kept = fs::metadata(path).is_ok_and(|file| file.len() >= reserve);
    let mut space = classify(before, volume.free_bytes, reserve, kept).max(needs.log);
    let usable = volume.free_bytes.saturating_add(if kept { reserve } else { 0 });
    let mut deletion_bytes =
        if needs.log == Space::None { 0 } else { usable.saturating_sub(reserve / 4) };
    let mut near = volume.free_bytes < reserve.saturating_mul(NEAR);
    // These may be separate volumes, with the same thresholds but no reserve file. Missing
    // directories are about to be created.
    let parts = PARTS.iter().filter_map(|part| Volume::of(&dir.join(part)).ok());
    for part in parts.filter(|part| part.mount_point != volume.mount_point) {
        let reserve = bytes_on(&part, wanted);
        space = space.max(classify(before, part.free_bytes, reserve, false));
        deletion_bytes = deletion_bytes.min(part.free_bytes.saturating_sub(reserve / 4));
        near |= part.free_bytes < reserve.saturating_mul(NEAR);
    }
    let is_needed = volume.free_bytes < reserve / 2 || needs.release || needs.log == Space::None;
    match space {
        Space::Enough if !kept && can_allocate && volume.free_bytes > 2 * reserve => {
            if let Err(error) = allocate(path, reserve) {
                remove(path)?;
                // Such a file system can't set space aside. The thresholds still apply.
                can_allocate = super::full::is_disk_full(&error);
            }
        }
        // Free the reserve before other writes fail.
        Space::Low | Space::None if kept && is_needed => remove(path)?,
        _ => {}
    }
    let free_bytes = volume::free_bytes(&dir.join(GROUPS_DIR)).unwrap_or(volume.free_bytes);
    Ok(Found { space, reserve_bytes: reserve, free_bytes, deletion_bytes, near, can_allocate })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_end_early_and_come_back_late() {
        use Space::{Enough, Low, None};
        let table = [
            // before, free, the file is there => now
            (Enough, 100, true, Enough),
            (Enough, 99, true, Low),
            (Low, 149, true, Low),
            (Low, 150, true, Enough),
            // The file was deleted, and there must be space to recreate it.
            (Low, 249, false, Low),
            (Low, 250, false, Enough),
            // While the file exists, deleting it frees more.
            (Low, 10, true, Low),
            (Low, 24, false, None),
            (None, 49, false, None),
            (None, 50, false, Low),
            (Enough, 3, false, None),
        ];
        for (before, free, kept, now) in table {
            assert_eq!(classify(before, free, 100, kept), now, "{before:?} {free} {kept}");
        }
    }

    #[tokio::test]
    async fn entries_wait_for_space() {
        let reserve = Arc::new(Reserve::default());
        reserve.space_for_entries(100_000).await;
        reserve.set(Space::Low);
        assert!(reserve.is_full());
        reserve.space_for_entries(100_000).await;
        reserve.set(Space::None);
        reserve.free_bytes.store(1 << 20, Ordering::Release);
        reserve.space_for_entries(100_000).await;
        let waiting = runtime::spawn({
            let reserve = reserve.clone();
            async move { reserve.space_for_entries(100_000).await }
        });
        runtime::sleep(Duration::from_millis(20)).await;
        assert!(!waiting.is_finished());
        reserve.set(Space::Low);
        waiting.await.unwrap();
    }

    #[test]
    fn deletions_take_only_their_share_of_a_full_disk() {
        let reserve = Reserve::default();
        assert!(reserve.admit_deletions(1000));
        reserve.set(Space::Low);
        reserve.deletion_bytes.store(100 * DELETION_COPIES, Ordering::Release);
        let admitted = [60, 60, 40, 1].map(|bytes| reserve.admit_deletions(bytes));
        assert_eq!(admitted, [true, false, true, false]);
    }

    #[tokio::test]
    async fn a_reserve_that_was_copied_as_a_hole_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let hole = fs::File::create(&path).unwrap();
        hole.set_len(1 << 20).unwrap();
        let reserve = Arc::new(Reserve::default());
        let checked = async {
            while reserve.free_bytes() == u64::MAX {
                runtime::sleep(Duration::from_millis(5)).await;
            }
        };
        let keep = reserve.clone().keep(dir.path().to_owned(), 1 << 20);
        tokio::select! {
            () = checked => {}
            _ = runtime::timeout(Duration::from_secs(30), keep) => panic!("the disk is not checked"),
        }
        assert_eq!(hole.metadata().unwrap().nlink(), 0);
    }

    #[test]
    fn the_reserve_takes_up_space_and_gives_it_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let found =
            check(dir.path(), &path, 1 << 20, Space::Enough, Needs::default(), true).unwrap();
        assert_eq!(found.space, Space::Enough);
        assert!(!found.can_allocate || fs::metadata(&path).unwrap().len() == 1 << 20);
        remove(&path).unwrap();
        remove(&path).unwrap();
    }
}
