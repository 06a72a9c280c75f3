//! Writes this node's report, and checks its paths to the voters of its groups.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use quorate_proto::raft::v1::{PathState, PeerPaths, ServiceReport};
use quorate_state_machine::types::GroupId;

use super::{
    overload::Overload,
    peer_checks::{PeerChecks, Round},
    progress::Observer,
};
use crate::{
    api::context::Context,
    certificates::Security,
    fitness::{
        commits::Commits,
        group_set,
        path::{TICK, TICKS_PER_S},
    },
    member::NodeId,
    peer::client::PeerClient,
    raft::group::{Group, Role},
    runtime::{self, Edge},
};

pub(in crate::node) struct Checks {
    context: Arc<Context>,
    client: Arc<PeerClient>,
    security: Security,
    overload: Overload,
    peers: BTreeMap<NodeId, PeerChecks>,
    commits: BTreeMap<GroupId, Commits>,
}

impl Checks {
    pub(in crate::node) fn new(
        context: Arc<Context>,
        client: Arc<PeerClient>,
        security: Security,
        edge: Edge,
    ) -> Self {
        let overload = Overload::new(edge);
        Self {
            context,
            client,
            security,
            overload,
            peers: BTreeMap::new(),
            commits: BTreeMap::new(),
        }
    }

    /// To be started when all ports are open. Runs until the node begins to stop.
    pub(in crate::node) async fn run(mut self) {
        for tick in (0..TICKS_PER_S).cycle() {
            if self.context.stop.is_cancelled() {
                break;
            }
            self.tick(tick == 0);
            runtime::next_beat(TICK).await;
        }
        self.context.disk.builds.fitness.update_own(|report| *report = Default::default());
    }

    fn tick(&mut self, begins_calls: bool) {
        let fitness = self.context.disk.builds.fitness.clone();
        let groups = self.context.replicas.local_groups();
        if begins_calls {
            self.follow_voters(&groups);
        }
        let led: Vec<&Group> = groups.iter().filter(|group| group.role() == Role::Leader).collect();
        let reports = fitness.of_peers();
        let own = fitness.own();
        self.follow_commits(&groups, &own, &reports);

        let is_late = |commits: &Commits| commits.is_overdue() || commits.has_stalled_lately();
        let is_lossy = |to: &PeerPaths| to.large_messages() == PathState::Broken;
        let doubts_links = self.commits.values().any(is_late) || own.paths.iter().any(is_lossy);
        let has_expired = self.security.certificate_left().is_some_and(|left| left.is_zero());
        let turned_away = self.security.clients.turned_away() + self.security.peers.turned_away();
        let is_overloaded = self.overload.tick(turned_away);
        let round = Round {
            is_overloaded,
            begins_calls,
            large_messages: doubts_links || reports.values().any(|report| report.doubts_links),
            // The other ports would refuse this node.
            client_port: !has_expired,
        };
        let peers = self.peers.iter_mut();
        let paths =
            peers.map(|(id, peer)| peer.tick(&self.client, round, reports.get(id))).collect();
        let is_backlogged =
            |group: &&Group| group.state().damage.is_backlogged.load(Ordering::Acquire);
        let backlogged = group_set::of(groups.iter().filter(is_backlogged).map(|group| group.id));
        fitness.update_own(|report| {
            report.backlogged = backlogged;
            report.paths = paths;
            report.answers_checks = !is_overloaded;
            report.certificate_expired = has_expired;
            report.doubts_links = doubts_links;
            report.stalled = self.groups_where(Commits::is_stalled);
            report.stalled_lately = self.groups_where(Commits::has_stalled_lately);
            report.leads = group_set::of(led.iter().map(|group| group.id));
            report.peers_lead = group_set::union(reports.into_values().map(|peer| peer.leads));
        });
    }

    fn follow_voters(&mut self, groups: &[Group]) {
        let members = groups.iter().flat_map(|group| group.members().nodes);
        let voters = members.filter(|(id, member)| member.voter && *id != self.context.node_id);
        let addresses: BTreeMap<_, _> = voters.map(|(id, member)| (id, member.address)).collect();
        self.peers.retain(|id, peer| addresses.get(id) == Some(peer.address()));
        for (id, address) in addresses {
            self.peers.entry(id).or_insert_with(|| PeerChecks::new(id, address));
        }
    }

    fn follow_commits(
        &mut self,
        groups: &[Group],
        own: &ServiceReport,
        peers: &BTreeMap<NodeId, ServiceReport>,
    ) {
        let observer = Observer { client: &self.client, own, peers };
        let mut before = std::mem::take(&mut self.commits);
        for group in groups {
            let mut commits = before.remove(&group.id).unwrap_or_default();
            commits.tick(observer.observe(group));
            self.commits.insert(group.id, commits);
        }
    }

    fn groups_where(&self, holds: fn(&Commits) -> bool) -> Bytes {
        group_set::of(self.commits.iter().filter(|(_, commits)| holds(commits)).map(|(id, _)| *id))
    }
}
