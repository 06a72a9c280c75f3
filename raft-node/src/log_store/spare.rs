//! A file that waits to become a segment.
//!
//! Its blocks are allocated, so no write extends it or finds the disk full. But the first write to a block also
//! changes the file's metadata. That slows a small write by half, and a large one by less than writing zeros
//! beforehand would. So spares get zeros only before the load begins, and then as fast as the log gets small
//! writes.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::PathBuf,
};

use super::{
    buffer::AlignedBuffer,
    durability::Method,
    frame::{BLOCK, blocks},
};
use crate::disk::volume;

/// Maximum zeros in one write. The log's next write may have to queue after it.
const CHUNK_BYTES: u64 = 1 << 20;

const _: () = assert!(CHUNK_BYTES.is_multiple_of(BLOCK as u64), "direct writes are whole blocks");

/// Zeros pay off for writes below this mean size.
const SMALL_WRITE_BYTES: u64 = 16 << 10;

pub(super) struct Spare {
    pub path: PathBuf,
    /// Size of the file.
    bytes: u64,
    /// All blocks before this position have been written.
    pub written: u64,
}

impl Spare {
    /// Creates the file, or leaves none. It gets zeros while `is_idle` holds. The caller makes its name durable.
    pub fn create(
        path: PathBuf,
        bytes: u64,
        method: Method,
        is_idle: impl Fn() -> bool,
    ) -> io::Result<Self> {
        let mut spare = Self { path, bytes, written: 0 };
        let made = File::create(&spare.path).and_then(|file| {
            match volume::allocate(&file, bytes) {
                Err(e)
                    if matches!(
                        e.raw_os_error(),
                        Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL)
                    ) =>
                {
                    spare.zero(bytes, method)?
                }
                allocated => allocated?,
            }
            while spare.written < bytes && is_idle() {
                spare.zero(4 * CHUNK_BYTES, method)?;
            }
            file.sync_all()
        });
        if made.is_err() {
            // The first error is the one to report. The next start removes a leftover.
            let _ = fs::remove_file(&spare.path);
        }
        made.map(|()| spare)
    }

    /// A file of this size that exists already.
    pub fn existing(path: PathBuf, bytes: u64) -> Self {
        // A wrong guess only costs time. A file that can't be opened is reported when it is needed.
        let hole = File::open(&path).and_then(|file| volume::first_hole(&file)).unwrap_or(bytes);
        Self { path, bytes, written: bytes.min(hole - hole % BLOCK as u64) }
    }

    /// Writes up to `most` more zeros. They are durable on return.
    pub fn zero(&mut self, most: u64, method: Method) -> io::Result<()> {
        let end = self.bytes.min(self.written + most);
        if self.written == end {
            return Ok(());
        }
        assert!(self.written.is_multiple_of(BLOCK as u64), "zeros begin at a block boundary");
        let file = method.open_for_zeros(&self.path)?;
        let chunk = most.min(CHUNK_BYTES);
        let mut zeros = AlignedBuffer::new(chunk as usize);
        let zeros = zeros.take(chunk as usize);
        zeros.fill(0);
        while self.written < end {
            let count = chunk.min(end - self.written);
            file.write_all_at(&zeros[..count as usize], self.written)?;
            self.written += count;
        }
        file.sync_data()
    }
}

/// Decides from the log's writes when the next spare gets more zeros.
pub(super) struct ZeroPace {
    step_bytes: u64,
    /// Since the last decision.
    writes: u64,
    bytes: u64,
}

impl ZeroPace {
    pub fn new(segment_bytes: u64) -> Self {
        let step_bytes = CHUNK_BYTES.min(blocks(segment_bytes as usize / 8) as u64);
        Self { step_bytes, writes: 0, bytes: 0 }
    }

    /// Counts a write, and returns how many zeros are due.
    pub fn wrote(&mut self, bytes: u64) -> Option<u64> {
        self.writes += 1;
        self.bytes += bytes;
        // Faster than the log, so that the spare is complete when it is needed.
        if self.bytes < self.step_bytes / 4 * 3 {
            return None;
        }
        let mean = std::mem::take(&mut self.bytes) / std::mem::take(&mut self.writes);
        (mean < SMALL_WRITE_BYTES).then_some(self.step_bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::{
        super::durability::{self, Durability},
        *,
    };

    #[test]
    fn a_spare_is_allocated_and_keeps_its_size_when_it_gets_zeros() {
        let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../target/tmp");
        fs::create_dir_all(&dir).unwrap();
        let dir = tempfile::TempDir::new_in(dir).unwrap();
        // More than two chunks, and not whole ones.
        let bytes = (5 << 19) + 4096;
        let mut methods = vec![Method::Fdatasync];
        // If this file system supports it.
        methods.extend(durability::probe(dir.path(), Durability::Direct).ok());
        for method in methods {
            let path = dir.path().join(method.name());
            // The leftover of a failed attempt.
            fs::write(&path, vec![1; 1 << 22]).unwrap();
            let mut spare = Spare::create(path.clone(), bytes, method, || false).unwrap();
            let metadata = fs::metadata(&path).unwrap();
            assert_eq!(metadata.len(), bytes, "{method:?}");
            assert!(metadata.blocks() * 512 >= bytes, "{method:?}: all of it is allocated");
            for most in [4096, bytes, bytes] {
                spare.zero(most, method).unwrap();
            }
            assert_eq!(spare.written, bytes, "{method:?}");
            assert!(fs::read(&path).unwrap() == vec![0; bytes as usize], "{method:?}");
        }
    }

    #[test]
    fn only_small_writes_have_the_next_spare_filled() {
        let segment = 64 << 20;
        let zeros = |write: u64| {
            let mut pace = ZeroPace::new(segment);
            (0..segment / write).filter_map(|_| pace.wrote(write)).sum::<u64>()
        };
        assert!(zeros(4096) >= segment && zeros(SMALL_WRITE_BYTES - 4096) >= segment);
        assert_eq!((zeros(SMALL_WRITE_BYTES), zeros(8 << 20)), (0, 0));
    }
}
