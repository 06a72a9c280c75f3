//! The time for which a leader vouches in its entries. It limits how far they move the group's clock.
//!
//! That is the time for which it has led, on its clock since boot. If `state.max_clock_jump_s` allows more than the
//! ten minutes that every new leader gets, the leader adds the outage before its term, as its wall clock shows it.
//! Replicas can't tell the two apart, so the outage then also counts for ages and leases.
//!
//! An outage is the time since the group's latest entry. What the clock still lacks from an earlier outage is never
//! added, because the records and leases from after that one would then seem older than they are.

use std::time::Duration;

use quorate_state_machine::{
    clock::{GRANT_MS, Tenure},
    types::Term,
};

use crate::{
    clock::{BootInstant, Clock},
    raft::group::{Group, Role},
    runtime,
};

/// How long a new leader's first entry waits for the state to reach the leader's term.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long this node has been in its term.
pub(super) struct InTerm {
    term: Term,
    since: BootInstant,
    /// The setting `state.max_clock_jump_s`.
    max_jump_ms: u64,
    /// The outage before this term that is made up for. `None` until the state has reached the term.
    outage_ms: Option<u64>,
}

impl InTerm {
    pub(super) fn now(group: &Group, clock: &dyn Clock, max_jump: Duration) -> Self {
        let max_jump_ms = max_jump.as_millis() as u64;
        Self { term: group.term(), since: clock.boot(), max_jump_ms, outage_ms: None }
    }

    /// Notices a new term, whose time counts from here.
    pub(super) fn check(&mut self, group: &Group, clock: &dyn Clock) {
        if group.term() != self.term {
            *self = Self { term: group.term(), since: clock.boot(), outage_ms: None, ..*self };
        }
    }

    /// Waits until a new leader can measure the outage, so that its first records get the right time too.
    pub(super) async fn wait_for_state(&mut self, group: &Group, clock: &dyn Clock) {
        self.check(group, clock);
        if !self.has_to_measure(group) {
            return;
        }
        let mut applied = group.state().watch_applied();
        let reached = async { applied.wait_for(|at| at.term >= self.term).await.is_ok() };
        // If it takes longer, a later entry makes up for the outage.
        let _reached = runtime::timeout(CATCH_UP_TIMEOUT, reached).await;
    }

    fn has_to_measure(&self, group: &Group) -> bool {
        self.outage_ms.is_none() && self.max_jump_ms > GRANT_MS && group.role() == Role::Leader
    }

    /// How long it has led, if it leads. If it doesn't, no entry of this term is its own.
    pub(super) fn tenure(&mut self, group: &Group, clock: &dyn Clock) -> Tenure {
        self.check(group, clock);
        let led_ms = clock.boot().since(self.since).as_millis() as u64;
        if self.has_to_measure(group) {
            self.outage_ms = self.measure_outage(group, clock, led_ms);
        }
        Tenure { term: self.term, ms: led_ms + self.outage_ms.unwrap_or(0) }
    }

    fn measure_outage(&self, group: &Group, clock: &dyn Clock, led_ms: u64) -> Option<u64> {
        let view = match group.view() {
            Ok(view) => view,
            Err(error) => {
                tracing::warn!(group = group.id.0, %error, "can't read the group's clock");
                return None;
            }
        };
        // A state that is still catching up lacks the latest entry.
        if view.applied()?.term != self.term {
            return None;
        }
        // A new group has had no entry with a time.
        if view.log_time().0 == 0 {
            return Some(0);
        }
        let silent_ms = clock.wall_ms().saturating_sub(view.log_time().0);
        let outage_ms = made_up_ms(silent_ms.saturating_sub(led_ms), self.max_jump_ms);
        if outage_ms > 0 {
            tracing::info!(
                group = group.id.0,
                outage_ms,
                "the group's clock makes up for an outage"
            );
        }
        Some(outage_ms)
    }
}

/// How much of an outage a leader adds to its tenure, so that the clock jumps by at most `max_jump_ms`.
fn made_up_ms(outage_ms: u64, max_jump_ms: u64) -> u64 {
    if outage_ms <= GRANT_MS {
        return 0;
    }
    // The clock may advance by a tenth more than the tenure.
    outage_ms.min(max_jump_ms.saturating_sub(GRANT_MS) * 10 / 11)
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::{clock::GroupClock, types::TimestampMs};

    use super::*;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn the_clock_makes_up_for_an_outage_up_to_the_limit() {
        for outage_ms in [0, GRANT_MS, GRANT_MS + 1, HOUR, 2 * HOUR, 1000 * HOUR] {
            for max_jump_ms in [GRANT_MS, 2 * HOUR] {
                let tenure = Tenure { term: Term(2), ms: made_up_ms(outage_ms, max_jump_ms) };
                let mut clock = GroupClock::starting(TimestampMs(0), Term(1));
                clock.follow(Term(2), TimestampMs(outage_ms), Some(tenure));
                assert_eq!(clock.now().0, outage_ms.min(max_jump_ms), "at most {max_jump_ms}");
            }
        }
    }

    #[test]
    fn an_ordinary_election_costs_no_lease_any_time() {
        assert_eq!(made_up_ms(GRANT_MS, 1000 * HOUR), 0);
    }
}
