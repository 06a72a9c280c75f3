//! What a replica knows about a leader whose process may be gone, and what follows for commands
//! and pre-votes. `group::succession` takes the steps. No guarantee depends on any of this: a wrong
//! suspicion costs at most an election.
//!
//! openraft never renews a lease that was ended, for the rest of that term. False alarms on
//! different followers would add up to a majority without leases. So a replica that hears the
//! leader again keeps the lease here, and `peer::gate` refuses pre-votes while it lasts.

use std::time::Duration;

use quorate_state_machine::{planted, types::Term};
use tokio::sync::watch;

use crate::{
    member::NodeId,
    runtime::{self, Instant},
};

/// How long commands wait for the next leader, from the end of the leader's control stream.
const HOLD: Duration = Duration::from_millis(250);

/// How long a pre-vote waits for this node's own finding. The candidate was only a little quicker.
const FINDING_WITHIN: Duration = Duration::from_millis(30);

/// For this long, entries may still come out of the buffers that a dead leader has filled.
const BUFFERED_FOR: Duration = Duration::from_millis(250);

/// The finding that a peer's process is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gone {
    /// How long its machine took to answer.
    pub round_trip: Duration,
}

/// A pre-vote that the core would grant.
#[derive(Clone, Copy, Debug)]
pub struct PreVote {
    pub candidate: NodeId,
    /// The candidate has entries that this replica lacks.
    pub has_longer_log: bool,
    /// The term of this replica.
    pub term: Term,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Calm,
    /// The leader's control stream has ended, and its node is being called.
    Asking,
    /// The leader is gone. This replica stands for election, and wins ties against these voters.
    Standing { ahead_of: Vec<NodeId> },
    /// The leader is gone, and this replica leaves the election to others.
    Voting,
}

/// A lease that was ended in the core.
#[derive(Clone, Copy, Debug)]
struct EndedLease {
    term: Term,
    at: Instant,
    /// When the leader of that term was last heard since then.
    heard: Option<Instant>,
}

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    /// Set for as long as an [`Inquiry`] exists.
    since: Option<Instant>,
    ended: Option<EndedLease>,
}

/// One per replica.
#[derive(Debug)]
pub struct Suspicion {
    lease: Duration,
    state: watch::Sender<State>,
}

/// One suspicion, from the end of the control stream until this is dropped.
pub(super) struct Inquiry<'a>(&'a Suspicion);

impl Suspicion {
    pub(super) fn new(lease: Duration) -> Self {
        Self { lease, state: watch::Sender::default() }
    }

    /// Begins to hold commands. Returns `None` during another inquiry.
    pub(super) fn begin(&self) -> Option<Inquiry<'_>> {
        let has_begun = self.state.send_if_modified(|state| {
            if state.since.is_some() {
                return false;
            }
            state.since = Some(runtime::now());
            state.phase = Phase::Asking;
            true
        });
        if has_begun { Some(Inquiry(self)) } else { None }
    }

    async fn until(&self, holds: impl FnMut(&State) -> bool) {
        let mut changes = self.state.subscribe();
        let is_open = changes.wait_for(holds).await.is_ok();
        assert!(is_open, "invariant: the sender outlives this call");
    }

    /// Waits, for a limited time, while the leader is in doubt or is being replaced.
    pub async fn hold(&self) {
        let Some(since) = self.state.borrow().since else { return };
        let left = HOLD.saturating_sub(since.elapsed());
        if !left.is_zero() {
            let _late = runtime::timeout(left, self.until(|state| state.since.is_none())).await;
        }
    }

    /// Waits briefly while this node is finding out whether the leader is gone.
    pub async fn wait_for_finding(&self) {
        let found = self.until(|state| !matches!(state.phase, Phase::Asking));
        let _late = runtime::timeout(FINDING_WITHIN, found).await;
    }

    /// To be called when a heartbeat arrives. The old control stream has ended, so a heartbeat
    /// comes from a process that runs.
    pub fn heard_heartbeat(&self, term: Term) {
        self.heard(term, Duration::ZERO);
    }

    /// To be called when entries arrive.
    pub fn heard_entries(&self, term: Term) {
        self.heard(term, BUFFERED_FOR);
    }

    fn heard(&self, term: Term, counts_after: Duration) {
        self.state.send_if_modified(|state| match &mut state.ended {
            Some(ended) if ended.term == term && ended.at.elapsed() >= counts_after => {
                ended.heard.replace(runtime::now()).is_none()
            }
            _ => false,
        });
    }

    /// Whether the leader of `term` was found to be gone, and has not been heard since.
    #[must_use]
    pub fn is_gone(&self, term: Term) -> bool {
        self.state.borrow().ended.is_some_and(|ended| ended.term == term && ended.heard.is_none())
    }

    /// Decides whether a pre-vote is granted. Two candidates that granted each other's would split
    /// the vote. So a candidate grants only that of a better one, and then stands back.
    #[must_use]
    pub fn grants(&self, pre_vote: PreVote) -> bool {
        let PreVote { candidate, has_longer_log, term } = pre_vote;
        let mut is_granted = true;
        self.state.send_modify(|state| {
            let Some(ended) = state.ended.filter(|ended| ended.term == term) else { return };
            if let Some(heard) = ended.heard {
                is_granted = heard.elapsed() > self.lease || planted::is("no_pre_vote_gate");
            } else if let Phase::Standing { ahead_of } = &state.phase {
                is_granted = has_longer_log || !ahead_of.contains(&candidate);
                if is_granted {
                    state.phase = Phase::Voting;
                }
            }
        });
        is_granted
    }
}

