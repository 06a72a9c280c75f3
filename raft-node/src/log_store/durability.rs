//! How a write becomes durable, and the interface through which tests make disks fail.

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
};

use quorate_state_machine::planted;
use rustix::fs::{FlockOperation, flock};

use super::{buffer::AlignedBuffer, frame::BLOCK};
use crate::durable;

/// The only temporary file in the log's directory. Every release removes it at a start.
pub const TEMPORARY: &str = "probe";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Direct for small writes if the file system supports it, otherwise fdatasync.
    #[default]
    Auto,
    /// `O_DIRECT | O_DSYNC`: one system call per sync, nothing in the page cache.
    Direct,
    /// A buffered write and `fdatasync`.
    Fdatasync,
}

/// The method in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// See [`Durability::Direct`].
    Direct,
    /// See [`Durability::Fdatasync`].
    Fdatasync,
}

impl Method {
    /// The name for messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Direct => "direct+dsync",
            Self::Fdatasync => "fdatasync",
        }
    }

    /// Opens a segment for writing.
    ///
    /// # Errors
    /// A file system error.
    pub fn open(self, path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        if self == Self::Direct && !planted::is("skip_log_fsync") {
            options.custom_flags(libc::O_DIRECT | libc::O_DSYNC);
        }
        options.open(path)
    }

    /// Opens a file that will be filled with zeros in large pieces. If the log is written
    /// directly, so are the zeros: in the page cache they would replace useful data, and copying
    /// them there takes a quarter of the CPU of a node under full load.
    ///
    /// # Errors
    /// A file system error.
    pub fn open_for_zeros(self, path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.write(true);
        if self == Self::Direct {
            options.custom_flags(libc::O_DIRECT);
        }
        options.open(path)
    }
}

/// Chooses the method for `dir` by trying a direct write there.
///
/// # Errors
/// Those of the write, if the setting requires direct writes.
pub fn probe(dir: &Path, setting: Durability) -> io::Result<Method> {
    let path = dir.join(TEMPORARY);
    let remove = || match std::fs::remove_file(&path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    };
    // A process that was killed may have left the file, even as a link to a segment.
    remove()?;
    if setting == Durability::Fdatasync {
        return Ok(Method::Fdatasync);
    }
    let attempt = || -> io::Result<()> {
        File::create(&path)?.set_len(BLOCK as u64)?;
        let file = Method::Direct.open(&path)?;
        let mut buffer = AlignedBuffer::new(BLOCK);
        file.write_all_at(buffer.take(BLOCK), 0)
    };
    let result = attempt();
    remove()?;
    match (result, setting) {
        (Ok(()), _) => Ok(Method::Direct),
        (Err(_), Durability::Auto) => Ok(Method::Fdatasync),
        (Err(e), _) => Err(io::Error::new(
            e.kind(),
            format!(
                "log.durability = \"direct\", but {} does not support direct writes ({e}); use \"auto\"",
                dir.display()
            ),
        )),
    }
}

/// Writes batches, and makes them and file names durable. Tests have disks that fail.
pub trait Disk: Send + Sync + 'static {
    /// Writes `bytes` at `at`. With [`Method::Direct`] they are durable on return.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    fn write(&self, file: &File, at: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    fn sync(&self, file: &File) -> io::Result<()>;

    /// Makes the names in `dir` durable.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        durable::sync_dir(dir)
    }
}

/// The real disk.
#[derive(Debug)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn write(&self, file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
        file.write_all_at(bytes, at)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }
}

/// Locks the directory until the returned file is closed.
///
/// # Errors
/// `WouldBlock` if another store has locked it, in this process or another; or the file system's.
pub fn lock(dir: &Path) -> io::Result<File> {
    let file = File::open(dir)?;
    flock(&file, FlockOperation::NonBlockingLockExclusive)?;
    Ok(file)
}
