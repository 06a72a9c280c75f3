//! How `state.max_clock_jump_s` works in a group below [`FormatLevel::SERVICE`], whose entries can't carry it.
//!
//! If the setting allows more than the ten minutes that every new leader gets, the leader adds the outage before its
//! term to its tenure. Replicas can't tell the two apart, so the outage then counts for dates, ages and leases.
//!
//! An outage is the time since the group's latest entry. What the clock still lacks from an earlier outage is never
//! added, because the records and leases from after that one would then seem older than they are.

use quorate_state_machine::{
    clock::{GRANT_MS, Tenure},
    level::FormatLevel,
};

use crate::raft::group::{Group, Role};

/// Whether this node has to measure the outage before its term.
pub(super) fn is_measured(group: &Group, max_jump_ms: u64) -> bool {
    max_jump_ms > GRANT_MS
        && group.state().level() < FormatLevel::SERVICE
        && group.role() == Role::Leader
}

/// What the leader adds to its tenure. `None` until the state has reached its term.
pub(super) fn measure(group: &Group, tenure: Tenure, now_ms: u64, max_jump_ms: u64) -> Option<u64> {
    let view = match group.view() {
        Ok(view) => view,
        Err(error) => {
            tracing::warn!(group = group.id.0, %error, "can't read the group's clock");
            return None;
        }
    };
    // A state that is still catching up lacks the latest entry.
    if view.applied()?.term != tenure.term {
        return None;
    }
    // A new group has had no entry with a time.
    if view.log_time().0 == 0 {
        return Some(0);
    }
    let silent_ms = now_ms.saturating_sub(view.log_time().0);
    let outage_ms = made_up_ms(silent_ms.saturating_sub(tenure.ms), max_jump_ms);
    if outage_ms > 0 {
        tracing::info!(group = group.id.0, outage_ms, "the group's clock makes up for an outage");
    }
    Some(outage_ms)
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
    use quorate_state_machine::{
        clock::GroupClock,
        types::{Term, TimestampMs},
    };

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
