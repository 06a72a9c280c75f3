//! Records which segment has the end of the log, in a file outside the log's directory.
//!
//! Without its newest segments, a log looks like a complete one of an earlier time. A replica that
//! started from it would have forgotten votes and entries that it had confirmed.
//!
//! The file is a lower bound, so a release that doesn't update it can use the log in between.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{OpenError, segment, writer::Writer};
use crate::durable;

pub(super) struct EndMarker {
    path: PathBuf,
    /// The segment that this process has last recorded.
    recorded: Option<u64>,
    has_warned: bool,
}

impl EndMarker {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, recorded: None, has_warned: false }
    }

    fn record(&mut self, segment: u64) -> io::Result<()> {
        if let Err(error) = durable::overwrite(&self.path, encode(segment).as_bytes()) {
            if !self.has_warned {
                let path = self.path.display();
                tracing::warn!(%path, %error, "the Raft log waits until it can record its end");
                self.has_warned = true;
            }
            return Err(error);
        }
        self.recorded = Some(segment);
        self.has_warned = false;
        Ok(())
    }
}

impl Writer {
    /// Returns when the marker names the current segment, which must have a durable batch. Until
    /// then nothing is confirmed. A deleted marker is put back with the node's other small files.
    pub(super) fn record_end(&mut self) -> io::Result<()> {
        let segment = self.current().id;
        if self.end_marker.as_ref().is_none_or(|marker| marker.recorded == Some(segment)) {
            return Ok(());
        }
        self.until_done(|writer| {
            let segment = writer.current().id;
            writer.end_marker.as_mut().expect("checked above").record(segment)
        })
    }
}

/// Checks that the log in `dir` reaches the segment that the file `marker` names.
///
/// # Errors
/// [`OpenError::Corrupt`] if it doesn't, or if the marker is missing; or a file system error.
pub fn check_end(dir: &Path, marker: &Path) -> Result<(), OpenError> {
    let content = durable::read(marker);
    let content = content.map_err(|source| OpenError::Io { path: marker.to_owned(), source })?;
    // Every release creates it before the first batch. Whatever deleted it may have deleted segments too.
    let Some(content) = content else {
        return Err(OpenError::Corrupt {
            path: marker.to_owned(),
            at: 0,
            why: "the file is missing, so nothing shows that the log is complete".to_owned(),
        });
    };
    let Some(recorded) = decode(&content) else { return Ok(()) };
    let listed = segment::list(dir);
    let (segments, _) = listed.map_err(|source| OpenError::Io { path: dir.to_owned(), source })?;
    if segments.range(recorded..).next().is_some() {
        return Ok(());
    }
    Err(OpenError::Corrupt {
        path: segment::path_of(dir, recorded),
        at: 0,
        why: "the file is missing, and it had the end of the log".to_owned(),
    })
}

/// The length is fixed, so that an update needs no free space.
fn encode(segment: u64) -> String {
    format!("{segment:016x} {:08x}\n", crc32c::crc32c(&segment.to_le_bytes()))
}

/// An empty file or a torn write proves nothing.
fn decode(content: &[u8]) -> Option<u64> {
    let text = str::from_utf8(content).ok()?;
    let segment = u64::from_str_radix(text.split_once(' ')?.0, 16).ok()?;
    (encode(segment) == text).then_some(segment)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_or_damaged_marker_names_no_segment() {
        let whole = encode(0x2a).into_bytes();
        assert_eq!(decode(&whole), Some(0x2a));
        for bit in 0..8 * whole.len() {
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&damaged), None);
            assert_eq!(decode(&whole[..bit / 8]), None);
        }
    }
}
