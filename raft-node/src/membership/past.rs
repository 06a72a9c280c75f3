//! All nodes that were ever members. A removed node can't come back, since its disk may have lost
//! votes in the meantime without anyone noticing. Each node records the members lists that it sees
//! committed; one that joined later does not know the members that were removed before.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::{durable, member::NodeId};

/// File name inside the data directory.
pub const FILE: &str = "past-members.json";

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    members: BTreeSet<NodeId>,
}

/// Only grows.
#[derive(Debug)]
pub struct PastMembers {
    path: PathBuf,
    members: Mutex<BTreeSet<NodeId>>,
}

impl PastMembers {
    /// Opens the list in `data_dir`; a missing file is an empty list.
    ///
    /// # Errors
    /// The file can't be read or is invalid.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join(FILE);
        let stored: Stored = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)?,
            Err(e) if e.kind() == io::ErrorKind::NotFound => Stored::default(),
            Err(error) => return Err(error),
        };
        Ok(Self { path, members: Mutex::new(stored.members) })
    }

    fn members(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.members.lock()
    }

    /// Whether `node` ever was a member, as far as this node knows.
    #[must_use]
    pub fn was_member(&self, node: NodeId) -> bool {
        self.members().contains(&node)
    }

    /// All of them.
    #[must_use]
    pub fn all(&self) -> BTreeSet<NodeId> {
        self.members().clone()
    }

    /// Records members. Durable on return; blocks on an fsync if there is a new one.
    ///
    /// # Errors
    /// The file can't be written; nothing is recorded then.
    pub fn note(&self, members: &BTreeSet<NodeId>) -> io::Result<()> {
        let mut known = self.members();
        if members.is_subset(&known) {
            return Ok(());
        }
        let all = Stored { members: &*known | members };
        durable::replace(&self.path, &serde_json::to_vec(&all)?)?;
        *known = all.members;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_stays_known() {
        let dir = tempfile::tempdir().unwrap();
        let past = PastMembers::open(dir.path()).unwrap();
        past.note(&[1, 2, 3].into()).unwrap();
        past.note(&[1, 2].into()).unwrap();
        past.note(&[2, 4].into()).unwrap();
        let past = PastMembers::open(dir.path()).unwrap();
        assert_eq!(
            [1, 2, 3, 4, 5].map(|node| past.was_member(node)),
            [true, true, true, true, false]
        );
        fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(PastMembers::open(dir.path()).is_err());
    }
}
