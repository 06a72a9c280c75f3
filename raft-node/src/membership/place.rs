//! The place of a node that has joined by its name. Its configuration says neither who it is nor who the
//! others are, so its data directory does.
//!
//! The file with the place is written before the identity, and counts only together with it: without an
//! identity a node has never run, and asks for a place again.
//!
//! A node that is rebuilt (`crate::node::rebuild`) gets its place before its next start. It has a
//! new id, even if its configuration has the old one.

use std::{collections::BTreeSet, fs, io, path::Path};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::identity::{self, IdentityError};
use crate::{
    config::{Config, Node},
    durable,
    member::NodeId,
};

/// File name inside the data directory.
pub const FILE: &str = "place.json";

const FORMAT: u32 = 1;

/// What the configuration leaves open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub cluster_id: Uuid,
    /// The node's id there.
    pub node_id: NodeId,
    /// The number of groups.
    pub groups: u32,
    /// The members when the node got its place, this one included. Alone, it creates the cluster.
    pub nodes: Vec<Node>,
    /// Those that had been removed by then.
    pub past_members: BTreeSet<NodeId>,
    /// If the node was rebuilt: `node_id` in its configuration, or 0. Its actual id differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configured_id: Option<NodeId>,
    /// If it was rebuilt automatically: when, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt_by_itself_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    #[serde(flatten)]
    place: Place,
}

/// The place of the node with this data directory; `None` if it has to get one, or has everything in its
/// configuration. `configured` is the `node_id` there, or 0. A node without one that has joined in another way
/// knows no others: it must not create a cluster.
///
/// # Errors
/// A file can't be read.
pub fn find(dir: &Path, configured: NodeId) -> Result<Option<Place>, IdentityError> {
    let kept = read(&dir.join(FILE))?;
    let is_rebuilt = |kept: &Place| kept.configured_id == Some(configured);
    let Some((cluster_id, node_id, groups)) = identity::stored(dir)? else {
        return Ok(kept.filter(is_rebuilt));
    };
    let kept = kept.filter(|kept| (kept.cluster_id, kept.node_id) == (cluster_id, node_id));
    if configured > 0 {
        return Ok(kept.filter(is_rebuilt));
    }
    Ok(Some(kept.unwrap_or(Place {
        cluster_id,
        node_id,
        groups,
        nodes: Vec::new(),
        past_members: BTreeSet::new(),
        configured_id: None,
        rebuilt_by_itself_ms: None,
    })))
}

fn read(path: &Path) -> Result<Option<Place>, IdentityError> {
    let damaged = |why| IdentityError::Damaged { path: path.to_owned(), why };
    match fs::read(path) {
        Ok(bytes) => {
            let stored: Stored =
                serde_json::from_slice(&bytes).map_err(|e| damaged(e.to_string()))?;
            match stored.format {
                FORMAT => Ok(Some(stored.place)),
                other => Err(damaged(format!("format {other} is not {FORMAT}"))),
            }
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::Io { path: path.to_owned(), source }),
    }
}

impl Place {
    /// Saves it in `dir`; durable on return.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn keep(&self, dir: &Path) -> Result<(), IdentityError> {
        let path = dir.join(FILE);
        let stored = Stored { format: FORMAT, place: self.clone() };
        let written = serde_json::to_vec_pretty(&stored).map_err(io::Error::from);
        let written = written.and_then(|text| durable::replace(&path, &text));
        written.map_err(|source| IdentityError::Io { path, source })
    }

    /// Whether this node creates the cluster if there is none.
    #[must_use]
    pub fn creates(&self) -> bool {
        self.nodes.len() == 1 && self.nodes[0].id == self.node_id
    }

    /// The configuration with everything that it leaves open. Its own addresses are always the present
    /// ones, and so are those of others that it names.
    #[must_use]
    pub fn complete(&self, config: Config) -> Config {
        let own = Node {
            id: self.node_id,
            peer: config.advertise_peer().to_owned(),
            client: config.advertise_client().to_owned(),
        };
        let others = self.nodes.iter().filter(|node| node.id != self.node_id);
        let named = |node: &Node| config.nodes.iter().find(|named| named.id == node.id).cloned();
        let others: Vec<Node> =
            others.map(|node| named(node).unwrap_or_else(|| node.clone())).collect();
        Config {
            // One that is configured is compared with that of the disk.
            cluster_id: if config.cluster_id.is_nil() {
                self.cluster_id
            } else {
                config.cluster_id
            },
            node_id: self.node_id,
            groups: self.groups,
            nodes: others.into_iter().chain([own]).collect(),
            ..config
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: NodeId) -> Node {
        Node { id, peer: format!("h{id}:1"), client: format!("h{id}:2") }
    }

    #[test]
    fn a_place_counts_together_with_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_id = Uuid::from_u128(7);
        let nodes = vec![node(1), node(2)];
        let past_members = [1, 2].into();
        let place = Place {
            cluster_id,
            node_id: 2,
            groups: 4,
            nodes,
            past_members,
            configured_id: None,
            rebuilt_by_itself_ms: None,
        };
        place.keep(dir.path()).unwrap();
        let find = |configured| find(dir.path(), configured);
        assert_eq!(find(0).unwrap(), None, "it has never run");
        let identity = |id: NodeId| {
            let uuid = Uuid::from_u128(1);
            let text = format!(
                r#"{{"format":1,"cluster_id":"{cluster_id}","node_id":{id},"node_uuid":"{uuid}","groups":4}}"#
            );
            fs::write(dir.path().join(identity::FILE), text).unwrap();
        };
        identity(2);
        assert_eq!(find(0).unwrap(), Some(place.clone()));
        assert_eq!(find(2).unwrap(), None, "its configuration has everything");
        assert!(!place.creates());
        let alone = Place { nodes: vec![node(2)], ..place };
        assert!(alone.creates());
        identity(3);
        let other = find(0).unwrap().expect("an identity");
        assert_eq!((other.node_id, other.nodes.len()), (3, 0), "that of another node");
        assert!(!other.creates());
        fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(find(0).is_err());
    }

    #[test]
    fn the_place_of_a_rebuilt_node_counts_before_its_first_start_and_instead_of_its_configuration()
    {
        let dir = tempfile::tempdir().unwrap();
        let place = Place {
            cluster_id: Uuid::from_u128(7),
            node_id: 4,
            groups: 1,
            nodes: vec![node(1), node(2), Node { client: "moved:2".to_owned(), ..node(4) }],
            past_members: [3].into(),
            configured_id: Some(3),
            rebuilt_by_itself_ms: None,
        };
        place.keep(dir.path()).unwrap();
        assert_eq!(find(dir.path(), 3).unwrap(), Some(place.clone()));
        for other in [0, 2, 4] {
            assert_eq!(find(dir.path(), other).unwrap(), None, "another configuration");
        }
        let text = format!(
            r#"
cluster_id = "{}"
node_id = 3
data_dir = {:?}
listen = {{ client = "h3:2", peer = "h3:1", http = "h3:3" }}
nodes = [{{ id = 2, peer = "new2:1", client = "new2:2" }}, {{ id = 3, peer = "h3:1", client = "h3:2" }}]
"#,
            place.cluster_id,
            dir.path()
        );
        let config = place.complete(toml::from_str(&text).unwrap());
        let new2 = Node { id: 2, peer: "new2:1".to_owned(), client: "new2:2".to_owned() };
        let own = Node { id: 4, ..node(3) };
        assert_eq!((config.node_id, config.nodes), (4, vec![node(1), new2, own]));
    }
}
