//! A gateway that finishes a commit.

use super::{Mistake, PARTITIONS, Phase, Row, State, Transactions};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Claim(usize),
    CheckRow,
    Append(usize),
    CommitOffset,
    Finish,
    /// The transaction was finished by another gateway, so the claims may have created its cursors again.
    DeleteCursor(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Attempt {
    step: Step,
    /// The row as it was when the attempt began.
    row: Row,
    /// What the claims have returned.
    is_published: [bool; PARTITIONS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Publisher(Option<Attempt>);

impl Publisher {
    pub(super) fn is_working_on(&self, number: u8) -> bool {
        self.0.is_some_and(|attempt| attempt.row.number == number)
    }
}

/// The step for the next partition, or else `afterwards`.
fn next(step: fn(usize) -> Step, partition: usize, afterwards: Option<Step>) -> Option<Step> {
    if partition + 1 < PARTITIONS { Some(step(partition + 1)) } else { afterwards }
}

impl Transactions {
    pub(super) fn publish(&self, state: &mut State, gateway: usize) -> Option<()> {
        let Some(mut attempt) = state.publishers[gateway].0 else {
            if state.row.phase != Phase::Committing {
                return None;
            }
            let offsets_first = self.mistake == Mistake::OffsetsBeforeRecords;
            let step = if offsets_first { Step::CommitOffset } else { Step::Claim(0) };
            let attempt = Attempt { step, row: state.row, is_published: [false; PARTITIONS] };
            state.publishers[gateway].0 = Some(attempt);
            return Some(());
        };
        state.publishers[gateway].0 = None;
        if let Some(step) = self.take_step(state, gateway, &mut attempt) {
            attempt.step = step;
            state.publishers[gateway].0 = Some(attempt);
        }
        Some(())
    }

    /// Returns the next step of the attempt, unless it has ended.
    fn take_step(&self, state: &mut State, gateway: usize, attempt: &mut Attempt) -> Option<Step> {
        let number = attempt.row.number;
        let offsets_first = self.mistake == Mistake::OffsetsBeforeRecords;
        let is_sealed = state.switch.is_sealed() && self.mistake != Mistake::PublisherPassesSeal;
        match attempt.step {
            // The attempt fails, and the gateway makes another one.
            Step::Claim(_) | Step::Append(_) | Step::CommitOffset if is_sealed => None,
            Step::Append(1) if state.is_full && self.mistake == Mistake::LimitsAfterDecision => {
                state.has_refused_commit = true;
                None
            }
            Step::Claim(partition) => {
                let cursor = state.partitions[partition].cursors.entry(number).or_default();
                cursor.holder = gateway;
                attempt.is_published[partition] = cursor.is_published;
                next(Step::Claim, partition, Some(Step::CheckRow))
            }
            Step::CheckRow => {
                if state.row.is_committing(number) || self.mistake == Mistake::NoCheckAfterClaim {
                    return Some(Step::Append(0));
                }
                (self.mistake != Mistake::KeepsLateCursor).then_some(Step::DeleteCursor(0))
            }
            Step::Append(partition) => {
                if attempt.row.staged[partition] && !attempt.is_published[partition] {
                    let target = &mut state.partitions[partition];
                    let cursor = target.cursors.get_mut(&number);
                    cursor.filter(|cursor| cursor.holder == gateway)?.is_published = true;
                    target.records.push(number);
                }
                let afterwards = if offsets_first { Step::Finish } else { Step::CommitOffset };
                next(Step::Append, partition, Some(afterwards))
            }
            Step::CommitOffset => {
                // A cursor refuses a commit whose epoch is below that of its last one.
                if attempt.row.has_offset {
                    state.committed_offset = state.committed_offset.max(number);
                }
                Some(if offsets_first { Step::Claim(0) } else { Step::Finish })
            }
            Step::Finish => {
                if state.row.is_committing(number) {
                    state.row.phase = Phase::Committed;
                    state.leftovers.push(number);
                }
                None
            }
            Step::DeleteCursor(partition) => {
                state.partitions[partition].cursors.remove(&number);
                next(Step::DeleteCursor, partition, None)
            }
        }
    }

    pub(super) fn crash(&self, state: &mut State, gateway: usize) -> Option<()> {
        if state.crashes == self.crashes {
            return None;
        }
        state.publishers[gateway].0.take()?;
        state.crashes += 1;
        Some(())
    }
}

pub(super) fn clean_up(state: &mut State) -> Option<()> {
    let number = *state.leftovers.first()?;
    for partition in &mut state.partitions {
        partition.cursors.remove(&number);
    }
    state.leftovers.remove(0);
    Some(())
}
