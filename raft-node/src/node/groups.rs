//! Starts and stops the groups of a node, at its start and while it runs.
//!
//! A group that is stopped keeps its files and its place among the members. To its peers it looks
//! like a node that is down, and a start is like that node's restart.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use quorate_state_machine::types::{GroupId, LogIndex};
use tokio::sync::{Mutex, watch};
use uuid::Uuid;

use super::{
    Fatal,
    assembly::{Settings, storage},
    group_stopped, hosting, shares,
    unopened::{Damaged, NotOpened, Repairing, Waiting},
};
use crate::{
    api::{access, context::Context},
    clock::AgreedClock,
    disk::full::is_disk_full,
    hand_over,
    layout::KnownLayout,
    log_store::GroupLog,
    member::ReplicaId,
    membership::{identity, past::PastMembers},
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
        settings,
        snapshot_data::DirLease,
        space,
        state_machine::{GroupState, StateMachine, is_damaged, takes_later_build},
        tail_cache::TailCache,
    },
    read::{read_index::ReadIndexer, reader::Reader, replica_freshness::NodeFreshness},
    repair::{Repair, findings::Subject, unopened::Unopened},
    replicas::{FIRST, Replica},
    runtime::{self, Consensus, Edge},
    write::{
        compaction::Compactor, expiry::Expirer, proposer::Proposer, retention, splits::Finisher,
        stamps::Stamps,
    },
};

/// How long a group that stops tries to hand its leadership over.
const HAND_OVER: Duration = Duration::from_secs(2);

/// How long a start waits for requests to release the previous replica: their default deadline.
const RELEASE: Duration = Duration::from_secs(30);

const POLL: Duration = Duration::from_millis(10);

/// How often a state is opened on a full disk, and the pause between attempts. The Raft log may just have taken
/// the last space, and the reserve is released within a second.
const FULL_DISK_ATTEMPTS: u32 = 10;
const FULL_DISK_PAUSE: Duration = Duration::from_millis(200);

/// Why a group was not started or stopped.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error("group 0 runs on every node")]
    First,
    #[error("this cluster has no group {0}")]
    Unknown(GroupId),
    #[error("requests still use the previous replica of group {0}; try again")]
    InUse(GroupId),
    #[error(transparent)]
    Storage(#[from] Fatal),
}

