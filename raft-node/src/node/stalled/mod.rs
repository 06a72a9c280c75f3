//! Takes a node out of service while its disk hangs.
//!
//! A leader commits through its followers and keeps sending heartbeats, so nobody would replace it
//! when it stops applying entries. The watchdog here never touches the disk.
//!
//! - `detector`: when a node is stalled, and when it has recovered.
//! - `unwritable`: ends a node whose state can't be flushed.
//!
//! `raft::stall` answers the callers of a core that waits for the disk.

mod detector;
mod unwritable;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use quorate_state_machine::{planted, types::GroupId};

use self::detector::{CHECK_EVERY, Detector, Worker};
pub(super) use self::unwritable::until_unwritable;
use crate::{
    api::context::Context,
    disk::health::Health,
    hand_over::{self, Cause},
    raft::{
        group::{Group, Role},
        log_storage::RaftLog,
    },
    runtime::{self, Task},
};

/// Watches the node's Raft `log` and the applies of its groups, until the node is dropped.
pub(super) async fn watch(context: Weak<Context>, log: impl RaftLog) {
    let mut detector = Detector::default();
    let mut hand_overs: BTreeMap<GroupId, Task<()>> = BTreeMap::new();
    loop {
        runtime::next_beat(CHECK_EVERY).await;
        let Some(context) = context.upgrade() else { return };
        let replicas = context.replicas.running();
        let groups: Vec<&Group> = replicas.iter().map(|replica| replica.group()).collect();
        let applies = groups.iter().filter_map(|group| {
            Some((Worker::Apply(group.id), group.state().stall.applies.current()?))
        });
        let write = log.current_write().map(|write| (Worker::Log, write));
        let health = detector.check(applies.chain(write));
        publish(&context, health);

        let is_stalled = health == Health::Stalled;
        let can_vote = !detector.is_stuck(Worker::Log);
        hand_overs.retain(|_, task| !task.is_finished());
        for group in groups {
            group.set_stuck(!can_vote || detector.is_stuck(Worker::Apply(group.id)));
            group.set_stalled(is_stalled);
            if is_stalled && group.role() == Role::Leader && !planted::is("stalled_leader_stays") {
                hand_overs.entry(group.id).or_insert_with(|| {
                    runtime::spawn(give_way(context.clone(), group.clone(), can_vote))
                });
            }
        }
    }
}

/// Makes one attempt. `can_vote`: this node's Raft log still completes its writes.
async fn give_way(context: Arc<Context>, group: Group, can_vote: bool) {
    let peers = context.peer_facts.client();
    // A leader that stays at least serves reads.
    if let Ok(successor) = hand_over::find(peers, &group, Cause::Unfit { can_vote }, None).await
        && context.disk.builds.disks.is_stalled()
        && let Err(why) = successor.take_over(peers, &group).await
    {
        tracing::debug!(group = group.id.0, "the hand-over has failed: {why}");
    }
}

/// Records the node's health, and tells the peers and the operator about a change.
fn publish(context: &Arc<Context>, health: Health) {
    let disks = &context.disk.builds.disks;
    let before = disks.own();
    disks.set_own(health);
    let is_usual = |health| matches!(health, Health::Well | Health::Suspect);
    if before == health || (is_usual(before) && is_usual(health)) {
        return;
    }
    let context = context.clone();
    runtime::spawn(async move { context.peer_facts.ask(&context.replicas.local_groups()).await });
    // These lines may go to the same disk.
    runtime::spawn(runtime::blocking(move || match health {
        Health::Stalled => tracing::error!(
            "the disk is stalled: a write does not end. This node is not ready, and leaves its \
             groups to other voters if they can lead. Check the disk"
        ),
        Health::Recovering => tracing::warn!("the disk completes writes again"),
        Health::Well | Health::Suspect => tracing::info!("this node accepts hand-overs again"),
    }));
}
