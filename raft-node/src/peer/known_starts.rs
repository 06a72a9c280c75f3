//! The newest known start of each node, with its addresses. Durable: otherwise a restarted peer
//! would accept a copy of a disk next to its original.
//!
//! Nodes report their starts in Hellos. A start is new if its number is higher than that of the
//! newest one. A number that is no higher, with another nonce, comes from a copy of the disk or
//! from an old backup of it.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use crate::{
    durable,
    member::{NodeAddress, NodeId},
    membership::start::Start,
};

/// File name inside the data directory.
pub const FILE: &str = "peer-starts.json";

const FORMAT: u32 = 1;

/// A start of a node, as reported in a Hello.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownStart {
    /// Its number and nonce.
    pub start: Start,
    /// The addresses of the node.
    pub address: NodeAddress,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    nodes: BTreeMap<NodeId, KnownStart>,
}

/// A start compared to the newest known one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAge {
    /// The newest known one.
    Newest,
    /// Newer than that.
    New,
    /// Older: of a copy, or of an old backup.
    Old,
}

/// Compares `start` to the newest known one.
#[must_use]
pub fn age(newest: Option<&Start>, start: &Start) -> StartAge {
    match newest {
        // A node raises its number while it runs, and an earlier Hello may arrive late.
        Some(newest) if newest.nonce == start.nonce && newest.number >= start.number => {
            StartAge::Newest
        }
        Some(newest) if newest.number >= start.number => StartAge::Old,
        _ => StartAge::New,
    }
}

/// Lookups are cheap and never touch the disk.
#[derive(Debug, Default)]
pub struct KnownStarts {
    /// `None`: in memory only (tests).
    path: Option<PathBuf>,
    newest: RwLock<BTreeMap<NodeId, KnownStart>>,
    /// Held by the one writer; lookups continue during its fsync.
    writing: Mutex<()>,
    /// The last write has failed: the file is outdated.
    unwritten: AtomicBool,
}

impl KnownStarts {
    /// Reads the file in `data_dir`; without one, no starts are known.
    ///
    /// # Errors
    /// The file system's, or why the file can't be used.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join(FILE);
        let newest = match fs::read(&path) {
            Ok(bytes) => {
                let stored: Stored = serde_json::from_slice(&bytes)?;
                if stored.format != FORMAT {
                    let why = format!("format {} is not {FORMAT}", stored.format);
                    return Err(io::Error::new(io::ErrorKind::InvalidData, why));
                }
                stored.nodes
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(e) => return Err(e),
        };
        Ok(Self { path: Some(path), newest: RwLock::new(newest), ..Self::default() })
    }

    /// The newest start of `node`.
    #[must_use]
    pub fn newest(&self, node: NodeId) -> Option<KnownStart> {
        self.newest.read().get(&node).cloned()
    }

    /// The tag of its newest start in frames.
    #[must_use]
    pub fn tag(&self, node: NodeId) -> Option<u64> {
        let met = self.newest.read();
        met.get(&node).map(|met| met.start.tag())
    }

    /// The newest start of every known node.
    #[must_use]
    pub fn all(&self) -> BTreeMap<NodeId, KnownStart> {
        self.newest.read().clone()
    }

    /// Whether this is the newest start of `node` and is durable.
    #[must_use]
    pub fn has(&self, node: NodeId, start: &Start) -> bool {
        let known = self.newest.read();
        known.get(&node).is_some_and(|met| met.start == *start)
            && !self.unwritten.load(Ordering::Acquire)
    }

