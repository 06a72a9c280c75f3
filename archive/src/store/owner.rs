//! Gives what root writes into an archive's folder to the folder's owner. Otherwise one command
//! under sudo could leave a file that the archiver can't read.

use std::{
    fs::{File, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::Path,
};

use rustix::fs::{Mode, OFlags, openat};

const ROOT: u32 = 0;
/// Of the folder's mode, what its subfolders and its files get.
const FOLDER_BITS: u32 = 0o2777;
const FILE_BITS: u32 = 0o666;

/// Whether this process can create files that the owner of a folder has no access to.
pub(super) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Gives the object `name` and the subfolders above it the owner, group and permissions of `folder`.
pub(super) fn hand_over(folder: &Path, name: &str) -> io::Result<()> {
    let mut file = File::open(folder)?;
    let model = file.metadata()?;
    if model.uid() == ROOT {
        return Ok(());
    }
    // The owner can put links into the folder, and must not gain the files that they lead to.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    for part in name.split('/') {
        file = File::from(openat(&file, part, flags, Mode::empty())?);
        let found = file.metadata()?;
        if found.uid() == ROOT && (found.is_dir() || found.nlink() == 1) {
            let bits = if found.is_dir() { FOLDER_BITS } else { FILE_BITS };
            fchown(&file, Some(model.uid()), Some(model.gid()))?;
            file.set_permissions(Permissions::from_mode(model.mode() & bits))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::chown};

    use super::*;
    use crate::{Store, StoreOptions};

    /// Only root can give files away. For any other user, this checks that writing works as usual.
    #[tokio::test]
    async fn objects_belong_to_the_owner_of_the_folder() {
        const NOBODY: u32 = 65_534;
        let folder = tempfile::tempdir().unwrap();
        fs::set_permissions(folder.path(), Permissions::from_mode(0o750)).unwrap();
        if is_root() {
            chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let store = Store::new(folder.path().to_str().unwrap(), &StoreOptions::default()).unwrap();
        store.put("000001/checked", "a".into()).await.unwrap();
        assert!(store.create("marks/000001.damaged", "b".into()).await.unwrap());
        let owner = |name: &str| fs::metadata(folder.path().join(name)).unwrap().uid();
        for name in ["000001", "000001/checked", "marks", "marks/000001.damaged"] {
            assert_eq!(owner(name), owner(""), "{name}");
        }
    }
}
