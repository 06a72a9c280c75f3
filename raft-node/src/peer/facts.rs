//! What peers report about themselves in Hellos (build, zone, applied indexes), and asking them anew.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use quorate_state_machine::types::LogIndex;

use super::{
    builds::{Build, Builds},
    client::PeerClient,
    transport::PeerAddress,
};
use crate::{member::NodeId, raft::group::Group};

/// Longest wait for a member's answer. A slower one is asked again.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// See the module. One per node.
pub struct PeerFacts {
    client: Arc<PeerClient>,
    builds: Arc<Builds>,
}

impl PeerFacts {
    /// Asks peers through `client`, which notes their answers in `builds`.
    #[must_use]
    pub fn new(client: Arc<PeerClient>, builds: Arc<Builds>) -> Self {
        Self { client, builds }
    }

    /// The client through which it asks.
    #[must_use]
    pub fn client(&self) -> &Arc<PeerClient> {
        &self.client
    }

    /// What this node reports.
    #[must_use]
    pub fn mine(&self) -> Build {
        self.builds.mine()
    }

    /// The disk of this node, or of a node that it has met.
    #[must_use]
    pub fn disk(&self, node: NodeId) -> Option<[u8; 16]> {
        self.client.disk(node)
    }

    /// What `node` reported last.
    #[must_use]
    pub fn build(&self, node: NodeId) -> Option<Build> {
        self.builds.of(node)
    }

    /// Asks a member what it has applied. Returns whether that is everything up to `index`.
    pub async fn has_applied(&self, group: &Group, node_id: NodeId, index: LogIndex) -> bool {
        self.answers(group, node_id).await
            && self.builds.applied(node_id, group.id).is_some_and(|at| at >= index)
    }

    /// Exchanges a Hello with one member, and returns whether it has answered.
    pub async fn answers(&self, group: &Group, node_id: NodeId) -> bool {
        self.answers_within(group, node_id, ANSWER_WITHIN).await
    }

    /// The same with another timeout.
    pub async fn answers_within(&self, group: &Group, node_id: NodeId, timeout: Duration) -> bool {
        if let Err(error) = self.client.hello_to_member(group, node_id, timeout).await {
            tracing::debug!(peer = node_id, %error, "a member did not answer");
            return false;
        }
        true
    }

    /// Exchanges a Hello with each member of these groups, so that [`Self::build`] is current on both sides.
    pub async fn ask(&self, groups: &[Group]) {
        let mut others = BTreeMap::new();
        for group in groups {
            others.extend(group.members().nodes);
            others.remove(&group.node_id());
        }
        let asked = others.into_iter().map(|(node_id, member)| async move {
            let to = PeerAddress { node_id, address: member.address.peer };
            if let Err(error) = self.client.hello(&to, ANSWER_WITHIN).await {
                tracing::debug!(peer = node_id, %error, "a member did not report its release");
                self.builds.forget(node_id);
            }
        });
        join_all(asked).await;
    }
}
