//! Puts files back that were deleted or replaced. Their content lasts as long as they are open.

use std::{
    fs::{self, File, Metadata},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
    path::Path,
};

use rustix::fs::{AtFlags, CWD, FlockOperation, flock, linkat};

use crate::durable::sync_dir;

/// Bytes that are copied at a time. A piece of zeros stays a hole.
const PIECE_BYTES: u64 = 256 << 10;

/// A file's device and number.
pub type Inode = (u64, u64);

#[must_use]
pub fn inode(file: &Metadata) -> Inode {
    (file.dev(), file.ino())
}

/// Whether a part of a path does not exist.
#[must_use]
pub fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Whether `path` leads to `file`.
pub fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    match fs::metadata(path) {
        Ok(found) => Ok(inode(&found) == inode(&file.metadata()?)),
        Err(error) if is_missing(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Marks the content of a file as needed for as long as it is open, whatever happens to its names.
pub fn pin(file: File) -> io::Result<File> {
    flock(&file, FlockOperation::LockShared)?;
    Ok(file)
}

/// Whether another descriptor has [pinned](pin) the file.
pub fn is_pinned(file: &File) -> io::Result<bool> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => return Ok(true),
        locked => locked?,
    }
    flock(file, FlockOperation::Unlock)?;
    Ok(false)
}

/// Creates a directory durably, unless it exists. Its parent must exist.
pub fn make_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    match fs::create_dir(dir) {
        Err(error) if !dir.is_dir() => Err(io::Error::new(
            error.kind(),
            format!("{} can't be created: {error}", dir.display()),
        )),
        _ => sync_dir(&dir.join("..")),
    }
}

/// The same in place of the directory `old`, and only on its volume. A volume that was unmounted may
/// return with outdated files, which would hide the new ones.
pub fn remake_dir(dir: &Path, old: &File) -> io::Result<()> {
    let absolute = std::path::absolute(dir)?;
    let nearest = absolute.ancestors().find_map(|path| fs::metadata(path).ok());
    if nearest.map(|found| found.dev()) != Some(old.metadata()?.dev()) {
        let why =
            format!("{} does not lead to its volume; mount or link that again", dir.display());
        return Err(io::Error::new(io::ErrorKind::CrossesDevices, why));
    }
    make_dir(dir)
}

/// Gives `path` the content of `file` atomically and durably, by way of the name `staged`. Returns the
/// file that is there afterwards.
pub fn put_back(file: &File, path: &Path, staged: &Path) -> io::Result<File> {
    let put = || {
        // A file that still has another name needs no copy.
        let descriptor = format!("/proc/self/fd/{}", file.as_raw_fd());
        if linkat(CWD, descriptor, CWD, staged, AtFlags::SYMLINK_FOLLOW).is_err() {
            copy(file, &File::create_new(staged)?)?;
        }
        let new = File::open(staged)?;
        fs::rename(staged, path)?;
        sync_dir(path.parent().expect("a file is in a directory"))?;
        Ok(new)
    };
    // The first error is the one to report.
    put().inspect_err(|_| drop(fs::remove_file(staged)))
}

fn copy(from: &File, to: &File) -> io::Result<()> {
    let length = from.metadata()?.len();
    let mut buffer = vec![0; PIECE_BYTES as usize];
    let zeros = buffer.clone();
    for at in (0..length).step_by(buffer.len()) {
        let piece = &mut buffer[..PIECE_BYTES.min(length - at) as usize];
        from.read_exact_at(piece, at)?;
        if !zeros.starts_with(piece) {
            to.write_all_at(piece, at)?;
        }
    }
    to.set_len(length)?;
    to.sync_all()
}
