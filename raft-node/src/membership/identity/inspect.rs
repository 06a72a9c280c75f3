//! A data directory that is only read.

use std::fs::{self, File};

use uuid::Uuid;

use super::{FILE, IdentityError, LOCK, compare, hold, lock, read, store_id};
use crate::config::Config;

/// Keeps the node out of its data directory until this is dropped. It doesn't count as a start.
#[derive(Debug)]
pub struct Inspection {
    pub node_uuid: Uuid,
    /// See [`super::NodeIdentity::store_id`].
    pub store_id: [u8; 16],
    _lock: File,
}

impl Inspection {
    /// Checks that the data directory is that of the configured node, and locks it.
    ///
    /// # Errors
    /// It has no valid identity, belongs to another node, or is in use.
    pub fn begin(config: &Config) -> Result<Self, IdentityError> {
        let (dir, path) = (&config.data_dir, config.data_dir.join(FILE));
        let bytes = fs::read(&path);
        let bytes = bytes.map_err(|source| IdentityError::Io { path: path.clone(), source })?;
        let stored = read(&path, &bytes)?;
        compare(dir, &stored, config.cluster_id, config.node_id, config.groups)?;
        // A failing volume may be mounted read-only. A copy may lack the file.
        let _lock =
            File::open(dir.join(LOCK)).map_or_else(|_| lock(dir), |file| hold(dir, file))?;
        let store_id = store_id(stored.node_uuid.into_bytes(), stored.cluster_id.into_bytes());
        Ok(Self { node_uuid: stored.node_uuid, store_id, _lock })
    }
}
