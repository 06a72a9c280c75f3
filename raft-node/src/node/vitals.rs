//! The state of a running node, for probes (here) and metrics (`metrics`).

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_proto::admin::v1::{LinkStatus, PlacementMap};
use quorate_state_machine::{
    planted,
    types::{GroupId, Term},
};

use super::{
    bootstrap::WaitsFor, metrics::LeaderChanges, missing_groups::MissingGroups, overview::Overview,
    readiness, running_node::RunningNode,
};
use crate::{
    alarms::Monitor,
    api::context::Context,
    certificates::Security,
    log_store::LogStore,
    membership::{caught_up, founding},
    observe::health::{GroupLag, GroupLeader, Health, NotReady, ShownAlarm},
    peer::stats::PeerStats,
    raft::group::Role,
    repair::findings::Subject,
    replicas::{FIRST, Replica},
    runtime,
};

/// How long a probe waits for a fresh proof: well below what load balancers wait for their answer.
const PROOF_TIMEOUT: Duration = Duration::from_millis(500);

/// The same for readiness, which has to be possible with a distant leader. Kubernetes waits for a second.
const PROOF_WAIT: Duration = Duration::from_millis(800);

/// Everything that can be asked about a node while it runs.
pub(super) struct NodeVitals {
    /// By group.
    pub leader_changes: Vec<LeaderChanges>,
    pub context: Arc<Context>,
    pub log_store: LogStore,
    pub peer_stats: Arc<PeerStats>,
    pub security: Security,
    pub monitor: Arc<Monitor>,
    overview: Overview,
    waits_for: WaitsFor,
    /// A replica is not ready when its last contact with its leader is older.
    max_contact_age: Duration,
    /// How long a replica has to stay within its bound before `/replica` sends readers to it.
    probation: Duration,
    /// It is not meant to stay a learner.
    gets_a_vote: bool,
    /// With placement: no group has lacked a voter at some time since this node started.
    was_complete: AtomicBool,
    began_empty: bool,
    missing: MissingGroups,
}

impl NodeVitals {
    pub(super) fn of(parts: &RunningNode) -> Self {
        let election = Duration::from_millis(parts.config.raft.election_max_ms);
        Self {
            leader_changes: (0..quorate_state_machine::limits::MAX_GROUPS)
                .map(|_| LeaderChanges::default())
                .collect(),
            context: parts.context.clone(),
            log_store: parts.log_store.clone(),
            peer_stats: parts.peer_stats.clone(),
            security: parts.security.clone(),
            monitor: parts.monitor.clone(),
            overview: Overview::new(parts.context.clone(), parts.peer_options.dialer.clone()),
            waits_for: parts.waits_for.clone(),
            max_contact_age: election * 2,
            probation: Duration::from_secs(parts.config.reads.probation_s),
            gets_a_vote: founding::is_set_up(&parts.config),
            was_complete: AtomicBool::new(false),
            missing: MissingGroups::default(),
            began_empty: !parts.groups.fresh().is_empty(),
        }
    }

    /// The replica of a group, or why there is none.
    fn replica(&self, group: GroupId) -> Result<Arc<Replica>, String> {
        self.context.replicas.get(group).map_err(|absent| {
            match self.context.repair.findings.open().contains(&Subject::State(group)) {
                true => "its replica is damaged, and waits for a repair".to_owned(),
                false => absent.to_string(),
            }
        })
    }

    /// A node that takes the place of another must not be ready before that one's replicas are rebuilt.
    fn is_complete(&self, map: &PlacementMap) -> bool {
        let (members, wanted) =
            (self.context.replicas.first().group().members().nodes, map.replicas as usize);
        let is_complete = members.values().filter(|member| member.voter).count() >= wanted
            && map.groups.iter().all(|group| {
                group.voters().filter(|id| members.contains_key(id)).count() >= wanted
            });
        self.was_complete.fetch_or(is_complete, Ordering::AcqRel) || is_complete
    }

    /// Whether the node is ready without this group. With placement, group 0 has no user's logs. A
    /// node that has not caught up with it since its start is not ready, which halts a rolling
    /// restart (G15).
    fn is_ready_without(&self, group: GroupId) -> bool {
        let first = self.context.replicas.first();
        group == FIRST
            && self.missing_groups().contains(&FIRST)
            && first.reader.freshness().age(first.group().vitals().applied_index).is_some()
    }

    /// Checks that the others can rely on this replica, so that the next node may be stopped.
    async fn counts(&self, replica: &Replica) -> Result<(), String> {
        if planted::is("ready_by_local_commit") {
            return Ok(());
        }
        let (group, freshness) = (replica.group(), replica.reader.freshness());
        if !self.is_ready_without(group.id) {
            caught_up::by_age(freshness.lag(caught_up::WITHIN / 2, PROOF_WAIT).await)?;
        }
        let me =
            self.context.replicas.first().group().members().nodes.remove(&self.context.node_id);
        let me = me.unwrap_or_default();
        // A read replica may have a copy of such a configuration, and three voters can spare one without it.
        let is_needed =
            self.gets_a_vote && group.vitals().voters.len() + usize::from(!me.voter) <= 3;
        if let Some(map) = self.context.replicas.placement() {
            let is_new =
                self.began_empty || me.joined.is_some_and(|joined| !joined.replaces.is_empty());
            if is_new && group.id == FIRST && !self.is_complete(&map) {
                let paused = if map.paused { ", but placement is paused" } else { "" };
                return Err(format!("waits until every group has all its voters again{paused}"));
            }
        } else if (is_needed || me.joined.is_some()) && !group.has_vote() {
            return Err("has no vote yet".to_owned());
        }
        match me.drained {
            true => Err("is still recorded as drained".to_owned()),
            false => Ok(()),
        }
    }
}

