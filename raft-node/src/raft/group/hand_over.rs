//! Hands a group over to another leader.

use std::time::Duration;

use quorate_state_machine::types::Term;

use super::{Group, Role};
use crate::{member::NodeId, runtime};

const POLL: Duration = Duration::from_millis(5);

/// How many times to check for a new leader before requesting the hand-over again.
const CHECKS: u32 = 40;

/// How many requests go to one voter before any other may take over.
const REQUESTS: u32 = 5;

impl Group {
    /// Whether `node` is another node, and has not reported a stalled disk in the last minute.
    #[must_use]
    pub fn may_hand_over_to(&self, node: NodeId) -> bool {
        node != self.node_id() && self.disks.of(node).health.accepts_hand_over()
    }

    /// Hands the leadership to the most advanced other voter, and waits until that leads. Does nothing if this
    /// node does not lead, or if nobody else can.
    pub async fn hand_over(&self) {
        let _handing_over = self.handing_over();
        loop {
            let vitals = self.vitals();
            if vitals.role != Role::Leader {
                return;
            }
            let others = vitals.voters.iter().filter(|id| self.may_hand_over_to(**id));
            let Some(to) = others.max_by_key(|id| vitals.matched.get(id).copied()) else { return };
            if self.request(*to).await {
                return;
            }
        }
    }

    /// Hands the leadership to this voter. A leader that has requested that proposes nothing more, so any
    /// other voter gets it if this one does not take it soon. Does nothing unless
    /// [`Self::may_hand_over_to`] holds.
    pub async fn hand_over_to(&self, to: NodeId) {
        if !self.may_hand_over_to(to) {
            return;
        }
        let _handing_over = self.handing_over();
        for _ in 0..REQUESTS {
            if self.request(to).await {
                return;
            }
        }
        self.hand_over().await;
    }

    /// Requests that `to` leads, and waits a moment. False if the request has to be repeated, because the
    /// target may have lagged.
    async fn request(&self, to: NodeId) -> bool {
        if self.transfer_leadership(to).await.is_err() {
            return true;
        }
        for _ in 0..CHECKS {
            runtime::sleep(POLL).await;
            if self.vitals().role != Role::Leader {
                return true;
            }
        }
        false
    }

    /// Stands for election until a term after `term` has begun, for a short time. For a new group, whose
    /// other replicas start at about the same time. Pre-votes don't disturb one that has a leader.
    pub async fn campaign(&self, term: Term) {
        for _ in 0..CHECKS {
            if self.term() > term || self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            runtime::sleep(POLL * 4).await;
        }
    }
}
