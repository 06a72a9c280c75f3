//! Room on the disk for what has to go on when it is full.
//!
//! A file in the data directory takes up space that nobody needs. When the disk is nearly full, the node
//! takes no more appends, and gives that space back to everything else: flushes, trims, deletions,
//! elections. Once there is room again, the file comes back, and then appends are taken again.

use std::{
    fs::{self, OpenOptions},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::sync::watch;

use super::{
    GROUPS_DIR, LOG_DIR,
    volume::{self, Volume},
};
use crate::runtime;

/// The name of the file in the data directory.
pub const FILE: &str = "reserve";

/// Between two looks at the disk, far from its end and near it. A fast disk takes 300 MB in a second.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const LOOK_OFTEN: Duration = Duration::from_millis(100);
const NEAR: u64 = 16;

/// No more than this part of a small file system is kept.
const PART: u64 = 10;

/// Directories in the data directory that may be elsewhere.
const PARTS: [&str; 2] = [LOG_DIR, GROUPS_DIR];

/// How much room there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// Enough.
    #[default]
    Enough,
    /// Only for what has to go on. No appends.
    Low,
    /// Hardly any: this replica takes no entries from its leader either.
    None,
}

/// See the module. One per node.
#[derive(Debug)]
pub struct Reserve {
    room: watch::Sender<Space>,
    is_full: AtomicBool,
    /// On the disk with the groups' states.
    free_bytes: AtomicU64,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            room: watch::Sender::new(Space::Enough),
            is_full: AtomicBool::new(false),
            free_bytes: AtomicU64::new(u64::MAX),
        }
    }
}

/// The bytes that stay free on a volume, if `wanted` are configured.
#[must_use]
pub fn bytes_on(volume: &Volume, wanted: u64) -> u64 {
    wanted.min(volume.total_bytes / PART)
}

/// What follows from the free space. `kept`: the file is there, and `free` does not count it.
fn judge(before: Space, free: u64, reserve: u64, kept: bool) -> Space {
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

impl Reserve {
    /// Whether appends have to be refused here.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// Free bytes on the disk with the groups' states; the most there can be if nobody looks.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Acquire)
    }

    /// Waits while there is no room for entries of a leader.
    pub async fn space_for_entries(&self) {
        if self.is_full() {
            // The sender is here.
            let _ = self.room.subscribe().wait_for(|room| *room != Space::None).await;
        }
    }

    /// Waits until [`Self::is_full`] changes.
    pub async fn changed(&self) {
        let (before, mut room) = (self.is_full(), self.room.subscribe());
        let _ = room.wait_for(|room| (*room != Space::Enough) != before).await;
    }

    fn set(&self, room: Space) {
        self.is_full.store(room != Space::Enough, Ordering::Release);
        self.room.send_if_modified(|before| std::mem::replace(before, room) != room);
    }

    /// Looks after the reserve of a data directory until the process ends. 0 bytes: there is none.
    pub async fn keep(self: Arc<Self>, data_dir: PathBuf, bytes: u64) {
        let path = data_dir.join(FILE);
        if bytes == 0 {
            if let Err(error) = runtime::blocking(move || remove(&path)).await {
                tracing::warn!(%error, "can't remove a reserve that the configuration does not want");
            }
            return;
        }
        let mut can_allocate = true;
        loop {
            let (dir, at, before) = (data_dir.clone(), path.clone(), *self.room.borrow());
            let found =
                runtime::blocking(move || look(&dir, &at, bytes, before, can_allocate)).await;
            let near = match found {
                Ok(found) => {
                    can_allocate = found.can_allocate;
                    self.report(before, found.room, &data_dir);
                    self.free_bytes.store(found.free_bytes, Ordering::Release);
                    self.set(found.room);
                    found.near
                }
                Err(error) => {
                    tracing::warn!(%error, "can't see how much room the disk has");
                    false
                }
            };
            runtime::next_beat(if near { LOOK_OFTEN } else { LOOK_EVERY }).await;
        }
    }

    fn report(&self, before: Space, now: Space, data_dir: &Path) {
        if before == now {
            return;
        }
        let dir = data_dir.display();
        match now {
            Space::Enough => {
                tracing::info!(%dir, "there is room on the disk again: appends are taken")
            }
            Space::Low => tracing::error!(
                %dir,
                "the disk is nearly full: no appends are taken until there is room. Trim or delete logs, \
                 or enlarge the disk"
            ),
            Space::None => tracing::error!(%dir, "the disk is full: this replica waits for room"),
        }
    }
}