impl Health for NodeVitals {
    fn link_rows(&self) -> Result<Vec<LinkStatus>, String> {
        crate::api::links::statuses(&self.context).map_err(|error| error.0.message.clone())
    }

    fn not_ready(&self) -> Vec<NotReady> {
        if self.context.stop.is_cancelled() {
            return vec![NotReady { group: None, why: "shutting down".to_owned() }];
        }
        if self.context.disk.builds.disks.is_stalled() {
            return vec![NotReady { group: None, why: "its disk is stalled".to_owned() }];
        }
        if self.context.drained.until_ms().is_some() {
            return vec![NotReady { group: None, why: "drained".to_owned() }];
        }
        if let Some(why) = &*self.waits_for.lock() {
            return vec![NotReady { group: None, why: why.clone() }];
        }
        let reasons = self.context.replicas.expected().into_iter().filter_map(|id| {
            let checked = self.replica(id).and_then(|replica| {
                let vitals = replica.group().vitals();
                let contact = replica.contact.age();
                readiness::check(&vitals, self.context.node_id, contact, self.max_contact_age)?;
                match self.context.lacks_level(replica.group()) {
                    true => Err("has not raised its format level yet".to_owned()),
                    false => Ok(()),
                }
            });
            let why = checked.err().filter(|_| !self.is_ready_without(id))?;
            Some(NotReady { group: Some(id), why })
        });
        reasons.collect()
    }

    async fn check_ready(&self) -> Vec<NotReady> {
        let mut reasons = self.not_ready();
        let is_open = |id| reasons.iter().all(|why| why.group.is_some_and(|group| group != id));
        let (mut replicas, expected) =
            (self.context.replicas.local(), self.context.replicas.expected());
        replicas.retain(|replica| expected.contains(&replica.group().id));
        let open = replicas.iter().filter(|replica| is_open(replica.group().id));
        let checks = open.map(|replica| async {
            Some(NotReady {
                group: Some(replica.group().id),
                why: self.counts(replica).await.err()?,
            })
        });
        let found = runtime::join_all(checks.collect::<Vec<_>>()).await;
        reasons.extend(found.into_iter().flatten());
        reasons
    }

    fn own_groups(&self) -> usize {
        self.context.replicas.expected().len()
    }

    fn missing_groups(&self) -> Vec<GroupId> {
        self.missing.find(&self.context, &self.monitor.silent.nodes(), self.max_contact_age)
    }

    async fn lags(&self, bound: Duration) -> Vec<GroupLag> {
        let checks = self.context.replicas.expected().into_iter().map(|group| async move {
            let Ok(replica) = self.context.replicas.get(group) else {
                return GroupLag { group, now: None, worst: None };
            };
            let freshness = replica.reader.freshness();
            let now = freshness.lag(bound, PROOF_TIMEOUT).await;
            GroupLag { group, now, worst: now }
        });
        runtime::join_all(checks).await
    }

    async fn probation(&self, bound: Duration) -> Vec<GroupLag> {
        let checks = self.context.replicas.expected().into_iter().map(|group| async move {
            let Ok(replica) = self.context.replicas.get(group) else {
                return GroupLag { group, now: None, worst: None };
            };
            let freshness = replica.reader.freshness();
            let lag = freshness.lag_on_probation(bound, PROOF_TIMEOUT, self.probation).await;
            // When a group returns, all its replicas would be on probation at once.
            let has_returned = self.missing.was_missing(group, 3 * self.probation);
            GroupLag { group, now: lag.now, worst: if has_returned { lag.now } else { lag.worst } }
        });
        runtime::join_all(checks).await
    }

    fn leaders(&self) -> Vec<GroupLeader> {
        let leaders = self.context.replicas.ids().map(|group| {
            let Ok(replica) = self.context.replicas.get(group) else {
                let known =
                    self.context.replicas.absent(group).1.filter(|leader| leader.term > Term(0));
                let term = known.as_ref().map_or(Term(0), |leader| leader.term);
                return GroupLeader {
                    group,
                    term,
                    leads_here: false,
                    leader: known.map(|leader| (leader.id, leader.client_address)),
                };
            };
            let vitals = replica.group().vitals();
            GroupLeader {
                group,
                term: vitals.term,
                leads_here: vitals.role == Role::Leader,
                leader: vitals.leader.map(|leader| (leader.id, leader.client_address)),
            }
        });
        leaders.collect()
    }

    async fn overview(&self, since_ms: Option<u64>) -> String {
        self.overview.page(since_ms).await
    }

    async fn alarms(&self) -> Vec<ShownAlarm> {
        self.overview.alarms().await
    }
}
