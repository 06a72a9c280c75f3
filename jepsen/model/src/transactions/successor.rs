//! The worker that takes over the input.

use super::{Mistake, Phase, State, Transactions};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Successor {
    #[default]
    Absent,
    /// The group has a new generation, and the coordinator has yet to read the worker's row.
    Syncing,
    /// The coordinator waits for the end of this transaction.
    Waiting(u8),
    Assigned,
    /// It has read partition 0.
    Restored(u8),
    /// OffsetFetch has found no pending offset, and has yet to read the cursor.
    Stable(u8),
    Running {
        restored: u8,
        offset: u8,
    },
}

pub(super) fn rebalance(state: &mut State) -> Option<()> {
    if state.successor != Successor::Absent {
        return None;
    }
    state.generation += 1;
    state.successor = Successor::Syncing;
    Some(())
}

impl Transactions {
    /// InitProducerId, of a program that assigns its partitions itself.
    pub(super) fn restart(&self, state: &mut State) -> Option<()> {
        let waits = state.row.phase == Phase::Committing
            && self.mistake != Mistake::InitAnswersBeforePublishing;
        if state.successor != Successor::Absent || waits {
            return None;
        }
        state.fence();
        state.successor = Successor::Assigned;
        Some(())
    }

    pub(super) fn take_over(&self, state: &mut State) -> Option<()> {
        let row = state.row;
        let waits = self.mistake != Mistake::RebalanceDoesNotWait;
        state.successor = match state.successor {
            Successor::Syncing if row.is_pending() && waits => Successor::Waiting(row.number),
            Successor::Syncing => Successor::Assigned,
            // The coordinator's abort of an open transaction is the same step as the sweep's.
            Successor::Waiting(number) if row.number != number || !row.is_pending() => {
                Successor::Assigned
            }
            Successor::Assigned => Successor::Restored(state.changelog_state()),
            Successor::Restored(restored) if !row.is_pending() => Successor::Stable(restored),
            Successor::Stable(restored) => {
                Successor::Running { restored, offset: state.committed_offset }
            }
            _ => return None,
        };
        Some(())
    }
}
