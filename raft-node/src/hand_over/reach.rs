//! Which voters a node can call. A successor shows that before a hand-over, and the remaining
//! voters do before a drain.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::raft::v1::{Canvass, LeadershipReply, leadership_call::Request};

use crate::{
    disk::health::Health,
    member::NodeId,
    peer::client::{CallError, PeerClient},
    raft::group::Group,
    runtime,
};

/// Why a node declines to lead after a stall.
pub const STALLED_LATELY: &str = "has a disk that was stalled within the last minute";

/// Two followers may have to connect first, which takes several round trips.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The time for a node's own calls, and for the call to it.
const CANVASS_WITHIN: Duration = ANSWER_WITHIN.saturating_add(Duration::from_secs(1));

const HELLO_WITHIN: Duration = Duration::from_secs(1);

/// The first calls to a node that has restarted may fail.
const ATTEMPTS: u32 = 3;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(100);

/// Has `node`, a member of `group`, make the calls of `canvass`.
///
/// # Errors
/// It does not answer.
pub async fn ask(
    peers: &PeerClient,
    group: &Group,
    node: NodeId,
    canvass: Canvass,
) -> Result<LeadershipReply, CallError> {
    peers.leadership(group, node, Request::Canvass(canvass), CANVASS_WITHIN).await
}

/// The nodes of `canvass` that answer this one, and whose disks could store a vote.
pub async fn reached(peers: &PeerClient, group: &Group, canvass: &Canvass) -> Vec<NodeId> {
    let mut calls = FuturesUnordered::new();
    for node in group.members().nodes.into_keys() {
        if canvass.nodes.contains(&node) {
            calls.push(async move { counts(peers, group, canvass, node).await.then_some(node) });
        }
    }
    let mut reached = BTreeSet::new();
    while let Some(node) = calls.next().await {
        reached.extend(node);
        if canvass.until_majority && group.is_majority(&reached) {
            break;
        }
    }
    reached.into_iter().collect()
}

async fn counts(peers: &PeerClient, group: &Group, canvass: &Canvass, node: NodeId) -> bool {
    if node == group.node_id() {
        return true;
    }
    let has_working_disk = async {
        match canvass.unfit_leader {
            None => peers.builds().disks.of(node).health != Health::Stalled,
            // It is listed only if it can vote.
            Some(leader) if leader == node => true,
            Some(_) => {
                matches!(disk_health(peers, group, node).await, Health::Well | Health::Recovering)
            }
        }
    };
    let (has_answered, has_working_disk) =
        futures::join!(answers(peers, group, node), has_working_disk);
    has_answered && has_working_disk
}

/// Whether a request for a vote would reach the replica on `node`.
pub(super) async fn answers(peers: &PeerClient, group: &Group, node: NodeId) -> bool {
    let attempts = async {
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                runtime::sleep(ATTEMPT_PAUSE).await;
            }
            // The peer client logs nodes that don't answer.
            if peers.ping_replica(group, node, ANSWER_WITHIN).await.is_ok() {
                return true;
            }
        }
        false
    };
    runtime::timeout(ANSWER_WITHIN, attempts).await.unwrap_or(false)
}

/// Asks `node` about its disk. A Hello needs a new connection, which a bad link may not allow.
/// The node's last report counts then.
async fn disk_health(peers: &PeerClient, group: &Group, node: NodeId) -> Health {
    if let Err(error) = peers.hello_to_member(group, node, HELLO_WITHIN).await {
        tracing::debug!(peer = node, %error, "a voter did not report on its disk");
    }
    peers.builds().disks.of(node).health
}
