//! Hands a group of a stalled node over to a voter that can do better.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_state_machine::planted;

use crate::{
    api::context::Context, disk::health::Health, member::NodeId, raft::group::Group, runtime,
};

/// How long a voter may take to store the entries that the leader has.
const CATCH_UP: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(10);

/// Makes one attempt. `can_vote`: this node's Raft log still completes its writes.
pub(super) async fn hand_over(context: Arc<Context>, group: Group, can_vote: bool) {
    if let Some(to) = choose(&context, &group, can_vote).await
        && context.disk.builds.disks.is_stalled()
    {
        group.hand_over_to(to).await;
    }
}

/// `None` unless a majority can elect the successor. A leader that stays at least serves reads.
async fn choose(context: &Context, group: &Group, can_vote: bool) -> Option<NodeId> {
    let builds = &context.disk.builds;
    let mut others = group.vitals().voters;
    let majority = others.len() / 2 + 1;
    others.retain(|node| *node != context.node_id);
    if planted::is("hand_over_to_stalled") {
        return others.pop();
    }
    let mut answers: FuturesUnordered<_> =
        others.into_iter().map(|node| if_working(context, group, node)).collect();
    let is_preferred =
        |node: NodeId| !builds.is_full(node) && builds.of(node).is_some_and(|build| !build.drained);
    let mut votes = usize::from(can_vote);
    let mut best = None;
    // A voter that is down must not delay the hand-over.
    while (votes < majority || !best.is_some_and(is_preferred))
        && let Some(answer) = answers.next().await
    {
        let Some(node) = answer else { continue };
        votes += 1;
        if builds.disks.of(node).health == Health::Well && !best.is_some_and(is_preferred) {
            best = Some(node);
        }
    }
    best.filter(|_| votes >= majority)
}

/// Returns `node` if it has caught up, and reports that its disk completes writes.
async fn if_working(context: &Context, group: &Group, node: NodeId) -> Option<NodeId> {
    // The commit index would not do: it stands still when a majority of the disks hang.
    let last = group.vitals().last_log_index;
    let answers = async {
        while group.vitals().matched.get(&node).is_none_or(|matched| *matched < last) {
            runtime::sleep(POLL).await;
        }
        context.peer_facts.answers(group, node).await
    };
    let has_answered = runtime::timeout(CATCH_UP, answers).await.ok()?;
    let health = context.disk.builds.disks.of(node).health;
    (has_answered && matches!(health, Health::Well | Health::Recovering)).then_some(node)
}
