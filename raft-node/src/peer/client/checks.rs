//! The calls that check the paths to a peer's port (`crate::fitness`).

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use quorate_proto::raft::v1::{self as pb, control_frame::Request, control_reply_frame::Reply};
use quorate_state_machine::types::GroupId;

use super::{CallError, PeerClient};
use crate::{
    member::NodeId,
    peer::transport::{PeerAddress, PeerTransport},
    raft::group::Group,
};

/// More than a jumbo frame, and little enough for a slow line that is busy.
static PADDING: [u8; 10_000] = [0; 10_000];

impl PeerClient {
    /// Exchanges reports with a peer, and returns whether it has answered. The refusal of an older
    /// release is an answer too.
    pub async fn exchange_reports(&self, to: &PeerAddress, timeout: Duration) -> bool {
        let fitness = &self.host.builds().fitness;
        let request = Request::Service(fitness.own());
        match self.control(to, GroupId(0).into(), request, timeout).await {
            Ok(Reply::Service(report)) => {
                fitness.note(to.node_id, report);
                true
            }
            Err(CallError::Remote { .. }) => true,
            // `control` logs why a peer does not answer.
            Ok(_) | Err(_) => false,
        }
    }

    /// Whether a message of several packets reaches a peer. A Hello has its own connection, so it
    /// neither waits behind entries nor blocks heartbeats.
    pub async fn delivers_large_message(&self, to: &PeerAddress, timeout: Duration) -> bool {
        let request = pb::HelloRequest {
            padding: Bytes::from_static(&PADDING),
            ..self.introduction(self.me.frame_without_start(to.node_id))
        };
        let answer = self.transport.hello(&self.route(to), request, timeout).await;
        let peer = to.node_id;
        answer.inspect_err(|error| tracing::debug!(peer, %error, "a large message failed")).is_ok()
    }

    /// Whether entries are advancing on a slow line to a peer.
    #[must_use]
    pub fn is_sending_slowly(&self, to: NodeId) -> bool {
        self.transport.append_progress_age(to).is_some_and(|age| age < self.options.append_deadline)
    }

    /// Whether entries of a group that this node leads wait for a commit, and are advancing on slow
    /// lines to a majority.
    #[must_use]
    pub fn is_replicating_slowly(&self, group: &Group) -> bool {
        let vitals = group.vitals();
        let has_all = |voter: NodeId| vitals.matched.get(&voter) >= Some(&vitals.last_log_index);
        let mut voters = vitals.voters.iter().copied();
        let gets_entries = |voter: &NodeId| {
            *voter == group.node_id() || has_all(*voter) || self.is_sending_slowly(*voter)
        };
        let reached: BTreeSet<NodeId> = voters.clone().filter(gets_entries).collect();
        vitals.commit_index < vitals.last_log_index
            && group.is_majority(&reached)
            && voters.any(|voter| !has_all(voter) && self.is_sending_slowly(voter))
    }
}
