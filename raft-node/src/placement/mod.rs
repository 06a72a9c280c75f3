//! Placement: each group runs on a few of the nodes (docs/adr/0027).
//!
//! Group 0 stores the map. Its leader asks all nodes for reports, plans moves, records them in the map, and has the
//! groups' leaders take their steps. Each node runs the replicas that the map gives it (`node::hosting`).
//!
//! - `plan`: which moves are needed. Pure.
//! - `steps`: the next step of one group. Pure.
//! - `controller`: the rounds of the leader of group 0; `first_group`: the members of that group.
//! - `goals`: its rounds while every group is on every node, and there is no map.
//! - `duties`: how the members' goals get into the map.
//! - `map`: what a round reads from the map, and writes to it.
//! - `holds`: when possible moves have to wait.
//! - `progress`: which moves are stuck; `setbacks`: those that were given up.
//! - `silences`: how long nodes have been down.
//! - `status`: what a round reports to operators.
//! - `freeing`: the space of replicas that have just left a node.
//! - `lease`: how long a node serves reads without knowing whether its replica has moved.
//! - `restores`: what is left of a group without a majority, and how nodes hear of its restore.
//! - `survey`: collects reports; `agent`: answers, on every node.
//! - `spare`: whether the groups can do without a node or a zone.
//! - `quotas`: tells each group what principals store in the others.

mod agent;
mod controller;
pub(crate) mod duties;
mod first_group;
mod freeing;
pub(crate) mod goals;
mod holds;
pub mod lease;
mod map;
pub mod plan;
mod progress;
pub mod quotas;
pub(crate) mod restores;
mod setbacks;
mod silences;
mod spare;
mod status;
mod steps;
mod survey;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use prost::Message;
use quorate_proto::{admin::v1::PlacementMap, raft::v1::Silences};
use quorate_state_machine::command::SetPlacement;
use tokio::sync::Notify;

pub use self::survey::Survey;
use self::{quotas::StorageByGroup, status::Status};
use crate::{
    disk::reserve::Reserve,
    member::NodeId,
    peer::{builds::Builds, client::PeerClient, endpoint::PeerEndpoint},
    repair::Repair,
    replicas::Replicas,
    runtime::Instant,
    write::admission::Admission,
};

/// A node's settings for placement.
#[derive(Clone, Debug)]
pub struct PlacementSettings {
    /// How long a node is silent before its replicas are rebuilt elsewhere; zero: never.
    pub replace_after: Duration,
    /// How long the nodes and the number of groups stay the same before replicas are balanced.
    pub calm: Duration,
    pub max_disk_percent: u32,
    /// A directory on the disk whose usage counts; `None`: it has no limit.
    pub disk: Option<PathBuf>,
}

/// One per node.
pub struct Placement {
    pub(crate) settings: PlacementSettings,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) client: Arc<PeerClient>,
    pub(crate) endpoint: PeerEndpoint,
    pub(crate) repair: Arc<Repair>,
    pub(crate) builds: Arc<Builds>,
    pub(crate) reserve: Arc<Reserve>,
    pub(crate) admission: Admission,
    /// A map that this node has flushed. After a restart it has this one or a later one.
    pub(crate) durable: Mutex<Option<Arc<PlacementMap>>>,
    /// The result of the controller's latest round.
    pub(crate) status: Mutex<Option<Status>>,
    /// Without a map: what each member's goal waited for in the latest round.
    pub(crate) obstacles: Mutex<goals::Obstacles>,
    /// The last list of silent nodes from a leader of group 0, and when it arrived.
    pub(crate) silences: Mutex<Option<(Instant, Silences)>>,
    /// Nodes that were down when their removal was requested, until a round has noted them.
    pub(crate) removed_while_down: Mutex<BTreeSet<NodeId>>,
    /// Nodes that have presented a join token here, and that this node is still adding.
    pub(crate) joining: Mutex<BTreeSet<NodeId>>,
    /// Starts the next round early.
    pub(crate) wake: Notify,
    /// This node has become the leader of a group.
    pub(crate) elected: Notify,
    /// What principals store in each group, including those that run elsewhere.
    pub(crate) storage: StorageByGroup,
    /// Set once this node's replicas run.
    pub(crate) rehearse: OnceLock<restores::Rehearse>,
}

/// Gives an edited map the next revision, and returns the command that stores it.
pub fn next_revision(map: &mut PlacementMap) -> SetPlacement {
    map.revision += 1;
    SetPlacement { revision: map.revision, map: map.encode_to_vec().into() }
}

/// Records a move of a group that has none. A new replica gets a generation that no other has had.
pub fn begin_move(map: &mut PlacementMap, group: u32, mut moving: quorate_proto::admin::v1::Move) {
    if moving.to != 0 {
        map.last_generation += 1;
        moving.generation = map.last_generation;
    }
    let previous = map.groups[group as usize - 1].moving.replace(moving);
    assert!(previous.is_none(), "invariant: a group has one move at a time");
}
