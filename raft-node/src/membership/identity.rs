//! The identity of a data directory, made once and checked at every start.
//!
//! A replica that comes back under its id with another disk has lost its votes and entries. Its
//! peers notice by the uuid in this file, which they have pinned (`crate::peer::book`).
//!
//! The directories of the log and of the groups are made durable *before* the file. So if the file
//! exists and one of them is missing, data was lost. Without this order, a power cut could leave a
//! voter without its votes, but with an identity that its peers accept. Another file, `log-begun`,
//! marks that the log has segments: if its directory is empty, they were lost.

mod error;
mod inspect;
mod layout;

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::Path,
    sync::Arc,
};

use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::layout::{directories, make_directories, sync_ancestors};
pub use self::{
    error::IdentityError,
    inspect::Inspection,
    layout::{JOIN_TOKENS, NEWCOMERS, group_dir, replica_dir, replicas_on_disk, something_in},
};
use super::start::{self, Start};
pub use crate::disk::{GROUPS_DIR, LOG_DIR};
use crate::{config::Config, durable, log_store, member::NodeId};

/// File name inside the data directory.
pub const FILE: &str = "identity.json";

/// Locked by the running process.
pub const LOCK: &str = "LOCK";

/// Created before the first vote or entry is written. The log records its newest segment in it.
pub const LOG_BEGUN: &str = "log-begun";

const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    cluster_id: Uuid,
    node_id: NodeId,
    node_uuid: Uuid,
    groups: u32,
}

/// The identity of an open data directory, with the lock on it.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub cluster_id: [u8; 16],
    pub node_id: NodeId,
    pub node_uuid: [u8; 16],
    pub start: Start,
    /// The open [`LOCK`].
    pub lock: Arc<File>,
}

impl NodeIdentity {
    /// An id for the log store, specific to this disk and cluster.
    #[must_use]
    pub fn store_id(&self) -> [u8; 16] {
        store_id(self.node_uuid, self.cluster_id)
    }
}

fn store_id(mut node_uuid: [u8; 16], cluster_id: [u8; 16]) -> [u8; 16] {
    node_uuid.iter_mut().zip(cluster_id).for_each(|(a, b)| *a ^= b);
    node_uuid
}

/// Records durably that the data directory has a log: from here on, an empty one is refused. To be
/// called before the first vote or entry is written.
pub fn note_log(dir: &Path) -> io::Result<()> {
    let path = dir.join(LOG_BEGUN);
    if path.try_exists()? {
        return Ok(());
    }
    let noted = durable::write(&path, &[]);
    if noted.is_err() {
        forget(&path);
    }
    noted
}

/// Removes a file after a failed sync. The next start would assume that it is durable, and
/// repeating the sync would prove nothing.
fn forget(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::error!(path = %path.display(), %error, "can't remove what may not be durable");
    }
}

/// The cluster, the node and the number of groups of a data directory; `None` if it has no identity.
///
/// # Errors
/// The file can't be read, or is damaged.
pub fn stored(dir: &Path) -> Result<Option<(Uuid, NodeId, u32)>, IdentityError> {
    let path = dir.join(FILE);
    match fs::read(&path) {
        Ok(bytes) => {
            let stored = read(&path, &bytes)?;
            Ok(Some((stored.cluster_id, stored.node_id, stored.groups)))
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::Io { path, source }),
    }
}

/// Keeps other processes out of a data directory that has no identity yet, until this is dropped.
#[derive(Debug)]
pub struct Vacant {
    _lock: File,
}

impl Vacant {
    /// Makes the directory if necessary.
    ///
    /// # Errors
    /// It can't be written, another process uses it, or there is something in it.
    pub fn open(dir: &Path) -> Result<Self, IdentityError> {
        let io = |source| IdentityError::Io { path: dir.to_owned(), source };
        fs::create_dir_all(dir).map_err(io)?;
        let lock = lock(dir)?;
        match something_in(dir).map_err(io)? {
            Some(what) => Err(IdentityError::Foreign { dir: dir.to_owned(), what }),
            None => Ok(Self { _lock: lock }),
        }
    }
}

/// Checks that a data directory that will never be used again is that of the configured node, and keeps other
/// processes out of it. `false`: there is nothing in it. One whose identity is damaged passes.
///
/// # Errors
/// It belongs to somebody else, or is in use.
pub fn give_up(config: &Config) -> Result<(File, bool), IdentityError> {
    let dir = &config.data_dir;
    let lock = lock(dir)?;
    let path = dir.join(FILE);
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| IdentityError::Io { path, source }
    };
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return match something_in(dir).map_err(io(dir))? {
                Some(what) => Err(IdentityError::Foreign { dir: dir.clone(), what }),
                None => Ok((lock, false)),
            };
        }
        Err(error) => return Err(io(&path)(error)),
    };
    match read(&path, &bytes) {
        Ok(stored) if config.joins_by_name() => {
            let cluster =
                if config.cluster_id.is_nil() { stored.cluster_id } else { config.cluster_id };
            compare(dir, &stored, cluster, stored.node_id, stored.groups)?;
        }
        Ok(stored) => {
            compare(dir, &stored, config.cluster_id, config.node_id, config.groups)?;
        }
        Err(IdentityError::Damaged { .. }) => {}
        Err(error) => return Err(error),
    }
    Ok((lock, true))
}

