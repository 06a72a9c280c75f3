//! Keeps other users out of an archive's folder, whose records are not encrypted.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use quorate_tls::private::{self, Readers};

const OTHERS: u32 = 0o007;
const GROUP: u32 = 0o070;
const SET_GROUP: u32 = 0o2000;

/// Creates the folder, or closes an existing one to users outside its group, through which nodes may read it.
pub(super) fn prepare(folder: &Path) -> io::Result<()> {
    let missing = folder.ancestors().take_while(|dir| !dir.exists()).count();
    if missing == 0 {
        // A mounted volume may belong to another user, or have no permissions at all.
        if let Err(error) = private::close(&File::open(folder)?, Readers::Group) {
            tracing::warn!(%error, ?folder, "other users can read the archive");
        }
        return Ok(());
    }
    let existing = folder.ancestors().nth(missing).unwrap_or(folder);
    let mode = fs::metadata(existing)?.permissions().mode();
    // In these two ways, systemd's units and Kubernetes share a folder with the nodes' group.
    let is_shared = mode & GROUP != 0 && (mode & OTHERS == 0 || mode & SET_GROUP != 0);
    private::create_folder(folder, if is_shared { Readers::Group } else { Readers::Owner })?;
    folder.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;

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
