//! Numbers the starts of a node, which distinguishes a disk from its copies.
//!
//! A copy of a data directory has the identity of its original, but lacks what the original has
//! voted and acknowledged since. So each start first writes a number, one higher than the last, and
//! a random nonce. Peers record the newest start of each node (`crate::peer::known_starts`) and
//! refuse any other.
//!
//! A running node raises its number from time to time and keeps its nonce ([`renew`]). So a backup
//! that was made while the node ran is recognised too when it is restored.

use std::{fs, io, path::Path};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{identity::IdentityError, second_copy};
use crate::durable;

/// File name inside the data directory.
pub const FILE: &str = "start.json";

/// The name of its second copy.
pub const COPY: &str = "start.json.copy";

/// Name of the file that prevents a start, and contains the reason.
const BARRED: &str = "COPIED";

const FORMAT: u32 = 1;

/// One start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// Rises with each start, and from time to time while the node runs.
    pub number: u64,
    /// Random. Starts with the same number and different nonces come from copies of a disk.
    pub nonce: Uuid,
}

impl Start {
    /// Identifies the start in frames. Never 0, which is sent by builds that do not number their
    /// starts.
    #[must_use]
    pub fn tag(&self) -> u64 {
        self.nonce.as_u64_pair().0.max(1)
    }
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    #[serde(flatten)]
    start: Start,
}

/// Begins a start of the node in this data directory; durable on return.
///
/// # Errors
/// [`IdentityError::Barred`] if the disk is a copy; others if the number can't be read or written.
pub fn begin(dir: &Path) -> Result<Start, IdentityError> {
    let barred = dir.join(BARRED);
    match fs::read_to_string(&barred) {
        Ok(why) => return Err(IdentityError::Barred { path: barred, why: why.trim().to_owned() }),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(source) => return Err(IdentityError::Io { path: barred, source }),
    }
    let start = Start { number: last_number(dir)? + 1, nonce: Uuid::new_v4() };
    write(dir, start).map_err(|source| IdentityError::Io { path: dir.join(FILE), source })?;
    Ok(start)
}

/// Too low a number only makes the peers refuse this node, while too high a one would get an old backup
/// accepted. So nothing is added to the second copy's number, and that copy never overrules a readable
/// file: it may be left from before a backup was put back.
fn last_number(dir: &Path) -> Result<u64, IdentityError> {
    let path = dir.join(FILE);
    let without_copy = match durable::read(&path) {
        Ok(Some(bytes)) => match read(&bytes) {
            Ok(last) => return Ok(last.number),
            Err(why) => Err(IdentityError::Damaged { path, why }),
        },
        // The first start, or the first of a build that numbers them.
        Ok(None) => Ok(0),
        Err(source) => Err(IdentityError::Io { path, source }),
    };
    let copy = second_copy::read(&dir.join(COPY)).and_then(|bytes| read(&bytes).ok());
    let Some(last) = copy else { return without_copy };
    tracing::warn!(
        "{FILE} is damaged or missing, and is restored from {COPY}; check the disk. If that copy \
         is outdated, the other nodes refuse this one as an old backup"
    );
    Ok(last.number)
}

/// Raises the number of the running start; durable on return.
///
/// # Errors
/// The file system's; the old number stays valid.
pub fn renew(dir: &Path, start: Start) -> io::Result<Start> {
    let next = Start { number: start.number + 1, ..start };
    write(dir, next).map(|()| next)
}

/// Prevents further starts from this disk, which is a copy. The next one could have a higher number
/// than the original, and would be accepted.
pub fn bar(dir: &Path, why: &str) -> io::Result<()> {
    durable::write(&dir.join(BARRED), format!("{why}\n").as_bytes())
}

fn read(bytes: &[u8]) -> Result<Start, String> {
    let stored: Stored = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    if stored.format != FORMAT {
        return Err(format!("format {} is not {FORMAT}", stored.format));
    }
    Ok(stored.start)
}

