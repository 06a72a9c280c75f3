//! Tells a folder whose archive was removed from one whose disk is not mounted. Both are empty.

use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path};

use super::{Store, failure};
use crate::Result;

/// Identifies the place of an archive, without revealing its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    location: u32,
    /// What a folder lies in: its mount point and its parent. 0 for a bucket.
    surroundings: u32,
}

impl Fingerprint {
    /// Whether both are of the same path or URL, though perhaps on different disks.
    #[must_use]
    pub fn has_location_of(self, other: Self) -> bool {
        self.location == other.location
    }
}

impl From<u64> for Fingerprint {
    fn from(bits: u64) -> Self {
        Self { location: (bits >> u32::BITS) as u32, surroundings: bits as u32 }
    }
}

impl From<Fingerprint> for u64 {
    fn from(fingerprint: Fingerprint) -> Self {
        (Self::from(fingerprint.location) << u32::BITS) | Self::from(fingerprint.surroundings)
    }
}

impl Store {
    /// The fingerprint of this place. It stays the same if the archive's folder is deleted or
    /// renamed, and if another disk is mounted at or directly above it.
    pub async fn fingerprint(&self) -> Result<Fingerprint> {
        let location = crc32c::crc32c(self.location.as_bytes());
        let Some(folder) = self.folder.clone() else {
            return Ok(Fingerprint { location, surroundings: 0 });
        };
        let found = crate::task::blocking(move || surroundings(&folder)).await;
        let surroundings = found.map_err(|error| failure::classify(&self.location, &error))?;
        Ok(Fingerprint { location, surroundings })
    }
}

/// Device numbers change between boots, so the file system is described by its mount point.
fn surroundings(folder: &Path) -> io::Result<u32> {
    let mut existing = Vec::new();
    for path in folder.ancestors() {
        match fs::metadata(path) {
            Ok(metadata) => existing.push((path, metadata)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    let device = existing.first().map(|(_, nearest)| nearest.dev());
    let on_device = existing.iter().take_while(|(_, metadata)| Some(metadata.dev()) == device);
    existing.truncate(on_device.count());
    let (mount_point, _) = existing.pop().ok_or(io::ErrorKind::NotFound)?;
    // The parent reveals a missing bind mount within one file system.
    let parent = existing.iter().find(|(path, _)| Some(*path) == folder.parent());
    let inode = parent.map_or(0, |(_, metadata)| metadata.ino());
    Ok(crc32c::crc32c(format!("{} {inode}", mount_point.display()).as_bytes()))
}
