//! What a full disk means for a node that runs. It refuses appends early (`crate::reserve`), and what can't be
//! written waits for room. A node that can't go on all the same ends with a message that says how to get room,
//! whichever file noticed it.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use super::{CHECK_THE_DISK, Fatal};
use crate::{
    membership::identity::{GROUPS_DIR, LOG_DIR},
    observe::exit::ExitCode,
    raft::group::Group,
    runtime,
    volume::{self, Volume},
};

/// Pause between checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Resolves when a group's state accepts no writes because it can't be flushed, and room on the disk would
/// not help. RocksDB would silently wait, and every append with it.
pub(super) async fn until_stuck(groups: Vec<Group>) -> Fatal {
    loop {
        runtime::next_beat(LOOK_EVERY).await;
        for group in &groups {
            let store = group.store();
            if !store.is_stopped() {
                continue;
            }
            // If flushes are only slow, this waits for one.
            if let Err(why) = runtime::blocking(move || store.flush()).await {
                if volume::reports_full_disk(&why.to_string()) {
                    tracing::error!(group = group.id.0, %why, "the state waits for room");
                    continue;
                }
                let message = format!("the state of group {} accepts no writes: {why}", group.id);
                return Fatal::new(ExitCode::Io, message);
            }
        }
    }
}

/// Explains an end that was caused by a full disk: which file system is full, and how to make room.
/// Any other stays as it is.
pub(super) fn explained(fatal: Fatal, data_dir: &Path) -> Fatal {
    // After a configuration error the message may quote a peer about its own disk.
    if fatal.code == ExitCode::Config || !volume::reports_full_disk(&fatal.message) {
        return fatal;
    }
    let dir = concerned(&fatal.message, data_dir);
    let volume = match Volume::of(&dir) {
        Ok(volume) => volume.to_string(),
        Err(error) => format!("the free space at {} is unknown ({error})", dir.display()),
    };
    Fatal::new(
        ExitCode::Io,
        format!(
            "not enough room: {volume}. Make it (or its quota) larger, move the data directory to \
             a larger one, or remove files that are not Quorate's; then start this node again. \
             Nothing that it has acknowledged is lost. The error was: {}",
            fatal.message.trim_end_matches(CHECK_THE_DISK)
        ),
    )
}

/// The directory that the message names: the log and the groups may be on different volumes.
fn concerned(message: &str, data_dir: &Path) -> PathBuf {
    let groups = data_dir.join(GROUPS_DIR);
    // A directory that can't be listed has no groups that could be named.
    let each = std::fs::read_dir(&groups).into_iter().flatten().flatten().map(|e| e.path());
    let dirs = each.chain([data_dir.join(LOG_DIR), groups.clone()]);
    let named = dirs.filter(|dir| message.contains(&format!("{}/", dir.display())));
    named.max_by_key(|dir| dir.as_os_str().len()).unwrap_or_else(|| data_dir.to_owned())
}

#[cfg(test)]
mod tests {
    use super::{super::group_stopped, *};
    use crate::raft::group::Stopped;

    #[test]
    fn a_full_disk_is_explained_whatever_noticed_it() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        for (code, what) in [
            // From consensus, the log and the identity.
            (
                ExitCode::Software,
                "group 0 stopped: when Write None: IO error: No space left on device",
            ),
            (
                ExitCode::Io,
                "the Raft log could not be written: No space left on device (os error 28)",
            ),
            (ExitCode::Io, "identity.json: Disk quota exceeded (os error 122)"),
        ] {
            let end = explained(Fatal::new(code, what), data);
            assert_eq!(end.code, ExitCode::Io, "{what}");
            let volume = Volume::of(data).unwrap().mount_point;
            for part in
                [what, "Make it (or its quota) larger", &format!("at {} has", volume.display())]
            {
                assert!(end.message.contains(part), "{part}: {}", end.message);
            }
        }
        for (code, what) in [
            (ExitCode::Software, "group 0 stopped: panicked"),
            (ExitCode::Config, "node 2 refuses this node: its disk has No space left on device"),
        ] {
            let end = explained(Fatal::new(code, what), data);
            assert_eq!((end.code, end.message.as_str()), (code, what));
        }
    }

    #[test]
    fn failed_storage_needs_a_check_before_the_next_start() {
        let storage = "when Write Apply: IO error: No space left on device".to_owned();
        let end = group_stopped(0, &Stopped::Storage(storage));
        assert_eq!(end.code, ExitCode::Io);
        assert!(end.message.contains("Check the disk"), "{}", end.message);
        let dir = tempfile::tempdir().unwrap();
        let end = explained(end, dir.path());
        assert!(
            !end.message.contains("Check the disk"),
            "only one piece of advice: {}",
            end.message
        );
        assert_eq!(group_stopped(0, &Stopped::Other("panicked".into())).code, ExitCode::Software);
    }

    #[test]
    fn the_log_and_the_groups_may_be_elsewhere() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        std::fs::create_dir_all(data.join("groups/1")).unwrap();
        std::fs::create_dir_all(data.join("groups/12")).unwrap();
        for (file, found) in [
            ("log/7.seg", "log"),
            ("groups/1/state-1/7.sst", "groups/1"),
            ("groups/12/state-1/7.sst", "groups/12"),
            ("groups/3", "groups"),
            ("peers.json", ""),
        ] {
            let message = format!("{}: no room", data.join(file).display());
            assert_eq!(concerned(&message, data), data.join(found), "{file}");
        }
        assert_eq!(concerned("no path at all", data), data);
    }
}
