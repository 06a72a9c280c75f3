//! Keeps other users out of the folder of a new archive, whose records are not encrypted.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::Path,
};

const OTHERS: u32 = 0o007;
const GROUP: u32 = 0o070;
const SET_GROUP: u32 = 0o2000;

/// Creates the folder, or closes an existing one to users outside its group.
pub(super) fn prepare(folder: &Path) -> io::Result<()> {
    let missing = folder.ancestors().take_while(|dir| !dir.exists()).count();
    let existing = folder.ancestors().nth(missing).unwrap_or(folder);
    let mode = fs::metadata(existing)?.permissions().mode();
    if missing == 0 {
        // A mounted volume may belong to another user, or have no permissions at all.
        if mode & OTHERS != 0
            && let Err(error) = fs::set_permissions(folder, Permissions::from_mode(mode & !OTHERS))
        {
            tracing::warn!(%error, ?folder, "other users can read the archive");
        }
        return Ok(());
    }
    // In these two ways, systemd's units and Kubernetes share a folder with the nodes' group.
    let is_shared = mode & GROUP != 0 && (mode & OTHERS == 0 || mode & SET_GROUP != 0);
    fs::create_dir_all(folder.parent().unwrap_or(existing))?;
    DirBuilder::new().recursive(true).mode(if is_shared { 0o750 } else { 0o700 }).create(folder)?;
    folder.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_group_that_was_given_the_parent_may_read_a_new_archive() {
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        for (parent_mode, expected) in [(0o755, 0o700), (0o700, 0o700), (0o750, 0o750)] {
            let parent = tempfile::tempdir().unwrap();
            fs::set_permissions(parent.path(), Permissions::from_mode(parent_mode)).unwrap();
            let folder = parent.path().join("backups/archive");
            prepare(&folder).unwrap();
            let allowed_by_umask = mode(&parent.path().join("backups"));
            assert_eq!(mode(&folder), expected & allowed_by_umask);
            prepare(parent.path()).unwrap();
            assert_eq!(mode(parent.path()), parent_mode & !OTHERS);
        }
    }
}