impl From<GroupError> for Fatal {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Storage(fatal) => fatal,
            other => Self::new(ExitCode::Software, other.to_string()),
        }
    }
}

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

    /// Opens a replica with its new state from `sources`. Damage to that state is fatal, because the
    /// disk has just written it.
    pub(super) async fn open_repaired(
        &self,
        replica: ReplicaId,
        sources: &str,
    ) -> Result<Arc<Replica>, Fatal> {
        let open = self.open_replica(replica, Some(sources));
        Ok(self.consensus.for_group(replica.group, open).await?)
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
            disks.clone(),
            group.suspicion().clone(),
        );
        self.host.set_group(replica, Some((self.handler)(Arc::new(gated))));
        self.host.builds().follow(id, group.state().clone());

        let (reserve, rule) = (settings.reserve.clone(), settings.compaction);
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
            runtime::spawn(compaction::run(group.clone(), log, rule, catching_up)),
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

    /// Opens a state with which the core can start, and purges the damaged entries that it has applied.
    async fn open_usable_state(
        &self,
        replica: ReplicaId,
        log: &L,
        repaired_from: Option<&str>,
    ) -> Result<Arc<GroupState>, NotOpened> {
        let id = replica.group;
        let opened = self.open_state(replica).await;
        let Some(repair) = &self.repair else { return Ok(opened?) };
        let segments = log.in_segments();
        let damaged_entry =
            runtime::blocking(move || segments?.last_damaged_entry()).await.map(LogIndex);
        let index = damaged_entry.unwrap_or_default();
        if damaged_entry.is_some() {
            repair.findings.found(&Subject::RaftLog, &format!("entry {index} of group {id}"));
        }
        let damaged = |fatal: Fatal, own| {
            repair.findings.found(&Subject::State(id), &fatal);
            let dir = self.settings.data_dir.join(identity::replica_dir(replica));
            let replica = Unopened { group: id, dir, own, damaged_entry };
            NotOpened::Damaged(Box::new(Damaged { replica, fatal }))
        };
        let state = match opened {
            Err(fatal) if fatal.proven => return Err(damaged(fatal, None)),
            opened => opened?,
        };
        if state.store().applied().map(|at| at.index) < damaged_entry {
            let what = format!("the Raft log of group {id} is damaged");
            let fatal = storage(&what, format!("entry {index}")).proven_if(true);
            return Err(damaged(fatal, state.store().view().ok().map(Arc::new)));
        }
        if damaged_entry.is_some() || repaired_from.is_some() {
            let settled = Repair::settle_at_start(&state, log, damaged_entry).await;
            settled.map_err(|error| storage(&format!("the repair of group {id}"), error))?;
        }
        if let Some(sources) = repaired_from {
            let how = format!("the state was rebuilt from {sources}");
            repair.findings.repaired(&Subject::State(id), &how);
        }
        Ok(state)
    }

    /// Resolves when the core of a group has stopped unexpectedly.
    pub(super) async fn failure(&self) -> Fatal {
        let mut failed = self.failed.subscribe();
        let first = failed.wait_for(Option::is_some).await.ok().and_then(|first| first.clone());
        first.expect("invariant: the sender outlives this call")
    }

    async fn open_state(&self, replica: ReplicaId) -> Result<Arc<GroupState>, Fatal> {
        let (id, initial) = (replica.group, self.settings.me.groups);
        let mut attempt = 1;
        let error = loop {
            let (data_dir, cache_bytes) =
                (self.settings.data_dir.clone(), self.settings.tail_cache_bytes);
            let (options, metrics) = (self.settings.store.clone(), self.metrics.clone());
            let open = move || {
                if id.0 >= initial || replica.generation > 0 {
                    hosting::make_directory(&data_dir, replica)?;
                }
                let groups = hosting::groups_on_disk(&data_dir, initial);
                let tail = TailCache::new(cache_bytes / groups as usize);
                let dir = data_dir.join(identity::replica_dir(replica));
                let state = GroupState::open(id, &dir, options, metrics, tail)?;
                // A crash may have interrupted it.
                state.fork().map(|()| state)
            };
            let error = match runtime::blocking(open).await {
                Ok(state) => return Ok(state),
                Err(error) => error,
            };
            if attempt == FULL_DISK_ATTEMPTS || !is_disk_full(&error) {
                break error;
            }
            attempt += 1;
            runtime::sleep(FULL_DISK_PAUSE).await;
        };
        if takes_later_build(&error) {
            return Err(Fatal::new(ExitCode::Config, format!("group {id}: {error}")));
        }
        let is_damaged = is_damaged(&error);
        let what = format!("the state of group {id} can't be opened");
        Err(storage(&what, error).proven_if(is_damaged))
    }

    async fn open_core(
        &self,
        replica: ReplicaId,
        state: Arc<GroupState>,
        log: L,
    ) -> Result<(Group, CatchingUp), Fatal> {
        let (settings, id) = (&self.settings, replica.group);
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

/// Reports a core that stops unexpectedly. [`Groups::stop`] ends this task before it stops the core.
async fn report_failure(group: Group, failed: watch::Sender<Option<Fatal>>) {
    let why = group.stopped().await;
    let fatal = match group.state().newer() {
        Some(newer) => Fatal::new(ExitCode::Config, newer),
        None => group_stopped(group.id, &why),
    };
    keep_first(&failed, fatal);
}

fn keep_first(failed: &watch::Sender<Option<Fatal>>, fatal: Fatal) {
    failed.send_modify(|first| {
        first.get_or_insert(fatal);
    });
}

/// See the module. One per node.
pub struct Groups<L = GroupLog> {
    parts: Parts<L>,
    pub(super) context: Arc<Context>,
    /// The states of the groups that were stopped. Held during each start and stop.
    stopped: Mutex<BTreeMap<ReplicaId, (Weak<GroupState>, Weak<DirLease>)>>,
    pub(super) waiting: Waiting,
}

impl<L: RaftLog + LogSize> Groups<L> {
    /// Takes over the replicas in the context's registry.
    pub(super) fn new(parts: Parts<L>, context: Arc<Context>) -> Self {
        let this = Self { parts, context, stopped: Mutex::default(), waiting: Waiting::default() };
        this.context.replicas.running().iter().for_each(|replica| this.start_proposing(replica));
        this
    }

    /// Starts the tasks that propose commands of their own while the replica leads.
    fn start_proposing(&self, replica: &Replica) {
        let (Parts { edge, metrics, .. }, context) = (&self.parts, &self.context);
        let (group, proposer, admission) = (replica.group(), &replica.proposer, &context.admission);
        let retention = retention::run(
            group.clone(),
            proposer.clone(),
            admission.clone(),
            replica.stamps.clone(),
            metrics.clone(),
        );
        let compactor = Compactor {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            disk: context.disk.clone(),
            stamps: replica.stamps.clone(),
        };
        let expirer = Expirer {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            disk: context.disk.clone(),
            stamps: replica.stamps.clone(),
            metrics: metrics.clone(),
        };
        let levels = context.levels.clone().run(group.clone(), proposer.clone(), admission.clone());
        let splits = Finisher {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            check_every: self.parts.settings.release_interval,
            local: Box::new({
                let replicas = Arc::downgrade(&context.replicas);
                move |id| Some(replicas.upgrade()?.get(id).ok()?.group().clone())
            }),
        };
        replica.own([
            runtime::spawn(splits.run()),
            runtime::spawn(context.placement.clone().follow_leaders(group.clone())),
            edge.spawn(retention),
            edge.spawn(compactor.run()),
            edge.spawn(expirer.run()),
            runtime::spawn(levels),
            runtime::spawn(access::copy_to(context.clone(), group.clone(), proposer.clone())),
        ]);
    }

    /// The groups of which the disk holds neither vote nor entry, and never did. Never one that a split has added: its
    /// history must not be created a second time.
    #[must_use]
    pub fn fresh(&self) -> Vec<GroupId> {
        // The log of a group that has moved away is empty too.
        if self.context.replicas.placement().is_some() {
            return Vec::new();
        }
        let is_fresh = |id: &GroupId| {
            let state = (self.parts.log_of)(*id).state();
            state.vote.is_none() && state.last.is_none() && state.purged.is_none()
        };
        (0..self.parts.settings.me.groups).map(GroupId).filter(is_fresh).collect()
    }

    pub(super) async fn divide_budget(&self) {
        let settings = &self.parts.settings;
        shares::divide(&self.context.replicas, &settings.store, settings.tail_cache_bytes).await;
    }

    pub(super) fn data_dir(&self) -> &std::path::Path {
        &self.parts.settings.data_dir
    }

    pub(super) fn log(&self, id: GroupId) -> L {
        (self.parts.log_of)(id)
    }

    pub(super) async fn was_stopped(&self, replica: ReplicaId) -> bool {
        self.stopped.lock().await.contains_key(&replica)
    }

    /// Forgets a replica that does not run, unless a request still uses its files. Returns whether none does.
    pub(super) async fn forget(&self, replica: ReplicaId) -> bool {
        let mut stopped = self.stopped.lock().await;
        stopped.retain(|id, (state, files)| {
            *id != replica || state.strong_count() + files.strong_count() > 0
        });
        !stopped.contains_key(&replica)
    }

    /// Ends the node, as a core does that stops unexpectedly.
    pub(super) fn fail(&self, fatal: Fatal) {
        keep_first(&self.parts.failed, fatal);
    }

    /// Resolves when the core of a group has stopped unexpectedly.
    pub async fn failed(&self) -> Fatal {
        self.parts.failure().await
    }

    /// Starts a group, unless it runs. A damaged replica waits for its repair instead, and the first call
    /// after that starts it. Not safe to cancel.
    ///
    /// # Errors
    /// See [`GroupError`]. The group stays stopped.
    pub async fn start(&self, replica: ReplicaId) -> Result<(), GroupError> {
        let id = replica.group;
        let (stopped, replicas) = (self.stopped.lock().await, &self.context.replicas);
        if id.0 >= replicas.group_count() {
            return Err(GroupError::Unknown(id));
        } else if replicas.running_one(id).is_some() {
            return Ok(());
        }
        // Opening a state removes unfinished snapshots, which the previous one may still be writing.
        let released = async {
            while stopped.get(&replica).is_some_and(|(state, _)| state.strong_count() > 0) {
                runtime::sleep(POLL).await;
            }
        };
        runtime::timeout(RELEASE, released).await.map_err(|_| GroupError::InUse(id))?;
        let Some(replica) = self.open_unless_damaged(replica).await? else { return Ok(()) };
        self.start_proposing(&replica);
        replicas.insert(replica);
        tracing::info!(group = id.0, "the group was started");
        Ok(())
    }

    async fn open_unless_damaged(&self, replica: ReplicaId) -> Result<Option<Arc<Replica>>, Fatal> {
        if let Some(repairing) = self.waiting.take_ended(replica) {
            let sources = repairing.done().await?;
            return self.parts.open_repaired(replica, &sources).await.map(Some);
        } else if self.waiting.of(replica.group).is_some() {
            return Ok(None);
        }
        match self.parts.open(replica).await {
            Ok(opened) => Ok(Some(opened)),
            Err(NotOpened::Failed(fatal)) => Err(fatal),
            Err(NotOpened::Damaged(damaged)) => {
                self.waiting.add(replica, self.parts.begin_repair(*damaged));
                // Only the damaged state may have known of the latest split.
                let found = runtime::in_place(|| identity::replicas_on_disk(self.data_dir()));
                for on_disk in found.map_err(|e| storage("the data directory", e))? {
                    if self.log(on_disk.group).state().vote.is_some() {
                        self.parts.layout.include(on_disk.group);
                    }
                }
                Ok(None)
            }
        }
    }

    /// Stops a group, if it runs. New requests are refused with no effect; writes that were accepted
    /// may end with an unknown one. Not safe to cancel.
    ///
    /// # Errors
    /// It is group 0, or the disk failed.
    pub async fn stop(&self, id: GroupId) -> Result<(), GroupError> {
        if id == FIRST {
            return Err(GroupError::First);
        }
        let mut stopped = self.stopped.lock().await;
        let Some(replica) = self.context.replicas.remove(id) else { return Ok(()) };
        let (group, Parts { host, freshness, log_of, .. }) = (replica.group(), &self.parts);
        let state = group.state();
        stopped.insert(state.replica(), (Arc::downgrade(state), state.lease()));
        let handed_over = hand_over::before_stop(&self.parts.peer_client, group);
        if runtime::timeout(HAND_OVER, handed_over).await.is_err() {
            tracing::warn!(group = id.0, "no voter took over in time; the others will elect one");
        }
        host.set_group(state.replica(), None);
        host.builds().unfollow(id);
        freshness.remove(id);
        replica.end_tasks().await;
        group.shutdown().await;
        // The next core takes everything in the log for durable. The log is written in order, so
        // that holds once the vote is saved again.
        let log = log_of(id);
        if let Some(vote) = log.state().vote {
            log.save_vote(vote).await.map_err(|e| storage("the Raft log", e))?;
        }
        let store = group.store();
        if let Err(error) = runtime::blocking(move || store.flush()).await {
            // A full disk is one reason to move a replica away.
            tracing::warn!(group = id.0, %error, "the state was not flushed; a start applies the Raft log again");
        }
        tracing::info!(group = id.0, "the group was stopped");
        Ok(())
    }
}