struct Found {
    room: Space,
    /// Where the groups' states are.
    free_bytes: u64,
    /// It may soon be less.
    near: bool,
    /// The file system can set space aside.
    can_allocate: bool,
}

/// Judges the disk, and takes the reserve or gives it back.
fn look(
    dir: &Path,
    path: &Path,
    wanted: u64,
    before: Space,
    mut can_allocate: bool,
) -> io::Result<Found> {
    let volume = Volume::of(dir)?;
    let reserve = bytes_on(&volume, wanted);
    let kept = fs::metadata(path).is_ok_and(|file| file.len() >= reserve);
    let mut room = judge(before, volume.free_bytes, reserve, kept);
    let mut near = volume.free_bytes < reserve.saturating_mul(NEAR);
    // They may be volumes of their own, which have limits and no file. Missing ones are about to be made.
    let parts = PARTS.iter().filter_map(|part| Volume::of(&dir.join(part)).ok());
    for part in parts.filter(|part| part.mount_point != volume.mount_point) {
        let reserve = bytes_on(&part, wanted);
        room = room.max(judge(before, part.free_bytes, reserve, false));
        near |= part.free_bytes < reserve.saturating_mul(NEAR);
    }
    match room {
        Space::Enough if !kept && can_allocate && volume.free_bytes > 2 * reserve => {
            if let Err(error) = allocate(path, reserve) {
                remove(path)?;
                // Such a file system can't set space aside. The limits hold without it.
                can_allocate = volume::reports_full_disk(&error.to_string());
            }
        }
        // Before everything else fails.
        Space::Low | Space::None if kept && volume.free_bytes < reserve / 2 => remove(path)?,
        _ => {}
    }
    let free_bytes = volume::free_bytes(&dir.join(GROUPS_DIR)).unwrap_or(volume.free_bytes);
    Ok(Found { room, free_bytes, near, can_allocate })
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
            // The file was given back, and has to come back as well.
            (Low, 249, false, Low),
            (Low, 250, false, Enough),
            // As long as the file is there, there is more.
            (Low, 10, true, Low),
            (Low, 24, false, None),
            (None, 49, false, None),
            (None, 50, false, Low),
            (Enough, 3, false, None),
        ];
        for (before, free, kept, now) in table {
            assert_eq!(judge(before, free, 100, kept), now, "{before:?} {free} {kept}");
        }
    }

    #[tokio::test]
    async fn entries_wait_for_room() {
        let reserve = Arc::new(Reserve::default());
        reserve.space_for_entries().await;
        reserve.set(Space::Low);
        assert!(reserve.is_full());
        reserve.space_for_entries().await;
        reserve.set(Space::None);
        let waiting = runtime::spawn({
            let reserve = reserve.clone();
            async move { reserve.space_for_entries().await }
        });
        runtime::sleep(Duration::from_millis(20)).await;
        assert!(!waiting.is_finished());
        reserve.set(Space::Low);
        waiting.await.unwrap();
    }

    #[test]
    fn the_reserve_takes_up_space_and_gives_it_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let found = look(dir.path(), &path, 1 << 20, Space::Enough, true).unwrap();
        assert_eq!(found.room, Space::Enough);
        assert!(!found.can_allocate || fs::metadata(&path).unwrap().len() == 1 << 20);
        remove(&path).unwrap();
        remove(&path).unwrap();
    }
}
