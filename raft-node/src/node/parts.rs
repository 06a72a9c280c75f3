//! Builds a running replica from the parts of a node: its core, its tasks, its reader and proposer.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use quorate_state_machine::types::GroupId;
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    Fatal,
    assembly::{Settings, storage},
    group_stopped,
    unopened::{Damaged, NotOpened, Repairing},
};
use crate::{
    clock::AgreedClock,
    layout::KnownLayout,
    member::ReplicaId,
    membership::past::PastMembers,
    observe::{Metrics, exit::ExitCode},
    peer::{
        client::PeerClient, contact::Contact, gate::Gated, handler::PeerHandler, host::HostTable,
        network::NetworkFactory,
    },
    raft::{
        catching_up::CatchingUp,
        compaction::{self, LogSize},
        early_purge::EarlyPurge,
        group::{Group, RaftHandle, Stopped},
        log_matches_state,
        log_storage::{self, LogStorage, RaftLog},
        settings, space,
        state_machine::{GroupState, StateMachine},
    },
    read::{read_index::ReadIndexer, reader::Reader, replica_freshness::NodeFreshness},
    repair::Repair,
    replicas::Replica,
    runtime::{self, Consensus, Edge},
    write::{proposer::Proposer, stamps::Stamps},
};

/// The parts of a node that a replica is built from.
pub(super) struct Parts<L> {
    pub settings: Settings,
    pub log_of: Box<dyn Fn(GroupId) -> L + Send + Sync>,
    pub layout: Arc<KnownLayout>,
    pub handler: fn(Arc<dyn PeerHandler>) -> Arc<dyn PeerHandler>,
    pub clock: Arc<AgreedClock>,
    pub consensus: Consensus,
    pub edge: Edge,
    pub metrics: Arc<Metrics>,
    pub host: Arc<HostTable>,
    pub peer_client: Arc<PeerClient>,
    pub past_members: Arc<PastMembers>,
    pub freshness: Arc<NodeFreshness>,
    /// `None` if damage is not repaired on this node.
    pub repair: Option<Arc<Repair>>,
    /// An exit with proven damage rebuilds the node (`membership.auto_replace`).
    pub auto_replace: bool,
    /// Set when a core stops unexpectedly.
    pub failed: watch::Sender<Option<Fatal>>,
}

impl<L: RaftLog + LogSize> Parts<L> {
    /// Opens a group's state, starts its core on the group's thread, and lets peers reach it.
    pub(super) async fn open(&self, replica: ReplicaId) -> Result<Arc<Replica>, NotOpened> {
        self.consensus.for_group(replica.group, self.open_replica(replica, None)).await
    }

    /// Begins to get a new state for a replica that [`Self::open`] has found damaged.
    pub(super) fn begin_repair(&self, Damaged { replica, fatal }: Damaged) -> Repairing {
        let repair =
            self.repair.clone().expect("invariant: damage is fatal where it can't be repaired");
        let log = (self.log_of)(replica.group);
        Repairing(self.edge.spawn(async move {
            let replaced = repair.replace_unopened(replica, &log).await;
            replaced.map_err(|why| Fatal { message: format!("{}. {why}", fatal.message), ..fatal })
        }))
    }

    /// Opens a replica with its new state from `sources`. A wrong checksum is then fatal, because
    /// the disk has just written it.
    pub(super) async fn open_repaired(
        &self,
        replica: ReplicaId,
        sources: &str,
    ) -> Result<Arc<Replica>, NotOpened> {
        let open = self.open_replica(replica, Some(sources));
        match self.consensus.for_group(replica.group, open).await {
            Err(NotOpened::Damaged(damaged)) if damaged.fatal.proven => Err(damaged.fatal.into()),
            opened => opened,
        }
    }