/// Opens the data directory, or creates it with a new identity, and begins a start.
///
/// # Errors
/// [`IdentityError`]; at most the number of the start was changed.
pub fn open(config: &Config) -> Result<NodeIdentity, IdentityError> {
    open_dir(&config.data_dir, config.cluster_id, config.node_id, config.groups)
}

fn open_dir(
    dir: &Path,
    cluster_id: Uuid,
    node_id: NodeId,
    groups: u32,
) -> Result<NodeIdentity, IdentityError> {
    let io = |path: &Path| {
        let path = path.to_owned();
        move |source| IdentityError::Io { path, source }
    };
    fs::create_dir_all(dir).map_err(io(dir))?;
    let lock = lock(dir)?;
    let path = dir.join(FILE);
    let stored = match fs::read(&path) {
        Ok(bytes) => read(&path, &bytes)?,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            if let Some(what) = something_in(dir).map_err(io(dir))? {
                return Err(IdentityError::Foreign { dir: dir.to_owned(), what });
            }
            let new =
                Stored { format: FORMAT, cluster_id, node_id, node_uuid: Uuid::new_v4(), groups };
            let made = make_directories(dir, groups)
                .and_then(|()| write(dir, &new))
                .and_then(|()| sync_ancestors(dir));
            made.inspect_err(|_| forget(&path)).map_err(io(dir))?;
            tracing::info!(dir = %dir.display(), uuid = %new.node_uuid, "new data directory");
            new
        }
        Err(e) => return Err(io(&path)(e)),
    };
    compare(dir, &stored, cluster_id, node_id, groups)?;
    if let Some(what) = directories(groups).find(|name| !dir.join(name).is_dir()) {
        let (dir, what) = (dir.to_owned(), what.display().to_string());
        return Err(IdentityError::Incomplete { dir, what });
    }
    let log = dir.join(LOG_DIR);
    if dir.join(LOG_BEGUN).try_exists().map_err(io(dir))?
        && !log_store::is_begun(&log).map_err(io(&log))?
    {
        let (dir, what) = (dir.to_owned(), format!("everything in {LOG_DIR}"));
        return Err(IdentityError::Incomplete { dir, what });
    }
    // Last, so that a refused directory uses up no number.
    let start = start::begin(dir)?;
    Ok(NodeIdentity {
        cluster_id: *cluster_id.as_bytes(),
        node_id,
        node_uuid: *stored.node_uuid.as_bytes(),
        start,
        lock: Arc::new(lock),
    })
}

fn compare(
    dir: &Path,
    stored: &Stored,
    cluster_id: Uuid,
    node_id: NodeId,
    groups: u32,
) -> Result<(), IdentityError> {
    let mismatch = |key, stored: String, configured: String, what_to_do| {
        Err(IdentityError::Mismatch { dir: dir.to_owned(), key, stored, configured, what_to_do })
    };
    if stored.cluster_id != cluster_id {
        return mismatch(
            "cluster",
            stored.cluster_id.to_string(),
            cluster_id.to_string(),
            "Correct cluster_id, or point data_dir at this cluster's directory",
        );
    }
    if stored.node_id != node_id {
        return mismatch(
            "node",
            stored.node_id.to_string(),
            node_id.to_string(),
            "Were disks swapped, or a configuration copied? Start each node with its own directory, never \
             with another node's",
        );
    }
    if stored.groups != groups {
        return mismatch(
            "groups",
            stored.groups.to_string(),
            groups.to_string(),
            "The number of groups is fixed when the cluster is created; set groups back",
        );
    }
    Ok(())
}

fn read(path: &Path, bytes: &[u8]) -> Result<Stored, IdentityError> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }
    let damaged =
        |e: serde_json::Error| IdentityError::Damaged { path: path.to_owned(), why: e.to_string() };
    // The version first: a newer file may have other fields.
    let Version { format } = serde_json::from_slice(bytes).map_err(damaged)?;
    if format > FORMAT {
        return Err(IdentityError::Newer { path: path.to_owned(), found: format });
    }
    serde_json::from_slice(bytes).map_err(damaged)
}

fn write(dir: &Path, identity: &Stored) -> io::Result<()> {
    durable::replace(&dir.join(FILE), &serde_json::to_vec_pretty(identity)?)
}

/// Locks the [`LOCK`] of `dir`, and creates it if necessary.
pub(crate) fn lock(dir: &Path) -> Result<File, IdentityError> {
    let path = dir.join(LOCK);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|source| IdentityError::Io { path, source })?;
    hold(dir, file)
}

/// Locks the open [`LOCK`] of `dir`.
fn hold(dir: &Path, file: File) -> Result<File, IdentityError> {
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::WOULDBLOCK) => Err(IdentityError::InUse { dir: dir.to_owned() }),
        Err(errno) => Err(IdentityError::Io { path: dir.join(LOCK), source: errno.into() }),
    }
}

#[cfg(test)]
#[path = "identity_tests.rs"]
mod tests;
