//! Monitors this node: alarms, the last 15 minutes of activity, and leader changes.
//!
//! - `alarm`: every alarm, declared once.
//! - `rules`: which of them apply now, from plain facts.
//! - `archives`: how current the archives are.
//! - `clocks`: nodes and groups whose time is wrong.
//! - `credentials`: tokens and client certificates that expire while they are in use.
//! - `links`: how current the copies of other sites' logs are.
//! - `placement`: zones that are down, and groups that lack voters.
//! - `protection`: what is known against each archive and link, and which services fail.
//! - `history`: one value a second for each of a few series.
//! - `leaders`: when groups got new leaders, and how long appends were stalled.
//! - `schedules`: scheduled records that their logs can't take.
//! - `service`: nodes that are unfit to lead, and leaders that commit nothing.
//! - `transactions`: Kafka's commits that wait.
//! - `silent`: which nodes don't answer this one.
//!
//! A node reports only what it sees itself. To show the whole cluster, `node::overview` and
//! `quorate status` ask every node and merge the answers.
pub mod alarm;
pub mod archives;
mod clocks;
pub mod credentials;
pub mod history;
pub mod leaders;
pub mod links;
pub mod placement;
mod protection;
pub mod rules;
mod schedules;
mod service;
pub mod silent;
mod transactions;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{Protection, ServiceStatus},
    zones::CriticalZones,
};
use quorate_state_machine::{
    clock::Stamp,
    types::{GroupId, LogIndex},
};

use self::{
    alarm::{Alarm, AlarmKind},
    history::{History, Totals},
    leaders::{LeaderChange, Leaders},
    links::{Link, Unproven},
    placement::PlacementFacts,
    rules::{About, Alarms, Facts, GroupFacts},
    silent::Silent,
};
use crate::{
    clock::{AgreedClock, Clock},
    disk::{health::Disks, reserve::Reserve, volume::Volume},
    fitness::Fitness,
    log_store::LogStore,
    membership::caught_up,
    observe::Metrics,
    peer::contact::Contact,
    raft::group::{Group, Role},
    runtime::{self, Task},
};

/// Time between checks.
const EVERY: Duration = caught_up::WITHIN;

/// How long the alarm stays raised after an automatic rebuild.
const DAY_MS: u64 = 86_400_000;

/// A group that is watched, and when its leader was last heard.
pub struct Watched {
    pub group: Group,
    /// When its leader last called.
    pub contact: Contact,
}

/// A duration that another module provides.
pub type Known = Box<dyn Fn() -> Option<Duration> + Send + Sync>;

/// Where the facts come from.
pub struct Sources {
    /// The groups that run on this node now.
    pub groups: Box<dyn Fn() -> Vec<Watched> + Send + Sync>,
    /// The groups that it leads, each with the stamp of an entry that it would make now.
    pub stamps: Box<dyn Fn() -> Vec<(Group, Stamp)> + Send + Sync>,
    /// Its replica of the group that has a log.
    pub group_of: Box<dyn Fn(&str) -> Option<Group> + Send + Sync>,
    /// Its replica of group 0.
    pub first: Group,
    /// What keeps placement from making progress.
    pub placement_trouble: Box<dyn Fn() -> Option<String> + Send + Sync>,
    pub critical_zones: Box<dyn Fn() -> CriticalZones + Send + Sync>,
    /// Its links to other sites.
    pub links: Box<dyn Fn() -> Vec<Link> + Send + Sync>,
    /// The services that have reported to it.
    pub services: Box<dyn Fn() -> Vec<ServiceStatus> + Send + Sync>,
    pub metrics: Arc<Metrics>,
    /// Its Raft log.
    pub log: LogStore,
    pub data_dir: std::path::PathBuf,
    pub reserve: Arc<Reserve>,
    pub disks: Arc<Disks>,
    pub fitness: Arc<Fitness>,
    /// Provides all timestamps here.
    pub clock: Arc<AgreedClock>,
    /// How long this node's certificate is still valid; `None` without one.
    pub certificate_left: Known,
    /// Why its certificate files are not in force.
    pub refused_files: Box<dyn Fn() -> Option<String> + Send + Sync>,
    /// Its callers' credentials that expire soon, or have expired.
    pub credentials: Box<dyn Fn() -> Vec<credentials::Expiring> + Send + Sync>,
    /// Why logins from identity providers fail, or will fail.
    pub login_trouble: Box<dyn Fn() -> Option<String> + Send + Sync>,
    /// The worst age that an answer to a read reported in the last minute.
    pub worst_age: Known,
    /// Whether this node is drained.
    pub is_drained: Box<dyn Fn() -> bool + Send + Sync>,
    /// When this node was rebuilt automatically, milliseconds since the Unix epoch.
    pub rebuilt_ms: Option<u64>,
    /// The alarms about damaged data.
    pub damage: Box<dyn Fn() -> Vec<(About, String)> + Send + Sync>,
    /// A leader that has been silent for this long counts as lost.
    pub max_contact_age: Duration,
    /// The minimum time without a leader before an election begins.
    pub election_min: Duration,
}

