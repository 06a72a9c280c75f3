//! The durable list of known nodes: the disk uuid of each replica id, pinned at the first Hello,
//! and, in [`super::known_starts`], its newest start.
//!
//! Nothing is ever removed: the entry of a lost disk keeps its node id from being reused.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{identity::Mismatch, known_starts::KnownStarts};
use crate::{durable, member::NodeId};

/// File name inside the data directory.
pub const FILE: &str = "peers.json";

/// Maximum number of ids in a book, so that callers with made-up ids can't grow it without limit. A
/// cluster uses a handful, and one more for each disk that it has lost.
pub const MAX_NODES: usize = 1024;

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    peers: BTreeMap<NodeId, Uuid>,
}

/// The book can't be read or written, or contradicts what a node says.
#[derive(Debug, thiserror::Error)]
pub enum BookError {
    /// Reading or writing the file.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// The file exists, but this version can't read it.
    #[error(
        "{path} can't be used ({why}). It lists the disks of the other nodes. Restore it, or copy \
         all data from them with `quorate-node rebuild`"
    )]
    Damaged {
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The same for the file of starts, which the other nodes can provide again.
    #[error(
        "{path} can't be used ({why}). It lists the newest start of the other nodes, which \
         distinguishes a disk from its copies. Delete it while the others run, then start this \
         node: it asks them again"
    )]
    DamagedStarts {
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The node is not the known one.
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
}

/// Lookups are cheap and never touch the disk.
#[derive(Debug)]
pub struct PeerBook {
    /// `None`: in memory only (tests).
    path: Option<PathBuf>,
    /// The content of the file. Only grows.
    pinned: RwLock<BTreeMap<NodeId, [u8; 16]>>,
    /// Held by the one writer; lookups continue during its fsync.
    writing: Mutex<()>,
    starts: KnownStarts,
}

impl PeerBook {
    /// Opens the book in `data_dir`; a missing file is an empty book.
    pub fn open(data_dir: &Path) -> Result<Self, BookError> {
        let path = data_dir.join(FILE);
        let pinned = match fs::read(&path) {
            Ok(bytes) => {
                read(&bytes).map_err(|why| BookError::Damaged { path: path.clone(), why })?
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(source) => return Err(BookError::Io { path, source }),
        };
        let starts = KnownStarts::open(data_dir).map_err(|source| {
            let path = data_dir.join(super::known_starts::FILE);
            match source.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    BookError::DamagedStarts { path, why: source.to_string() }
                }
                _ => BookError::Io { path, source },
            }
        })?;
        Ok(Self { path: Some(path), pinned: RwLock::new(pinned), writing: Mutex::new(()), starts })
    }

    /// A book without a file.
    #[cfg(test)]
    pub(super) fn in_memory() -> Self {
        let (pinned, starts) = (RwLock::default(), KnownStarts::default());
        Self { path: None, pinned, writing: Mutex::new(()), starts }
    }

    /// The newest start of each node.
    #[must_use]
    pub fn starts(&self) -> &KnownStarts {
        &self.starts
    }

    /// The disk that is pinned for `node`.
    #[must_use]
    pub fn known(&self, node: NodeId) -> Option<[u8; 16]> {
        self.pinned.read().get(&node).copied()
    }

    /// Records permanently that `node` has disk `uuid`; durable on return. Blocks on an fsync
    /// unless that is known. `me` is this node, for the message of a refusal.
    ///
    /// # Errors
    /// [`BookError::Mismatch`] if another disk is pinned for the node or the book is full,
    /// [`BookError::Io`] if it can't be written. Nothing is recorded then.
    pub fn pin(&self, node: NodeId, uuid: [u8; 16], me: NodeId) -> Result<(), BookError> {
        let _one = self.writing.lock();
        let mut next = self.pinned.read().clone();
        match next.get(&node) {
            Some(known) if *known == uuid => return Ok(()),
            Some(known) => {
                return Err(Mismatch::ReplacedDisk {
                    node,
                    known: Uuid::from_bytes(*known),
                    now: Uuid::from_bytes(uuid),
                }
                .into());
            }
            None if next.len() >= MAX_NODES => {
                return Err(Mismatch::TooManyNodes { limit: MAX_NODES, me }.into());
            }
            None => next.insert(node, uuid),
        };
        if let Some(path) = &self.path {
            write(path, &next).map_err(|source| BookError::Io { path: path.clone(), source })?;
        }
        *self.pinned.write() = next;
        Ok(())
    }
}

