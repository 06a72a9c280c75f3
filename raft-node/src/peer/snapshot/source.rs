//! The files of an outgoing snapshot. All functions block.
//!
//! A segment also holds the entries of other groups and batches that were trimmed, and the Raft log may still be writing
//! to it. Only what the snapshot needs is read; the receiver's copy has holes elsewhere.

use std::{collections::VecDeque, fs::File, io, ops::Range, os::unix::fs::FileExt};

use bytes::Bytes;
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::store::{Store, StoreOptions, segment_named};

use super::files::with_zeros;
use crate::raft::snapshot_data::SnapshotDir;

/// The most bytes in memory while the part that the receiver has is compared.
const COMPARED_BYTES: usize = 1 << 20;

pub(super) struct Source {
    /// Open if the snapshot has segments. Closed before the directory is released.
    store: Option<Store>,
    dir: SnapshotDir,
    /// As announced to the receiver.
    pub files: Vec<pb::SnapshotFile>,
}

impl Source {
    pub fn open(dir: SnapshotDir) -> io::Result<Self> {
        let has_segments = dir.files.iter().any(|file| segment_named(&file.name).is_some());
        let open = || Store::open_read_only(dir.path(), &StoreOptions::default());
        let store = has_segments.then(open).transpose().map_err(io::Error::other)?;
        let live =
            store.as_ref().map(Store::segment_bytes).transpose().map_err(io::Error::other)?;
        let live = live.unwrap_or_default();
        let files = dir.files.iter().map(|file| pb::SnapshotFile {
            name: file.name.clone(),
            size: file.size,
            sparse_bytes: segment_named(&file.name).map(|name| *live.get(&name).unwrap_or(&0)),
        });
        Ok(Self { files: files.collect(), dir, store })
    }

    /// Starts after the part that the receiver has, if it is identical here; otherwise at the beginning.
    pub fn reader(&self, number: usize, have: &pb::FileProgress) -> io::Result<FileReader> {
        let pb::SnapshotFile { name, size, .. } = &self.files[number];
        let mut extents = VecDeque::new();
        match self.store.as_ref().zip(segment_named(name)) {
            // A chunk at 0 restarts a file, and the last byte gives it its length.
            Some((store, segment)) => {
                extents.push_back(0..1);
                extents.extend(store.extents(segment).map_err(io::Error::other)?);
                extents.push_back(size.saturating_sub(1)..*size);
            }
            None => extents.push_back(0..*size),
        }
        let file = File::open(self.dir.path().join(name))?;
        let mut reader = FileReader { file, extents: extents.clone(), position: 0, crc: 0 };
        while reader.read(COMPARED_BYTES, have.have_bytes)?.is_some() {}
        if (reader.position, reader.crc) != (have.have_bytes, have.crc32c) {
            (reader.extents, reader.position, reader.crc) = (extents, 0, 0);
        }
        Ok(reader)
    }
}

/// Reads the needed parts of a file from front to back.
pub(super) struct FileReader {
    file: File,
    /// Ascending. They may overlap.
    extents: VecDeque<Range<u64>>,
    position: u64,
    /// Of the receiver's copy up to `position`.
    pub crc: u32,
}

impl FileReader {
    /// The next piece before `end` with its offset: at most `most` bytes.
    pub fn read(&mut self, most: usize, end: u64) -> io::Result<Option<(u64, Bytes)>> {
        while self.extents.front().is_some_and(|extent| extent.end <= self.position) {
            self.extents.pop_front();
        }
        let Some(extent) = self.extents.front() else { return Ok(None) };
        let from = extent.start.max(self.position);
        let length = extent.end.min(end).saturating_sub(from).min(most as u64);
        if length == 0 {
            return Ok(None);
        }
        let mut data = vec![0; length as usize];
        self.file.read_exact_at(&mut data, from)?;
        self.crc = crc32c::crc32c_append(with_zeros(self.crc, from - self.position), &data);
        self.position = from + length;
        Ok(Some((from, data.into())))
    }
}
