//! Before a replica is dropped without a successor, a voter that remains has to read its whole state
//! back. Damage that it finds is repaired while the leaving replica can still supply a copy.
//!
//! A check can outlast a request, so it runs in the background, and a later request gets its result.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use quorate_state_machine::{
    read::Damage,
    types::{GroupId, LogIndex},
    view::ViewError,
};
use tokio::sync::Semaphore;

use super::{PROOF_TIMEOUT, Repair, repairer::search};
use crate::{
    member::NodeId,
    membership::change::Members,
    peer::{
        client::CallError,
        rows::{RemoteView, VERIFYING, Verification},
        transport::PeerAddress,
    },
    raft::{
        inspection,
        state_machine::{GroupState, Report},
    },
    replicas::Replica,
    runtime::{self, Instant},
};

const POLL: Duration = Duration::from_millis(50);

/// A passed check is forgotten when nobody has asked for this long, plus the time that it took.
const KEEP_PASSED: Duration = Duration::from_secs(60);

/// A failed one is repeated after this time, within which the repairer takes its reports.
const KEEP_FAILED: Duration = Duration::from_secs(2);

/// Why a replica can't be dropped yet.
#[derive(Debug, thiserror::Error)]
#[error(
    "the replica that would be dropped may have the only intact copy of a record, because no other \
     voter of group {group} has proved to be intact. Nothing was changed in that group. {reasons}"
)]
pub struct Unverified {
    group: GroupId,
    reasons: String,
    is_pending: bool,
}

impl Unverified {
    /// Whether a check is still running.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }
}

enum Check {
    Running,
    /// It counts only for the next change of the members of this log index.
    Passed {
        members: LogIndex,
        asked: Instant,
        took: Duration,
    },
    Failed {
        why: String,
        at: Instant,
    },
}

/// The latest check of each group on this node.
pub(super) struct Checks {
    latest: Mutex<BTreeMap<GroupId, Check>>,
    /// Checks read at full speed, so they take turns.
    turn: Semaphore,
}

impl Default for Checks {
    fn default() -> Self {
        Self { latest: Mutex::default(), turn: Semaphore::new(1) }
    }
}

/// The voters among `members` that are not `leaving`.
#[must_use]
pub fn voters(members: &Members, leaving: &BTreeSet<NodeId>) -> Vec<PeerAddress> {
    let staying = members.nodes.iter().filter(|(id, member)| member.voter && !leaving.contains(id));
    staying
        .map(|(id, member)| PeerAddress { node_id: *id, address: member.address.peer.clone() })
        .collect()
}

impl Repair {
    /// Waits until one of `voters` has verified its state of a group.
    ///
    /// # Errors
    /// None has within `timeout`.
    pub async fn verify_remaining(
        self: &Arc<Self>,
        group: GroupId,
        voters: Vec<PeerAddress>,
        timeout: Duration,
    ) -> Result<(), Unverified> {
        let mut reasons = BTreeMap::new();
        let mut pending = BTreeSet::new();
        let ask = |voter: PeerAddress, pause| async move {
            runtime::sleep(pause).await;
            let answer = self.ask_to_verify(group, &voter).await;
            (voter, answer)
        };
        let mut answers = FuturesUnordered::new();
        for voter in voters {
            reasons.insert(voter.node_id, "it does not answer".to_owned());
            answers.push(ask(voter, Duration::ZERO));
        }
        let passed = async {
            while let Some((voter, answer)) = answers.next().await {
                pending.remove(&voter.node_id);
                match answer {
                    Ok(Verification::Passed) => break,
                    Ok(Verification::Pending) => {
                        pending.insert(voter.node_id);
                        reasons.insert(voter.node_id, VERIFYING.to_owned());
                        answers.push(ask(voter, POLL));
                    }
                    Err(why) => {
                        reasons.insert(voter.node_id, why);
                        answers.push(ask(voter, POLL));
                    }
                }
            }
        };
        if runtime::timeout(timeout, passed).await.is_ok() {
            return Ok(());
        }
        let reasons = reasons.iter().map(|(node, why)| format!("Node {node}: {why}"));
        Err(Unverified {
            group,
            reasons: Vec::from_iter(reasons).join(". "),
            is_pending: !pending.is_empty(),
        })
    }

    async fn ask_to_verify(
        self: &Arc<Self>,
        group: GroupId,
        voter: &PeerAddress,
    ) -> Result<Verification, String> {
        if voter.node_id == self.client.me().node_id {
            return self.verify_own(group).await;
        }
        let open = RemoteView::open(self.client.clone(), self.client.route(voter), group);
        match async { open.await?.verify().await }.await {
            Err(CallError::Remote { message, .. }) => Err(message),
            answer => answer.map_err(|error| error.to_string()),
        }
    }

    /// The result of a recent check of this node's replica. Without one, it starts a check.
    pub(super) async fn verify_own(
        self: &Arc<Self>,
        group: GroupId,
    ) -> Result<Verification, String> {
        let replicas = self.replicas.get().and_then(Weak::upgrade);
        let replica = replicas.and_then(|replicas| replicas.running_one(group));
        let replica = replica.ok_or("its replica is not running")?;
        if !replica.group().state().damage.has_repairer.load(Ordering::Acquire) {
            // A simulated replica has no files to verify.
            return Ok(Verification::Passed);
        }
        if let Some(why) = self.findings.obstacle(group) {
            return Err(format!("its data is damaged, and {why}"));
        }
        if !replica.reader.freshness().catch_up(Duration::ZERO, PROOF_TIMEOUT).await {
            return Err("it has not caught up".to_owned());
        }
        let current = replica.group().members().log_index;
        let mut latest = self.checks.latest.lock();
        match latest.get_mut(&group) {
            Some(Check::Running) => {}
            Some(Check::Passed { members, asked, took })
                if *members == current && asked.elapsed() < KEEP_PASSED + *took =>
            {
                *asked = runtime::now();
                return Ok(Verification::Passed);
            }
            Some(Check::Failed { why, at }) if at.elapsed() < KEEP_FAILED => {
                return Err(why.clone());
            }
            _ => {
                latest.insert(group, Check::Running);
                self.edge.spawn(self.clone().check(replica, current));
            }
        }
        Ok(Verification::Pending)
    }

    async fn check(self: Arc<Self>, replica: Arc<Replica>, members: LogIndex) {
        let began = runtime::now();
        let state = replica.group().state();
        let found = replica.while_present(async {
            let _turn = self.checks.turn.acquire().await.expect("the semaphore is never closed");
            damage_in(state).await
        });
        let failed = |why| Check::Failed { why, at: runtime::now() };
        let check = match found.await {
            Ok(Ok(found)) if found.is_empty() => {
                Check::Passed { members, asked: runtime::now(), took: began.elapsed() }
            }
            Ok(Ok(found)) => {
                found.into_iter().for_each(|damage| state.damage.report(Report::Found(damage)));
                failed("its data is damaged, and it is looking for an intact copy".to_owned())
            }
            Ok(Err(error)) => failed(error.to_string()),
            Err(absent) => failed(absent.to_string()),
        };
        self.checks.latest.lock().insert(replica.group().id, check);
    }
}

async fn damage_in(state: &GroupState) -> Result<Vec<Damage>, ViewError> {
    let view = match runtime::in_place(|| inspection::of(state)) {
        Ok(view) => view,
        Err(error) if error.is_damage() => return Ok(vec![Damage { records: None, error }]),
        // A full disk has no space for a checkpoint.
        Err(error) => {
            tracing::warn!(%error, "the state is verified through its cache");
            state.store().view()?
        }
    };
    search(&view, None, usize::MAX).await
}