    /// Whether [`Self::record`] would have to wait for another write.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.writing.is_locked()
    }

    /// Records a start unless it is old; blocks on an fsync if it is new. A start that can't be
    /// written still counts, and the next Hello writes it: a full disk on this node must not keep
    /// other nodes out.
    pub fn record(&self, node: NodeId, new: KnownStart) -> StartAge {
        let _one = self.writing.lock();
        let unwritten = self.unwritten.load(Ordering::Acquire);
        let mut next = self.all();
        let age = age(next.get(&node).map(|met| &met.start), &new.start);
        if age == StartAge::Old || (age == StartAge::Newest && !unwritten) {
            return age;
        }
        if age == StartAge::New {
            next.insert(node, new);
        }
        let written = self.path.as_ref().map_or(Ok(()), |path| write(path, &next));
        if let Err(error) = &written
            && !unwritten
        {
            tracing::warn!(
                peer = node,
                %error,
                "can't write {FILE}: if this node restarts before that succeeds, it may mistake a \
                 copy of another node's disk for the original"
            );
        }
        self.unwritten.store(written.is_err(), Ordering::Release);
        *self.newest.write() = next;
        age
    }
}

fn write(path: &Path, nodes: &BTreeMap<NodeId, KnownStart>) -> io::Result<()> {
    let json = serde_json::to_vec_pretty(&Stored { format: FORMAT, nodes: nodes.clone() })?;
    durable::replace(path, &json)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn known(number: u64, nonce: u128) -> KnownStart {
        let start = Start { number, nonce: Uuid::from_u128(nonce) };
        KnownStart { start, address: NodeAddress::default() }
    }

    #[test]
    fn a_copy_is_recognised() {
        // The starts that are reported, in order, and how old the last one is.
        type Case<'a> = (&'a str, &'a [(u64, u128)], StartAge);
        let cases: [Case<'_>; 11] = [
            ("the first one", &[(1, 1)], StartAge::New),
            ("the same again", &[(4, 1), (4, 1)], StartAge::Newest),
            ("a restart", &[(4, 1), (5, 2)], StartAge::New),
            ("restarts that nobody heard of", &[(4, 1), (9, 2)], StartAge::New),
            ("the clone after the original", &[(4, 1), (5, 2), (5, 3)], StartAge::Old),
            ("the original after its clone", &[(4, 1), (5, 3), (5, 2)], StartAge::Old),
            ("an old backup", &[(4, 1), (5, 2), (2, 9)], StartAge::Old),
            ("a start that lasts", &[(4, 1), (5, 1)], StartAge::New),
            ("an earlier Hello that arrives late", &[(4, 1), (5, 1), (4, 1)], StartAge::Newest),
            ("a backup of it", &[(4, 1), (5, 1), (5, 2)], StartAge::Old),
            ("the previous start, still running", &[(4, 1), (5, 2), (4, 1)], StartAge::Old),
        ];
        for (name, starts, expected) in cases {
            let starts_of_3 = KnownStarts::default();
            let ages =
                starts.iter().map(|(number, nonce)| starts_of_3.record(3, known(*number, *nonce)));
            assert_eq!(ages.last(), Some(expected), "{name}");
        }
    }

    #[test]
    fn known_starts_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let starts = KnownStarts::open(dir.path()).unwrap();
        assert_eq!(starts.record(3, known(5, 2)), StartAge::New);
        let again = KnownStarts::open(dir.path()).unwrap();
        assert_eq!(again.record(3, known(5, 3)), StartAge::Old);
        assert_eq!(again.newest(3), Some(known(5, 2)));
        assert!(again.has(3, &known(5, 2).start));
    }

    #[test]
    fn a_full_disk_keeps_nobody_out_and_is_made_up_for() {
        let dir = tempfile::tempdir().unwrap();
        let starts = KnownStarts::open(dir.path()).unwrap();
        // Something in the way of the temporary file.
        let in_the_way = dir.path().join("peer-starts.json.new");
        fs::create_dir(&in_the_way).unwrap();
        assert_eq!(starts.record(3, known(5, 2)), StartAge::New);
        assert!(!starts.has(3, &known(5, 2).start), "it is not written yet");
        assert_eq!(starts.record(3, known(5, 3)), StartAge::Old, "it counts all the same");
        fs::remove_dir(&in_the_way).unwrap();
        assert_eq!(starts.record(3, known(5, 2)), StartAge::Newest);
        assert_eq!(KnownStarts::open(dir.path()).unwrap().newest(3), Some(known(5, 2)));
    }
}
