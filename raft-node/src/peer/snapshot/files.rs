//! The files of an incoming snapshot. All functions block.
//!
//! A transfer is written to `<group dir>/incoming/<snapshot id>/`. That directory stays when the
//! transfer breaks, so that the next one can resume it. A complete snapshot is renamed to `<group
//! dir>/incoming/complete-<n>/` and installed from there. A transfer with another id removes
//! everything else in `incoming`.
//!
//! After a failed sync the file is removed, and the sync is not repeated: the system reports such
//! an error once and discards the data, while the page cache still shows it. The next attempt must
//! not build on that.

use std::{
    collections::HashSet,
    fs::{self, File, OpenOptions},
    io::{self, Read},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_proto::raft::v1 as pb;
use quorate_state_machine::view::ViewError;
use tokio::sync::OwnedMutexGuard;

use crate::{
    disk::{full::is_disk_full, volume::free_bytes},
    log_store::Disk,
    raft::snapshot_data::SnapshotDir,
};

const COMPLETE_PREFIX: &str = "complete-";
/// Maximum files in one snapshot: a RocksDB instance of tens of terabytes has fewer.
const MAX_FILES: usize = 1_000_000;
const MAX_NAME_BYTES: usize = 128;
const READ_BYTES: usize = 1024 * 1024;
/// Written data is synced this often. A single large sync at the end of a file would delay the
/// syncs of the log on the same disk.
const SYNC_EVERY_BYTES: u64 = 32 * 1024 * 1024;

/// Why a snapshot was not received.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The sender violates the protocol.
    #[error("{0}")]
    Malformed(String),
    /// Data was damaged in transit. The rest is kept.
    #[error("{0}")]
    Damaged(String),
    /// The data was already damaged on the sender's disk. Only the receiver logs the details,
    /// which may name a log.
    #[error("the snapshot is damaged on its sender's disk, and was not installed")]
    SourceDamaged(#[source] ViewError),
    /// Not enough disk space.
    #[error(
        "the snapshot needs {need} more bytes and {reserve} must stay free, but only {free} are \
         free: free some space, and the transfer will be retried"
    )]
    NoSpace {
        /// Bytes that are missing.
        need: u64,
        /// [`crate::peer::options::PeerOptions::snapshot_reserve_bytes`].
        reserve: u64,
        /// Free bytes.
        free: u64,
    },
    /// A file can't be read or written.
    #[error("receiving a snapshot: {0}")]
    Io(#[from] io::Error),
}

impl ReceiveError {
    /// As an error frame.
    #[must_use]
    pub fn to_frame(&self) -> pb::PeerError {
        use pb::peer_error::Kind;
        let kind = match self {
            Self::Malformed(_) => Kind::Malformed,
            Self::Damaged(_) => Kind::Damaged,
            Self::SourceDamaged(_) => Kind::SourceDamaged,
            Self::NoSpace { .. } => Kind::NoSpace,
            // Something else has used the space in the meantime.
            Self::Io(e) if is_disk_full(e) => Kind::NoSpace,
            Self::Io(_) => Kind::Io,
        };
        crate::peer::endpoint::error(kind, self.to_string())
    }
}

fn malformed<T>(what: impl Into<String>) -> Result<T, ReceiveError> {
    Err(ReceiveError::Malformed(what.into()))
}

/// Whether a name from a peer is safe as a part of a local path: only letters, digits, `_`, `-` and
/// `.`, and no `.` at the beginning. So it has no separators, is not `..`, and is not hidden.
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    !name.is_empty()
        && name.len() <= MAX_NAME_BYTES
        && !name.starts_with('.')
        && name.chars().all(allowed)
}

struct Incoming {
    name: String,
    size: u64,
    /// Chunks may leave holes.
    is_sparse: bool,
    have: u64,
    /// CRC32C of the first `have` bytes.
    crc: u32,
    /// Matches the sender's checksum and is durable.
    complete: bool,
}

/// The files of a transfer. Holds the group's lock, so that no other transfer uses the directory.
pub struct IncomingSnapshot {
    root: PathBuf,
    dir: PathBuf,
    files: Vec<Incoming>,
    /// The file being written.
    open: Option<(usize, File)>,
    unsynced: u64,
    disk: Arc<dyn Disk>,
    _slot: OwnedMutexGuard<()>,
}

