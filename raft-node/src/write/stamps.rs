//! What a leader's entries say about the time: the agreed time, and how long it has led on its clock since boot.
//! Apply decides how far that moves the group's clock (`quorate_state_machine::clock`).

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_state_machine::{
    clock::{Stamp, Tenure, Trust},
    level::FormatLevel,
    planted,
    store::ReadView,
    types::{Term, TimestampMs},
};

use super::outage;
use crate::{
    clock::{AgreedClock, BootInstant, Clock},
    raft::group::{Group, Role},
    runtime,
};

/// How long a new leader's first entry waits for the state to reach the leader's term.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long one entry waits for the peers' clocks, after a start or a step of this node's clock. If they
/// don't agree by then, no further entry waits until they have.
const AGREEMENT_TIMEOUT: Duration = Duration::from_millis(250);

/// How long this node has been in its term.
#[derive(Clone, Copy)]
struct InTerm {
    term: Term,
    since: BootInstant,
    /// See [`outage`]. `None` unless it was measured.
    outage_ms: Option<u64>,
    /// The last entry has waited in vain for an agreed time.
    has_timed_out: bool,
    /// This node has made an entry as the term's leader.
    is_opened: bool,
}

impl InTerm {
    fn beginning(term: Term, since: BootInstant) -> Self {
        Self { term, since, outage_ms: None, has_timed_out: false, is_opened: false }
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
        let InTerm { term, outage_ms, has_timed_out, .. } = *self.in_term.lock();
        let state = self.group.state();
        if outage_ms.is_none() && outage::is_measured(&self.group, self.grant_ms) {
            let mut applied = state.watch_applied();
            let reached = async { applied.wait_for(|at| at.term >= term).await.is_ok() };
            // If it takes longer, a later entry makes up for the outage.
            let _reached = runtime::timeout(CATCH_UP_TIMEOUT, reached).await;
        }
        // At lower levels, the peers may run a release that reports no time.
        if state.level() < FormatLevel::SERVICE {
            return;
        }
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
        let level = self.group.state().level();
        let agreed_ms = if planted::is("own_clock_counts_as_agreed") {
            Some(self.clock.own_ms())
        } else {
            self.clock.agreed_ms().filter(|_| !planted::is("age_by_wall_clock"))
        };
        let time_ms = agreed_ms.unwrap_or_else(|| self.unagreed_ms(level));
        let is_trusted = agreed_ms.is_some() && level >= FormatLevel::SERVICE;
        Stamp {
            time: TimestampMs(time_ms),
            tenure: (level >= FormatLevel::PRODUCERS).then(|| self.tenure(time_ms)),
            trust: is_trusted.then_some(Trust { grant_ms: self.grant_ms }),
        }
    }

    /// The stamp of an empty entry that has to precede the one with `next`. See [`outage::opening`].
    pub(super) fn opening(&self, next: Stamp) -> Option<Stamp> {
        if self.group.state().level() >= FormatLevel::SERVICE || self.group.role() != Role::Leader {
            return None;
        }
        let was_opened = std::mem::replace(&mut self.in_term.lock().is_opened, true);
        if was_opened { None } else { outage::opening(&self.group, next) }
    }

    /// The date that a record would get now. Whatever is scheduled up to it may be due.
    #[must_use]
    pub fn date(&self, view: &ReadView) -> TimestampMs {
        let stamp = self.now();
        if planted::is("age_by_wall_clock") { stamp.time } else { view.clock_after(stamp) }
    }

    fn unagreed_ms(&self, level: FormatLevel) -> u64 {
        let own_ms = self.clock.own_ms();
        if level > FormatLevel::FIRST {
            return own_ms;
        }
        // This may become a new group's first date, which can be corrected only forward.
        self.clock.opinions().values().map(|time| time.earliest_ms).fold(own_ms, u64::min)
    }

    fn tenure(&self, now_ms: u64) -> Tenure {
        self.check_term();
        let mut in_term = self.in_term.lock();
        let led_ms = self.clock.boot().since(in_term.since).as_millis() as u64;
        let tenure = Tenure { term: in_term.term, ms: led_ms };
        if in_term.outage_ms.is_none() && outage::is_measured(&self.group, self.grant_ms) {
            in_term.outage_ms = outage::measure(&self.group, tenure, now_ms, self.grant_ms);
        }
        Tenure { ms: led_ms + in_term.outage_ms.unwrap_or(0), ..tenure }
    }
}
