//! How a new leader accounts for the outage before its term, in a group below [`FormatLevel::SERVICE`].
//!
//! If `state.max_clock_jump_s` allows more than the ten minutes that every new leader gets, the leader adds the outage
//! to its tenure. Replicas can't tell the two apart, so the outage then counts for dates, ages and leases.
//!
//! An outage is the time since the group's latest entry. What the clock still lacks from an earlier outage is never
//! added, because the records and leases from after that one would then seem older than they are.

use quorate_proto::time::WRONG_MS;
use quorate_state_machine::{
    clock::{GRANT_MS, Stamp, Tenure},
    level::FormatLevel,
    store::ReadView,
    types::TimestampMs,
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
    let view = view(group)?;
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

/// The stamp of an empty entry with which a leader opens its term, if the group's clock is late.
///
/// A term's first entry may move the clock by ten minutes, which count as age. A late clock would take them at
/// each election of a rolling upgrade, so this entry is as late as the clock. It has no commands, because those
/// need the true time.
pub(super) fn opening(group: &Group, next: Stamp) -> Option<Stamp> {
    let view = view(group)?;
    let late_ms = view.log_time().0.saturating_sub(view.clock()?.0);
    // An entry from the future shows that its leader was wrong, and not the group.
    let is_late = late_ms > WRONG_MS && view.log_time().0 <= next.time.0.saturating_add(WRONG_MS);
    is_late.then_some(Stamp { time: TimestampMs(next.time.0.saturating_sub(late_ms)), ..next })
}

fn view(group: &Group) -> Option<ReadView> {
    match group.view() {
        Ok(view) => Some(view),
        Err(error) => {
            tracing::warn!(group = group.id.0, %error, "can't read the group's clock");
            None
        }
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
    use quorate_state_machine::{clock::GroupClock, types::Term};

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
