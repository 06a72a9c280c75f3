//! What a replica does without its core, while the node's disk hangs.
//!
//! A core waits for the disk as soon as it has to save a vote. So a stalled leader that has handed
//! over answers none of its callers, and never learns who leads. This module does both for it.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use quorate_state_machine::{outcome::Outcome, types::Term};
use tokio::sync::watch;

use super::group::{Leader, WriteFailure};
use crate::{disk::activity::Activity, member::NodeId};

type Answer = Result<Vec<Outcome>, WriteFailure>;
type Callback = Box<dyn FnOnce(Answer) + Send>;

/// A proposed entry, whose caller gets only the first answer.
pub(super) struct Proposal(Mutex<Option<Callback>>);

impl Proposal {
    pub(super) fn answer(&self, answer: Answer) {
        let callback = self.0.lock().take();
        if let Some(callback) = callback {
            callback(answer);
        }
    }
}

/// A node that has called as the leader of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    pub term: Term,
    pub node: NodeId,
}

/// One per replica.
#[derive(Default)]
pub struct Stall {
    pub applies: Activity,
    is_stalled: AtomicBool,
    /// The node is stalled, and this replica does not lead.
    is_sidelined: watch::Sender<bool>,
    latest_caller: Mutex<Option<Caller>>,
    /// Oldest first. The core owns them, so that they are dropped when it stops.
    proposals: Mutex<VecDeque<Weak<Proposal>>>,
}

impl Stall {
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Acquire)
    }

    pub(super) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Release);
    }

    /// Whether callers have to go to another node.
    #[must_use]
    pub fn is_sidelined(&self) -> bool {
        self.is_stalled() && *self.is_sidelined.borrow()
    }

    pub(super) fn set_sidelined(&self, is: bool) {
        self.is_sidelined.send_if_modified(|was| std::mem::replace(was, is) != is);
    }

    /// Runs `work`. `None`: it had to wait while this replica is sidelined.
    pub async fn unless_sidelined<T>(&self, work: impl Future<Output = T> + Unpin) -> Option<T> {
        let sidelined = async { self.is_sidelined.subscribe().wait_for(|is| *is).await.is_ok() };
        tokio::select! {
            biased;
            done = work => Some(done),
            _ = sidelined => None,
        }
    }

    pub fn called_by(&self, caller: Caller) {
        let mut latest = self.latest_caller.lock();
        *latest = (*latest).max(Some(caller));
    }

    /// While the node is stalled: the leader that has called, unless it is from before `term`.
    pub(super) fn leader_since(&self, term: Term) -> Option<Caller> {
        let latest = self.is_stalled().then(|| *self.latest_caller.lock())?;
        latest.filter(|caller| caller.term >= term)
    }

    pub(super) fn track(&self, callback: Callback) -> Arc<Proposal> {
        let proposal = Arc::new(Proposal(Mutex::new(Some(callback))));
        let mut proposals = self.proposals.lock();
        proposals.retain(|earlier| earlier.strong_count() > 0);
        proposals.push_back(Arc::downgrade(&proposal));
        proposal
    }

    /// Fails all waiting proposals. The next leader may still commit them.
    pub(super) fn abandon_proposals(&self, leader: Option<&Leader>) {
        let proposals = std::mem::take(&mut *self.proposals.lock());
        for proposal in proposals.iter().filter_map(Weak::upgrade) {
            proposal.answer(Err(WriteFailure::Discarded(leader.cloned())));
        }
    }
}
