//! The producer, and its requests at a gateway.

use std::ops::ControlFlow::{self, Break, Continue};

use super::{Mistake, PARTITIONS, Phase, Row, State, Transactions};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    Open,
    Stage(usize),
    CheckGeneration,
    WriteOffset,
    CheckGenerationAgain,
    /// It may commit or abort.
    Decide,
    AwaitEnd {
        commit: bool,
    },
    /// It was fenced or refused, or has lost its place in the group.
    Stopped,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Worker {
    step: Step,
    /// Its current transaction.
    number: u8,
    connection: usize,
    /// The offset that the gateway answers for its next record in partition 0.
    predicted: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct EndTxn {
    number: u8,
    commit: bool,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Progress {
    Sent,
    Read(Row),
    /// It waits for its transaction to be published.
    Decided,
}

enum Answer {
    Done,
    Refused,
}

impl Transactions {
    pub(super) fn work(&self, state: &mut State) -> Option<()> {
        let is_current = state.row.epoch == 0 && state.row.phase == Phase::Open;
        let is_member = state.generation == 0;
        state.worker.step = match state.worker.step {
            Step::Open => self.open(state)?,
            Step::Stage(partition) if is_current => stage(state, partition),
            Step::CheckGeneration if is_member => Step::WriteOffset,
            Step::WriteOffset if is_current => {
                state.row.has_offset = true;
                Step::CheckGenerationAgain
            }
            Step::CheckGenerationAgain
                if is_member || self.mistake == Mistake::NoSecondGenerationCheck =>
            {
                Step::Decide
            }
            Step::Decide | Step::AwaitEnd { .. } | Step::Stopped => return None,
            _ => Step::Stopped,
        };
        Some(())
    }

    /// AddPartitionsToTxn. It may have checked the partitions before a seal, so none stops it.
    fn open(&self, state: &mut State) -> Option<Step> {
        let row = state.row;
        let is_drained = state.switch.has_drain_row()
            && !self.released_gateway
            && self.mistake != Mistake::DrainRefusesNothing;
        if row.number == self.transactions || row.phase == Phase::Committing || is_drained {
            return None;
        }
        if row.epoch > 0 {
            return Some(Step::Stopped);
        }
        let number = row.number + 1;
        let exceeds_limit = state.is_full;
        state.row = Row { number, phase: Phase::Open, exceeds_limit, ..Row::default() };
        state.history(number).began_when_full = exceeds_limit;
        state.worker.number = number;
        if row.phase != Phase::Aborted || self.mistake != Mistake::PredictionSurvivesAbort {
            state.worker.predicted = state.partitions[0].records.len();
        }
        Some(Step::Stage(0))
    }

    /// One step of an EndTxn request. The worker may have given up on it long ago.
    pub(super) fn serve(&self, state: &mut State, connection: usize) -> Option<()> {
        let request = state.requests[connection]?;
        let waits = state.row.is_committing(request.number)
            && self.mistake != Mistake::CommitAnswersBeforePublishing;
        let next = match request.progress {
            Progress::Sent => Continue(Progress::Read(state.row)),
            Progress::Read(seen) => self.decide(state, request, seen),
            Progress::Decided if waits => return None,
            Progress::Decided => Break(Answer::Done),
        };
        match next {
            Continue(progress) => state.requests[connection] = Some(EndTxn { progress, ..request }),
            Break(answer) => deliver(state, connection, request.commit, &answer),
        }
        Some(())
    }

    fn decide(
        &self,
        state: &mut State,
        request: EndTxn,
        seen: Row,
    ) -> ControlFlow<Answer, Progress> {
        let is_admitted = !seen.exceeds_limit || self.mistake == Mistake::NoLimitsBeforeDecision;
        let phase = match (seen.phase, request.commit) {
            _ if seen.epoch > 0 || seen.number != request.number => return Break(Answer::Refused),
            (Phase::Open | Phase::Committing, true) if is_admitted => Phase::Committing,
            (Phase::Open | Phase::Aborted, false) => Phase::Aborted,
            (Phase::Committed, true) => Phase::Committed,
            _ => return Break(Answer::Refused),
        };
        if phase != seen.phase {
            if state.row != seen && self.mistake != Mistake::UnconditionalWrite {
                return Continue(Progress::Sent);
            }
            state.row = Row { phase, ..seen };
            state.history(seen.number).was_aborted |= !request.commit;
        }
        match phase {
            Phase::Committing => Continue(Progress::Decided),
            _ => Break(Answer::Done),
        }
    }
}

/// Produce.
fn stage(state: &mut State, partition: usize) -> Step {
    state.row.staged[partition] = true;
    if partition == 0 {
        state.history(state.worker.number).answered_offset = Some(state.worker.predicted);
        state.worker.predicted += 1;
    }
    if partition + 1 < PARTITIONS { Step::Stage(partition + 1) } else { Step::CheckGeneration }
}

pub(super) fn end(state: &mut State, commit: bool) -> Option<()> {
    if state.worker.step != Step::Decide {
        return None;
    }
    state.history(state.worker.number).commit_was_requested = commit;
    state.worker.step = Step::AwaitEnd { commit };
    send(state, commit);
    Some(())
}

pub(super) fn reconnect(state: &mut State) -> Option<()> {
    let Step::AwaitEnd { commit } = state.worker.step else { return None };
    if state.worker.connection + 1 == state.requests.len() {
        return None;
    }
    state.worker.connection += 1;
    send(state, commit);
    Some(())
}

fn send(state: &mut State, commit: bool) {
    let Worker { number, connection, .. } = state.worker;
    state.requests[connection] = Some(EndTxn { number, commit, progress: Progress::Sent });
}

fn deliver(state: &mut State, connection: usize, commit: bool, answer: &Answer) {
    state.requests[connection] = None;
    if connection != state.worker.connection {
        return;
    }
    match answer {
        Answer::Done => {
            state.history(state.worker.number).commit_was_answered = commit;
            state.worker.step = Step::Open;
        }
        Answer::Refused => state.worker.step = Step::Stopped,
    }
}
