//! Replaces a leader whose process is gone, without waiting for its lease and an election timeout.
//!
//! Each follower ends only its own lease, and candidates begin with a pre-vote. So no term changes
//! unless a majority has lost the leader. If this attempt fails, the core's timers decide.

use std::time::Duration;

use openraft::raft::TransferLeaderRequest;
use quorate_state_machine::{planted, types::Term};

use super::{Group, Leader};
use crate::{
    member::NodeId,
    raft::{
        suspicion::{Gone, Inquiry},
        types::alias::Vote,
    },
    runtime,
};

/// The time between the pre-votes of two voters, in addition to a round trip.
const TURN: Duration = Duration::from_millis(15);

/// The attempt lasts for this many turns.
const TURNS: u32 = 16;

impl Group {
    /// To be called when the control stream of `leader` has ended. Holds commands until `finding`
    /// clears it, or it has a successor. `order` has the other voters, in the order of their turns.
    pub async fn suspect(
        &self,
        leader: &Leader,
        order: &[NodeId],
        finding: impl Future<Output = Option<Gone>>,
    ) {
        let Some(inquiry) = self.suspicion.begin() else { return };
        let replace = async {
            let Some(gone) = finding.await else { return };
            let turn = TURN + gone.round_trip;
            let attempt = self.replace_leader(&inquiry, leader, order, turn);
            let _late = runtime::timeout(turn * TURNS, attempt).await;
        };
        tokio::select! {
            biased;
            () = self.led_after(leader.term) => {}
            () = replace => {}
        }
    }

    /// Ends this replica's lease for `leader`, if it still follows that one in that term.
    ///
    /// openraft has no call for this. But a follower ends its lease when it learns of a hand-over,
    /// and only the target acts on that. A target that runs would skip the pre-vote and override
    /// the others' leases, so the target is the leader itself.
    ///
    /// # Errors
    /// The core has stopped.
    pub async fn end_lease(&self, leader: &Leader) -> Result<(), String> {
        assert_ne!(leader.id, self.node_id(), "invariant: a node never suspects itself");
        let vote = Vote::new_committed(leader.term.0, leader.id);
        let request = TransferLeaderRequest::new(vote, leader.id, None);
        let answer = self.raft.handle_transfer_leader(request).await;
        answer.map_err(|fatal| fatal.to_string())?.map_err(|refusal| refusal.to_string())
    }

    /// Returns only if the leader is heard again, or the core has stopped.
    async fn replace_leader(
        &self,
        inquiry: &Inquiry<'_>,
        leader: &Leader,
        order: &[NodeId],
        turn: Duration,
    ) {
        if !planted::is("dead_leader_keeps_lease") && self.end_lease(leader).await.is_err() {
            return;
        }
        let place = order.iter().position(|voter| *voter == self.node_id());
        let place = place.filter(|_| self.may_stand());
        inquiry.lease_ended(leader.term, place.map(|place| order[place + 1..].to_vec()));
        let take_turns = async {
            if let Some(place) = place {
                if place > 0 {
                    runtime::sleep(turn * place as u32).await;
                }
                while self.take_turn(inquiry, leader.term).await {
                    runtime::sleep(turn * order.len() as u32).await;
                }
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = inquiry.refuted() => {}
            () = take_turns => {}
        }
    }

    /// Begins a pre-vote. Returns `false` instead if this replica should take no further turn.
    async fn take_turn(&self, inquiry: &Inquiry<'_>, term: Term) -> bool {
        // The metrics lag while the core saves a vote, and a pre-vote would disturb that election.
        let current = self.raft.with_raft_state(|state| state.vote_ref().leader_id.term).await;
        let is_due = current.is_ok_and(|current| current == term.0)
            && inquiry.is_standing()
            && self.may_stand();
        let with_pre_vote = !planted::is("succession_without_pre_vote");
        is_due && self.raft.trigger().elect(with_pre_vote).await.is_ok()
    }

    /// Waits until this node accepts commands in a later term, or can name the leader of one.
    async fn led_after(&self, term: Term) {
        loop {
            let changed = self.next_change();
            if self.leader().is_some_and(|leader| leader.term > term) {
                return;
            }
            changed.await;
        }
    }
}