fn read(bytes: &[u8]) -> Result<BTreeMap<NodeId, [u8; 16]>, String> {
    let stored: Stored = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    if stored.format != FORMAT {
        return Err(format!("format {} is not {FORMAT}", stored.format));
    }
    Ok(stored.peers.into_iter().map(|(node, uuid)| (node, uuid.into_bytes())).collect())
}

fn write(path: &Path, pinned: &BTreeMap<NodeId, [u8; 16]>) -> io::Result<()> {
    let peers = pinned.iter().map(|(node, uuid)| (*node, Uuid::from_bytes(*uuid))).collect();
    let json = serde_json::to_vec_pretty(&Stored { format: FORMAT, peers })?;
    durable::replace(path, &json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_survives_reopening_and_never_changes() {
        let dir = tempfile::tempdir().unwrap();
        let book = PeerBook::open(dir.path()).unwrap();
        book.pin(2, [2; 16], 1).unwrap();
        book.pin(3, [3; 16], 1).unwrap();
        book.pin(2, [2; 16], 1).unwrap();
        let book = PeerBook::open(dir.path()).unwrap();
        assert_eq!(
            (book.known(2), book.known(3), book.known(4)),
            (Some([2; 16]), Some([3; 16]), None)
        );
        let refused = book.pin(2, [9; 16], 1).unwrap_err();
        assert!(matches!(refused, BookError::Mismatch(Mismatch::ReplacedDisk { node: 2, .. })));
        assert_eq!(PeerBook::open(dir.path()).unwrap().known(2), Some([2; 16]));
    }

    #[test]
    fn a_failed_write_remembers_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let book = PeerBook::open(dir.path()).unwrap();
        // Something in the way of the temporary file.
        fs::create_dir(dir.path().join("peers.json.new")).unwrap();
        assert!(matches!(book.pin(2, [2; 16], 1), Err(BookError::Io { .. })));
        assert_eq!(book.known(2), None);
    }

    #[test]
    fn a_damaged_book_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let texts =
            ["", "{}", "{\"format\":2,\"peers\":{}}", "{\"format\":1,\"peers\":{\"2\":\"x\"}}"];
        for text in texts {
            fs::write(dir.path().join(FILE), text).unwrap();
            let error = PeerBook::open(dir.path()).unwrap_err();
            assert!(matches!(error, BookError::Damaged { .. }), "{text:?}: {error}");
        }
    }

    #[test]
    fn damaged_starts_are_asked_for_again() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "{}", "{\"format\":2,\"nodes\":{}}"] {
            let path = dir.path().join(crate::peer::known_starts::FILE);
            fs::write(&path, text).unwrap();
            let error = PeerBook::open(dir.path()).unwrap_err();
            assert!(matches!(error, BookError::DamagedStarts { .. }), "{text:?}: {error}");
            fs::remove_file(path).unwrap();
            PeerBook::open(dir.path()).unwrap();
        }
    }

    #[test]
    fn the_book_is_bounded() {
        let book = PeerBook::in_memory();
        for id in 0..MAX_NODES as u64 {
            book.pin(id, [1; 16], 1).unwrap();
        }
        let full = book.pin(5000, [1; 16], 1).unwrap_err();
        assert!(matches!(full, BookError::Mismatch(Mismatch::TooManyNodes { .. })));
        book.pin(5, [1; 16], 1).unwrap();
    }
}