/// The facts that are missing while the disk hangs.
#[derive(Default)]
struct FromDisk {
    volume: Option<Volume>,
    archives: Vec<archives::Archive>,
    links: Vec<Link>,
    wrong_dates: Option<(About, String)>,
    waiting_commits: Vec<(About, String)>,
    blocked_schedules: Vec<(About, String)>,
}

/// One per node.
pub struct Monitor {
    sources: Sources,
    /// Nodes that don't answer.
    pub silent: Silent,
    leaders: Leaders,
    state: Mutex<(Alarms, History)>,
    unproven: Mutex<Unproven>,
    archives: Mutex<Vec<archives::Archive>>,
    volume: Mutex<Option<Volume>>,
    commits: Mutex<transactions::Commits>,
}

impl Monitor {
    /// Starts monitoring, until the process exits.
    #[must_use]
    pub fn watch(sources: Sources) -> Arc<Self> {
        let this = Arc::new(Self {
            sources,
            silent: Silent::default(),
            leaders: Leaders::default(),
            state: Mutex::default(),
            unproven: Mutex::default(),
            archives: Mutex::default(),
            volume: Mutex::default(),
            commits: Mutex::default(),
        });
        let monitor = this.clone();
        runtime::spawn(async move {
            let (mut committed, mut recorders) = (BTreeMap::new(), BTreeMap::new());
            loop {
                monitor.record_leaders(&mut recorders);
                monitor.check(&mut committed).await;
                runtime::next_beat(EVERY).await;
            }
        });
        this
    }

    /// Starts a recorder for each replica that has none. A recorder ends with its replica's core.
    fn record_leaders(&self, recorders: &mut BTreeMap<GroupId, Task<()>>) {
        recorders.retain(|_, recorder| !recorder.is_finished());
        for Watched { group, contact } in (self.sources.groups)() {
            recorders.entry(group.id).or_insert_with(|| {
                let (clock, election_min) = (self.sources.clock.clone(), self.sources.election_min);
                runtime::spawn(self.leaders.clone().record(group, contact, clock, election_min))
            });
        }
    }

    /// `committed`: the groups' commit indexes at the previous check.
    async fn check(self: &Arc<Self>, committed: &mut BTreeMap<GroupId, LogIndex>) {
        let this = self.clone();
        let read = move || {
            let now_ms = this.sources.clock.wall_ms();
            let stamps = (this.sources.stamps)();
            FromDisk {
                volume: Volume::of(&this.sources.data_dir).ok(),
                archives: archives::known(&this.sources.first, now_ms),
                links: this.links(),
                wrong_dates: clocks::of_groups(&stamps),
                blocked_schedules: schedules::blocked(&stamps),
                waiting_commits: this.commits.lock().waiting(&this.sources.group_of, now_ms),
            }
        };
        let FromDisk { volume, archives, links, wrong_dates, waiting_commits, blocked_schedules } =
            self.sources.disks.ask(read).await.unwrap_or_default();
        let now_ms = self.sources.clock.wall_ms();
        let totals = self.totals();
        let me = self.sources.first.node_id();
        let link_trouble = self.unproven.lock().alarm(&links, me, runtime::now());
        let protections = self.assess(&archives, &links);
        let failing_services =
            protection::failing_services((self.sources.services)(), &protections);
        self.archives.lock().clone_from(&archives);
        self.volume.lock().clone_from(&volume);
        let (alarms, history) = &mut *self.state.lock();
        history.add(now_ms, runtime::now(), totals);
        let mut service = self.service(committed);
        service.extend(waiting_commits);
        service.extend(blocked_schedules);
        let facts = Facts {
            service,
            groups: (self.sources.groups)()
                .iter()
                .map(|watched| {
                    let now = watched.group.standing().commit_index;
                    self.group(watched, committed.insert(watched.group.id, now).unwrap_or_default())
                })
                .collect(),
            placement: self.sources.first.state().placement().map(|map| PlacementFacts {
                me,
                map,
                members: self.sources.first.members().nodes.into_keys().collect(),
            }),
            placement_trouble: (self.sources.placement_trouble)(),
            zones: (self.sources.critical_zones)(),
            silent: self.silent.nodes(),
            is_drained: (self.sources.is_drained)(),
            is_rebuilt: self
                .sources
                .rebuilt_ms
                .is_some_and(|at| now_ms.saturating_sub(at) < DAY_MS),
            // A disk that can't be queried doesn't count as full.
            volume,
            stalled: self.sources.disks.is_stalled().then_some(me),
            is_full: self.sources.reserve.is_full(),
            certificate_left: (self.sources.certificate_left)(),
            refused_files: (self.sources.refused_files)(),
            credentials: (self.sources.credentials)(),
            login_trouble: (self.sources.login_trouble)(),
            refused_per_s: history.mean_of_last_minute("refused"),
            sync_ms: history.mean_of_last_minute("sync_ms"),
            archives: if self.sources.first.role() == Role::Leader { archives } else { Vec::new() },
            clocks: clocks::of_node(me, &self.sources.clock)
                .into_iter()
                .chain(wrong_dates)
                .collect(),
            damage: (self.sources.damage)(),
            skipping_links: links::skipped(&links),
            partial_links: links::partial(&links),
            diverged_links: links::diverged(&links),
            link_trouble,
            failing_services,
        };
        alarms.update(now_ms, facts.evaluate());
    }

