//! The join tokens that a node accepts, and the ids that it has given to new nodes.
//!
//! Each token has its own file, named by the hash of its secret: `quorate-node join-token` adds one
//! while the node runs. Only the node changes the other files.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, chown, lchown},
    path::{Path, PathBuf},
    time::Duration,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};

use super::services::Principal;
use crate::{
    durable,
    member::{NodeAddress, NodeId},
    membership::identity::{JOIN_TOKENS, NEWCOMERS},
};

#[derive(Serialize, Deserialize)]
struct Invitation {
    /// Milliseconds since the Unix epoch.
    expires_ms: u64,
    /// How many more nodes can join.
    nodes: u32,
    /// The principals for which their machines can get certificates.
    #[serde(default)]
    services: Vec<String>,
}

impl Invitation {
    fn principals(&self) -> Vec<Principal> {
        self.services.iter().filter_map(|name| Principal::named(name)).collect()
    }

    /// The invitation after `uses` more uses.
    fn after(self, uses: u32, now_ms: u64) -> Result<Self, NotInvited> {
        let nodes = self.nodes.checked_sub(uses).ok_or(NotInvited::UsedUp)?;
        if self.expires_ms <= now_ms {
            return Err(NotInvited::Expired);
        }
        Ok(Self { nodes, ..self })
    }
}

/// A node that has an id and a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Newcomer {
    /// Was never used before.
    pub id: NodeId,
    /// Where it will be reached.
    pub address: NodeAddress,
    /// When it got its id, milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Nothing remains to be done: it is a voter, or was abandoned.
    pub settled: bool,
    /// The name of its token's file.
    #[serde(default)]
    token: String,
}

/// Why a token is refused.
#[derive(Debug, thiserror::Error)]
pub enum NotInvited {
    /// The secret is unknown.
    #[error("this node knows no such join token")]
    Unknown,
    /// The token has expired.
    #[error("the join token has expired")]
    Expired,
    /// The token is used up.
    #[error("this token has been used by as many nodes as it allows")]
    UsedUp,
    /// The files can't be read or written.
    #[error("the join tokens of this node can't be used: {0}")]
    Io(#[from] io::Error),
}

/// Held while files are changed. A node has several [`Invitations`] for its one directory.
static CHANGING: Mutex<()> = Mutex::new(());

#[derive(Debug)]
pub struct Invitations {
    dir: PathBuf,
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

fn file_name(secret: &[u8]) -> String {
    format!("{:x}.json", Sha256::digest(secret))
}

impl Newcomer {
    /// Whether a `join` with this secret from this address repeats the one that made this node, which has not arrived.
    fn is_repeated(&self, secret: &[u8], address: &NodeAddress) -> bool {
        !self.settled && self.address == *address && self.token == file_name(secret)
    }
}

impl Invitations {
    /// The invitations of the node with this data directory.
    #[must_use]
    pub fn of(data_dir: &Path) -> Self {
        Self { dir: data_dir.join(JOIN_TOKENS) }
    }

    fn file(&self, secret: &[u8]) -> PathBuf {
        self.dir.join(file_name(secret))
    }

    /// Invites `nodes` nodes with these `services`, and returns the secret that they must present.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn invite(
        &self,
        nodes: u32,
        services: &[Principal],
        valid: Duration,
        now_ms: u64,
    ) -> io::Result<[u8; 16]> {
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
        let services = services.iter().map(|principal| principal.name().to_owned()).collect();
        let invitation =
            Invitation { expires_ms: now_ms.saturating_add(valid_ms), nodes, services };
        let file = self.file(&secret);
        write(&file, &invitation)?;
        // The administrator's umask may keep the node's user from reading the file.
        let owner = fs::metadata(&self.dir)?;
        if fs::metadata(&file)?.uid() != owner.uid() {
            lchown(&file, Some(owner.uid()), Some(owner.gid()))?;
        }
        Ok(secret)
    }

    fn invitation(&self, secret: &[u8]) -> Result<Invitation, NotInvited> {
        read(&self.file(secret))?.ok_or(NotInvited::Unknown)
    }

    /// The principals for which this token can get certificates.
    ///
    /// # Errors
    /// The token is unknown.
    pub fn services_of(&self, secret: &[u8]) -> Result<Vec<Principal>, NotInvited> {
        Ok(self.invitation(secret)?.principals())
    }

    /// The principals of all tokens that have not expired.
    ///
    /// # Errors
    /// A file can't be read.
    pub fn services(&self, now_ms: u64) -> io::Result<Vec<Principal>> {
        let mut principals = Vec::new();
        if !self.dir.is_dir() {
            return Ok(principals);
        }
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let is_token = path.extension().is_some_and(|extension| extension == "json")
                && !path.ends_with(NEWCOMERS);
            if is_token
                && let Some(invitation) = read::<Invitation>(&path)?
                && invitation.expires_ms > now_ms
            {
                principals.extend(invitation.principals());
            }
        }
        Ok(principals)
    }

