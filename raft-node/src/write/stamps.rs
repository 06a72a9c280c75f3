//! What a leader's entries say about the time: the agreed time, and how long it has led on its clock since boot.
//! Apply decides how far that moves the group's clock (`quorate_state_machine::clock`).

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_state_machine::{
    clock::{Stamp, Tenure, Trust},
    planted,
    store::ReadView,
    types::{Term, TimestampMs},
};

use crate::{
    clock::{AgreedClock, BootInstant, Clock},
    raft::group::{Group, Role},
    runtime,
};

/// How long one entry waits for the peers' clocks, after a start or a step of this node's clock. If they
/// don't agree by then, no further entry waits until they have.
const AGREEMENT_TIMEOUT: Duration = Duration::from_millis(250);

/// How long this node has been in its term.
#[derive(Clone, Copy)]
struct InTerm {
    term: Term,
    since: BootInstant,
    /// The last entry has waited in vain for an agreed time.
    has_timed_out: bool,
}

impl InTerm {
    fn beginning(term: Term, since: BootInstant) -> Self {
        Self { term, since, has_timed_out: false }
    }
}

/// One for each replica.
pub struct Stamps {
    group: Group,
    clock: Arc<AgreedClock>,
    /// The setting `state.max_clock_jump_s`.
    grant_ms: u64,
    in_term: Mutex<InTerm>,
}

impl Stamps {
    #[must_use]
    pub fn new(group: Group, clock: Arc<AgreedClock>, grant: Duration) -> Arc<Self> {
        let in_term = Mutex::new(InTerm::beginning(group.term(), clock.boot()));
        Arc::new(Self { group, clock, grant_ms: grant.as_millis() as u64, in_term })
    }

    /// Notices a new term, whose time counts from here.
    pub(super) fn check_term(&self) {
        let term = self.group.term();
        let mut in_term = self.in_term.lock();
        if term > in_term.term {
            *in_term = InTerm::beginning(term, self.clock.boot());
        }
    }

    /// Waits briefly for what the next entry needs in order to get the right date.
    pub(super) async fn prepare(&self) {
        self.check_term();
        let has_timed_out = self.in_term.lock().has_timed_out;
        if self.clock.agreed_ms().is_some() {
            self.in_term.lock().has_timed_out = false;
        } else if !has_timed_out && self.group.role() == Role::Leader {
            let agreed = runtime::timeout(AGREEMENT_TIMEOUT, self.clock.agreed()).await;
            self.in_term.lock().has_timed_out = agreed.is_err();
        }
    }

    /// The stamp for an entry that is made now. Unless this node leads, no entry of its term is its own.
    #[must_use]
    pub fn now(&self) -> Stamp {
        let agreed_ms = if planted::is("own_clock_counts_as_agreed") {
            Some(self.clock.own_ms())
        } else {
            self.clock.agreed_ms().filter(|_| !planted::is("age_by_wall_clock"))
        };
        Stamp {
            time: TimestampMs(agreed_ms.unwrap_or_else(|| self.clock.own_ms())),
            tenure: Some(self.tenure()),
            trust: agreed_ms.map(|_| Trust { grant_ms: self.grant_ms }),
        }
    }

    /// The stamp of the entry that raises `view` to the floor.
    pub(super) fn of_raise(&self, view: &ReadView) -> Stamp {
        ageless(view, self.tenure(), self.first_date())
    }

    /// The date that a record would get now. Whatever is scheduled up to it may be due.
    #[must_use]
    pub fn date(&self, view: &ReadView) -> TimestampMs {
        let stamp = self.now();
        if planted::is("age_by_wall_clock") { stamp.time } else { view.clock_after(stamp) }
    }

    /// The present date as any replica can tell it, also one that is cut off. Only a leader's tenure moves
    /// the clock, so this goes by the agreed time, as far as the clock would follow it.
    #[must_use]
    pub fn date_without_leader(&self, view: &ReadView) -> TimestampMs {
        let agreed_ms = self.clock.last_agreed_ms();
        view.clock_after(Stamp {
            time: TimestampMs(agreed_ms.unwrap_or(0)),
            tenure: None,
            trust: agreed_ms.map(|_| Trust { grant_ms: self.grant_ms }),
        })
    }

    /// Where the clock of an empty group starts. It can be corrected only forward.
    fn first_date(&self) -> TimestampMs {
        let earliest_ms = || {
            let opinions = self.clock.opinions();
            opinions.values().map(|time| time.earliest_ms).fold(self.clock.own_ms(), u64::min)
        };
        TimestampMs(self.clock.agreed_ms().unwrap_or_else(earliest_ms))
    }

    fn tenure(&self) -> Tenure {
        self.check_term();
        let InTerm { term, since, .. } = *self.in_term.lock();
        Tenure { term, ms: self.clock.boot().since(since).as_millis() as u64 }
    }
}

/// A stamp that leaves the clock of a group below the floor as it is, in a form that its level accepts.
///
/// A step of such a clock counts as age, and could expire records. The first entry after the raise
/// corrects the dates, and ages nothing.
fn ageless(view: &ReadView, tenure: Tenure, first_date: TimestampMs) -> Stamp {
    match view.clock() {
        Some(clock) => Stamp { time: clock, tenure: Some(tenure), trust: None },
        None if view.log_count() > 0 => Stamp { time: view.log_time(), ..Stamp::default() },
        None => Stamp { time: first_date, ..Stamp::default() },
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::{
        apply::ApplyItem,
        command::Command,
        entry::EntryBuilder,
        level::FormatLevel,
        store::{Store, StoreOptions},
        types::{LogIndex, LogPoint},
    };

    use super::*;
    use crate::raft::replay::{raise_to, tests::create};

    const STOPPED: TimestampMs = TimestampMs(1_790_000_000_000);
    const STARTED: TimestampMs = TimestampMs(STOPPED.0 + 60 * 86_400_000);

    fn apply(store: &Store, term: Term, stamp: Stamp, command: Command) {
        let mut entry = EntryBuilder::for_stamp(stamp);
        entry.push(&command);
        let index = LogIndex(store.applied().map_or(0, |at| at.index.0 + 1));
        let payload = Some(entry.finish(stamp.time));
        let item = ApplyItem { at: LogPoint { term, index }, payload, membership: None };
        let outcomes = store.apply(&[item]).unwrap();
        assert!(outcomes.iter().flatten().all(|outcome| outcome.result.is_ok()), "{outcomes:?}");
    }

    #[test]
    fn the_raise_moves_only_the_clock_of_an_empty_group() {
        let old = |level| vec![create("a"), raise_to(level).into()];
        let table = [
            (Vec::new(), STARTED),
            (vec![create("a")], STOPPED),
            (old(FormatLevel::V0_7), STOPPED),
            (old(FormatLevel::V0_8), STOPPED),
            (old(FormatLevel::V0_9), STOPPED),
        ];
        for (commands, expected) in table {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(&dir.path().join("state"), &StoreOptions::default()).unwrap();
            for command in commands {
                apply(&store, Term(1), Stamp { time: STOPPED, ..Stamp::default() }, command);
            }
            let before = store.view().unwrap();
            let stamp = ageless(&before, Tenure { term: Term(2), ms: 5000 }, STARTED);
            apply(&store, Term(2), stamp, raise_to(FormatLevel::FLOOR).into());
            let after = store.view().unwrap();
            assert_eq!(after.level(), FormatLevel::FLOOR);
            assert_eq!(after.clock(), Some(expected), "level {}", before.level());
        }
    }
}
