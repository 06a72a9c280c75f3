//! The join tokens that a node accepts, and the ids that it has given to new nodes.
//!
//! Each token has a file of its own, named by the hash of its secret: `quorate-node join-token` adds
//! one while the node runs. Only the node changes the other files.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};

use crate::{
    durable,
    member::{NodeAddress, NodeId},
    membership::identity::JOIN_TOKENS,
};

/// The file with the new nodes.
pub const NEWCOMERS: &str = "newcomers.json";

#[derive(Serialize, Deserialize)]
struct Invitation {
    /// Milliseconds since the Unix epoch.
    expires_ms: u64,
    /// How many more nodes can join.
    nodes: u32,
}

/// A node that has an id and a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Newcomer {
    /// Was never used before.
    pub id: NodeId,
    /// Where it will be reached.
    pub address: NodeAddress,
    /// Since when it has its id, milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Nothing remains to be done: it is a voter, or was given up.
    pub settled: bool,
}

/// Why a token lets no node join.
#[derive(Debug, thiserror::Error)]
pub enum NotInvited {
    /// The secret is another one.
    #[error("this node knows no such join token")]
    Unknown,
    /// Too late.
    #[error("the join token has expired")]
    Expired,
    /// Too many.
    #[error("as many nodes as it was made for have joined with this token")]
    UsedUp,
    /// The files can't be read or written.
    #[error("the join tokens of this node can't be used: {0}")]
    Io(#[from] io::Error),
}

/// See the module.
#[derive(Debug)]
pub struct Invitations {
    dir: PathBuf,
    /// Held while files are changed.
    changing: Mutex<()>,
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    durable::replace(path, &serde_json::to_vec(value)?)
}

impl Invitations {
    /// Those of the node with this data directory.
    #[must_use]
    pub fn of(data_dir: &Path) -> Self {
        Self { dir: data_dir.join(JOIN_TOKENS), changing: Mutex::default() }
    }

    fn file(&self, secret: &[u8]) -> PathBuf {
        self.dir.join(format!("{:x}.json", Sha256::digest(secret)))
    }

    /// Invites `nodes` nodes, and returns the secret that they have to show.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn invite(&self, nodes: u32, valid: Duration, now_ms: u64) -> io::Result<[u8; 16]> {
        if !self.dir.is_dir() {
            fs::create_dir_all(&self.dir)?;
            // An administrator may call this for a node that runs as another user.
            let parent = fs::metadata(self.dir.parent().expect("it is in the data directory"))?;
            if fs::metadata(&self.dir)?.uid() != parent.uid() {
                chown(&self.dir, Some(parent.uid()), Some(parent.gid()))?;
            }
        }
        let secret: [u8; 16] = rand::random();
        let valid_ms = u64::try_from(valid.as_millis()).unwrap_or(u64::MAX);
        let invitation = Invitation { expires_ms: now_ms.saturating_add(valid_ms), nodes };
        write(&self.file(&secret), &invitation)?;
        Ok(secret)
    }

    fn find(&self, secret: &[u8], now_ms: u64) -> Result<Invitation, NotInvited> {
        let found: Invitation = read(&self.file(secret))?.ok_or(NotInvited::Unknown)?;
        match found {
            Invitation { nodes: 0, .. } => Err(NotInvited::UsedUp),
            Invitation { expires_ms, .. } if expires_ms <= now_ms => Err(NotInvited::Expired),
            found => Ok(found),
        }
    }

    /// Whether a node with this secret may join.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self, secret: &[u8], now_ms: u64) -> Result<(), NotInvited> {
        self.find(secret, now_ms).map(drop)
    }

    /// Gives a node an id: the first from `lowest` on that was not given to another and that `is_free`
    /// allows. `issue` makes its certificate; if that fails, the token can be used again.
    ///
    /// # Errors
    /// Those of [`Self::check`] and of `issue`.
    pub fn welcome<T, E: From<NotInvited>>(
        &self,
        (secret, now_ms): (&[u8], u64),
        address: NodeAddress,
        lowest: NodeId,
        is_free: impl Fn(NodeId) -> bool,
        issue: impl FnOnce(NodeId) -> Result<T, E>,
    ) -> Result<(Newcomer, T), E> {
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut invitation = self.find(secret, now_ms)?;
        let mut all = self.newcomers().map_err(NotInvited::Io)?;
        let lowest = all.iter().map(|newcomer| newcomer.id + 1).fold(lowest, NodeId::max);
        let id = (lowest..).find(|id| is_free(*id)).expect("there are enough ids");
        let issued = issue(id)?;
        let newcomer = Newcomer { id, address, since_ms: now_ms, settled: false };
        all.push(newcomer.clone());
        // First the id: after a crash in between it is lost, and not given twice.
        write(&self.dir.join(NEWCOMERS), &all).map_err(NotInvited::Io)?;
        invitation.nodes -= 1;
        write(&self.file(secret), &invitation).map_err(NotInvited::Io)?;
        Ok((newcomer, issued))
    }

    /// All nodes that have got an id here.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn newcomers(&self) -> io::Result<Vec<Newcomer>> {
        Ok(read(&self.dir.join(NEWCOMERS))?.unwrap_or_default())
    }

    /// Notes that nothing remains to be done for a node.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn settle(&self, id: NodeId) -> io::Result<()> {
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all = self.newcomers()?;
        all.iter_mut().filter(|newcomer| newcomer.id == id).for_each(|n| n.settled = true);
        write(&self.dir.join(NEWCOMERS), &all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn welcome(invitations: &Invitations, secret: &[u8], now_ms: u64) -> Result<u64, NotInvited> {
        let address = NodeAddress::default();
        let issue = |id| Ok::<_, NotInvited>(id);
        let used = |id| id != 3;
        invitations.welcome((secret, now_ms), address, 2, used, issue).map(|(n, _)| n.id)
    }

    #[test]
    fn a_token_is_for_so_many_nodes_and_so_long_and_no_id_is_given_twice() {
        let dir = tempfile::tempdir().unwrap();
        let invitations = Invitations::of(dir.path());
        let hour = Duration::from_secs(3600);
        let secret = invitations.invite(2, hour, 1000).unwrap();
        assert!(matches!(welcome(&invitations, &[], 1000), Err(NotInvited::Unknown)));
        assert!(matches!(invitations.check(&secret, 3_601_000), Err(NotInvited::Expired)));
        let refused = invitations.welcome(
            (&secret, 1000),
            NodeAddress::default(),
            2,
            |_| true,
            |_| Err::<(), _>(NotInvited::Unknown),
        );
        assert!(refused.is_err(), "and the token is as good as before");
        assert_eq!(welcome(&invitations, &secret, 1000).unwrap(), 2);
        // A restart.
        let invitations = Invitations::of(dir.path());
        assert_eq!(welcome(&invitations, &secret, 1000).unwrap(), 4, "3 was used");
        assert!(matches!(welcome(&invitations, &secret, 1000), Err(NotInvited::UsedUp)));
        invitations.settle(2).unwrap();
        let open = invitations.newcomers().unwrap().into_iter().filter(|n| !n.settled);
        assert_eq!(open.map(|n| n.id).collect::<Vec<_>>(), [4]);
    }
}
