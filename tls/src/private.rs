//! Keeps the other users of a machine away from records, keys and tokens.
//!
//! Records are protected by their folder, whatever modes the files in it have. So root can write into the folder of a
//! service without locking the service out.
//!
//! A mode that admits everybody comes from the usual umask, and says nothing about the group either. Any other mode was
//! somebody's choice, and stays. On systems other than Unix, files inherit the permissions of their folder.

use std::{
    fs::{self, DirBuilder, File},
    io,
    path::Path,
};

/// Who keeps access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Only the owner.
    Owner,
    /// The owner, and the Unix group.
    Group,
}

/// Creates a folder for these readers, unless it exists. Missing parents get the usual mode.
///
/// # Errors
/// The file system's.
#[cfg_attr(not(unix), allow(unused, reason = "only Unix has modes"))]
pub fn create_folder(folder: &Path, readers: Readers) -> io::Result<()> {
    folder.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(
        &mut builder,
        if readers == Readers::Group { 0o750 } else { 0o700 },
    );
    builder.recursive(true).create(folder)
}

/// Restricts an open file or folder to these readers, if everybody has access to it.
///
/// # Errors
/// It belongs to another user, or its file system has no permissions.
#[cfg_attr(not(unix), allow(unused, reason = "only Unix has modes"))]
pub fn close(file: &File, readers: Readers) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        const OTHERS: u32 = 0o007;
        const GROUP: u32 = 0o070;
        const STICKY: u32 = 0o1000;

        let mode = file.metadata()?.permissions().mode();
        if mode & OTHERS == 0 {
            return Ok(());
        }
        if mode & STICKY != 0 {
            return Err(io::Error::other("it is a folder for all users, like /tmp"));
        }
        let removed = if readers == Readers::Group { OTHERS } else { GROUP | OTHERS };
        file.set_permissions(fs::Permissions::from_mode(mode & !removed))?;
    }
    Ok(())
}

/// Restricts the file to which stdout is redirected, before a program prints records or a token. Terminals, pipes and
/// devices stay as they are.
///
/// # Errors
/// Those of [`close`].
#[cfg(unix)]
pub fn close_stdout() -> io::Result<()> {
    use std::os::fd::AsFd as _;
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if stdout.metadata()?.is_file() { close(&stdout, Readers::Owner) } else { Ok(()) }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn only_a_mode_that_admits_everybody_is_changed() {
        let folder = tempfile::tempdir().unwrap();
        for (before, readers, after) in [
            (0o755, Readers::Owner, 0o700),
            (0o755, Readers::Group, 0o750),
            (0o750, Readers::Owner, 0o750),
            (0o1777, Readers::Owner, 0o1777),
        ] {
            fs::set_permissions(folder.path(), fs::Permissions::from_mode(before)).unwrap();
            let closed = close(&File::open(folder.path()).unwrap(), readers);
            assert_eq!(mode(folder.path()), after, "{before:o} {readers:?}");
            assert_eq!(closed.is_ok(), after & 0o007 == 0, "{before:o}: {closed:?}");
        }
    }

    #[test]
    fn a_new_folder_is_private_and_its_parents_are_as_usual() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("usual")).unwrap();
        create_folder(&root.path().join("parent/records"), Readers::Owner).unwrap();
        assert_eq!(mode(&root.path().join("parent/records")) & 0o777, 0o700);
        assert_eq!(mode(&root.path().join("parent")), mode(&root.path().join("usual")));
    }
}
