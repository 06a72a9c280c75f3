//! After an outage of their group, the limits of topics wait for the changes that they have missed.
//!
//! A topic keeps a copy of the defaults that it follows, which Kafka's gateways renew (ADR 0049). They can't do that
//! while the group is down. Without a pause, it would return and delete what a longer default is meant to keep.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_state_machine::{store::ReadView, types::Incarnation, view::ViewError};

use super::stamps::Stamps;
use crate::{
    peer::contact::Contact,
    raft::group::{Group, Role},
    runtime::{self, Instant},
};

/// Time between checks whether the group has a majority.
const EVERY: Duration = Duration::from_secs(1);

/// A follower that has heard its leader within this time takes it that the group has a majority.
const RECENT: Duration = Duration::from_secs(3);

/// A group that has no majority for this long has had an outage. An election is much shorter.
const OUTAGE: Duration = Duration::from_secs(10);

/// Gateways look for topics that are behind every five seconds, and a look may wait as long for each step.
const GRACE: Duration = Duration::from_secs(30);

/// Notices that a group is back. Followers keep track too, because the leader often changes soon afterwards.
#[derive(Debug)]
pub struct Grace(Mutex<State>);

#[derive(Debug)]
struct State {
    /// When the group was last known to have a majority. `None`: that was long before this replica started.
    served: Option<Instant>,
    ends: Option<Instant>,
}

impl State {
    fn is_down(&self, now: Instant) -> bool {
        self.served.is_none_or(|served| now.duration_since(served) > OUTAGE)
    }

    fn note_majority(&mut self, now: Instant) {
        if self.is_down(now) {
            self.ends = Some(now + GRACE);
        }
        self.served = Some(now);
    }

    fn is_running(&self, now: Instant) -> bool {
        self.is_down(now) || self.ends.is_some_and(|ends| now < ends)
    }
}

impl Grace {
    /// A replica that starts can't know whether the others have served, and goes by the time of its latest entry.
    #[must_use]
    pub fn new(group: &Group, stamps: &Stamps) -> Arc<Self> {
        let is_recent = |view: ReadView| {
            let latest_ms = view.log_time().0;
            let silence = Duration::from_millis(stamps.now().time.0.saturating_sub(latest_ms));
            // A new group has had no entry with a time.
            latest_ms == 0 || silence <= OUTAGE
        };
        let served = group.view().is_ok_and(is_recent).then(runtime::now);
        Arc::new(Self(Mutex::new(State { served, ends: None })))
    }

    /// Runs until the group's core stops.
    pub async fn watch(self: Arc<Self>, group: Group, contact: Contact) {
        while group.vitals().stopped.is_none() {
            if group.role() == Role::Leader || contact.age().is_some_and(|age| age <= RECENT) {
                self.0.lock().note_majority(runtime::now());
            }
            runtime::next_beat(EVERY).await;
        }
    }

    /// Leaves out the partitions of topics, if they have to wait. It reads from the disk then.
    pub(super) fn admit<T>(
        &self,
        view: &ReadView,
        due: Vec<T>,
        log_of: impl Fn(&T) -> Incarnation,
    ) -> Result<Vec<T>, ViewError> {
        if !self.0.lock().is_running(runtime::now()) {
            return Ok(due);
        }
        let mut others = Vec::new();
        for item in due {
            if !view.is_partition(log_of(&item))? {
                others.push(item);
            }
        }
        Ok(others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_outage_makes_topics_wait_and_only_for_a_while() {
        let start = runtime::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut state = State { served: Some(start), ends: None };
        state.note_majority(at(4));
        assert!(!state.is_running(at(4)), "an election is no outage");

        assert!(state.is_running(at(20)), "a leader may be back before the next check");
        for second in 20..=50 {
            state.note_majority(at(second));
            assert_eq!(state.is_running(at(second)), second < 50, "after {second} s");
        }
    }
}
