//! Records the leader changes of this node's groups. Only the new leader knows how long appends
//! were stalled; the others record the change too, because that leader may be the next to fail.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_state_machine::types::{GroupId, Term};

use crate::{clock::Clock, member::NodeId, peer::contact::Contact, raft::group::Group};

/// How many changes are kept.
const KEPT: usize = 50;

/// A group got a new leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    /// Milliseconds since the Unix epoch.
    pub at_ms: u64,
    pub group: GroupId,
    /// The term of the new leader.
    pub term: Term,
    /// The previous leader; `None`: this node knew of none.
    pub from: Option<NodeId>,
    /// The new leader.
    pub to: NodeId,
    /// Since the last message of the old leader; `None`: not known.
    pub stood_still: Option<Duration>,
    /// The old leader handed the group over. Otherwise it went silent.
    pub handed_over: bool,
}

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Leaders(Arc<Mutex<VecDeque<LeaderChange>>>);

impl Leaders {
    /// Records this group's changes until its core ends.
    pub async fn record(
        self,
        group: Group,
        contact: Contact,
        clock: Arc<dyn Clock>,
        election_min: Duration,
    ) {
        let (me, mut before) = (group.node_id(), None);
        let mut leaders = group.leaders();
        while let Some((term, to)) = leaders.next().await {
            let previous = before.replace((term, to));
            let from = previous.map(|(_, node)| node);
            let has_died = previous.is_some_and(|(term, _)| group.suspicion().is_gone(term));
            // A replica that was moved here finds a leader that is new only to it.
            if from.is_none() && to != me && group.state().replica().generation > 0 {
                continue;
            }
            // If the same leader is elected again, it had lost contact with its followers.
            let stood_still = contact.age().filter(|_| to == me && from != Some(me));
            self.add(LeaderChange {
                at_ms: clock.wall_ms(),
                group: group.id,
                term,
                from,
                to,
                stood_still,
                // Only a hand-over or a dead process starts an election this early.
                handed_over: !has_died && stood_still.is_some_and(|age| age < election_min),
            });
        }
    }

    fn add(&self, change: LeaderChange) {
        let mut changes = self.0.lock();
        changes.push_back(change);
        if changes.len() > KEPT {
            changes.pop_front();
        }
    }

    /// The newest last.
    #[must_use]
    pub fn changes(&self) -> Vec<LeaderChange> {
        self.0.lock().iter().cloned().collect()
    }
}
