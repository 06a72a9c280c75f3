//! The second copy of a small file without which a node would have to be rebuilt.
//!
//! The original keeps the form that every release reads. The copy is written after it, and begins
//! with a checksum. Releases before 0.10.0 update only the original, so a copy may be outdated, and
//! its reader has to allow for that.

use std::path::Path;

use crate::durable;

fn header(content: &[u8]) -> String {
    format!("{:08x}\n", crc32c::crc32c(content))
}

/// The content of the copy at `path`; `None` if there is no intact one.
pub fn read(path: &Path) -> Option<Vec<u8>> {
    let read = durable::read(path).inspect_err(|error| {
        tracing::warn!(path = %path.display(), %error, "a second copy can't be read");
    });
    let bytes = read.ok()??;
    let parts = bytes.split_at_checked(header(&[]).len());
    let intact = parts.filter(|(found, content)| *found == header(content).as_bytes());
    if intact.is_none() {
        tracing::warn!(path = %path.display(), "a second copy is damaged");
    }
    intact.map(|(_, content)| content.to_vec())
}

/// Replaces the copy at `path`. A failure only leaves it outdated, which must not stop a node whose
/// disk is full.
pub fn write(path: &Path, content: &[u8]) {
    let bytes = [header(content).as_bytes(), content].concat();
    if let Err(error) = durable::replace(path, &bytes) {
        tracing::warn!(path = %path.display(), %error, "a second copy can't be written");
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_damaged_copy_is_never_used() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("copy");
        write(&path, b"content");
        assert_eq!(read(&path).unwrap(), b"content");
        let intact = fs::read(&path).unwrap();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped[..], &intact[..at]] {
                fs::write(&path, damaged).unwrap();
                assert_eq!(read(&path), None, "byte {at}");
            }
        }
    }
}
