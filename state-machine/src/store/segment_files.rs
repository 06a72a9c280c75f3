//! Reads batches from the segments in a store's directory.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    num::NonZeroU64,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use rustix::fs::{Advice, fadvise};

use super::{DiskWaits, Pointer, SEGMENT_SUFFIX, error::is_bad_sector};
use crate::view::{FileKind, ViewError};

/// Batches that are at most this far apart are read together, unless the gap is larger than the batch.
const GAP: u64 = 16 << 10;

/// The segments of a store. None is removed while a view that may point into it holds this.
#[derive(Clone, Debug)]
pub struct SegmentFiles {
    pub(crate) dir: PathBuf,
    pub(crate) waits: DiskWaits,
}

/// The file of a segment in `dir`.
pub(crate) fn path_in(dir: &Path, segment: u64) -> PathBuf {
    dir.join(format!("{segment:016x}{SEGMENT_SUFFIX}"))
}

/// The segment with this file name, if it is one.
#[must_use]
pub fn segment_named(file: &str) -> Option<u64> {
    u64::from_str_radix(file.strip_suffix(SEGMENT_SUFFIX)?, 16).ok()
}

impl SegmentFiles {
    /// The bytes at each pointer, with one read for neighbours. The caller verifies their checksums.
    pub(crate) fn read(&self, pointers: &[Pointer]) -> Result<Vec<Bytes>, ViewError> {
        self.waits.run(|| self.read_files(pointers))
    }

    fn read_files(&self, pointers: &[Pointer]) -> Result<Vec<Bytes>, ViewError> {
        let mut batches = Vec::with_capacity(pointers.len());
        for together in pointers.chunk_by(|a, b| a.segment == b.segment) {
            let path = path_in(&self.dir, together[0].segment);
            read_segment(&path, together, &mut batches).map_err(|error| {
                let what = path.display().to_string();
                match error.kind() {
                    io::ErrorKind::NotFound => ViewError::corrupt(what, "the file is missing"),
                    io::ErrorKind::UnexpectedEof => ViewError::corrupt(what, "it is cut short"),
                    _ if is_bad_sector(&error) => ViewError::BadSector {
                        why: format!("{what}: {error}"),
                        file: FileKind::Other,
                    },
                    _ => ViewError::Storage(format!("{what}: {error}")),
                }
            })?;
        }
        Ok(batches)
    }
}

/// Adds the bytes at `pointers`, which all lead into the file at `path`.
fn read_segment(path: &Path, pointers: &[Pointer], batches: &mut Vec<Bytes>) -> io::Result<()> {
    let adjacent = |a: &Pointer, b: &Pointer| {
        let gap = GAP.min(b.length.into());
        (a.end()..=a.end() + gap).contains(&b.at.into())
    };
    let file = File::open(path)?;
    // The batches of one log lie between those of others. The disk can fetch all runs at once.
    for run in pointers.chunk_by(adjacent).skip(1) {
        let from = u64::from(run[0].at);
        let length = NonZeroU64::new(run[run.len() - 1].end() - from);
        // Only the time of the reads below depends on it, and they report their own failures.
        let _advised = length.map(|length| fadvise(&file, from, Some(length), Advice::WillNeed));
    }
    for run in pointers.chunk_by(adjacent) {
        let first = run[0];
        let bytes = read_range(&file, first.at.into(), run[run.len() - 1].end())?;
        batches.extend(run.iter().map(|pointer| {
            let from = (pointer.at - first.at) as usize;
            bytes.slice(from..from + pointer.length as usize)
        }));
    }
    Ok(())
}

/// The kernel reads ahead of a reader that continues where the page cache ends.
fn read_range(mut file: &File, from: u64, to: u64) -> io::Result<Bytes> {
    let mut buffer = Vec::with_capacity((to - from) as usize);
    file.seek(SeekFrom::Start(from))?;
    // Unlike `read_exact`, this needs no buffer that was filled with zeros first.
    if (file.take(to - from).read_to_end(&mut buffer)? as u64) < to - from {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(buffer.into())
}
