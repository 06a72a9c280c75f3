//! The worker that takes over a task.

use super::{Mistake, Phase, Row, State, Transactions};

/// What the successor is assigned, by what the worker's transactions do with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Task {
    /// They commit an offset of its input.
    pub has_offsets: bool,
    /// Partition 0 is its changelog. A punctuator writes there without any input.
    pub has_changelog: bool,
}

impl Task {
    pub(super) const WHOLE: Self = Self { has_offsets: true, has_changelog: true };
    pub(super) const UNRELATED: Self = Self { has_offsets: false, has_changelog: false };
    pub(super) const ALL: [Self; 4] = [
        Self::WHOLE,
        Self { has_offsets: true, has_changelog: false },
        Self { has_offsets: false, has_changelog: true },
        Self::UNRELATED,
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// The group has a new generation, and the coordinator has yet to read the worker's row.
    Syncing,
    /// The coordinator waits for the end of this transaction.
    Waiting(u8),
    Assigned,
    /// It has read partition 0.
    Restored(u8),
    /// It has read its offset too. Not all clients ask for a stable one, so that didn't wait.
    Running {
        restored: u8,
        offset: u8,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Successor {
    pub(super) task: Task,
    pub(super) step: Step,
}

impl Successor {
    /// Whether the worker has changed nothing of its task since it has read it.
    pub(super) fn is_up_to_date(self, state: &State) -> bool {
        let Step::Running { restored, offset } = self.step else { return true };
        (!self.task.has_offsets || offset == state.committed_offset)
            && (!self.task.has_changelog || restored == state.changelog_state())
            && (self.task != Task::WHOLE || restored == offset)
    }
}

pub(super) fn rebalance(state: &mut State, task: Task) -> Option<()> {
    if state.successor.is_some() {
        return None;
    }
    state.generation += 1;
    state.successor = Some(Successor { task, step: Step::Syncing });
    Some(())
}

impl Transactions {
    /// InitProducerId, of a program that assigns its partitions itself.
    pub(super) fn restart(&self, state: &mut State) -> Option<()> {
        let waits = state.row.phase == Phase::Committing
            && self.mistake != Mistake::InitAnswersBeforePublishing;
        if state.successor.is_some() || waits {
            return None;
        }
        state.fence_with_cause();
        state.successor = Some(Successor { task: Task::WHOLE, step: Step::Assigned });
        Some(())
    }

    pub(super) fn take_over(&self, state: &mut State) -> Option<()> {
        let Successor { task, step } = state.successor?;
        let row = state.row;
        let is_held = self.holds(row, task);
        let step = match step {
            Step::Syncing if is_held => Step::Waiting(row.number),
            Step::Syncing => Step::Assigned,
            Step::Waiting(number) if row.number != number || !is_held => Step::Assigned,
            Step::Waiting(_)
                if row.phase == Phase::Open && self.mistake == Mistake::RebalanceAborts =>
            {
                state.fence();
                Step::Assigned
            }
            Step::Assigned => Step::Restored(state.changelog_state()),
            Step::Restored(restored) => Step::Running { restored, offset: state.committed_offset },
            Step::Waiting(_) | Step::Running { .. } => return None,
        };
        state.successor = Some(Successor { task, step });
        Some(())
    }

    fn holds(&self, row: Row, task: Task) -> bool {
        let for_offsets = task.has_offsets && self.mistake != Mistake::HoldIgnoresOffsets;
        let for_changelog =
            task.has_changelog && row.staged[0] && self.mistake != Mistake::HoldIgnoresChangelogs;
        row.is_pending()
            && (for_offsets || for_changelog || self.mistake == Mistake::HoldsAllPartitions)
    }
}
