//! When a peer hangs up, has the groups that it leads suspect it. One investigation serves them all.

use std::sync::{Arc, Weak};

use futures::FutureExt;
use quorate_state_machine::types::GroupId;
use tokio::sync::broadcast::{Receiver, error::RecvError};

use crate::{
    api::context::Context,
    member::NodeId,
    peer::{client::PeerClient, hang_up::HangUp},
    raft::{group::Group, suspicion::Gone},
    runtime,
};

/// Runs until the node is dropped.
pub(super) async fn watch(context: Weak<Context>, mut hang_ups: Receiver<HangUp>) {
    loop {
        let hang_up = match hang_ups.recv().await {
            Ok(hang_up) => hang_up,
            // The election timeout covers those that were missed.
            Err(RecvError::Lagged(_)) => continue,
            Err(RecvError::Closed) => return,
        };
        let Some(context) = context.upgrade() else { return };
        if !context.stop.is_cancelled() {
            suspect(&context, hang_up);
        }
    }
}

fn suspect(context: &Context, hang_up: HangUp) {
    let zones = context.replicas.first().group().members().leaders_in;
    let mut investigation = None;
    for replica in context.replicas.running() {
        let group = replica.group();
        let Some(leader) = group.leader().filter(|leader| leader.id == hang_up.node) else {
            continue;
        };
        let Some(member) = group.members().nodes.remove(&leader.id) else { continue };
        // A stalled replica can't save a vote, and sends its callers elsewhere at once.
        if group.state().stall.is_stalled() {
            continue;
        }
        let finding = investigation.get_or_insert_with(|| {
            let client = context.placement.client.clone();
            investigate(client, hang_up, member.address.peer).boxed().shared()
        });
        let finding = finding.clone();
        let order = candidates(context, group, leader.id, &zones);
        runtime::spawn(async move {
            let suspicion = replica.group().suspect(&leader, &order, finding);
            let _removed = replica.while_present(suspicion).await;
        });
    }
}

async fn investigate(client: Arc<PeerClient>, hang_up: HangUp, address: String) -> Option<Gone> {
    let gone = hang_up.investigate(&client, address).await?;
    tracing::info!(peer = hang_up.node, "a leader's process is gone; its groups elect another one");
    Some(gone)
}

/// The voters that may succeed `leader`, in the order of their turns. `zones`: the best first.
fn candidates(context: &Context, group: &Group, leader: NodeId, zones: &[String]) -> Vec<NodeId> {
    let disk = &context.disk;
    let mut voters = group.vitals().voters;
    let is_unfit = disk.reserve.is_full()
        || !disk.builds.disks.own().accepts_hand_over()
        || disk.builds.fitness.own_verdict(context.node_id, group.id, &voters).is_some();
    // An unfit node also waits for the leader's unused turn, which puts it after the last turn in
    // the others' order.
    voters.retain(|voter| *voter != leader || is_unfit);
    in_turns(group.id, voters, |voter| {
        // A node demotes only itself. Two nodes that demoted each other would both claim a tie.
        if voter == context.node_id && is_unfit {
            return usize::MAX;
        }
        let zone = context.zone_of(voter);
        zones.iter().position(|preferred| *preferred == zone).unwrap_or(zones.len())
    })
}

/// Sorts by rank. Among equals, different groups begin with different voters.
fn in_turns(
    group: GroupId,
    mut voters: Vec<NodeId>,
    rank: impl Fn(NodeId) -> usize,
) -> Vec<NodeId> {
    voters.sort_unstable();
    let first = group.0 as usize % voters.len().max(1);
    voters.rotate_left(first);
    voters.sort_by_cached_key(|voter| rank(*voter));
    voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preferred_voters_go_first_and_the_groups_are_spread_over_equals() {
        let equal = |group| in_turns(GroupId(group), vec![5, 2, 3], |_| 0);
        assert_eq!(equal(0), [2, 3, 5]);
        assert_eq!(equal(4), [3, 5, 2]);
        let preferring = in_turns(GroupId(1), vec![5, 2, 3], |voter| usize::from(voter != 2));
        assert_eq!(preferring, [2, 3, 5]);
        assert!(in_turns(GroupId(1), Vec::new(), |_| 0).is_empty());
    }
}
