//! Watches a group for new leaders and members.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use openraft::{ServerState, async_runtime::WatchReceiver};
use quorate_state_machine::types::Term;
use tokio::sync::watch;

use super::{Group, RaftHandle};
use crate::{member::NodeId, membership::past::PastMembers, raft::types::TypeConfig, runtime};

pub(super) type Metrics = openraft::metrics::RaftServerMetrics<TypeConfig>;

/// Time between two checks whether the leader that the disk remembers still leads.
const POLL: Duration = Duration::from_millis(200);

/// Follows the core's server metrics, without the time of the leader's last message. That time changes
/// with every append, and would wake every watcher of a follower. The channel closes with the core.
pub(super) fn follow(raft: &RaftHandle) -> watch::Receiver<Metrics> {
    let without_contact = |all: &Metrics| Metrics { last_leader_contact: None, ..all.clone() };
    let mut source = raft.server_metrics();
    let (sender, receiver) = watch::channel(without_contact(&source.borrow_and_update()));
    runtime::spawn(async move {
        while source.changed().await.is_ok() {
            let latest = without_contact(&source.borrow_and_update());
            if *sender.borrow() != latest {
                sender.send_replace(latest);
            }
        }
    });
    receiver
}

struct KnownLeader {
    term: Term,
    id: NodeId,
    address: String,
}

/// The leader, if its id and its address are known.
fn known_leader(metrics: &Metrics) -> Option<KnownLeader> {
    let id = metrics.current_leader?;
    // After a restart this is the leader that the disk remembers, which may have been this node.
    if id == metrics.id && metrics.state != ServerState::Leader {
        return None;
    }
    // The vote follows a moment later, when it is durable.
    if !metrics.vote.is_committed() || metrics.vote.leader_id.voted_for != id {
        return None;
    }
    let address = metrics.membership_config.membership().get_node(&id)?.address.client.clone();
    Some(KnownLeader { term: Term(metrics.vote.leader_id.term), id, address })
}

/// The successive leaders of a group.
pub struct LeaderWatch {
    changes: watch::Receiver<Metrics>,
    last: Option<(Term, NodeId)>,
}

impl LeaderWatch {
    /// Waits for the next leader; `None`: the core has stopped. Short-lived leaders in between are missed.
    pub async fn next(&mut self) -> Option<(Term, NodeId)> {
        loop {
            let leader = known_leader(&self.changes.borrow_and_update());
            let leader = leader.map(|leader| (leader.term, leader.id));
            if leader.is_some() && leader != self.last {
                self.last = leader;
                return leader;
            }
            self.changes.changed().await.ok()?;
        }
    }
}

impl Group {
    /// Yields each new leader, starting with the current one.
    #[must_use]
    pub fn leaders(&self) -> LeaderWatch {
        LeaderWatch { changes: self.changes.clone(), last: None }
    }

    /// Waits for the next change of the vital signs after this call, which may be a replica's progress. Under load
    /// they change thousands of times a second.
    pub fn next_change(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.raft.metrics();
        changes.borrow_and_update();
        async move {
            if changes.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Waits for the next change of the members, the leader or the term after this call.
    pub fn next_standing(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.changes.clone();
        changes.borrow_and_update();
        async move {
            if changes.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Logs each new leader and term, and adds committed members to `past`. `heard` returns whether
    /// any leader has called since the start. Ends with the core.
    pub async fn watch(self, heard: impl Fn() -> bool, past: Arc<PastMembers>) {
        let mut changes = self.changes.clone();
        let (mut logged, mut known) = (None, BTreeSet::new());
        loop {
            let (leader, members) = {
                let metrics = changes.borrow_and_update();
                let committed = metrics.committed_membership_config.membership();
                (
                    known_leader(&metrics),
                    committed.nodes().map(|(id, _)| *id).collect::<BTreeSet<NodeId>>(),
                )
            };
            if members != known {
                known.clone_from(&members);
                let past = past.clone();
                if let Err(error) = runtime::blocking(move || past.note(&members)).await {
                    let group = self.id.0;
                    tracing::error!(group, %error, "could not save the members: after a removal, \
                        one of them could be mistaken for a new node");
                }
            }
            let new = leader.filter(|leader| logged != Some((leader.term, leader.id)));
            let sure = new.as_ref().is_none_or(|leader| leader.id == self.node_id() || heard());
            if let Some(leader) = new.filter(|_| sure) {
                self.log_leader(&leader);
                logged = Some((leader.term, leader.id));
            }
            let ended = match sure {
                true => changes.changed().await.is_err(),
                false => matches!(runtime::timeout(POLL, changes.changed()).await, Ok(Err(_))),
            };
            if ended {
                return;
            }
        }
    }

    fn log_leader(&self, leader: &KnownLeader) {
        let (group, term, address) = (self.id.0, leader.term.0, &leader.address);
        if leader.id == self.node_id() {
            tracing::info!(group, term, address, "this node leads");
        } else {
            tracing::info!(group, term, address, "node {} leads", leader.id);
        }
    }
}
