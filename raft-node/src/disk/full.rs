//! What follows from a full disk: when a leader refuses appends, and what the operator is told.

use std::path::{Path, PathBuf};

pub use quorate_state_machine::store::is_disk_full;
use quorate_state_machine::store::reports_full_disk;

use super::{GROUPS_DIR, LOG_DIR, volume::Volume};
use crate::member::NodeId;

/// Appends are refused because these nodes are out of disk space.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the disks of these nodes are nearly full: {}. Trim or delete logs, or enlarge the disks; \
     appends resume as soon as there is space",
    .0.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
)]
pub struct DisksFull(pub Vec<NodeId>);

/// Whether a leader refuses appends while `full` of its group's voters have full disks.
#[must_use]
pub fn refuses_appends(leader_is_full: bool, full: usize, voters: usize) -> bool {
    leader_is_full || full > (voters - 1) / 2
}

/// If `error` reports a full disk: a message that names the file system and says how to free space.
/// `error` is the reason for an exit, which may have passed through openraft and is only text.
#[must_use]
pub fn explain(error: &str, data_dir: &Path) -> Option<String> {
    if !reports_full_disk(error) {
        return None;
    }
    let dir = concerned(error, data_dir);
    let volume = match Volume::of(&dir) {
        Ok(volume) => volume.to_string(),
        Err(error) => format!("the free space at {} is unknown ({error})", dir.display()),
    };
    Some(format!(
        "out of disk space: {volume}. Make it (or its quota) larger, move the data directory to a \
         larger one, or remove files that are not Quorate's; then start this node again. Nothing \
         that it has acknowledged is lost. The error was: {error}"
    ))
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
    use super::*;

    #[test]
    fn a_full_disk_is_recognised_by_its_error_number_and_by_its_text() {
        for (errno, full) in [(libc::ENOSPC, true), (libc::EDQUOT, true), (libc::EIO, false)] {
            let error = std::io::Error::from_raw_os_error(errno);
            assert_eq!(is_disk_full(&error), full, "{error}");
            assert_eq!(reports_full_disk(&error.to_string()), full, "{error}");
        }
        // An error of RocksDB.
        assert!(reports_full_disk(
            "IO error: No space left on device: While appending to file: /d/7.sst"
        ));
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
            let message = format!("{}: no space", data.join(file).display());
            assert_eq!(concerned(&message, data), data.join(found), "{file}");
        }
        assert_eq!(concerned("no path at all", data), data);
    }
}