    async fn open_replica(
        &self,
        replica: ReplicaId,
        repaired_from: Option<&str>,
    ) -> Result<Arc<Replica>, NotOpened> {
        let id = replica.group;
        let Self { settings, clock, edge, metrics, .. } = self;
        let log = (self.log_of)(id);
        let state = self.open_usable_state(replica, &log, repaired_from).await?;
        let repair = self.repair.clone();
        let repairer = repair.map(|repair| edge.spawn(repair.repairer(state.clone(), log.clone())));
        let mut core = self.open_core(replica, state.clone(), log.clone()).await;
        if core.is_err() && state.damage.blocked_start.load(Ordering::Acquire) {
            // The other groups must start, and the peers may need this replica for their repairs.
            tracing::error!(group = id.0, "the replica starts behind, and waits for its repair");
            core = self.open_core(replica, state.clone(), log.clone()).await;
        }
        state.damage.has_started.store(true, Ordering::Release);
        let (group, catching_up) =
            core.inspect_err(|_| repairer.iter().for_each(runtime::Task::abort))?;
        let disks = &self.host.builds().disks;
        let contact = Contact::default();
        let gated = Gated::new(
            group.raft().clone(),
            group.state(),
            settings.reserve.clone(),
            contact.clone(),
            settings.me.node_id,
            self.host.builds(),
            group.suspicion().clone(),
        );
        self.host.set_group(replica, Some((self.handler)(Arc::new(gated))));
        self.host.builds().follow(id, group.state().clone());

        let reserve = settings.reserve.clone();
        let rule = settings.compaction;
        let fitness = self.host.builds().fitness.clone();
        let groups = self.layout.clone();
        let heard = contact.clone();
        let heard = move || heard.age().is_some();
        let early_purge = EarlyPurge {
            group: group.clone(),
            log: log.in_segments(),
            reserve: settings.reserve.clone(),
            disks: disks.clone(),
            transfers: catching_up.clone(),
        };
        let tasks = [
            runtime::spawn(early_purge.run()),
            runtime::spawn(space::run(
                group.clone(),
                groups,
                log.clone(),
                reserve,
                rule.flush_interval,
            )),
            runtime::spawn(compaction::run(group.clone(), log, rule, catching_up, fitness)),
            runtime::spawn(group.clone().watch(heard, self.past_members.clone())),
            runtime::spawn(group.clone().keep_time(settings.timing)),
            runtime::spawn(report_failure(group.clone(), self.failed.clone())),
        ];
        // A leader that can't confirm itself within an election has lost its followers.
        let indexer =
            ReadIndexer::start(group.clone(), group.leader_lease(), metrics.clone(), edge);
        let freshness = self.freshness.add(group.clone(), indexer.clone());
        let stamps = Stamps::new(group.clone(), clock.clone(), settings.max_clock_jump);
        let proposer = Proposer::start(group.clone(), stamps.clone(), metrics.clone(), edge);
        let replica =
            Replica::new(proposer, stamps, Reader::new(group, indexer, freshness), contact);
        replica.own(tasks);
        replica.own(repairer);
        Ok(Arc::new(replica))
    }

    /// Resolves when the core of a group has stopped unexpectedly.
    pub(super) async fn failure(&self) -> Fatal {
        let mut failed = self.failed.subscribe();
        let first = failed.wait_for(Option::is_some).await.ok().and_then(|first| first.clone());
        first.expect("invariant: the sender outlives this call")
    }

    async fn open_core(
        &self,
        replica: ReplicaId,
        state: Arc<GroupState>,
        log: L,
    ) -> Result<(Group, CatchingUp), Fatal> {
        let settings = &self.settings;
        let id = replica.group;
        let first_entry = state.share().and_then(|share| share.first_entry());
        if let Some(first) = state.store().applied().filter(|at| Some(at.index) == first_entry) {
            let continued = log_storage::continue_after(&log, first).await;
            continued.map_err(|e| storage("the Raft log", e))?;
        }
        let is_first_attempt = !state.damage.blocked_start.load(Ordering::Acquire);
        if is_first_attempt {
            state.report_splits(self.layout.clone());
        }
        log_matches_state::check(&log.state(), state.store().applied())
            .map_err(|why| Fatal::new(ExitCode::Config, format!("group {id}: {why}")))?;
        let name = format!("{}/{id}", Uuid::from_bytes(settings.me.cluster_id));
        let mut raft_config = settings::openraft_config(&name, settings.timing)
            .map_err(|e| Fatal::new(ExitCode::Config, format!("[raft]: {e}")))?;
        // `Group::keep_time` sends the heartbeats, and turns elections on when this replica may stand.
        raft_config.enable_tick = false;
        raft_config.enable_elect = replica.generation == 0;
        let appended = log.clone();
        let last_index = move || appended.state().last.map_or(0, |(_, index)| index);
        let lease = Duration::from_millis(settings.timing.election_max_ms);
        let network = NetworkFactory::new(self.peer_client.clone(), id.0, lease, last_index);
        let catching_up = network.catching_up().clone();
        let machine =
            StateMachine::new(state.clone()).reading(log.clone()).sharing(log.in_segments());
        let raft = RaftHandle::new(
            settings.me.node_id,
            Arc::new(raft_config),
            network,
            LogStorage::new(log).replaying(is_first_attempt),
            machine,
        )
        .await
        .map_err(|e| group_stopped(id, &Stopped::from(&e)))?;
        Ok((Group::new(id, raft, state, lease), catching_up))
    }
}

/// Reports a core that stops unexpectedly. `Groups::stop` ends this task before it stops the core.
async fn report_failure(group: Group, failed: watch::Sender<Option<Fatal>>) {
    let why = group.stopped().await;
    let fatal = match group.state().newer() {
        Some(newer) => Fatal::new(ExitCode::Config, newer),
        None => group_stopped(group.id, &why),
    };
    keep_first(&failed, fatal);
}

pub(super) fn keep_first(failed: &watch::Sender<Option<Fatal>>, fatal: Fatal) {
    failed.send_modify(|first| {
        first.get_or_insert(fatal);
    });
}
