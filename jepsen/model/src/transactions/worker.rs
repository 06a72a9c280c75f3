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
    /// It was fenced, or has lost its place in the group.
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

/// What a gateway has for one of the worker's connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Connection {
    request: Option<EndTxn>,
    /// The transaction in which it was told to repeat its request.
    challenged_in: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct EndTxn {
    commit: bool,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Progress {
    Sent,
    Read(Row),
    /// It waits for this transaction to be published.
    Decided(u8),
}

enum Answer {
    Done,
    Repeat,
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

    /// AddPartitionsToTxn.
    fn open(&self, state: &mut State) -> Option<Step> {
        let row = state.row;
        if row.number == self.transactions || row.phase == Phase::Committing {
            return None;
        }
        if row.epoch > 0 {
            return Some(Step::Stopped);
        }
        let number = row.number + 1;
        let staged = [false; PARTITIONS];
        state.row = Row { number, phase: Phase::Open, staged, has_offset: false, ..row };
        state.history(number);
        state.worker.number = number;
        if row.phase != Phase::Aborted || self.mistake != Mistake::PredictionSurvivesAbort {
            state.worker.predicted = state.partitions[0].records.len();
        }
        Some(Step::Stage(0))
    }

    /// One step of an EndTxn request. The worker may have given up on it long ago.
    pub(super) fn serve(&self, state: &mut State, connection: usize) -> Option<()> {
        let EndTxn { commit, progress } = state.connections[connection].request?;
        let next = match progress {
            Progress::Sent => Continue(Progress::Read(state.row)),
            Progress::Read(seen) => self.decide(state, connection, commit, seen),
            Progress::Decided(number) if state.row.is_committing(number) => {
                let is_early = self.mistake == Mistake::CommitAnswersBeforePublishing;
                Break(if is_early { Answer::Done } else { Answer::Repeat })
            }
            Progress::Decided(_) => Break(Answer::Done),
        };
        match next {
            Continue(progress) => {
                state.connections[connection].request = Some(EndTxn { commit, progress });
            }
            Break(answer) => deliver(state, connection, commit, &answer),
        }
        Some(())
    }

    fn decide(
        &self,
        state: &mut State,
        connection: usize,
        commit: bool,
        seen: Row,
    ) -> ControlFlow<Answer, Progress> {
        let phase = match (seen.phase, commit) {
            _ if seen.epoch > 0 => return Break(Answer::Refused),
            (Phase::Open | Phase::Committing, true) => Phase::Committing,
            (Phase::Open | Phase::Aborted, false) => Phase::Aborted,
            (Phase::Committed, true) => Phase::Committed,
            _ => return Break(Answer::Refused),
        };
        let afterwards = match phase {
            Phase::Committing => Continue(Progress::Decided(seen.number)),
            _ => Break(Answer::Done),
        };
        if phase == seen.phase && self.mistake == Mistake::RepetitionDoesNotTakeOver {
            return afterwards;
        }
        let challenged_in = &mut state.connections[connection].challenged_in;
        let may_end = seen.connection.is_none_or(|trusted| trusted == connection)
            || *challenged_in == Some(seen.number)
            || self.mistake == Mistake::AnyConnectionEnds;
        if !may_end {
            *challenged_in = Some(seen.number);
            return Break(Answer::Repeat);
        }
        let changed = Row { phase, connection: Some(connection), ..seen };
        if changed != seen {
            if state.row != seen && self.mistake != Mistake::UnconditionalWrite {
                return Continue(Progress::Sent);
            }
            state.row = changed;
            state.history(seen.number).was_aborted |= !commit;
        }
        afterwards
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
    if state.worker.connection + 1 == state.connections.len() {
        return None;
    }
    state.worker.connection += 1;
    send(state, commit);
    Some(())
}

fn send(state: &mut State, commit: bool) {
    state.connections[state.worker.connection].request =
        Some(EndTxn { commit, progress: Progress::Sent });
}

fn deliver(state: &mut State, connection: usize, commit: bool, answer: &Answer) {
    state.connections[connection].request = None;
    if connection != state.worker.connection {
        return;
    }
    match answer {
        Answer::Done => {
            state.history(state.worker.number).commit_was_answered = commit;
            state.worker.step = Step::Open;
        }
        Answer::Repeat => send(state, commit),
        Answer::Refused => state.worker.step = Step::Stopped,
    }
}
