//! Joins the parts of a node: its groups, its peers, its reads and writes.
//!
//! The server (`running_node`) and the simulation of whole clusters (`jepsen/sim`) call the same
//! [`assemble`]. What differs between them comes in as [`Seams`]. Nothing here opens a socket or
//! reads a clock, and every task and every wait goes through [`crate::runtime`]. The only files are
//! those below [`Settings::data_dir`], the Raft logs excepted.

use std::{
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::FutureExt;
use quorate_state_machine::{
    store::StoreOptions,
    types::{GroupId, ReadLevel},
};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{Fatal, group_stopped};
use crate::{
    api::{
        access::{self, Access, AccessSettings},
        context::{Context, GroupSides},
        drain::Drained,
        forward::Forwarder,
    },
    clock::Clock,
    disk::reserve::Reserve,
    log_store::GroupLog,
    member::{NodeAddress, NodeId},
    membership::{identity, past::PastMembers},
    observe::{Metrics, exit::ExitCode},
    peer::{
        book::PeerBook, client::PeerClient, contact::Contact, endpoint::PeerEndpoint, gate::Gated,
        handler::PeerHandler, host::HostTable, identity::LocalIdentity, network::NetworkFactory,
        options::PeerOptions, snapshot_receive::SnapshotReceiver, stats::PeerStats,
        transport::PeerTransport,
    },
    raft::{
        compaction::{self, LogSize, Rule},
        group::{Group, RaftHandle, Stopped},
        log_matches_state,
        log_storage::{LogStorage, RaftLog},
        settings::{self, Timing},
        space,
        state_machine::{GroupState, StateMachine, is_damaged, takes_later_build},
        tail_cache::TailCache,
    },
    read::{read_index::ReadIndexer, reader::Reader, replica_freshness::ReplicaFreshness},
    runtime::{self, Edge},
    write::{
        admission::{Admission, DiskAdmission},
        levels::Levels,
        proposer::Proposer,
        retention,
    },
};

/// What the server and the simulation implement differently.
pub struct Seams<L> {
    /// Calls to peers.
    pub transport: Arc<dyn PeerTransport>,
    /// What the transport and everything above it count.
    pub peer_stats: Arc<PeerStats>,
    /// The clocks that stamp records and prove ages.
    pub clock: Arc<dyn Clock>,
    /// The threads that serve clients.
    pub edge: Edge,
    /// The Raft logs, by group.
    pub logs: Vec<L>,
    /// Wraps what peers call of each group; the simulation plants a fault there.
    pub handler: fn(Arc<dyn PeerHandler>) -> Arc<dyn PeerHandler>,
}

/// A node's settings, in the terms of its parts.
pub struct Settings {
    /// The node, its cluster, and how many groups that has.
    pub me: LocalIdentity,
    /// Where others reach it.
    pub address: NodeAddress,
    /// Where it is; empty: not given.
    pub zone: String,
    /// The members that the cluster is created with.
    pub first_members: Vec<NodeId>,
    /// Holds the groups' directories, which exist, and what the node knows about its peers.
    pub data_dir: PathBuf,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// When to flush the state, and how much Raft log to keep.
    pub compaction: Rule,
    /// The stores of the groups' states.
    pub store: StoreOptions,
    /// Recently applied batches that are kept in memory, for each group.
    pub tail_cache_bytes: usize,
    /// Bound on the commands in flight.
    pub inflight_bytes: usize,
    /// The level that no read goes below.
    pub read_floor: ReadLevel,
    /// Whether this node keeps the format levels of its groups as they are.
    pub hold_format_levels: bool,
    /// Bounds and deadlines of calls between nodes.
    pub peer_options: PeerOptions,
    /// Who may do what before there are principals, and how old rules may be.
    pub access: AccessSettings,
    /// The room on the disk with the data.
    pub reserve: Arc<Reserve>,
}

/// One group, its part of the log, and when its leader was last heard.
#[derive(Clone)]
pub struct GroupParts<L = GroupLog> {
    /// The core and its state.
    pub group: Group,
    /// Its Raft log.
    pub log: L,
    /// Calls of its leader.
    pub contact: Contact,
}

/// A node that runs, and that nobody can reach yet.
pub struct Assembly<L = GroupLog> {
    /// The disks of its peers.
    pub book: Arc<PeerBook>,
    /// Everybody who was ever a member.
    pub past_members: Arc<PastMembers>,
    /// What peers may ask about this node.
    pub host: Arc<HostTable>,
    /// Calls to peers.
    pub peer_client: Arc<PeerClient>,
    /// Where calls of peers arrive.
    pub peer_endpoint: PeerEndpoint,
    /// By number.
    pub groups: Vec<GroupParts<L>>,
    /// What the services for clients need.
    pub context: Arc<Context>,
}

/// Opens the states, starts the groups' cores, and joins everything that works with them.
///
/// # Errors
/// [`Fatal`] if files can't be read, don't belong together, or were written by a later version.
pub async fn assemble<L: RaftLog + LogSize>(
    settings: Settings,
    seams: Seams<L>,
) -> Result<Assembly<L>, Fatal> {
    let Seams { transport, peer_stats, clock, edge, logs, handler } = seams;
    let (me, data_dir) = (&settings.me, &settings.data_dir);
    assert_eq!(logs.len(), me.groups as usize, "every group has a log");

    let book = Arc::new(PeerBook::open(data_dir).map_err(|e| storage("peer book", e))?);
    let past_members = PastMembers::open(data_dir);
    let past_members = Arc::new(past_members.map_err(|e| storage("the list of past members", e))?);
    let metrics = Arc::new(Metrics::new());

    let NodeAddress { peer, client } = settings.address.clone();
    let host = Arc::new(HostTable::new(me.groups, peer, client));
    host.set_nodes(settings.first_members.iter().copied());
    host.builds().hold(settings.hold_format_levels);
    host.builds().set_zone(settings.zone.clone());
    host.builds().watch_disk(settings.reserve.clone());
    let peer_client = Arc::new(PeerClient::new(
        transport,
        me.clone(),
        book.clone(),
        host.clone(),
        settings.peer_options.clone(),
        peer_stats.clone(),
    ));
    let peer_endpoint = PeerEndpoint::new(
        me.clone(),
        book.clone(),
        host.clone(),
        SnapshotReceiver::new(data_dir.clone()),
        settings.peer_options.clone(),
        peer_stats,
    )
    .asking(peer_client.clone());

    let mut groups = Vec::new();
    for (id, log) in (0..).zip(logs) {
        let group = open_group(&settings, GroupId(id), log.clone(), &peer_client, &metrics).await?;
        let contact = Contact::default();
        let gated = Gated::new(group.raft().clone(), settings.reserve.clone(), contact.clone());
        host.set_group(id, Some(handler(Arc::new(gated))));
        host.builds().follow(group.state().clone());
        let heard = contact.clone();
        let heard = move || heard.age().is_some();
        runtime::spawn(group.clone().watch(heard, past_members.clone()));
        let heard = contact.clone();
        runtime::spawn(group.clone().keep_time(settings.timing, move || heard.age()));
        groups.push(GroupParts { group, log, contact });
    }
    let fresh = (0..).zip(&groups).filter(|(_, parts)| is_fresh(&parts.log));
    host.set_fresh_groups(fresh.map(|(id, _)| id));

    let indexed: Vec<(Group, ReadIndexer)> = groups
        .iter()
        .map(|parts| {
            let group = parts.group.clone();
            // A leader that can't confirm itself within an election has lost its followers.
            let round = group.leader_lease();
            (group.clone(), ReadIndexer::start(group, round, metrics.clone(), &edge))
        })
        .collect();
    let freshness = ReplicaFreshness::start(indexed.clone(), clock.clone(), peer_client.clone());
    let sides = indexed.into_iter().map(|(group, indexer)| GroupSides {
        proposer: Proposer::start(group.clone(), clock.clone(), metrics.clone(), &edge),
        shown_for_good: Arc::default(),
        reader: Reader::new(group, indexer, freshness.clone()),
    });
    let retention_clock = clock.clone();
    let context = Arc::new(Context {
        cluster: me.cluster_id,
        node_id: me.node_id,
        zone: settings.zone,
        groups: sides.collect(),
        admission: Admission::new(settings.inflight_bytes),
        stop: CancellationToken::new(),
        drained: Drained::default(),
        room: DiskAdmission { reserve: settings.reserve.clone(), builds: host.builds().clone() },
        levels: Arc::new(Levels::new(peer_client.clone(), host.builds().clone())),
        forwarder: Forwarder::new(settings.peer_options.dialer.clone()),
        floor: settings.read_floor,
        access: Access::new(settings.access, clock),
        metrics,
    });
    for sides in &context.groups {
        let (group, proposer) = (sides.reader.group().clone(), sides.proposer.clone());
        let levels = context.levels.clone();
        let admission = context.admission.clone();
        let (of_group, propose) = (group.clone(), proposer.clone());
        let (clock, metrics) = (retention_clock.clone(), context.metrics.clone());
        edge.spawn(retention::run(of_group, propose, admission, clock, metrics));
        runtime::spawn(levels.run(group, proposer, context.admission.clone()));
    }
    for id in 0..me.groups {
        runtime::spawn(access::copy_to(context.clone(), GroupId(id)));
    }
    runtime::spawn(access::maintain(context.clone()));
    host.set_removed({
        let (context, past) = (Arc::downgrade(&context), past_members.clone());
        move |node| removed(context.clone(), past.clone(), node).boxed()
    });
    Ok(Assembly { book, past_members, host, peer_client, peer_endpoint, groups, context })
}

pub(super) fn storage(what: &str, error: impl std::fmt::Display) -> Fatal {
    Fatal::new(ExitCode::Io, format!("{what}: {error}"))
}

/// Whether a log holds neither vote nor entry, and never did.
pub fn is_fresh(log: &impl RaftLog) -> bool {
    let state = log.state();
    state.vote.is_none() && state.last.is_none() && state.purged.is_none()
}

async fn open_group<L: RaftLog + LogSize>(
    settings: &Settings,
    id: GroupId,
    log: L,
    client: &Arc<PeerClient>,
    metrics: &Arc<Metrics>,
) -> Result<Group, Fatal> {
    let dir = settings.data_dir.join(identity::group_dir(id.0));
    let (options, metrics) = (settings.store.clone(), metrics.clone());
    let tail = TailCache::new(settings.tail_cache_bytes);
    let state = runtime::blocking(move || GroupState::open(id, &dir, options, metrics, tail))
        .await
        .map_err(|e| match takes_later_build(&e) {
            true => Fatal::new(ExitCode::Config, format!("group {id}: {e}")),
            false => {
                let is_damaged = is_damaged(&e);
                storage(&format!("the state of group {id} can't be opened"), e)
                    .proven_if(is_damaged)
            }
        })?;
    log_matches_state::check(&log.state(), state.store().applied())
        .map_err(|why| Fatal::new(ExitCode::Config, format!("group {id}: {why}")))?;
    let name = format!("{}/{id}", Uuid::from_bytes(settings.me.cluster_id));
    let raft_config = settings::openraft_config(&name, settings.timing)
        .map_err(|e| Fatal::new(ExitCode::Config, format!("[raft]: {e}")))?;
    let appended = log.clone();
    let last_index = move || appended.state().last.map_or(0, |(_, index)| index);
    let network = NetworkFactory::new(client.clone(), id.0, last_index);
    let catching_up = network.catching_up().clone();
    let raft = RaftHandle::new(
        settings.me.node_id,
        Arc::new(raft_config),
        network,
        LogStorage::new(log.clone()),
        StateMachine::new(state.clone()),
    )
    .await
    .map_err(|e| group_stopped(id, &Stopped::from(&e)))?;
    let lease = Duration::from_millis(settings.timing.election_max_ms);
    let group = Group::new(id, raft, state, lease);
    let (reserve, interval) = (settings.reserve.clone(), settings.compaction.flush_interval);
    runtime::spawn(space::run(group.clone(), log.clone(), reserve, interval));
    runtime::spawn(compaction::run(group.clone(), log, settings.compaction, catching_up));
    Ok(group)
}

/// How old the proof may be that this replica knows the members, and how long one is waited for.
const MEMBERS_AGE: Duration = Duration::from_secs(5);
const MEMBERS_WITHIN: Duration = Duration::from_millis(500);

/// Whether a node was removed: it was a member, and is in no group any more. A replica that has not
/// caught up since its own start may hold a list from before the node was added, so it answers no.
async fn removed(context: Weak<Context>, past: Arc<PastMembers>, node: NodeId) -> bool {
    // This node may be stopping.
    let Some(context) = context.upgrade().filter(|_| past.was_member(node)) else { return false };
    let sides = || (0..).map(GroupId).zip(&context.groups);
    let gone = || sides().all(|(_, sides)| sides.reader.group().has_member(node) == Some(false));
    if !gone() {
        return false;
    }
    for (group, sides) in sides() {
        let proven = sides.reader.freshness().lag(group, MEMBERS_AGE, MEMBERS_WITHIN).await;
        if proven.is_none() {
            return false;
        }
    }
    gone()
}
