//! A file of the log: its name, its header, and its life cycle from spare to segment and back.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};
use quorate_state_machine::store::LogSegment;
use rustix::fs::{Advice, fadvise};

use super::{
    buffer::AlignedBuffer,
    correction::Correction,
    durability::{Disk, Method, TEMPORARY},
    frame::blocks,
    state::{GroupLogState, Point, VoteRecord},
};
use crate::disk::{open_files, volume::is_lost_and_found};

const MAGIC: &[u8; 8] = b"QRTLOGS1";

/// Size of a header without groups, bytes.
const FIXED: usize = 8 + 4 + 16 + 8 + 8 + 8 + 4 + 4;
/// Size of a group in a header, bytes.
const GROUP: usize = 4 + 1 + 17 + 3 * 16;

const SUFFIX: &str = ".seg";
const SPARE_SUFFIX: &str = ".spare";

/// The header of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Identifies the cluster and the node.
    pub store_id: [u8; 16],
    /// Segments are numbered without a gap.
    pub id: u64,
    /// Random, and new for each segment that a file becomes.
    pub salt: u64,
    /// Number of its first batch.
    pub first_batch: u64,
    /// State of every group before the first batch. So earlier segments are not needed to compute
    /// it.
    pub groups: BTreeMap<u32, GroupLogState>,
}

impl Header {
    /// Size on the disk with this many groups, bytes.
    #[must_use]
    pub fn space(groups: usize) -> usize {
        blocks(FIXED + groups * GROUP)
    }

    /// The length that a header states for itself, unverified, but at least that of the shortest.
    pub(super) fn stated_length(bytes: &[u8]) -> usize {
        let stated = bytes.get(MAGIC.len()..).and_then(<[u8]>::first_chunk);
        stated.map_or(0, |raw| u32::from_le_bytes(*raw) as usize).max(FIXED)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(Self::space(self.groups.len()));
        out.extend_from_slice(MAGIC);
        // The length is before all parts that vary, and the checksum is last.
        let length = (FIXED + self.groups.len() * GROUP) as u32;
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&self.store_id);
        for n in [self.id, self.salt, self.first_batch] {
            out.extend_from_slice(&n.to_le_bytes());
        }
        out.extend_from_slice(&(self.groups.len() as u32).to_le_bytes());
        for (group, state) in &self.groups {
            out.extend_from_slice(&group.to_le_bytes());
            let flag = |there: bool, bit: u8| if there { bit } else { 0 };
            out.push(
                flag(state.vote.is_some(), 1)
                    | flag(state.purged.is_some(), 2)
                    | flag(state.last.is_some(), 4)
                    | flag(state.committed.is_some(), 8),
            );
            let vote = state.vote.unwrap_or(VoteRecord { term: 0, node: 0, committed: false });
            out.extend_from_slice(&vote.term.to_le_bytes());
            out.extend_from_slice(&vote.node.to_le_bytes());
            out.push(u8::from(vote.committed));
            for point in [state.purged, state.last, state.committed] {
                let (term, index) = point.unwrap_or_default();
                out.extend_from_slice(&term.to_le_bytes());
                out.extend_from_slice(&index.to_le_bytes());
            }
        }
        let crc = crc32c::crc32c(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        assert_eq!(out.len(), length as usize, "a header has the length that it states");
        out
    }

    /// Reads a header. Returns it with the position of the first batch.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(bytes: &[u8]) -> Result<(Self, usize), &'static str> {
        const SHORT: &str = "the segment's header is cut short";
        if bytes.get(..8) != Some(MAGIC) {
            return Err("it is not a segment, or has a format that this build does not know");
        }
        let u32_at = |at: usize| -> Result<u32, &'static str> {
            let raw = bytes.get(at..at + 4).ok_or(SHORT)?;
            Ok(u32::from_le_bytes(raw.try_into().expect("4 bytes")))
        };
        let u64_at = |at: usize| -> Result<u64, &'static str> {
            let raw = bytes.get(at..at + 8).ok_or(SHORT)?;
            Ok(u64::from_le_bytes(raw.try_into().expect("8 bytes")))
        };
        let length = u32_at(8)? as usize;
        let body = length.checked_sub(4).and_then(|end| bytes.get(..end)).ok_or(SHORT)?;
        if crc32c::crc32c(body) != u32_at(length - 4)? {
            return Err("the segment's header does not have its checksum");
        }
        let count = u32_at(52)? as usize;
        if length != FIXED + count * GROUP {
            return Err("the segment's header has a wrong length");
        }
        let mut groups = BTreeMap::new();
        for n in 0..count {
            let at = FIXED - 4 + n * GROUP;
            let flags = bytes[at + 4];
            let point = |at: usize, bit: u8| -> Result<Option<Point>, &'static str> {
                let point = (u64_at(at)?, u64_at(at + 8)?);
                Ok((flags & bit != 0).then_some(point))
            };
            let vote = VoteRecord {
                term: u64_at(at + 5)?,
                node: u64_at(at + 13)?,
                committed: bytes[at + 21] != 0,
            };
            let state = GroupLogState {
                vote: (flags & 1 != 0).then_some(vote),
                purged: point(at + 22, 2)?,
                last: point(at + 38, 4)?,
                committed: point(at + 54, 8)?,
            };
            groups.insert(u32_at(at)?, state);
        }
        let header = Self {
            store_id: bytes[12..28].try_into().expect("16 bytes"),
            id: u64_at(28)?,
            salt: u64_at(36)?,
            first_batch: u64_at(44)?,
            groups,
        };
        Ok((header, blocks(length)))
    }
}

