//! After an outage of their group, the limits of topics wait for the changes that they have missed.
//!
//! A topic keeps a copy of the defaults that it follows, which Kafka's gateways renew (ADR 0049). They can't do that
//! while the group is down. Without a pause, it would return and delete what a longer default is meant to keep.

use std::time::Duration;

use quorate_state_machine::{
    store::ReadView,
    types::{Incarnation, Term, TimestampMs},
    view::ViewError,
};

use super::stamps::Stamps;
use crate::{
    raft::group::Group,
    runtime::{self, Instant},
};

/// A silence of this length before a new term counts as an outage. An election is much shorter.
const OUTAGE: Duration = Duration::from_secs(60);

/// Gateways look for topics that are behind every five seconds, and a look may wait as long for each step.
const GRACE: Duration = Duration::from_secs(30);

/// Notices that a group is back. Followers keep track too, because the leader often changes again soon afterwards.
#[derive(Debug, Default)]
pub(super) struct Grace {
    /// The term of the latest entry at the previous check.
    term: Term,
    /// The time of the latest entry at the previous check.
    last_entry: Option<TimestampMs>,
    ends: Option<Instant>,
}

impl Grace {
    /// Whether topics have to wait. Call it before each search for work, also as a follower.
    pub fn is_running(&mut self, group: &Group, stamps: &Stamps) -> bool {
        // The search itself reports a state that can't be read.
        if let Ok(view) = group.view() {
            self.observe(&view, group.term(), stamps.now().time);
        }
        self.ends.is_some_and(|ends| runtime::now() < ends)
    }

    fn observe(&mut self, view: &ReadView, term: Term, now: TimestampMs) {
        let last_entry = self.last_entry.replace(view.log_time()).unwrap_or(view.log_time());
        let silence = Duration::from_millis(now.0.saturating_sub(last_entry.0));
        // A new group has had no entry with a time.
        if term > self.term && last_entry.0 > 0 && silence > OUTAGE {
            self.ends = Some(runtime::now() + GRACE);
        }
        // An election may take long, so a term is new until its first entry is applied.
        self.term = view.applied().map_or(self.term, |applied| applied.term);
    }
}

/// Leaves out the partitions of topics. It reads from the disk.
pub(super) fn without_topics<T>(
    view: &ReadView,
    due: Vec<T>,
    log_of: impl Fn(&T) -> Incarnation,
) -> Result<Vec<T>, ViewError> {
    let mut others = Vec::new();
    for item in due {
        if !view.is_partition(log_of(&item))? {
            others.push(item);
        }
    }
    Ok(others)
}