    /// Checks that [`Self::use_once`] would succeed.
    ///
    /// # Errors
    /// The token is not accepted.
    pub fn check_unused(&self, secret: &[u8], now_ms: u64) -> Result<(), NotInvited> {
        self.invitation(secret)?.after(1, now_ms).map(drop)
    }

    /// Counts a use of the token by a machine that has joined already.
    ///
    /// # Errors
    /// The token is not accepted.
    pub fn use_once(&self, secret: &[u8], now_ms: u64) -> Result<(), NotInvited> {
        let _changing = CHANGING.lock();
        let rest = self.invitation(secret)?.after(1, now_ms)?;
        Ok(write(&self.file(secret), &rest)?)
    }

    /// The invitation as it is after this node has joined, and all that have joined before.
    fn find(
        &self,
        (secret, now_ms): (&[u8], u64),
        address: &NodeAddress,
    ) -> Result<(Invitation, Vec<Newcomer>), NotInvited> {
        let found = self.invitation(secret)?;
        let all = self.newcomers()?;
        let uses = u32::from(!all.iter().any(|earlier| earlier.is_repeated(secret, address)));
        Ok((found.after(uses, now_ms)?, all))
    }

    /// Checks that a node with this secret may join now. Returns an id above all that were given here.
    pub fn check(
        &self,
        invited: (&[u8], u64),
        address: &NodeAddress,
    ) -> Result<NodeId, NotInvited> {
        let (_, all) = self.find(invited, address)?;
        Ok(all.iter().map(|newcomer| newcomer.id + 1).fold(1, NodeId::max))
    }

    /// Notes that a node has got this id. It replaces a node at the same address that never arrived.
    pub fn welcome(
        &self,
        (secret, now_ms): (&[u8], u64),
        address: NodeAddress,
        id: NodeId,
    ) -> Result<Newcomer, NotInvited> {
        let _changing = CHANGING.lock();
        let (invitation, mut all) = self.find((secret, now_ms), &address)?;
        if all.iter().any(|earlier| earlier.id == id) {
            return Err(io::Error::other("another node has just got the same id; try again").into());
        }
        all.iter_mut().filter(|earlier| earlier.address == address).for_each(|n| n.settled = true);
        let token = file_name(secret);
        let newcomer = Newcomer { id, address, since_ms: now_ms, settled: false, token };
        all.push(newcomer.clone());
        write(&self.dir.join(NEWCOMERS), &all)?;
        write(&self.file(secret), &invitation)?;
        Ok(newcomer)
    }

    /// Creates the list of newcomers if there are tokens, and it does not exist. Durable on return.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn begin_list(&self) -> io::Result<()> {
        let _changing = CHANGING.lock();
        let list = self.dir.join(NEWCOMERS);
        if !self.dir.is_dir() || list.exists() {
            return Ok(());
        }
        write(&list, &Vec::<Newcomer>::new())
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
        let _changing = CHANGING.lock();
        let mut all = self.newcomers()?;
        all.iter_mut().filter(|newcomer| newcomer.id == id).for_each(|n| n.settled = true);
        write(&self.dir.join(NEWCOMERS), &all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_for_so_many_machines_and_so_long() {
        let dir = tempfile::tempdir().unwrap();
        let secret =
            Invitations::of(dir.path()).invite(2, &[], Duration::from_secs(3600), 1000).unwrap();
        let join = |secret: &[u8], now_ms, machine: &str| {
            let invitations = Invitations::of(dir.path());
            let address = NodeAddress { peer: machine.to_owned(), client: machine.to_owned() };
            let id = invitations.check((secret, now_ms), &address)?;
            invitations.welcome((secret, now_ms), address, id).map(|newcomer| newcomer.id)
        };
        assert!(matches!(join(&[], 1000, "a"), Err(NotInvited::Unknown)));
        assert!(matches!(join(&secret, 3_601_000, "a"), Err(NotInvited::Expired)));
        let ids = ["a", "a", "b", "b"].map(|machine| join(&secret, 1000, machine).unwrap());
        assert_eq!(ids, [1, 2, 3, 4], "a join that is repeated uses up nothing");
        assert!(matches!(join(&secret, 1000, "c"), Err(NotInvited::UsedUp)));
        let invitations = Invitations::of(dir.path());
        invitations.settle(2).unwrap();
        assert!(matches!(join(&secret, 1000, "a"), Err(NotInvited::UsedUp)), "it has arrived");
        let open = invitations.newcomers().unwrap().into_iter().filter(|n| !n.settled);
        assert_eq!(open.map(|n| n.id).collect::<Vec<_>>(), [4]);
    }
}