fn write(dir: &Path, start: Start) -> io::Result<()> {
    let mut text = serde_json::to_vec(&Stored { format: FORMAT, start })?;
    text.push(b'\n');
    let path = dir.join(FILE);
    match durable::replace(&path, &text) {
        // A node must start on a full disk, so that space can be freed. The old file has a block,
        // and the content is smaller than a sector, which a disk writes atomically.
        Err(e)
            if matches!(e.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
                && path.try_exists()? =>
        {
            durable::overwrite(&path, &text)?;
        }
        written => written?,
    }
    second_copy::write(&dir.join(COPY), &text);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_start_has_a_higher_number_and_another_nonce() {
        let dir = tempfile::tempdir().unwrap();
        let [one, two, three] = [0; 3].map(|_| begin(dir.path()).unwrap());
        assert_eq!([one.number, two.number, three.number], [1, 2, 3]);
        assert!(one.nonce != two.nonce && two.nonce != three.nonce);
        assert_ne!(one.tag(), two.tag());
    }

    #[test]
    fn two_copies_start_with_one_number_and_two_nonces() {
        let (original, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        begin(original.path()).unwrap();
        fs::copy(original.path().join(FILE), copy.path().join(FILE)).unwrap();
        let [a, b] = [&original, &copy].map(|dir| begin(dir.path()).unwrap());
        assert_eq!(a.number, b.number);
        assert_ne!(a.nonce, b.nonce);
    }

    #[test]
    fn a_backup_of_a_running_node_has_an_old_number() {
        let dir = tempfile::tempdir().unwrap();
        let start = begin(dir.path()).unwrap();
        let backup = fs::read(dir.path().join(FILE)).unwrap();
        let renewed = renew(dir.path(), start).unwrap();
        assert_eq!((renewed.number, renewed.nonce), (start.number + 1, start.nonce));
        fs::write(dir.path().join(FILE), backup).unwrap();
        let restored = begin(dir.path()).unwrap();
        assert_eq!(restored.number, renewed.number, "no higher than the one that peers know");
        assert_ne!(restored.nonce, renewed.nonce);
    }

    #[test]
    fn a_barred_disk_says_why_it_does_not_start() {
        let dir = tempfile::tempdir().unwrap();
        let first = begin(dir.path()).unwrap();
        bar(dir.path(), "it is a copy").unwrap();
        let error = begin(dir.path()).expect_err("it is barred").to_string();
        assert!(error.contains("COPIED") && error.contains("it is a copy"), "{error}");
        fs::remove_file(dir.path().join(BARRED)).unwrap();
        assert_eq!(begin(dir.path()).unwrap().number, first.number + 1, "no number was used up");
    }

    #[test]
    fn the_second_copy_continues_with_exactly_the_next_number() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        renew(dir.path(), begin(dir.path()).unwrap()).unwrap();
        fs::write(&path, "damaged").unwrap();
        assert_eq!(begin(dir.path()).unwrap().number, 3);
        fs::remove_file(&path).unwrap();
        assert_eq!(begin(dir.path()).unwrap().number, 4);
        assert_eq!(read(&fs::read(&path).unwrap()).unwrap().number, 4);
    }

    #[test]
    fn starts_of_a_release_without_the_second_copy_count() {
        let dir = tempfile::tempdir().unwrap();
        begin(dir.path()).unwrap();
        let outdated = fs::read(dir.path().join(COPY)).unwrap();
        begin(dir.path()).unwrap();
        fs::write(dir.path().join(COPY), outdated).unwrap();
        assert_eq!(begin(dir.path()).unwrap().number, 3);
    }

    #[test]
    fn a_damaged_number_is_no_first_start() {
        let dir = tempfile::tempdir().unwrap();
        for text in [
            "",
            "{}",
            "{\"format\":2,\"number\":1,\"nonce\":\"00000000-0000-0000-0000-000000000000\"}",
        ] {
            fs::write(dir.path().join(FILE), text).unwrap();
            assert!(matches!(begin(dir.path()), Err(IdentityError::Damaged { .. })), "{text:?}");
        }
    }
}
