//! What the nodes of a cluster report at one moment.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::join_all;
use quorate_jepsen_core::ids::Node;
use quorate_proto::{
    admin::v1::{GroupStatus, StatusResponse},
    route::Layout,
    v1::Role,
};

use super::Cluster;

/// A leader counts if a quorum has answered it within this time.
const CONFIRMED_MS: u64 = 1_000;

/// A leader and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: Node,
    pub term: u64,
}

/// The status of each node that has answered.
#[derive(Clone, Debug)]
pub struct View {
    pub statuses: BTreeMap<Node, StatusResponse>,
    ids: BTreeMap<Node, u64>,
    layout: Layout,
}

impl Cluster {
    /// Asks all nodes that run.
    pub async fn view(&self) -> View {
        self.view_within(Duration::from_secs(2)).await
    }

    /// Asks all nodes that run, and leaves out those that don't answer in time.
    pub async fn view_within(&self, time: Duration) -> View {
        let mut asked = Vec::new();
        for machine in self.machines() {
            let node = machine.number;
            if machine.is_running() {
                asked.push(async move {
                    let mut api = self.api(node).ok()?;
                    match tokio::time::timeout(time, api.status()).await {
                        Ok(Ok(status)) => Some((node, status)),
                        // A node that is down or too slow is not part of the view.
                        Ok(Err(_)) | Err(_) => None,
                    }
                });
            }
        }
        let statuses: BTreeMap<_, _> = join_all(asked).await.into_iter().flatten().collect();
        let mut state = self.state.lock();
        state.ids.extend(statuses.iter().map(|(node, status)| (*node, status.node_id)));
        let ids = state.ids.clone();
        let replicas = statuses.values().flat_map(|status| &status.groups);
        state.groups = replicas.map(|replica| replica.group + 1).fold(state.groups, u32::max);
        let splits = state.groups - self.settings.groups;
        View { statuses, ids, layout: Layout::new(state.groups, splits).with_heir(state.heir) }
    }

    /// The number of groups that any node has ever reported.
    #[must_use]
    pub fn known_groups(&self) -> u32 {
        self.state.lock().groups
    }

    /// Whether no fault and no operation affects a majority of a group's voters.
    #[must_use]
    pub fn has_healthy_majority(&self, view: &View, group: u32) -> bool {
        let Some(newest) = view.newest(group) else {
            // The voters are unknown, but silence doesn't excuse nodes that have no fault.
            return self.nodes().into_iter().all(|node| self.machine(node).owes_service(group));
        };
        let voters = view.voters(group).into_iter();
        let healthy = voters.filter(|node| self.machine(*node).owes_service(group)).count();
        // During a change, the old and the new voters each need a majority.
        let is_changing = newest.members.as_ref().is_some_and(|members| members.changing);
        if is_changing { healthy == newest.voters.len() } else { 2 * healthy > newest.voters.len() }
    }

    /// Whether placement is enabled.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        self.state.lock().heir > 0
    }
}

impl View {
    /// The id that the node of a machine has last reported.
    pub fn id(&self, node: Node) -> Result<u64> {
        self.ids.get(&node).copied().with_context(|| format!("n{node} has never answered"))
    }

    /// The machine of the node with this id.
    #[must_use]
    pub fn machine(&self, id: u64) -> Option<Node> {
        self.ids.iter().find(|(_, own)| **own == id).map(|(node, _)| *node)
    }

    /// Whether no member answers, and any new node reports that. Such a node knows no group yet, so
    /// it can't tell which ones have no leader.
    #[must_use]
    pub fn has_nothing_more_to_report(&self) -> bool {
        self.statuses.values().all(|status| {
            let is_new = status.groups.iter().all(|replica| replica.voters.is_empty());
            is_new && status.alarms.iter().any(|alarm| alarm.name == "node_down")
        })
    }

    /// The number of groups.
    #[must_use]
    pub fn groups(&self) -> u32 {
        self.layout.groups()
    }

    /// Which group has which logs.
    #[must_use]
    pub fn layout(&self) -> Layout {
        self.layout
    }

    /// A node's replica of a group.
    #[must_use]
    pub fn replica(&self, node: Node, group: u32) -> Option<&GroupStatus> {
        self.statuses.get(&node)?.groups.iter().find(|replica| replica.group == group)
    }

    /// All replicas of a group.
    pub fn replicas(&self, group: u32) -> impl Iterator<Item = (Node, &GroupStatus)> {
        self.statuses.keys().filter_map(move |node| Some((*node, self.replica(*node, group)?)))
    }

    /// The leader with the highest term among those that a quorum has answered recently. The error
    /// has the role of each replica.
    pub fn leader(&self, group: u32) -> Result<Leader> {
        let confirmed = self.replicas(group).filter(|(_, replica)| {
            replica.role() == Role::Leader
                && replica.quorum_ack_age_ms.is_some_and(|age| age < CONFIRMED_MS)
        });
        let leaders = confirmed.map(|(node, replica)| Leader { node, term: replica.term });
        leaders.max_by_key(|leader| leader.term).with_context(|| {
            let roles: Vec<_> = self
                .replicas(group)
                .map(|(node, replica)| {
                    format!("n{node}: {:?} of term {}", replica.role(), replica.term)
                })
                .collect();
            format!("group {group} has no leader: {}", roles.join(", "))
        })
    }

    /// The replica of a group that knows the most.
    #[must_use]
    pub fn newest(&self, group: u32) -> Option<&GroupStatus> {
        let replicas = self.replicas(group).map(|(_, replica)| replica);
        replicas.max_by_key(|replica| (replica.commit_index, replica.last_log_index))
    }

    /// The machines of a group's voters, in order.
    #[must_use]
    pub fn voters(&self, group: u32) -> Vec<Node> {
        self.machines(self.newest(group).into_iter().flat_map(|replica| &replica.voters))
    }

    /// The machines of a group's voters and learners, in order.
    #[must_use]
    pub fn members(&self, group: u32) -> Vec<Node> {
        let newest = self.newest(group).into_iter();
        self.machines(newest.flat_map(|replica| replica.voters.iter().chain(&replica.learners)))
    }

    fn machines<'a>(&self, ids: impl Iterator<Item = &'a u64>) -> Vec<Node> {
        let mut machines: Vec<_> = ids.filter_map(|id| self.machine(*id)).collect();
        machines.sort_unstable();
        machines.dedup();
        machines
    }
}
