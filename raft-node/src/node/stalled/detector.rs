//! Decides a node's health from the operations that are under way at each check.
//!
//! It counts checks instead of time, so that a pause of the whole process is not taken for a stall.

use std::{collections::BTreeMap, time::Duration};

use quorate_state_machine::types::GroupId;

use crate::disk::{activity::Operation, health::Health};

const CHECKS_PER_S: u32 = 4;
pub(in crate::node) const CHECK_EVERY: Duration = Duration::from_millis(1000 / CHECKS_PER_S as u64);

/// When disks hang together, all are suspect before the first one is stalled.
const SUSPECT_CHECKS: u32 = CHECKS_PER_S;
const STALLED_CHECKS: u32 = 3 * CHECKS_PER_S;
const RECOVERY_CHECKS: u32 = 60 * CHECKS_PER_S;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::node) enum Worker {
    Log,
    Apply(GroupId),
}

struct Seen {
    operation: Operation,
    /// Checks since the one that first saw it.
    checks: u32,
}

#[derive(Default)]
pub(in crate::node) struct Detector {
    seen: BTreeMap<Worker, Seen>,
    checks_until_recovered: u32,
}

impl Detector {
    pub(in crate::node) fn check(
        &mut self,
        busy: impl IntoIterator<Item = (Worker, Operation)>,
    ) -> Health {
        let before = std::mem::take(&mut self.seen);
        for (worker, operation) in busy {
            let same = before.get(&worker).filter(|seen| seen.operation == operation);
            let checks = same.map_or(0, |seen| seen.checks.saturating_add(1));
            self.seen.insert(worker, Seen { operation, checks });
        }
        let longest = self.seen.values().map(|seen| seen.checks).max().unwrap_or(0);
        if longest >= STALLED_CHECKS {
            self.checks_until_recovered = RECOVERY_CHECKS;
            Health::Stalled
        } else if self.checks_until_recovered > 0 {
            self.checks_until_recovered -= 1;
            Health::Recovering
        } else if longest >= SUSPECT_CHECKS {
            Health::Suspect
        } else {
            Health::Well
        }
    }

    /// Whether this worker stalls the node.
    pub(in crate::node) fn is_stuck(&self, worker: Worker) -> bool {
        self.seen.get(&worker).is_some_and(|seen| seen.checks >= STALLED_CHECKS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_of_three_seconds_stalls_a_node_and_recovery_takes_a_minute() {
        for worker in [Worker::Log, Worker::Apply(GroupId(3))] {
            let mut detector = Detector::default();
            let hung = Some((worker, Operation(1)));
            for (busy, seconds, health) in [
                (hung, 1, Health::Well),
                (hung, 2, Health::Suspect),
                (hung, 9, Health::Stalled),
                (None, 60, Health::Recovering),
                (None, 1, Health::Well),
            ] {
                for _ in 0..seconds * CHECKS_PER_S {
                    assert_eq!(detector.check(busy), health);
                    assert_eq!(detector.is_stuck(worker), health == Health::Stalled);
                }
            }
        }
    }

    #[test]
    fn a_disk_that_is_slow_and_always_busy_is_not_stalled() {
        let mut detector = Detector::default();
        for check in 0..100 {
            let write = Operation((check / STALLED_CHECKS).into());
            assert!(detector.check([(Worker::Log, write)]).accepts_hand_over());
        }
    }
}
