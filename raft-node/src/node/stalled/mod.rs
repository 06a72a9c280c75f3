//! Takes a node out of service while its disk hangs.
//!
//! - `detector`: when a node is stalled, and when it has recovered.
//! - `unwritable`: ends a node whose state can't be flushed.
//!
//! `node::service` hands its groups over, and `raft::stall` answers the callers of a core that waits
//! for the disk.

mod detector;
mod unwritable;

use std::sync::Arc;

pub(super) use self::{
    detector::{CHECK_EVERY, Detector, Worker},
    unwritable::until_unwritable,
};
use crate::{
    api::context::Context,
    disk::health::Health,
    raft::{group::Group, log_storage::RaftLog},
    runtime,
};

/// Checks the node's Raft `log` and the applies of its groups, without touching the disk. To be
/// called every [`CHECK_EVERY`].
pub(super) fn check(
    context: &Arc<Context>,
    detector: &mut Detector,
    groups: &[&Group],
    log: &impl RaftLog,
) {
    let applies = groups.iter().filter_map(|group| {
        Some((Worker::Apply(group.id), group.state().stall.applies.current()?))
    });
    let write = log.current_write().map(|write| (Worker::Log, write));
    let health = detector.check(applies.chain(write));
    publish(context, health);
    let is_stalled = health == Health::Stalled;
    context.disk.builds.fitness.update_own(|report| report.disk_stalled = is_stalled);
    groups.iter().for_each(|group| group.set_stalled(is_stalled));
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