impl IncomingSnapshot {
    /// Prepares `<root>/<snapshot id>`. Reads all files of an earlier attempt to compute their
    /// checksums.
    pub fn open(
        root: PathBuf,
        begin: &pb::SnapshotBegin,
        reserve: u64,
        disk: Arc<dyn Disk>,
        slot: OwnedMutexGuard<()>,
    ) -> Result<Self, ReceiveError> {
        check_begin(begin)?;
        let dir = root.join(&begin.snapshot_id);
        fs::create_dir_all(&dir)?;
        remove_all_but(&root, &begin.snapshot_id)?;
        let names: HashSet<&str> = begin.files.iter().map(|f| f.name.as_str()).collect();
        for item in fs::read_dir(&dir)? {
            let item = item?;
            if !item.file_name().to_str().is_some_and(|name| names.contains(name)) {
                remove(&item.path())?;
            }
        }
        let (mut files, mut need) = (Vec::with_capacity(begin.files.len()), 0);
        for file in &begin.files {
            let (have, crc) = inspect(&dir.join(&file.name), file.size)?;
            let (name, size, is_sparse) =
                (file.name.clone(), file.size, file.sparse_bytes.is_some());
            need += (size - have).min(file.sparse_bytes.unwrap_or(size));
            files.push(Incoming { name, size, is_sparse, have, crc, complete: false });
        }
        let free = free_bytes(&dir)?;
        if free < need.saturating_add(reserve) {
            return Err(ReceiveError::NoSpace { need, reserve, free });
        }
        Ok(Self { root, dir, files, open: None, unsynced: 0, disk, _slot: slot })
    }

    /// Where the sender has to continue.
    #[must_use]
    pub fn resume(&self) -> pb::SnapshotResume {
        let progress = |f: &Incoming| pb::FileProgress { have_bytes: f.have, crc32c: f.crc };
        pb::SnapshotResume { files: self.files.iter().map(progress).collect() }
    }

    /// Writes a chunk.
    ///
    /// # Errors
    /// [`ReceiveError`]; the data before this chunk is kept, unless a sync has failed.
    pub fn chunk(&mut self, chunk: &pb::SnapshotChunk) -> Result<(), ReceiveError> {
        let number = chunk.file as usize;
        let Some(file) = self.files.get(number) else {
            return malformed(format!("a chunk of file {number} of {}", self.files.len()));
        };
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(ReceiveError::Damaged(format!(
                "a chunk of {} at {} arrived damaged",
                file.name, chunk.offset
            )));
        }
        let restart = chunk.offset == 0 && file.have > 0;
        let skips = file.is_sparse && (file.have..file.size).contains(&chunk.offset);
        if !restart && !skips && chunk.offset != file.have {
            return malformed(format!(
                "a chunk of {} at {} when {} bytes are there",
                file.name, chunk.offset, file.have
            ));
        }
        let length = chunk.data.len() as u64;
        if file.complete || length == 0 || length > file.size - chunk.offset {
            return malformed(format!(
                "a chunk of {length} bytes at {} of {}, which has {}",
                chunk.offset, file.name, file.size
            ));
        }
        if restart {
            self.restart(number)?;
        }
        let handle = self.handle(number)?;
        handle.write_all_at(&chunk.data, chunk.offset)?;
        let file = &mut self.files[number];
        file.crc =
            crc32c::crc32c_append(with_zeros(file.crc, chunk.offset - file.have), &chunk.data);
        file.have = chunk.offset + length;
        self.unsynced += length;
        if self.unsynced >= SYNC_EVERY_BYTES {
            self.sync(number)?;
        }
        Ok(())
    }

    /// Makes the received part of a file durable. If that fails, removes the file: the next attempt
    /// starts it again.
    fn sync(&mut self, number: usize) -> Result<(), ReceiveError> {
        let disk = self.disk.clone();
        let synced = disk.sync(self.handle(number)?);
        self.unsynced = 0;
        if let Err(error) = synced {
            self.open = None;
            let file = &mut self.files[number];
            (file.have, file.crc, file.complete) = (0, 0, false);
            remove_lost(&self.dir.join(&file.name));
            return Err(error.into());
        }
        Ok(())
    }

    /// Compares the checksum of a whole file with the sender's, and makes the file durable.
    ///
    /// # Errors
    /// [`ReceiveError`]; a file with another checksum is truncated, so that the next attempt starts
    /// it again.
    pub fn file_end(&mut self, end: &pb::SnapshotFileEnd) -> Result<(), ReceiveError> {
        let number = end.file as usize;
        let Some(file) = self.files.get(number) else {
            return malformed(format!("the end of file {number} of {}", self.files.len()));
        };
        if file.have != file.size {
            return malformed(format!("{} ends at {} of {}", file.name, file.have, file.size));
        }
        if file.crc != end.crc32c {
            let name = file.name.clone();
            self.restart(number)?;
            return Err(ReceiveError::Damaged(format!("{name} arrived damaged")));
        }
        self.sync(number)?;
        crate::crash_point!("snapshot.receive.file");
        self.open = None;
        self.files[number].complete = true;
        Ok(())
    }

    /// The directory with the files.
    ///
    /// # Errors
    /// A file is not complete.
    pub fn complete_dir(&self) -> Result<&Path, ReceiveError> {
        match self.files.iter().find(|file| !file.complete) {
            Some(file) => malformed(format!("the snapshot ends without {}", file.name)),
            None => Ok(&self.dir),
        }
    }

    /// Ends a complete transfer: renames its directory, so that no later transfer uses it.
    ///
    /// # Errors
    /// [`ReceiveError`]; if the names can't be made durable, all files are removed.
    pub fn finish(self) -> Result<(SnapshotDir, OwnedMutexGuard<()>), ReceiveError> {
        self.complete_dir()?;
        self.disk.sync_dir(&self.dir).inspect_err(|_| remove_lost(&self.dir))?;
        let mut number = 1u64;
        let complete = loop {
            let candidate = self.root.join(format!("{COMPLETE_PREFIX}{number}"));
            if !candidate.exists() {
                break candidate;
            }
            number += 1;
        };
        fs::rename(&self.dir, &complete)?;
        self.disk.sync_dir(&self.root).inspect_err(|_| remove_lost(&complete))?;
        crate::crash_point!("snapshot.receive.complete");
        Ok((SnapshotDir::open(&complete)?, self._slot))
    }

    fn restart(&mut self, number: usize) -> Result<(), ReceiveError> {
        self.open = None;
        let file = &mut self.files[number];
        (file.have, file.crc, file.complete) = (0, 0, false);
        File::create(self.dir.join(&file.name))?;
        Ok(())
    }

    fn handle(&mut self, number: usize) -> Result<&mut File, ReceiveError> {
        if !matches!(&self.open, Some((open, _)) if *open == number) {
            let path = self.dir.join(&self.files[number].name);
            let file = OpenOptions::new().create(true).write(true).truncate(false).open(path)?;
            self.open = Some((number, file));
        }
        let (_, file) = self.open.as_mut().expect("opened above");
        Ok(file)
    }
}

