//! A log that has filled its disk gets out of that by a purge.

use std::{path::Path, process::Command, sync::mpsc, time::Duration};

use futures::FutureExt;

use super::{super::*, all, append, entry, open_with, options, run, scratch, spares::wait_for};

/// A disk for four segments of 4 MiB, which is unmounted when this is dropped.
pub struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// Reports a skip and returns `None` if this process may not mount.
    pub fn mount() -> Option<Self> {
        let disk = Self(scratch());
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=18m", "none"]).arg(disk.path());
        if !mount.output().is_ok_and(|done| done.status.success()) {
            quorate_local::skip("mount", "full disks need the right to mount");
            return None;
        }
        Some(disk)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).output();
    }
}

#[test]
fn purges_overtake_the_entries_that_wait_for_a_segment() {
    fill_and_purge(Pressure::None, 4);
}

#[test]
fn entries_leave_half_of_the_reserve_free() {
    fill_and_purge(Pressure::Full, 3);
}

fn fill_and_purge(pressure: Pressure, segments: u64) {
    let Some(disk) = SmallDisk::mount() else { return };
    let dir = disk.path();
    let options = || Options { segment_bytes: 4 << 20, ..options() };
    let (store, _) = open_with(dir, options());
    store.space().adapt(pressure, 8 << 20);
    let log = store.group(0);
    // These are small enough to leave no block of a segment unused by chance.
    let entries = (0..20_000).map(|index| entry(1, index, 1000)).collect();
    let (sender, written) = mpsc::channel();
    log.append(entries, Box::new(move |result| drop(sender.send(result))));
    wait_for("a full disk", || {
        store.segments() == segments && store.inner.shared.lacks_segment.load(Ordering::Relaxed)
    });

    // The first frees no segment, and the second reaches past the written entries.
    for index in [5, 19_998] {
        log.purge(1, index).now_or_never().transpose().unwrap();
    }
    written.recv_timeout(Duration::from_secs(30)).expect("the log goes on").unwrap();
    append(&log, vec![entry(1, 20_000, 10)]).unwrap();
    run(log.purge(1, 19_999)).unwrap();
    store.close();
    let (store, _) = open_with(dir, options());
    assert_eq!(all(&store.group(0)), [(1, 20_000, 10)]);
}