    fn assess(&self, archives: &[archives::Archive], links: &[Link]) -> Vec<Protection> {
        let me = self.sources.first.node_id();
        let unproven = self.unproven.lock();
        let of_link =
            |link: &Link| protection::of_link(link, me, unproven.unknown_ms(link, runtime::now()));
        archives.iter().map(protection::of_archive).chain(links.iter().map(of_link)).collect()
    }

    /// `committed`: the groups' commit indexes at the previous check.
    fn service(&self, committed: &BTreeMap<GroupId, LogIndex>) -> Vec<(About, String)> {
        let reports = self.sources.fitness.reports(self.sources.first.node_id());
        let is_faultless = reports.are_faultless();
        let mut found = Vec::new();
        for Watched { group, .. } in (self.sources.groups)() {
            if !is_faultless {
                found.extend(service::unfit(&reports, group.id, &group.vitals().voters));
            }
            if group.role() == Role::Leader
                && let Some(committed) = committed.get(&group.id)
            {
                found.extend(service::stalled_commits(group.id, &group.vitals(), *committed));
            }
        }
        found
    }

    fn group(&self, Watched { group, contact }: &Watched, committed: LogIndex) -> GroupFacts {
        let vitals = group.vitals();
        let lost = contact.age().is_none_or(|age| age > self.sources.max_contact_age);
        let me = group.node_id();
        GroupFacts {
            group: group.id,
            // Neither a cluster that was not created yet nor a removed node has lost its leader.
            leaderless: (vitals.voters.contains(&me) || vitals.learners.contains(&me))
                && vitals.role != Role::Leader
                && (vitals.leader.is_none() || lost),
            behind: vitals
                .matched
                .iter()
                .filter(|(node, _)| **node != me)
                .filter_map(|(node, matched)| Some((*node, caught_up::lacks(*matched, committed)?)))
                .collect(),
            leads: vitals.role == Role::Leader,
            voters: vitals.voters,
        }
    }

    fn totals(&self) -> Totals {
        let counters = self.sources.log.counters();
        let appends = self.sources.metrics.appends();
        let reads = self.sources.metrics.reads().into_iter();
        let answered = reads.filter(|(_, outcome, _)| matches!(*outcome, "ok" | "marked"));
        let led =
            (self.sources.groups)().into_iter().filter(|one| one.group.role() == Role::Leader);
        Totals {
            records: appends.records,
            bytes: appends.bytes,
            refused: appends.refused,
            durations: appends.durations,
            syncs: counters.syncs.load(Ordering::Relaxed),
            sync_us: counters.sync_us.load(Ordering::Relaxed),
            worst_age: (self.sources.worst_age)(),
            reads: answered.map(|(_, _, count)| count).sum(),
            groups_led: led.count(),
            nodes_silent: self.silent.nodes().len(),
        }
    }

    /// The alarms that this node sees, the critical ones first.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        let mut alarms = self.state.lock().0.current();
        // This node may be cut off from the leader, or may have left the group without knowing it.
        let is_led = |group| self.sources.fitness.is_led_elsewhere(group);
        alarms
            .retain(|alarm| alarm.kind != AlarmKind::NoLeader || !alarm.group.is_some_and(is_led));
        alarms
    }

    /// The archives as of the last check, and the links as they are, so that a status that follows
    /// a promotion shows it.
    #[must_use]
    pub fn protections(&self) -> Vec<Protection> {
        let archives = self.archives.lock().clone();
        self.assess(&archives, &self.links())
    }

    /// The file system of the data directory, as of the last check. `None`: it couldn't be queried.
    #[must_use]
    pub fn volume(&self) -> Option<Volume> {
        self.volume.lock().clone()
    }

    /// This node's links to other sites, as they are now.
    #[must_use]
    pub fn links(&self) -> Vec<Link> {
        (self.sources.links)()
    }

    /// When this node's certificate expires, milliseconds since the Unix epoch; `None` without one.
    #[must_use]
    pub fn certificate_ends_ms(&self) -> Option<u64> {
        let left = (self.sources.certificate_left)()?;
        Some(self.sources.clock.wall_ms().saturating_add(left.as_millis() as u64))
    }

    /// The last 15 minutes.
    #[must_use]
    pub fn history(&self) -> History {
        self.state.lock().1.clone()
    }

    /// The new leaders of this node's groups, the newest last.
    #[must_use]
    pub fn leader_changes(&self) -> Vec<LeaderChange> {
        self.leaders.changes()
    }
}
