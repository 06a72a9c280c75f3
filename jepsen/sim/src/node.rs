//! A node of the simulation: the server's own assembly (`raft-node/src/node/assembly.rs`) on a
//! simulated disk, network and clock.
//!
//! Left out is what the server does around that: reading the configuration, the lock on the data
//! directory, the Hellos by which nodes agree who creates the cluster (here the first node does),
//! listeners, HTTP. States and snapshots are real files in a temporary directory: a crash can come
//! at every crash point, but what was written is never lost for lack of an fsync.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use quorate_raft_node::{
    api::{
        access::AccessSettings,
        admin::{Admin, NodeFacts},
        service::Logs,
    },
    member::NodeAddress,
    membership::{identity, start},
    node::{
        assembly::{Assembly, Seams, Settings, assemble},
        groups::Groups,
    },
    peer::{
        client::PeerClient, endpoint::PeerEndpoint, handler::PeerHandler, identity::LocalIdentity,
        options::PeerOptions, transport::PeerAddress,
    },
    placement::PlacementSettings,
    raft::{compaction::Rule, group::Group, settings::Timing},
    runtime,
};
use quorate_state_machine::{
    image, planted,
    store::{Store, StoreOptions},
    types::ReadLevel,
};

use crate::{
    disk::DiskLog,
    early_ack::EarlyAck,
    host::HostClock,
    transport::SimTransport,
    world::{self, HostId},
};

/// The cluster of a node.
pub(crate) fn cluster_of(node: HostId) -> [u8; 16] {
    let mut id = *b"simulatedcluster";
    id[15] += world::site_of(node) as u8;
    id
}

/// What a node is started with.
#[derive(Clone, Debug)]
pub struct Setup {
    pub id: HostId,
    pub zone: String,
    /// The members that the cluster is created with.
    pub first_members: Vec<HostId>,
    /// Groups that the cluster is created with.
    pub groups: u32,
    /// The node's data directory.
    pub dir: PathBuf,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// When to flush the state, and how much Raft log to keep.
    pub compaction: Rule,
    /// Recently applied batches that are kept in memory, for all groups together.
    pub tail_cache_bytes: usize,
}

/// A running node.
pub struct Node {
    /// Starts and stops its groups.
    pub control: Arc<Groups<DiskLog>>,
    /// The service for clients.
    pub logs: Arc<Logs>,
    /// The service for operators.
    pub admin: Arc<Admin>,
    /// Where calls of peers arrive.
    pub endpoint: PeerEndpoint,
}

pub(crate) fn uuid_of(node: HostId) -> [u8; 16] {
    let mut uuid = [7; 16];
    uuid[..8].copy_from_slice(&node.to_be_bytes());
    uuid
}

/// The addresses of a node.
pub(crate) fn address(node: HostId) -> NodeAddress {
    NodeAddress { peer: format!("n{node}:7201"), client: format!("n{node}:7101") }
}

/// The store of a simulated node.
pub(crate) fn image(store: &Store) -> &image::Store {
    match store {
        Store::Image(image) => image,
        Store::Rocks(_) => unreachable!("the thread of a world has the simulation switched on"),
    }
}

impl Node {
    /// The groups that run on it, in order.
    #[must_use]
    pub fn groups(&self) -> Vec<Group> {
        self.logs.context.replicas.local_groups()
    }

