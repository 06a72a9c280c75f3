//! Wires together the parts of a node: its groups, its peers, its reads and writes.
//!
//! The server (`running_node`) and the simulation of whole clusters (`jepsen/sim`) call the same
//! [`assemble`]. What differs between them comes in as [`Seams`]. Nothing here opens a socket or
//! reads a clock, and every task and every wait goes through [`crate::runtime`]. The only files are
//! those below [`Settings::data_dir`], the Raft logs excepted.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::FutureExt;
use quorate_proto::raft::v1::NodeReport;
use quorate_state_machine::{
    simulation,
    store::StoreOptions,
    types::{GroupId, ReadLevel},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Fatal, dead_leaders, groups::Groups, parts::Parts, service};
use crate::{
    api::{
        access::{self, Access, AccessSettings},
        context::Context,
        drain::Drained,
        leadership,
        read::{Archive, ArchiveReads},
        relay::Relay,
    },
    clock::{AgreedClock, Clock},
    disk::reserve::Reserve,
    layout::KnownLayout,
    log_store::GroupLog,
    member::{NodeAddress, NodeId},
    membership::past::PastMembers,
    observe::{Metrics, exit::ExitCode},
    peer::{
        book::PeerBook, client::PeerClient, endpoint::PeerEndpoint, facts::PeerFacts,
        handler::PeerHandler, host::HostTable, identity::LocalIdentity, options::PeerOptions,
        snapshot::receive::SnapshotReceiver, stats::PeerStats, transport::PeerTransport,
    },
    placement::{Placement, PlacementSettings},
    raft::{
        compaction::{LogSize, Rule},
        group::Group,
        log_storage::RaftLog,
        settings::Timing,
        state_machine::GroupState,
    },
    read::replica_freshness::NodeFreshness,
    repair::{ReadArchive, Repair},
    replicas::{FIRST, Replica, Replicas},
    runtime::{self, Consensus, Edge},
    write::{
        admission::{Admission, DiskAdmission},
        levels::Levels,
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
    /// The threads that run the groups.
    pub consensus: Consensus,
    /// The threads that serve clients.
    pub edge: Edge,
    /// Returns the Raft log of a group, which is empty if the group is new.
    pub log_of: Box<dyn Fn(GroupId) -> L + Send + Sync>,
    /// The cluster's archive, if this node reads from it.
    pub archive: Option<Arc<dyn Archive>>,
    /// Wraps what peers call of each group; the simulation plants a fault there.
    pub handler: fn(Arc<dyn PeerHandler>) -> Arc<dyn PeerHandler>,
}

/// A node's settings, in the terms of its parts.
pub struct Settings {
    /// The node, its cluster, and how many groups that was created with.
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
    /// Recently applied batches that are kept in memory, for all groups together.
    pub tail_cache_bytes: usize,
    /// Bound on the commands in flight.
    pub inflight_bytes: usize,
    /// Whether a leader packs the batches that arrive plain.
    pub pack_batches: bool,
    /// How much of an outage counts as age when this node becomes the leader.
    pub max_clock_jump: Duration,
    /// The level that no read goes below.
    pub read_floor: ReadLevel,
    /// Whether this node keeps the format levels of its groups as they are.
    pub hold_format_levels: bool,
    /// Bounds and deadlines of calls between nodes.
    pub peer_options: PeerOptions,
    /// Who may do what before there are principals, and how old rules may be.
    pub access: AccessSettings,
    /// The free space on the data disk.
    pub reserve: Arc<Reserve>,
    /// After a split, the time between checks whether logs can be released.
    pub release_interval: Duration,
    pub placement: PlacementSettings,
    /// Whether it relays the reads of groups that it lacks, for which it opens sockets.
    pub relays: bool,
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
    /// Starts and stops its groups.
    pub groups: Arc<Groups<L>>,
    /// What the services for clients need.
    pub context: Arc<Context>,
}

/// Opens the states, starts the groups' cores, and wires up everything that works with them.
///
/// # Errors
/// [`Fatal`] if files can't be read, don't belong together, or were written by a later version.
pub async fn assemble<L: RaftLog + LogSize>(
    settings: Settings,
    seams: Seams<L>,
) -> Result<Assembly<L>, Fatal> {
    assemble_showing(settings, seams, None).await
}

/// The same. With `salvaged` states, the node must be new. It starts only the core of group 0, and shows these states
/// to its clients instead of its own. Groups without one are empty.
pub(super) async fn assemble_showing<L: RaftLog + LogSize>(
    settings: Settings,
    seams: Seams<L>,
    salvaged: Option<BTreeMap<GroupId, Arc<GroupState>>>,
) -> Result<Assembly<L>, Fatal> {
    let base = prepare(settings, seams, salvaged.is_some())?;
    let first = base.parts.open(FIRST.into()).await?;
    complete(base, Started { first, others: Vec::new() }, salvaged).await
}

/// The parts of a node that need no replica of group 0. They can run replicas, but serve no client.
pub(super) struct Base<L = GroupLog> {
    pub parts: Parts<L>,
    pub peer_endpoint: PeerEndpoint,
    pub repair: Arc<Repair>,
    pub book: Arc<PeerBook>,
    archive: Option<Arc<dyn Archive>>,
}

/// The replicas that run before a node is complete.
pub(super) struct Started {
    pub first: Arc<Replica>,
    pub others: Vec<Arc<Replica>>,
}

/// The first half of [`assemble`].
pub(super) fn prepare<L>(
    settings: Settings,
    seams: Seams<L>,
    is_salvaged: bool,
) -> Result<Base<L>, Fatal> {
    let Seams { transport, peer_stats, clock, consensus, edge, log_of, archive, handler } = seams;
    let (me, data_dir) = (&settings.me, &settings.data_dir);
    let clock = Arc::new(AgreedClock::new(me.node_id, clock));
    let layout = Arc::new(KnownLayout::new(me.groups));

    let book = Arc::new(PeerBook::open(data_dir).map_err(|e| storage("peer book", e))?);
    let past_members = PastMembers::open(data_dir);
    let past_members = Arc::new(past_members.map_err(|e| storage("the list of past members", e))?);
    let metrics = Arc::new(Metrics::new());

    let NodeAddress { peer, client } = settings.address.clone();
    let host = Arc::new(HostTable::new(me.groups, peer, client));
    host.set_nodes(settings.first_members.iter().copied());
    host.set_clock(clock.clone());
    host.builds().hold(settings.hold_format_levels);
    host.builds().set_zone(settings.zone.clone());
    host.builds().set_issuers(access::issuers_digest(&settings.access.issuers));
    host.builds().watch_disk(settings.reserve.clone());
    host.builds().share_layout(me.node_id, layout.clone());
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

    let repair = Arc::new(Repair::new(
        peer_client.clone(),
        book.clone(),
        archive.clone().map(read_archive),
        settings.store.clone(),
        clock.clone(),
        edge.clone(),
    ));
    // The simulation's faults change what a read returns, and leave no file to repair.
    let repairs = !is_salvaged && !simulation::is_on();

    let parts = Parts {
        repair: repairs.then(|| repair.clone()),
        auto_replace: false,
        settings,
        log_of,
        layout,
        handler,
        clock: clock.clone(),
        consensus,
        edge,
        metrics,
        host,
        peer_client: peer_client.clone(),
        past_members,
        freshness: NodeFreshness::start(clock.clone(), peer_client.clone()),
        failed: watch::Sender::new(None),
    };
    Ok(Base { parts, peer_endpoint, repair, book, archive })
}

/// The second half, which starts the remaining replicas.
pub(super) async fn complete<L: RaftLog + LogSize>(
    Base { parts, peer_endpoint, repair, book, archive }: Base<L>,
    Started { first, others }: Started,
    salvaged: Option<BTreeMap<GroupId, Arc<GroupState>>>,
) -> Result<Assembly<L>, Fatal> {
    let settings = &parts.settings;
    let clock = parts.clock.clone();
    let layout = parts.layout.clone();
    let metrics = parts.metrics.clone();
    let host = parts.host.clone();
    let peer_client = parts.peer_client.clone();
    let past_members = parts.past_members.clone();
    if first.group().members().nodes.is_empty() {
        clock.set_voters(settings.first_members.clone());
    }
    let shown = |id| {
        let state = salvaged.as_ref()?.get(&id).unwrap_or(first.group().state());
        let reader = first.reader.showing(id, state.clone());
        Some(Arc::new(Replica::new(
            first.proposer.clone(),
            first.stamps.clone(),
            reader,
            first.contact.clone(),
        )))
    };
    for state in salvaged.iter().flat_map(BTreeMap::values) {
        state.report_splits(layout.clone());
    }
    let replicas =
        Replicas::new(layout, host.builds().clone(), shown(FIRST).unwrap_or_else(|| first.clone()));
    let replicas = Arc::new(replicas);
    let has_others = !others.is_empty();
    for replica in others {
        replicas.known.include(replica.group().id);
        replicas.insert(replica);
    }
    repair.serve(&host, &replicas);
    replicas.ids().skip(1).filter_map(shown).for_each(|replica| replicas.insert(replica));
    let placement = Arc::new(Placement {
        settings: settings.placement.clone(),
        replicas: replicas.clone(),
        client: peer_client.clone(),
        endpoint: peer_endpoint.clone(),
        repair: repair.clone(),
        builds: host.builds().clone(),
        reserve: settings.reserve.clone(),
        // Its own, so that overload does not hold back the moves that would relieve it.
        admission: Admission::new(settings.inflight_bytes),
        durable: Default::default(),
        status: Default::default(),
        obstacles: Default::default(),
        silences: Default::default(),
        removed_while_down: Default::default(),
        joining: Default::default(),
        wake: Default::default(),
        elected: Default::default(),
        storage: Default::default(),
        rehearse: Default::default(),
    });

    let peer_facts = Arc::new(PeerFacts::new(peer_client.clone(), host.builds().clone()));
    let context = Arc::new(Context {
        cluster: settings.me.cluster_id,
        node_id: settings.me.node_id,
        zone: settings.zone.clone(),
        replicas,
        admission: Admission::new(settings.inflight_bytes),
        answers: crate::api::answers::Answers::new(settings.inflight_bytes),
        stop: CancellationToken::new(),
        drained: Drained::default(),
        disk: DiskAdmission { reserve: settings.reserve.clone(), builds: host.builds().clone() },
        levels: Arc::new(Levels::new(peer_facts.clone(), first.group().clone())),
        placement: placement.clone(),
        relay: Arc::new(Relay::new(
            settings.relays.then(|| settings.peer_options.dialer.clone()),
            settings.inflight_bytes,
        )),
        topic_turns: Default::default(),
        unfinished_topics: Default::default(),
        peer_facts,
        archive: ArchiveReads::new(archive),
        repair,
        contacts: crate::read::contacts::Contacts::new(clock.clone()),
        origins: crate::read::origin::Origins::new(clock.clone()),
        floor: settings.read_floor,
        pack_batches: settings.pack_batches,
        access: Access::new(settings.access.clone(), clock.clone()),
        clock,
        metrics,
        receipts: Default::default(),
        rosters: Default::default(),
        partition_counts: Default::default(),
        services: Default::default(),
        log_retain_bytes: settings.compaction.retain_bytes,
        salvaged: Default::default(),
    });
    context.relay.attach(&context);
    if salvaged.is_none() && settings.relays {
        runtime::spawn(crate::api::topics::finish_changes(Arc::downgrade(&context)));
    }
    if salvaged.is_none() {
        runtime::spawn(super::clocks::compare(Arc::downgrade(&context)));
        let log = (parts.log_of)(FIRST);
        parts.consensus.spawn_watchdog(service::watch(Arc::downgrade(&context), log));
    }
    let groups = Arc::new(Groups::new(parts, context.clone()));
    if salvaged.is_none() {
        placement.clone().watch_restores();
        groups.host().await?;
        placement.rehearse.get_or_init(|| super::rehearsal::answerer(Arc::downgrade(&groups)));
        if has_others {
            groups.divide_budget().await;
        }
        runtime::spawn(Groups::keep_hosting(Arc::downgrade(&groups)));
        runtime::spawn(dead_leaders::watch(Arc::downgrade(&context), host.hang_ups()));
        start_placement(&host, &placement);
        host.set_leadership({
            let context = Arc::downgrade(&context);
            Box::new(move |call| leadership::answer(context.clone(), call).boxed())
        });
        runtime::spawn(crate::placement::quotas::run(placement.clone()));
    }
    host.set_fresh_groups(groups.fresh().iter().map(|id| id.0));
    runtime::spawn(access::maintain(context.clone()));
    host.set_removed({
        let (context, past) = (Arc::downgrade(&context), past_members.clone());
        move |node| removed(context.clone(), past.clone(), node).boxed()
    });
    Ok(Assembly { book, past_members, host, peer_client, peer_endpoint, groups, context })
}

fn read_archive(archive: Arc<dyn Archive>) -> ReadArchive {
    Box::new(move |log, offset| {
        let archive = archive.clone();
        Box::pin(async move {
            let batches = archive.batches(&log, offset).await;
            let batches = batches.map(|found| found.unwrap_or_default().batches);
            batches.map_err(|why| why.into_status().message().into())
        })
    })
}

fn start_placement(host: &HostTable, placement: &Arc<Placement>) {
    runtime::spawn(placement.clone().control());
    runtime::spawn(placement.clone().announce());
    runtime::spawn(placement.clone().renew_lease());
    let placement = Arc::downgrade(placement);
    host.set_placement(Box::new(move |call| {
        let placement = placement.upgrade();
        Box::pin(async move {
            match placement {
                Some(placement) => placement.answer(call).await,
                None => NodeReport {
                    refused: "the node is stopping".to_owned(),
                    ..NodeReport::default()
                },
            }
        })
    }));
}

pub(super) fn storage(what: &str, error: impl std::fmt::Display) -> Fatal {
    Fatal::new(ExitCode::Io, format!("{what}: {error}"))
}

/// How old the proof may be that this replica knows the members, and how long to wait for one.
const MEMBERS_AGE: Duration = Duration::from_secs(5);
const MEMBERS_WITHIN: Duration = Duration::from_millis(500);

/// Whether a node was removed: it was a member, and is in no group any more. A replica that has not
/// caught up since its own start may hold a list from before the node was added, so it answers no.
/// So does a node that lacks a group, unless the placement map speaks for that.
async fn removed(context: Weak<Context>, past: Arc<PastMembers>, node: NodeId) -> bool {
    // This node may be stopping.
    let Some(context) = context.upgrade().filter(|_| past.was_member(node)) else { return false };
    let lacks = |group: &Group| group.has_member(node) == Some(false);
    let gone = || match context.replicas.placement() {
        Some(map) => lacks(context.replicas.first().group()) && !map.uses(node),
        None => context.replicas.all_groups().is_ok_and(|groups| groups.iter().all(lacks)),
    };
    if !gone() {
        return false;
    }
    if context.replicas.placement().is_some() {
        // Another group may have listed a new node that this replica of group 0 hasn't heard of yet.
        let first = context.replicas.first().reader.freshness();
        return first.catch_up(Duration::ZERO, MEMBERS_WITHIN).await && gone();
    }
    for id in context.replicas.ids() {
        let Ok(replica) = context.replicas.get(id) else { return false };
        let proven = replica.reader.freshness().lag(MEMBERS_AGE, MEMBERS_WITHIN).await;
        if proven.is_none() {
            return false;
        }
    }
    gone()
}