/// A segment in use.
pub struct Segment {
    pub id: u64,
    pub path: PathBuf,
    /// See [`Header::salt`].
    pub salt: u64,
    /// Position of its first byte in the node's log as a whole, to compute distances.
    pub start: u64,
    /// Reads entries that are not cached. Uses the page cache.
    reader: Mutex<Arc<File>>,
    /// The size of its file, which never changes.
    length: u64,
    /// The log does not need it any more, so its file may be gone.
    pub is_freed: AtomicBool,
    /// The highest index of each group with entries in it.
    highest: Mutex<BTreeMap<u32, u64>>,
    /// Whether batches are still written to it.
    pub is_current: AtomicBool,
    /// The position after its last durable batch, or after its header.
    pub written: AtomicU64,
    /// Some of what was written can't be read back.
    pub damaged: AtomicBool,
    /// Reads apply these. The file stays as it is, because a torn write could damage it further.
    corrections: Mutex<Vec<Correction>>,
}

impl LogSegment for Segment {
    fn name(&self) -> u64 {
        self.salt
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn is_sealed(&self) -> bool {
        !self.is_current.load(Ordering::Relaxed)
    }
}

impl Segment {
    /// Opens a segment for reading. `bytes` is the size of segments.
    ///
    /// # Errors
    /// A file system error.
    pub fn open(id: u64, path: PathBuf, salt: u64, bytes: u64) -> io::Result<Self> {
        let reader = File::open(&path)?;
        let (highest, is_current) = Default::default();
        Ok(Self {
            id,
            path,
            salt,
            start: id * bytes,
            length: reader.metadata()?.len(),
            reader: Mutex::new(Arc::new(reader)),
            is_freed: AtomicBool::new(false),
            highest,
            is_current,
            written: AtomicU64::new(0),
            damaged: AtomicBool::new(false),
            corrections: Mutex::default(),
        })
    }

    fn reader(&self) -> Arc<File> {
        self.reader.lock().clone()
    }

    /// Whether the log needs it, but its path does not lead to its file.
    pub(super) fn is_lost(&self) -> io::Result<bool> {
        Ok(!open_files::is_at(&self.reader(), &self.path)?
            && !self.is_freed.load(Ordering::Acquire))
    }

