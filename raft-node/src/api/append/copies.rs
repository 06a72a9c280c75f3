//! How many copies an acknowledgement means (`Ack`). A quorum has the records on disk in any case; here the
//! answer waits for the others.
//!
//! A node stores its commit index only with its next entry, and after a crash it applies no further
//! than that until it hears from a leader. So for `ALL_APPLIED` one more entry follows, the *seal*,
//! which names the commit index. A member that has the seal on disk shows the records after any
//! restart (`crate::raft::seals`). Only then is it asked what it has applied: an earlier answer may
//! come from a process that has crashed since.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use futures::future::join_all;
use parking_lot::Mutex;
use quorate_proto::v1::{Ack, Effect, ErrorKind};
use quorate_state_machine::{
    command::{Command, Seal},
    planted,
    types::{GroupId, LogIndex},
};

use crate::{
    api::{
        context::{Context, Deadline},
        errors::ApiError,
    },
    backoff::Backoff,
    member::NodeId,
    observe::metrics::Name,
    raft::group::Role,
    replicas::Replica,
    runtime,
};

/// The pauses between checks of the replicas.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(20));

/// This many checks of the voters run immediately after each change in the group. A voter that is
/// still missing after that is slow, and the many callers waiting for it must not all wake at every
/// change.
const EAGER_CHECKS: usize = 8;

/// Members are asked for this long, before leadership and membership are checked again.
const ASK_FOR: Duration = Duration::from_secs(2);

/// The level that a request asks for.
///
/// # Errors
/// The level is from a later release.
pub(in crate::api) fn level(ack: i32) -> Result<Ack, ApiError> {
    Ack::try_from(ack).map_err(|_| {
        ApiError::unsupported(format!("this node does not know acknowledgement {ack}"))
    })
}

/// What is still needed for a level.
enum Missing {
    Nothing,
    /// Nodes that don't have the entry, or the seal, on disk.
    Copies(Vec<NodeId>),
    /// Members that are not known to have applied the entry.
    Applies(Vec<NodeId>),
    /// A seal has to follow.
    Seal,
    /// This node does not lead any more.
    Unknown,
}

/// The wait of one append.
struct Wait<'a> {
    context: &'a Context,
    replica: &'a Replica,
    index: LogIndex,
    ack: Ack,
    /// The index of the committed seal.
    seal: Option<LogIndex>,
    /// Members that have reported the entry as applied, since all have the seal.
    applied: Mutex<BTreeSet<NodeId>>,
}

impl Wait<'_> {
    fn missing(&self) -> Missing {
        let group = self.replica.group();
        let vitals = group.vitals();
        if vitals.role != Role::Leader {
            return Missing::Unknown;
        }
        let lack = |nodes: &[NodeId], index| -> Vec<NodeId> {
            let has = |node: &NodeId| vitals.matched.get(node).is_some_and(|at| *at >= index);
            nodes.iter().copied().filter(|node| !has(node)).collect()
        };
        let voters = lack(&vitals.voters, self.index);
        if !voters.is_empty() {
            return Missing::Copies(voters);
        } else if self.ack == Ack::All {
            return Missing::Nothing;
        }
        if self.replica.durable_applied_index.load(Ordering::Relaxed) >= self.index.0 {
            return Missing::Nothing;
        }
        let Some(seal) = self.seal else { return Missing::Seal };
        // A replica that is being moved serves no read before it has applied its promotion, which follows this entry.
        let serving = group.members().nodes.into_iter().filter(|(_, member)| {
            member.voter || !member.placed.is_some_and(|placed| placed.as_voter)
        });
        let members: Vec<NodeId> = serving.map(|(node, _)| node).collect();
        let applied = self.applied.lock();
        let is_late = |node: &NodeId| *node != self.context.node_id && !applied.contains(node);
        let late: Vec<NodeId> = members.iter().copied().filter(is_late).collect();
        let unsealed = lack(&members, seal);
        if !unsealed.is_empty() {
            return Missing::Copies(unsealed);
        } else if !late.is_empty() {
            return Missing::Applies(late);
        }
        self.replica.durable_applied_index.fetch_max(self.index.0, Ordering::Relaxed);
        Missing::Nothing
    }

    /// Asks a member until it has applied the entry.
    async fn ask(&self, node: NodeId) {
        for pause in BACKOFF.pauses() {
            if self.context.peer_facts.has_applied(self.replica.group(), node, self.index).await {
                self.applied.lock().insert(node);
                return;
            }
            runtime::sleep(pause).await;
        }
    }

    /// Commits a seal. `None`: the node is overloaded, or does not lead.
    async fn propose_seal(&self) -> Option<LogIndex> {
        let seal = Command::Seal(Seal { upto: self.index });
        let permit = self.context.admission.admit(seal.encoded_len()).ok()?;
        let outcome = self.replica.proposer.submit(seal, permit).await.ok()?.ok()?;
        Some(outcome.at.index)
    }

    /// Waits until nothing is missing, or this node can't tell any more.
    async fn settled(&mut self) -> Missing {
        let mut looks = BACKOFF.pauses().enumerate();
        loop {
            let (look, pause) = looks.next().expect("the pauses don't end");
            let change = self.replica.group().next_change();
            // Whether or not these finish in time, the next check decides.
            match self.missing() {
                Missing::Copies(_) if look < EAGER_CHECKS => {
                    drop(runtime::timeout(pause, change).await)
                }
                Missing::Copies(_) => runtime::sleep(pause).await,
                // Asked separately, so that a silent member doesn't make the others look late.
                Missing::Applies(members) => {
                    let asked = join_all(members.into_iter().map(|node| self.ask(node)));
                    drop(runtime::timeout(ASK_FOR, asked).await);
                }
                Missing::Seal => {
                    self.seal = self.propose_seal().await;
                    match self.seal {
                        Some(_) => looks = BACKOFF.pauses().enumerate(),
                        None => runtime::sleep(pause).await,
                    }
                }
                settled @ (Missing::Nothing | Missing::Unknown) => return settled,
            }
        }
    }
}

