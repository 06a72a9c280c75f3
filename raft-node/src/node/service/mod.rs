//! Judges this node by its service ([`crate::fitness`]), and hands its groups over while it is unfit.
//!
//! Heartbeats keep a leader in place even if it serves nobody, so Raft would not replace it.
//!
//! - `checks`: writes this node's report; `peer_checks`: the calls to one peer.
//! - `progress`: how far its entries have come, and what explains a delay.
//! - `overload`: when failed checks of this node don't count.

mod checks;
mod overload;
mod peer_checks;
mod progress;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use quorate_state_machine::{planted, types::GroupId};

pub(super) use self::checks::Checks;
use super::stalled::{self, CHECK_EVERY, Detector, Worker};
use crate::{
    api::context::Context,
    fitness::{Fault, Unfit},
    hand_over::{self, Cause, Failure},
    raft::{
        group::{Group, Role},
        log_storage::RaftLog,
    },
    runtime::{self, Task},
};

/// The pause after a successor has failed to take over. Each attempt interrupts whatever service is left.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// Runs until the node is dropped. It never touches the disk, which may hang.
pub(super) async fn watch(context: Weak<Context>, log: impl RaftLog) {
    let mut detector = Detector::default();
    let mut hand_overs: BTreeMap<GroupId, Task<()>> = BTreeMap::new();
    loop {
        runtime::next_beat(CHECK_EVERY).await;
        let Some(context) = context.upgrade() else { return };
        let replicas = context.replicas.running();
        let groups: Vec<&Group> = replicas.iter().map(|replica| replica.group()).collect();
        stalled::check(&context, &mut detector, &groups, &log);

        let reports = context.disk.builds.fitness.reports(context.node_id);
        let is_faultless = reports.are_faultless();
        let can_vote = !detector.is_stuck(Worker::Log);
        hand_overs.retain(|_, task| !task.is_finished());
        for group in groups {
            let verdict = match is_faultless {
                true => None,
                false => reports.verdict(context.node_id, group.id, &group.vitals().voters),
            };
            // Its undelivered entries would win it every election. The verdict shows that the
            // others have a majority without it.
            let cannot_send = verdict
                .as_ref()
                .is_some_and(|it| matches!(it.fault, Fault::LargeMessages | Fault::Commits));
            group.set_stuck(cannot_send || !can_vote || detector.is_stuck(Worker::Apply(group.id)));
            if let Some(unfit) = verdict
                && group.role() == Role::Leader
                && !planted::is("stalled_leader_stays")
            {
                hand_overs.entry(group.id).or_insert_with(|| {
                    runtime::spawn(give_way(context.clone(), group.clone(), unfit, can_vote))
                });
            }
        }
    }
}

/// Makes one attempt. `can_vote`: this node's Raft log still completes its writes.
async fn give_way(context: Arc<Context>, group: Group, unfit: Unfit, can_vote: bool) {
    let Unfit { fault, better } = unfit;
    let me = context.node_id;
    let peers = context.peer_facts.client();
    let voters = group.vitals().voters;
    // A stalled leader has no service left to interrupt, and `stalled` has logged its fault.
    let is_stalled = fault == Fault::Disk;
    let candidates = match is_stalled || better.len() + 1 == voters.len() {
        true => vec![None],
        false => better.into_iter().map(Some).collect(),
    };
    for to in candidates {
        // Without a successor the leader stays, and the alarms remain.
        let Ok(successor) = hand_over::find(peers, &group, Cause::Unfit { can_vote }, to).await
        else {
            continue;
        };
        if context.disk.builds.fitness.own_verdict(me, group.id, &voters).is_none() {
            return;
        }
        match successor.take_over(peers, &group).await {
            result if is_stalled => {
                tracing::debug!(group = group.id.0, ?result, "the hand-over has ended");
            }
            Ok(leader) => {
                tracing::warn!(group = group.id.0, to = leader.id, "this node gave way: {fault}");
            }
            // Its lease has lapsed. If it comes back, so does this attempt.
            Err(Failure::NotLeader(_)) => {}
            Err(error) => {
                tracing::warn!(group = group.id.0, %error, "this node can't give way, although {fault}");
                runtime::sleep(RETRY_AFTER).await;
            }
        }
        return;
    }
}