fn check_begin(begin: &pb::SnapshotBegin) -> Result<(), ReceiveError> {
    let id = &begin.snapshot_id;
    if !is_plain_name(id) || id.starts_with(COMPLETE_PREFIX) {
        return malformed(format!("invalid snapshot id {id:?}"));
    }
    if begin.files.is_empty() || begin.files.len() > MAX_FILES {
        return malformed(format!("a snapshot of {} files", begin.files.len()));
    }
    let mut names = HashSet::with_capacity(begin.files.len());
    let mut total = 0u64;
    for file in &begin.files {
        if !is_plain_name(&file.name) {
            return malformed(format!("invalid file name {:?}", file.name));
        }
        if file.sparse_bytes.is_some() && file.size > u64::from(u32::MAX) {
            return malformed(format!("{} is sparse, and larger than any segment", file.name));
        }
        if !names.insert(&file.name) {
            return malformed(format!("{} is in the snapshot twice", file.name));
        }
        total = match total.checked_add(file.size) {
            Some(total) => total,
            None => return malformed("the files' sizes overflow"),
        };
    }
    Ok(())
}

/// The length of a partly received file and its checksum. Removes it if it can't be continued.
fn inspect(path: &Path, size: u64) -> io::Result<(u64, u32)> {
    let meta = match fs::symlink_metadata(path) {
        Ok(meta) => meta,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((0, 0)),
        Err(e) => return Err(e),
    };
    if !meta.is_file() || meta.len() > size {
        remove(path)?;
        return Ok((0, 0));
    }
    prefix_crc(path, meta.len()).map(|crc| (meta.len(), crc))
}

/// Continues a CRC32C over a hole.
#[must_use]
pub fn with_zeros(crc: u32, count: u64) -> u32 {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    let pieces = (0..count).step_by(ZEROS.len()).map(|done| (count - done).min(ZEROS.len() as u64));
    pieces.fold(crc, |crc, piece| crc32c::crc32c_append(crc, &ZEROS[..piece as usize]))
}

/// CRC32C of the first `length` bytes of a file.
fn prefix_crc(path: &Path, length: u64) -> io::Result<u32> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; READ_BYTES.min(usize::try_from(length).unwrap_or(READ_BYTES))];
    let (mut crc, mut left) = (0, length);
    while left > 0 {
        let n = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        file.read_exact(&mut buffer[..n])?;
        crc = crc32c::crc32c_append(crc, &buffer[..n]);
        left -= n as u64;
    }
    Ok(crc)
}

fn remove_all_but(root: &Path, keep: &str) -> io::Result<()> {
    for item in fs::read_dir(root)? {
        let item = item?;
        if item.file_name() != keep {
            remove(&item.path())?;
        }
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    }
}

/// Removes files after a failed sync. If that fails too, the file system accepts no changes, so no
/// later transfer can be completed either.
fn remove_lost(path: &Path) {
    if let Err(error) = remove(path) {
        tracing::error!(path = %path.display(), %error, "can't remove what may not be durable");
    }
}

#[cfg(test)]
#[path = "files_tests.rs"]
mod tests;