/// Waits until the entry at `index`, which is committed, is on as many nodes as `ack` says.
///
/// # Errors
/// They don't have it before the deadline, or this node can't tell because it does not lead any more. The
/// effect is APPLIED in both cases.
pub(in crate::api) async fn wait(
    context: &Context,
    group: GroupId,
    index: LogIndex,
    ack: Ack,
    deadline: Deadline,
) -> Result<(), ApiError> {
    reach(context, group, index, ack, deadline).await.map_err(|(kind, why)| unconfirmed(kind, &why))
}

/// The error of an append that is committed, but whose copies can't be confirmed.
pub(in crate::api) fn unconfirmed(kind: ErrorKind, why: &str) -> ApiError {
    let message = format!("the records are appended, and durable on a quorum, but {why}");
    let mut error = ApiError::of(kind, message);
    error.0.set_effect(Effect::Applied);
    // A retry would append them again.
    error.0.retryable = false;
    error
}

/// Like [`wait`], for any entry. The error says what is missing.
pub(in crate::api) async fn reach(
    context: &Context,
    group: GroupId,
    index: LogIndex,
    ack: Ack,
    deadline: Deadline,
) -> Result<(), (ErrorKind, String)> {
    if matches!(ack, Ack::Unspecified | Ack::Quorum) || planted::is("all_is_a_quorum") {
        return Ok(());
    }
    let (level, started) = (if ack == Ack::All { "all" } else { "all_applied" }, runtime::now());
    let count = |outcome| {
        context.metrics.observe_duration(Name::AckWait, [level, outcome], started.elapsed())
    };
    let found = match context.replicas.get(group) {
        Ok(replica) => {
            let applied = Mutex::default();
            let mut wait = Wait { context, replica: &replica, index, ack, seal: None, applied };
            let found = runtime::timeout(deadline.left(), wait.settled()).await;
            found.unwrap_or_else(|_| wait.missing())
        }
        Err(_) => Missing::Unknown,
    };
    Err(match found {
        Missing::Nothing => {
            count("reached");
            return Ok(());
        }
        Missing::Copies(nodes) | Missing::Applies(nodes) => {
            count("deadline");
            let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
            let what = if ack == Ack::All { "on disk" } else { "applied" };
            (ErrorKind::Deadline, format!("not {what} in time on node {}", nodes.join(", ")))
        }
        Missing::Seal => {
            count("deadline");
            (
                ErrorKind::Deadline,
                "the deadline passed before all nodes had durably recorded them as applied"
                    .to_owned(),
            )
        }
        Missing::Unknown => {
            count("not_leader");
            (ErrorKind::Unavailable, "another node leads now, and counts the copies".to_owned())
        }
    })
}
