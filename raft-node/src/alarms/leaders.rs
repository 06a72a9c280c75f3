//! When the groups of this node got new leaders. Only the new leader knows how long appends had stood still; the
//! others record the change as well, because that leader may be the next one to be lost.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_state_machine::types::{GroupId, Term};

use crate::{clock::Clock, member::NodeId, peer::contact::Contact, raft::group::Group};

/// Changes that are kept.
const KEPT: usize = 50;

/// A group got a new leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    /// Milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Which group.
    pub group: GroupId,
    /// The term of the new leader.
    pub term: Term,
    /// The leader before; `None`: this node knew of none.
    pub from: Option<NodeId>,
    /// The new leader.
    pub to: NodeId,
    /// Since the last message of the old leader; `None`: not known.
    pub stood_still: Option<Duration>,
    /// The old leader handed the group over. Otherwise it was not heard any more.
    pub handed_over: bool,
}

/// See the module. Cheap to clone.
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
            let from = before.replace(to);
            // A leader that is elected once more had lost its followers, not they it.
            let stood_still = contact.age().filter(|_| to == me && from != Some(me));
            self.add(LeaderChange {
                at_ms: clock.wall_ms(),
                group: group.id,
                term,
                from,
                to,
                stood_still,
                // Without a request, no election begins as soon as that.
                handed_over: stood_still.is_some_and(|age| age < election_min),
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