impl Inquiry<'_> {
    /// Records that the lease of `term` has ended. `ahead_of` has the voters whose turns come after
    /// this replica's, or is `None` if it does not stand.
    pub(super) fn lease_ended(&self, term: Term, ahead_of: Option<Vec<NodeId>>) {
        self.0.state.send_modify(|state| {
            state.ended = Some(EndedLease { term, at: runtime::now(), heard: None });
            state.phase = ahead_of.map_or(Phase::Voting, |ahead_of| Phase::Standing { ahead_of });
        });
    }

    pub(super) fn is_standing(&self) -> bool {
        matches!(self.0.state.borrow().phase, Phase::Standing { .. })
    }

    /// Waits until the leader is heard after the end of its lease.
    pub(super) async fn refuted(&self) {
        self.0.until(|state| state.ended.is_some_and(|ended| ended.heard.is_some())).await;
    }
}

impl Drop for Inquiry<'_> {
    fn drop(&mut self) {
        self.0.state.send_modify(|state| {
            state.since = None;
            state.phase = Phase::Calm;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(400);
    const TERM: Term = Term(7);

    fn from(candidate: NodeId) -> PreVote {
        PreVote { candidate, has_longer_log: false, term: TERM }
    }

    #[tokio::test(start_paused = true)]
    async fn commands_wait_for_the_end_of_an_inquiry_but_not_for_long() {
        let suspicion = Suspicion::new(LEASE);
        let began = runtime::now();
        suspicion.hold().await;
        assert_eq!(began.elapsed(), Duration::ZERO);

        let inquiry = suspicion.begin().unwrap();
        assert!(suspicion.begin().is_none());
        suspicion.hold().await;
        suspicion.hold().await;
        assert_eq!(began.elapsed(), HOLD, "all commands share one limit");
        drop(inquiry);

        let inquiry = suspicion.begin().unwrap();
        let election = async move {
            runtime::sleep(HOLD / 10).await;
            drop(inquiry);
        };
        tokio::join!(suspicion.hold(), election);
        assert_eq!(began.elapsed(), HOLD + HOLD / 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_is_heard_again_has_a_lease_again() {
        let suspicion = Suspicion::new(LEASE);
        suspicion.begin().unwrap().lease_ended(TERM, None);
        suspicion.heard_heartbeat(Term(6));
        assert!(suspicion.grants(from(2)));
        suspicion.heard_heartbeat(TERM);
        let _unproven = suspicion.begin().unwrap();
        runtime::sleep(LEASE).await;
        assert!(!suspicion.grants(from(2)));
        assert!(suspicion.grants(PreVote { term: Term(8), ..from(2) }));
        runtime::sleep(Duration::from_millis(1)).await;
        assert!(suspicion.grants(from(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn buffered_entries_are_no_sign_of_life() {
        let suspicion = Suspicion::new(LEASE);
        suspicion.begin().unwrap().lease_ended(TERM, None);
        suspicion.heard_entries(TERM);
        assert!(suspicion.is_gone(TERM));
        runtime::sleep(BUFFERED_FOR).await;
        suspicion.heard_entries(TERM);
        assert!(!suspicion.is_gone(TERM));
    }

    #[tokio::test(start_paused = true)]
    async fn a_candidate_stands_back_only_for_an_earlier_turn_or_a_longer_log() {
        let suspicion = Suspicion::new(LEASE);
        let longer = PreVote { has_longer_log: true, ..from(3) };
        for (pre_vote, is_better) in [(from(1), true), (longer, true), (from(3), false)] {
            let inquiry = suspicion.begin().unwrap();
            inquiry.lease_ended(TERM, Some(vec![3]));
            assert_eq!(suspicion.grants(pre_vote), is_better, "{pre_vote:?}");
            assert_eq!(inquiry.is_standing(), !is_better, "{pre_vote:?}");
        }
        assert!(suspicion.grants(from(3)), "afterwards the core decides alone");
    }
}
