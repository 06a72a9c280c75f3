//! What wins an election, and the first election of a new group.

use std::{collections::BTreeSet, time::Duration};

use openraft::async_runtime::WatchReceiver;
use quorate_state_machine::types::Term;

use super::Group;
use crate::{member::NodeId, runtime};

const PRE_VOTES: u32 = 40;
const PRE_VOTE_EVERY: Duration = Duration::from_millis(20);

impl Group {
    /// Whether the votes of these nodes elect a leader. While the members change, that takes a
    /// majority of the old voters and one of the new.
    #[must_use]
    pub fn is_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let stored = self.raft.metrics().borrow_watched().membership_config.clone();
        let mut configs = stored.membership().get_joint_config().iter();
        configs.all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }

    /// Stands for election until a term after `term` has begun, for a short time. For a new group, whose
    /// other replicas start at about the same time. Pre-votes don't disturb one that has a leader.
    pub async fn campaign(&self, term: Term) {
        for _ in 0..PRE_VOTES {
            if self.term() > term || self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            runtime::sleep(PRE_VOTE_EVERY).await;
        }
    }
}