    /// Starts a node; must run on the node's host.
    ///
    /// # Errors
    /// What keeps a node from starting. No crash may lead to that.
    pub async fn start(setup: Setup) -> anyhow::Result<Self> {
        for group in 0..setup.groups {
            std::fs::create_dir_all(setup.dir.join(identity::group_dir(group)))?;
        }
        let id = setup.id;
        let me = LocalIdentity::new(cluster_of(id), id, uuid_of(id), setup.groups);
        let me = me.started(start::begin(&setup.dir)?);
        let seams = Seams {
            transport: Arc::new(SimTransport::new(id)),
            peer_stats: Arc::default(),
            clock: Arc::new(HostClock::start(id)),
            consensus: runtime::Consensus::default(),
            edge: runtime::Edge::new(tokio::runtime::Handle::current()),
            log_of: Box::new(move |group| DiskLog::open(id, group.0)),
            archive: None,
            handler: |handler: Arc<dyn PeerHandler>| match planted::is("ack_before_quorum") {
                true => Arc::new(EarlyAck(handler)),
                false => handler,
            },
        };
        let settings = Settings {
            me,
            address: address(id),
            zone: setup.zone,
            first_members: setup.first_members.clone(),
            data_dir: setup.dir,
            timing: setup.timing,
            compaction: setup.compaction,
            store: StoreOptions::default(),
            tail_cache_bytes: setup.tail_cache_bytes,
            inflight_bytes: 1 << 20,
            // A retry may reach a leader that packs differently.
            pack_batches: !id.is_multiple_of(3),
            read_floor: ReadLevel::Eventual,
            hold_format_levels: false,
            max_clock_jump: Duration::from_millis(quorate_state_machine::clock::GRANT_MS),
            peer_options: peer_options(),
            // As in the server's default configuration.
            access: AccessSettings {
                max_rules_age: Duration::from_secs(300),
                plaintext: true,
                ..AccessSettings::default()
            },
            // The simulated disk is never full.
            reserve: Arc::default(),
            // Short, because a run takes seconds.
            placement: PlacementSettings {
                replace_after: Duration::from_millis(1000),
                calm: Duration::from_millis(300),
                max_disk_percent: 80,
                disk: None,
            },
            relays: false,
            // A group with many logs keeps those of the other one for long.
            release_interval: Duration::from_millis([20, 700][world::dice(2) as usize]),
        };
        let data_dir = settings.data_dir.clone();
        let Assembly { peer_client, past_members, peer_endpoint, groups, context, .. } =
            assemble(settings, seams).await?;
        runtime::spawn({
            let groups = groups.clone();
            async move { crate::cluster::exits(id, &groups.failed().await.message) }
        });
        let NodeAddress { peer: peer_address, client: client_address } = address(id);
        let admin = Admin {
            context: context.clone(),
            // The simulated disk has no size.
            log_bytes: Box::new(|| 0),
            peers: peer_client.clone(),
            past_members,
            joining: None,
            monitor: None,
            topic_walks: Default::default(),
            facts: NodeFacts {
                node_uuid: uuid_of(id),
                client_address,
                peer_address,
                data_dir,
                started: runtime::now(),
                durability: "simulated",
            },
        };
        let local = context.replicas.local_groups();
        let listed = local.iter().flat_map(|group| group.members().nodes.into_keys());
        let mut others: BTreeSet<HostId> = listed.chain(setup.first_members.clone()).collect();
        others.remove(&id);
        runtime::spawn(introduce(peer_client, others));
        if id == setup.first_members[0] {
            let members: BTreeMap<_, _> =
                setup.first_members.iter().map(|node| (*node, address(*node))).collect();
            let fresh = groups.fresh();
            for group in local.into_iter().filter(|group| fresh.contains(&group.id)) {
                let members = members.clone();
                runtime::spawn(async move {
                    // Fails only if the node dies meanwhile; its next start tries again.
                    let _ = group.initialize(members).await;
                });
            }
        }
        Ok(Self {
            control: groups,
            logs: Arc::new(Logs { context }),
            admin: Arc::new(admin),
            endpoint: peer_endpoint,
        })
    }
}

/// Says Hello to the others until each has answered, as the server's `neighbours` does. Without that,
/// the first calls between a restarted node and its peers would fail.
async fn introduce(client: Arc<PeerClient>, mut others: BTreeSet<HostId>) {
    const ANSWER_WITHIN: Duration = Duration::from_secs(2);
    const PAUSE: Duration = Duration::from_millis(200);
    while !others.is_empty() {
        let calls = others.iter().map(|node| {
            let to = PeerAddress { node_id: *node, address: address(*node).peer };
            let client = &client;
            async move { client.hello(&to, ANSWER_WITHIN).await.is_ok().then_some(*node) }
        });
        let answered = futures::future::join_all(calls).await;
        others.retain(|node| !answered.contains(&Some(*node)));
        runtime::sleep(PAUSE).await;
    }
}

/// The server's, but for small snapshots and short stalls: a run takes seconds.
fn peer_options() -> PeerOptions {
    PeerOptions {
        snapshot_chunk_bytes: 4 * 1024,
        snapshot_window_bytes: 64 * 1024,
        snapshot_stall: Duration::from_secs(3),
        snapshot_reserve_bytes: 0,
        ..PeerOptions::default()
    }
}
