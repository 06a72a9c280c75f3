//! The names in an outbox's folder, and its lock.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use bytes::Bytes;

use super::{
    error::{OutboxError, Result},
    format::{Manifest, VERSION},
};

pub const MANIFEST: &str = "manifest";
pub const SEGMENT_SUFFIX: &str = ".batches";
/// The name of any file that is written whole, until it is complete.
pub const UNFINISHED: &str = "manifest.new";

/// The right to change the folder.
pub struct Lock {
    pub folder: File,
}

impl Lock {
    pub fn take(dir: &Path) -> Result<Self> {
        let folder = File::open(dir)?;
        lock(&folder).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => OutboxError::Locked,
            _ => error.into(),
        })?;
        Ok(Self { folder })
    }
}

#[cfg(unix)]
impl Drop for Lock {
    /// Closing is not enough while a forked child has a copy of the descriptor.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.folder, rustix::fs::FlockOperation::Unlock);
    }
}

#[cfg(unix)]
fn lock(folder: &File) -> io::Result<()> {
    Ok(rustix::fs::flock(folder, rustix::fs::FlockOperation::NonBlockingLockExclusive)?)
}

#[cfg(not(unix))]
fn lock(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The numbers that name the files with this suffix, sorted.
pub fn numbered(dir: &Path, suffix: &str) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        numbers
            .extend(name.to_str().and_then(|name| name.strip_suffix(suffix)?.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

pub fn read_manifest(dir: &Path) -> Result<Manifest> {
    let file = dir.join(MANIFEST);
    Manifest::decode(&fs::read(&file)?).map_err(|version| match version {
        Some(version) => OutboxError::Unusable(format!(
            "the outbox has format {version}, and this release reads format {VERSION}; use a newer one"
        )),
        None => OutboxError::Damaged { file, at: 0, why: "it has the wrong checksum" },
    })
}

/// After a power failure, the newest segment may have grown without its data.
pub fn cut_zeros(segment: &mut Bytes) {
    let length = segment.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
    segment.truncate(length);
}