    /// Marks it as damaged if its file was cut short.
    pub(super) fn check_length(&self) -> io::Result<()> {
        if self.reader().metadata()?.len() < self.length {
            self.note_failure(&io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Makes its path lead to its content again.
    pub(super) fn put_back(&self) -> io::Result<()> {
        assert!(self.is_sealed(), "a segment is copied only after its last write");
        let file =
            open_files::put_back(&self.reader(), &self.path, &self.path.with_file_name(TEMPORARY))?;
        *self.reader.lock() = Arc::new(file);
        Ok(())
    }

    /// Drops it from the page cache, so that the next read comes from the disk.
    ///
    /// # Errors
    /// A file system error.
    pub fn evict(&self) -> io::Result<()> {
        Ok(fadvise(self.reader(), 0, None, Advice::DontNeed)?)
    }

    /// Reads `length` bytes at `at`.
    ///
    /// # Errors
    /// A file system error.
    pub fn read(&self, at: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.reader().read_exact_at(&mut bytes, at)?;
        for correction in self.corrections.lock().iter() {
            if let Some(byte) =
                correction.at.checked_sub(at as usize).and_then(|at| bytes.get_mut(at))
            {
                *byte = correction.byte;
            }
        }
        Ok(bytes)
    }

    /// Corrects a byte in `content`, which is the whole segment, and in all later reads.
    pub(super) fn correct(&self, content: &mut [u8], correction: Correction) {
        tracing::error!(segment = %self.path.display(), at = correction.at, "corrected a wrong byte");
        content[correction.at] = correction.byte;
        self.corrections.lock().push(correction);
        self.damaged.store(true, Ordering::Release);
    }

    /// Whether its file can become a new segment of `bytes`. Not so if the setting was changed, or if a state or a
    /// snapshot has a hard link to it, or if it is damaged. A snapshot whose link was deleted still pins it.
    ///
    /// # Errors
    /// A file system error.
    pub fn is_reusable(&self, bytes: u64) -> io::Result<bool> {
        let file = self.reader().metadata()?;
        Ok(file.len() == bytes
            && file.nlink() == 1
            && !self.is_damaged()
            && !open_files::is_pinned(&self.reader())?)
    }

    /// The highest index of each group with entries in it.
    pub fn highest(&self) -> MutexGuard<'_, BTreeMap<u32, u64>> {
        self.highest.lock()
    }

    /// Notes that an entry is in it.
    pub fn add_entry(&self, group: u32, index: u64) {
        let mut highest = self.highest();
        let top = highest.entry(group).or_insert(index);
        *top = index.max(*top);
    }
}

/// Path of the segment with this id.
#[must_use]
pub fn path_of(dir: &Path, id: u64) -> PathBuf {
    dir.join(format!("{id:016x}{SUFFIX}"))
}

/// Path of the spare with this number.
#[must_use]
pub fn spare_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}{SPARE_SUFFIX}"))
}

/// The segments, by id, and the spares in a directory. Any other file there is an error, since it
/// may be a segment with a wrong name.
///
/// # Errors
/// A file system error, or an unknown file.
pub fn list(dir: &Path) -> io::Result<(BTreeMap<u64, PathBuf>, Vec<PathBuf>)> {
    let (mut segments, mut spares) = (BTreeMap::new(), Vec::new());
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // The log may be on its own volume.
        if is_lost_and_found(&entry)? {
            continue;
        }
        let path = entry.path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        let id = name.strip_suffix(SUFFIX).and_then(|id| u64::from_str_radix(id, 16).ok());
        // Another spelling of the same id would hide a segment.
        if let Some(id) = id.filter(|id| path_of(dir, *id) == path) {
            segments.insert(id, path);
        } else if name.ends_with(SPARE_SUFFIX) {
            spares.push(path);
        } else if name != TEMPORARY {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{} does not belong to the Raft log; move it elsewhere", path.display()),
            ));
        }
    }
    Ok((segments, spares))
}

/// Whether there is a segment in a directory.
///
/// # Errors
/// A file system error.
pub fn any(dir: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(dir)? {
        if entry?.file_name().to_str().is_some_and(|name| name.ends_with(SUFFIX)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Turns a segment that is not needed any more into a spare. The caller makes the new name durable
/// before the file is used again. Otherwise a crash could leave new data under the old name.
///
/// # Errors
/// A file system error.
pub fn retire(dir: &Path, old: &Path, number: u64) -> io::Result<PathBuf> {
    let spare = spare_path(dir, number);
    fs::rename(old, &spare)?;
    Ok(spare)
}

/// Turns a spare into the next segment. First the header becomes durable, then the name.
///
/// # Errors
/// A disk error, which fails the log permanently.
pub fn begin(
    dir: &Path,
    spare: &Path,
    bytes: u64,
    header: &Header,
    method: Method,
    disk: &dyn Disk,
) -> io::Result<(File, Segment)> {
    let file = method.open(spare)?;
    let space = Header::space(header.groups.len());
    let mut buffer = AlignedBuffer::new(space);
    let block = buffer.take(space);
    block.fill(0);
    let encoded = header.encode();
    block[..encoded.len()].copy_from_slice(&encoded);
    disk.write(&file, 0, block)?;
    disk.sync(&file)?;
    let path = path_of(dir, header.id);
    fs::rename(spare, &path)?;
    disk.sync_dir(dir)?;
    let segment = Segment::open(header.id, path, header.salt, bytes)?;
    segment.is_current.store(true, Ordering::Relaxed);
    segment.written.store(space as u64, Ordering::Release);
    Ok((file, segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_come_back_and_damage_is_seen() {
        let state = GroupLogState {
            vote: Some(VoteRecord { term: 3, node: 2, committed: true }),
            purged: Some((1, 10)),
            last: Some((3, 17)),
            committed: None,
        };
        let groups = BTreeMap::from([(0, state), (7, GroupLogState::default())]);
        let header = Header { store_id: [9; 16], id: 4, salt: 5, first_batch: 6, groups };
        let bytes = header.encode();
        let mut padded = bytes.clone();
        padded.resize(Header::space(2), 0);
        assert_eq!(Header::parse(&padded), Ok((header, Header::space(2))));
        for at in 0..bytes.len() {
            let mut bad = padded.clone();
            bad[at] ^= 4;
            assert!(Header::parse(&bad).is_err(), "byte {at}");
            assert!(Header::parse(&bytes[..at]).is_err());
        }
    }
}
