//! The file system of a directory: its free space, and what an operator needs to know when it is
//! full.

use std::{
    fmt,
    fs::{self, DirEntry, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, fstatvfs, seek, statvfs};

const MIB: u64 = 1 << 20;

/// The state of a file system at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Its mount point.
    pub mount_point: PathBuf,
    /// Bytes that this process can still write.
    pub free_bytes: u64,
    /// Its size in bytes.
    pub total_bytes: u64,
    /// Files that can still be created; `None` if there is no limit.
    pub free_files: Option<u64>,
}

impl Volume {
    /// The file system of `path`.
    pub fn of(path: &Path) -> io::Result<Self> {
        let path = fs::canonicalize(path)?;
        let stat = statvfs(&path)?;
        Ok(Self {
            mount_point: mount_point(&path)?,
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            free_files: (stat.f_files > 0).then_some(stat.f_favail),
        })
    }
}

impl fmt::Display for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (free, total) = (self.free_bytes / MIB, self.total_bytes / MIB);
        write!(
            f,
            "the file system at {} has {free} of {total} MiB free",
            self.mount_point.display()
        )?;
        match self.free_files {
            Some(0) => f.write_str(", and has no free inodes"),
            _ => Ok(()),
        }
    }
}

/// Bytes that this process can still write to the file system of `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// The used bytes of the file system of `path`, and those plus the free ones. `df` shows their ratio.
pub fn usage(path: &Path) -> io::Result<(u64, u64)> {
    let stat = statvfs(path)?;
    let used = stat.f_blocks.saturating_sub(stat.f_bfree).saturating_mul(stat.f_frsize);
    Ok((used, used.saturating_add(stat.f_bavail.saturating_mul(stat.f_frsize))))
}

/// Allocates the first `bytes` of a file without writing them.
///
/// # Errors
/// The disk is full, or the file system can't do this.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    // An attempt that can't succeed holds all free blocks for a moment, and other writes fail.
    let stat = fstatvfs(file)?;
    if stat.f_blocks > 0 && stat.f_bavail.saturating_mul(stat.f_frsize) < bytes {
        return Err(rustix::io::Errno::NOSPC.into());
    }
    Ok(fallocate(file, FallocateFlags::empty(), 0, bytes)?)
}

/// Where the first block that was never written begins, or the end of the file.
pub fn first_hole(file: &File) -> io::Result<u64> {
    Ok(seek(file, SeekFrom::Hole(0))?)
}

/// The highest ancestor of `path` (an absolute one) on the same device.
fn mount_point(path: &Path) -> io::Result<PathBuf> {
    let device = fs::metadata(path)?.dev();
    let mut highest = path;
    for ancestor in path.ancestors().skip(1) {
        if fs::metadata(ancestor)?.dev() != device {
            break;
        }
        highest = ancestor;
    }
    Ok(highest.to_owned())
}

/// Whether an entry is `lost+found`, where fsck puts recovered files. It may exist at any mount
/// point. A regular file with that name is data.
pub fn is_lost_and_found(entry: &DirEntry) -> io::Result<bool> {
    Ok(entry.file_name() == "lost+found" && entry.file_type()?.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_has_a_mount_point_and_free_space() {
        let dir = tempfile::tempdir().unwrap();
        let volume = Volume::of(dir.path()).unwrap();
        let device = |path: &Path| fs::metadata(path).unwrap().dev();
        assert!(dir.path().canonicalize().unwrap().starts_with(&volume.mount_point));
        assert_eq!(device(&volume.mount_point), device(dir.path()));
        assert!(volume.mount_point.parent().is_none_or(|up| device(up) != device(dir.path())));
        assert!((1..=volume.total_bytes).contains(&volume.free_bytes), "{volume}");
        assert!(free_bytes(dir.path()).unwrap() > 0);
        assert!(free_bytes(&dir.path().join("missing")).is_err());
        assert!(Volume::of(&dir.path().join("missing")).is_err());
    }

    #[test]
    fn it_reports_what_is_full() {
        let volume = |free_bytes, free_files| Volume {
            mount_point: "/data".into(),
            free_bytes,
            total_bytes: 600 * MIB,
            free_files,
        };
        let said = "the file system at /data has 31 of 600 MiB free";
        assert_eq!(volume(31 * MIB, None).to_string(), said);
        assert_eq!(volume(31 * MIB, Some(7)).to_string(), said);
        assert_eq!(
            volume(31 * MIB, Some(0)).to_string(),
            format!("{said}, and has no free inodes")
        );
    }

    #[test]
    fn only_a_directory_is_lost_and_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lost+found");
        let look =
            || is_lost_and_found(&fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap());
        fs::create_dir(&path).unwrap();
        assert!(look().unwrap());
        fs::remove_dir(&path).unwrap();
        fs::write(&path, "mine").unwrap();
        assert!(!look().unwrap());
    }
}
