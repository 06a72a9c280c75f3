//! Under a lasting fault of a minority, each group soon commits again, and then keeps its leader.

use quorate_state_machine::types::{LogIndex, Term};

use super::Violation;
use crate::{cluster, settle::NO_PROGRESS, world};

/// A group has had an election long after the fault began.
pub const UNSTABLE: &str = "leader-unstable";

/// The time that the groups get to react.
const SERVED_WITHIN_TICKS: u64 = 10_000;

/// The least length of the fault. After the reaction, it covers several election timeouts.
pub const FAULT_TICKS: u64 = SERVED_WITHIN_TICKS + 4_000;

/// How far a group has come, according to its most advanced replica.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// The term of its leader.
    term: Option<Term>,
    applied: Option<LogIndex>,
}

impl Position {
    fn of(group: u32) -> Self {
        let leader = cluster::leader(group).and_then(|id| cluster::group(id, group));
        let replicas = cluster::in_service().into_iter().filter_map(|id| cluster::group(id, group));
        let applied = replicas.map(|replica| replica.watch_applied().borrow().index).max();
        Self { term: leader.map(|leader| leader.term()), applied }
    }
}

#[derive(Debug)]
pub struct Service {
    groups: u32,
    due: u64,
    /// By group, at the time when service was due.
    settled: Vec<Position>,
}

impl Service {
    /// To be called when the fault begins.
    #[must_use]
    pub fn begin(groups: u32) -> Self {
        Self { groups, due: world::tick() + SERVED_WITHIN_TICKS, settled: Vec::new() }
    }

    /// To be called at every tick.
    pub fn look(&mut self) {
        if world::tick() == self.due {
            self.settled = (0..self.groups).map(Position::of).collect();
        }
    }

    /// To be called before the fault is healed.
    pub fn end(self, found: &mut Vec<Violation>) {
        for (group, before) in (0_u32..).zip(self.settled) {
            let now = Position::of(group);
            let what =
                format!("with a healthy majority, group {group} went from {before:?} to {now:?}");
            if before.term.is_none() || now.applied == before.applied {
                found.push(Violation::new(NO_PROGRESS, what));
            } else if now.term != before.term {
                found.push(Violation::new(UNSTABLE, what));
            }
        }
    }
}
