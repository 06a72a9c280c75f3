//! The members of the cluster, if the configuration doesn't list them. One copy is in the data directory. Another is
//! next to the configuration file, where it outlasts the disk with the data: `quorate-node rebuild` finds the others
//! by it, and [`super::founding`] sees that there is a cluster.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::place;
use crate::{
    config::{Config, Node},
    durable,
};

/// The name in the data directory.
pub const FILE: &str = "members.json";

#[derive(Serialize, Deserialize)]
struct Stored {
    cluster_id: Uuid,
    nodes: Vec<Node>,
}

/// The copy next to the configuration file: `node.members.json` for `node.toml`.
#[must_use]
pub fn next_to_config(config: &Config) -> Option<PathBuf> {
    Some(config.file.as_ref()?.path.with_extension(FILE))
}

fn paths(config: &Config) -> impl Iterator<Item = PathBuf> {
    [config.data_dir.join(FILE)].into_iter().chain(next_to_config(config))
}

/// The members in both copies.
///
/// # Errors
/// A copy exists and can't be read. The message names it.
pub fn read(config: &Config) -> io::Result<Vec<Node>> {
    let mut nodes = Vec::new();
    for path in paths(config) {
        let stored =
            fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Stored>(&bytes)?));
        match stored {
            Ok(stored) if [stored.cluster_id, Uuid::nil()].contains(&config.cluster_id) => {
                nodes.extend(stored.nodes);
            }
            Ok(_) => {}
            Err(why)
                if matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            }
            Err(why) => return Err(io::Error::other(format!("{}: {why}", path.display()))),
        }
    }
    nodes.sort_by_key(|node| node.id);
    nodes.dedup();
    Ok(nodes)
}

/// Remembers the members; durable on return. Writes no file as long as the configuration lists them.
///
/// # Errors
/// A copy can't be written. The message names it.
pub fn keep(config: &Config, nodes: Vec<Node>) -> io::Result<()> {
    let is_listed = match config.join.len() {
        // The nodes of a rebuilt one come from its place.
        0 => {
            nodes.iter().all(|node| config.nodes.contains(node))
                && !config.data_dir.join(place::FILE).exists()
        }
        addresses => nodes.len() <= addresses,
    };
    let text = serde_json::to_vec_pretty(&Stored { cluster_id: config.cluster_id, nodes })?;
    for path in paths(config).filter(|path| !is_listed || path.exists()) {
        if fs::read(&path).is_ok_and(|old| old == text) {
            continue;
        }
        durable::replace(&path, &text)
            .and_then(|()| make_readable(&path))
            .map_err(|why| io::Error::other(format!("{}: {why}", path.display())))?;
    }
    Ok(())
}

/// The file holds no secret, and a node that root has started first may run as a service's user later.
fn make_readable(path: &Path) -> io::Result<()> {
    match fs::set_permissions(path, fs::Permissions::from_mode(0o644)) {
        // The file system has no permissions.
        Err(why) if why.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        changed => changed,
    }
}
