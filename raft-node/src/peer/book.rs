//! The durable list of known nodes: the disk uuid of each replica id, pinned at the first Hello,
//! and, in [`super::known_starts`], its newest start.
//!
//! Nothing is ever removed: the entry of a lost disk keeps its node id from being reused.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{identity::Mismatch, known_starts::KnownStarts};
use crate::{disk::full::is_disk_full, durable, member::NodeId, membership::second_copy};

/// File name inside the data directory.
pub const FILE: &str = "peers.json";

/// The name of its second copy.
pub const COPY: &str = "peers.json.copy";

/// Maximum number of ids in a book, so that callers with made-up ids can't grow it without limit. A
/// cluster uses a handful, and one more for each disk that it has lost.
pub const MAX_NODES: usize = 1024;

const FORMAT: u32 = 1;

/// The disk of each node.
type Pins = BTreeMap<NodeId, [u8; 16]>;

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
    pinned: RwLock<Pins>,
    /// Held by the one writer; lookups continue during its fsync.
    writing: Mutex<()>,
    starts: KnownStarts,
}

impl PeerBook {
    /// Opens the book in `data_dir`, and repairs either of its files from the other. Without both, it is empty.
    pub fn open(data_dir: &Path) -> Result<Self, BookError> {
        let path = data_dir.join(FILE);
        let starts = KnownStarts::open(data_dir).map_err(|source| {
            let path = data_dir.join(super::known_starts::FILE);
            match source.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    BookError::DamagedStarts { path, why: source.to_string() }
                }
                _ => BookError::Io { path, source },
            }
        })?;
        let pinned = load(&path, &starts)?;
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

fn load(path: &Path, starts: &KnownStarts) -> Result<Pins, BookError> {
    let copy = second_copy::read(&path.with_file_name(COPY));
    let copy = copy.and_then(|bytes| read(&bytes).ok()).unwrap_or_default();
    // Every release pins a node before it records a start, so the starts reveal an outdated copy.
    let met = starts.all();
    let is_complete = !met.is_empty() && met.keys().all(|node| copy.contains_key(node));
    let bytes = durable::read(path);
    let bytes = bytes.map_err(|source| BookError::Io { path: path.to_owned(), source })?;
    let original = match bytes.as_deref().map(read) {
        Some(Ok(pinned)) => pinned,
        Some(Err(why)) if !is_complete => {
            return Err(BookError::Damaged { path: path.to_owned(), why });
        }
        Some(Err(_)) | None => Pins::new(),
    };
    // A pin never changes, so where the two differ, the one with the checksum is right.
    let mut pinned = original.clone();
    pinned.retain(|_, disk| !copy.values().any(|known| known == disk));
    pinned.extend(&copy);
    if pinned != original {
        tracing::warn!("{FILE} is damaged or missing, and is restored from {COPY}; check the disk");
    }
    if pinned != original || pinned != copy {
        match write(path, &pinned) {
            Ok(()) => {}
            // A node must start on a full disk, and the next start gets the same result.
            Err(error) if is_disk_full(&error) => tracing::warn!(%error, "can't write {FILE}"),
            Err(source) => return Err(BookError::Io { path: path.to_owned(), source }),
        }
    }
    Ok(pinned)
}

fn read(bytes: &[u8]) -> Result<Pins, String> {
    let stored: Stored = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    if stored.format != FORMAT {
        return Err(format!("format {} is not {FORMAT}", stored.format));
    }
    Ok(stored.peers.into_iter().map(|(node, uuid)| (node, uuid.into_bytes())).collect())
}

fn write(path: &Path, pinned: &Pins) -> io::Result<()> {
    let peers = pinned.iter().map(|(node, uuid)| (*node, Uuid::from_bytes(*uuid))).collect();
    let json = serde_json::to_vec_pretty(&Stored { format: FORMAT, peers })?;
    durable::replace(path, &json)?;
    second_copy::write(&path.with_file_name(COPY), &json);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{member::NodeAddress, membership::start::Start, peer::known_starts::KnownStart};

    /// Records what a first Hello of `node` does.
    fn meet(dir: &Path, node: u8) {
        let book = PeerBook::open(dir).unwrap();
        book.pin(node.into(), [node; 16], 1).unwrap();
        let start = Start { number: 1, nonce: Uuid::nil() };
        book.starts().record(node.into(), KnownStart { start, address: NodeAddress::default() });
    }

    #[test]
    fn either_file_is_repaired_from_the_other() {
        let dir = tempfile::tempdir().unwrap();
        meet(dir.path(), 2);
        for path in [FILE, COPY].map(|name| dir.path().join(name)) {
            let intact = fs::read_to_string(&path).unwrap();
            for (right, wrong) in [("{", "?"), ("-0202-", "-0302-"), ("\"2\"", "\"6\"")] {
                fs::write(&path, intact.replace(right, wrong)).unwrap();
                let book = PeerBook::open(dir.path()).unwrap();
                assert_eq!(book.known(2), Some([2; 16]), "{wrong}");
                assert_eq!(fs::read_to_string(&path).unwrap(), intact, "{wrong}");
            }
        }
    }

    #[test]
    fn no_pin_of_a_release_without_the_second_copy_is_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let [original, copy] = [FILE, COPY].map(|name| dir.path().join(name));
        meet(dir.path(), 2);
        let outdated = fs::read(&copy).unwrap();
        meet(dir.path(), 3);
        fs::write(&copy, &outdated).unwrap();
        assert_eq!(PeerBook::open(dir.path()).unwrap().known(3), Some([3; 16]));
        assert_ne!(fs::read(&copy).unwrap(), outdated);

        fs::write(&copy, &outdated).unwrap();
        fs::write(original, "damaged").unwrap();
        assert!(matches!(PeerBook::open(dir.path()), Err(BookError::Damaged { .. })));
    }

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
