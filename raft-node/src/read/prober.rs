//! Sends the probes that bring proofs of freshness: to each peer one at a time, for all groups that
//! it leads and that are due. For groups that this node leads it asks its own quorum, by the same
//! rule.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_state_machine::{
    planted,
    types::{LogIndex, Term},
};

use super::{
    ReadFailure,
    proofs::ProbeStart,
    replica_freshness::{GroupProofs, NodeFreshness},
};
use crate::{
    member::NodeId,
    peer::{probe, transport::PeerAddress},
    runtime,
};

/// Wait after a probe that failed: a group without a leader must not be probed in a tight loop.
const RETRY: Duration = Duration::from_millis(20);

/// Who confirms a group's read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    OwnQuorum,
    Peer(NodeId),
    /// No leader is known.
    Nobody,
}

pub(super) async fn run(shared: Arc<NodeFreshness>) {
    let busy: Arc<Mutex<BTreeSet<Target>>> = Arc::default();
    loop {
        let now = shared.clock.boot();
        let mut due: BTreeMap<Target, Vec<Arc<GroupProofs>>> = BTreeMap::new();
        let mut next: Option<Duration> = None;
        shared.each(|group| match group.due(now) {
            Some(Duration::ZERO) => due.entry(target(group)).or_default().push(group.clone()),
            Some(wait) => next = Some(next.map_or(wait, |n| n.min(wait))),
            None => {}
        });
        for (target, groups) in due {
            // The probe in flight wakes this task when it completes, and the next probe covers whatever is due by then.
            if !busy.lock().insert(target) {
                continue;
            }
            let (shared, busy) = (shared.clone(), busy.clone());
            runtime::spawn(async move {
                let failed = probe(&shared, target, &groups).await;
                if failed {
                    runtime::sleep(RETRY).await;
                }
                busy.lock().remove(&target);
                shared.probe.notify_one();
            });
        }
        match next {
            // An earlier wake-up does just as well.
            Some(wait) => drop(runtime::timeout(wait, shared.probe.notified()).await),
            None => shared.probe.notified().await,
        }
    }
}

fn target(group: &GroupProofs) -> Target {
    match group.group.leader_address() {
        None => Target::Nobody,
        Some((id, _)) if id == group.group.node_id() => Target::OwnQuorum,
        Some((id, _)) => Target::Peer(id),
    }
}

/// Probes, and wakes the reads that wait for it. True if any group got no proof.
async fn probe(shared: &NodeFreshness, target: Target, groups: &[Arc<GroupProofs>]) -> bool {
    // Before anything leaves this node.
    let probes: Vec<ProbeStart> =
        groups.iter().map(|group| group.valid().proofs.begin_probe(shared.clock.boot())).collect();
    let answers: Vec<Result<(LogIndex, Term), ReadFailure>> = match target {
        Target::Nobody => vec![Err(ReadFailure::NotLeader(None)); groups.len()],
        Target::OwnQuorum => {
            let rounds = groups.iter().map(|group| async {
                if planted::is("no_leadership_confirmation") {
                    let vitals = group.group.vitals();
                    return Ok((vitals.commit_index, vitals.term));
                }
                let point = group.indexer.read_index().await?;
                Ok((point.index, point.term))
            });
            futures::future::join_all(rounds).await
        }
        Target::Peer(_) => ask_peer(shared, groups).await,
    };
    let now = shared.clock.boot();
    let failed = answers.iter().any(Result::is_err);
    for ((group, probe), answer) in groups.iter().zip(probes).zip(answers) {
        group.finish(probe, answer, now);
    }
    failed
}

async fn ask_peer(
    shared: &NodeFreshness,
    groups: &[Arc<GroupProofs>],
) -> Vec<Result<(LogIndex, Term), ReadFailure>> {
    // The leader may have changed since the target was chosen.
    let leader = groups[0].group.leader();
    let nobody = |_: &Arc<GroupProofs>| Err(ReadFailure::NotLeader(None));
    let Some((id, address)) = groups[0].group.leader_address() else {
        return groups.iter().map(nobody).collect();
    };
    let to = PeerAddress { node_id: id, address };
    let numbers: Vec<u32> = groups.iter().map(|group| group.group.id.0).collect();
    let nonce = shared.nonce.fetch_add(1, Ordering::Relaxed);
    match shared.client.probe(&to, nonce, numbers.clone(), probe::TIMEOUT).await {
        Ok(answers) => {
            let mut answers: BTreeMap<u32, _> = answers.into_iter().collect();
            numbers
                .iter()
                .map(|number| match answers.remove(number) {
                    Some(Ok(read)) => Ok((LogIndex(read.read_index), Term(read.term))),
                    Some(Err(refusal)) if refusal.leader.is_some() => {
                        Err(ReadFailure::NotLeader(leader.clone()))
                    }
                    Some(Err(_)) | None => Err(ReadFailure::NoQuorum),
                })
                .collect()
        }
        Err(error) => {
            tracing::debug!(peer = id, %error, "a freshness probe failed");
            groups.iter().map(|_| Err(ReadFailure::NoQuorum)).collect()
        }
    }
}
