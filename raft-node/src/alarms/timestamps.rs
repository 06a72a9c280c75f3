//! Warns when a group stamps its records with times that are long past.
//!
//! A group's clock limits how far a leader can move it, so it has to catch up after a long outage. That
//! ends without any action, so it is a line in the log and not an alarm.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::{Watched, archives::rounded};
use crate::raft::group::{Group, Role};

const CHECK_EVERY_MS: u64 = 10_000;
const WARN_EVERY_MS: u64 = 3_600_000;

/// A smaller lag is not reported. Nor is one of a group whose latest entry is further from the present.
const TOLERANCE_MS: u64 = 60_000;

#[derive(Default)]
pub(super) struct Timestamps {
    /// The wall-clock time of the next check.
    due_ms: AtomicU64,
}

impl Timestamps {
    /// Checks the groups that this node leads, if that is due. Reads from the disk.
    pub(super) fn check(&self, groups: &[Watched], now_ms: u64) {
        if now_ms < self.due_ms.load(Relaxed) {
            return;
        }
        let led = groups.iter().map(|one| &one.group).filter(|group| group.role() == Role::Leader);
        let worst = led.filter_map(|group| Some((lag_of(group, now_ms)?, group.id))).max();
        let pause_ms = if worst.is_some() { WARN_EVERY_MS } else { CHECK_EVERY_MS };
        self.due_ms.store(now_ms.saturating_add(pause_ms), Relaxed);
        let Some((lag_ms, group)) = worst else { return };
        tracing::warn!(
            group = group.0,
            "new records get timestamps that are {} before this node's clock, so reads that start at a \
             time can miss them. After an outage, the group's clock catches up in about {}; without \
             one, check whether this node's clock is ahead. The setting state.max_clock_jump_s can \
             prevent this after a later outage",
            rounded(lag_ms),
            rounded(lag_ms.saturating_mul(10))
        );
    }
}

fn lag_of(group: &Group, now_ms: u64) -> Option<u64> {
    match group.view() {
        Ok(view) => lag(view.clock()?.0, view.log_time().0, now_ms),
        Err(error) => {
            tracing::warn!(group = group.id.0, %error, "can't read the group's clock");
            None
        }
    }
}

/// How far the group's clock was behind the wall-clock time of its latest entry, if that matters. The
/// clock moves only with entries, so an idle group's is not late.
fn lag(clock_ms: u64, latest_entry_ms: u64, now_ms: u64) -> Option<u64> {
    let lag_ms = latest_entry_ms.saturating_sub(clock_ms);
    let is_recent = latest_entry_ms.abs_diff(now_ms) <= TOLERANCE_MS;
    (is_recent && lag_ms > TOLERANCE_MS).then_some(lag_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_that_is_behind_a_recent_entry_is_late() {
        const NOW: u64 = 1_700_000_000_000;
        const HOUR: u64 = 3_600_000;
        assert_eq!(lag(NOW - HOUR, NOW, NOW), Some(HOUR), "after an outage");
        assert_eq!(lag(NOW - 1_000, NOW, NOW), None, "nearly caught up");
        assert_eq!(lag(NOW - HOUR, NOW - HOUR, NOW), None, "an idle group");
        assert_eq!(lag(NOW, NOW + HOUR, NOW), None, "an earlier leader's clock was ahead");
    }
}
