//! The client.

use super::{Answer, Client, Closing, Delays, Kind, Phase, Request, Socket, State};

const ABORT: Kind = Kind::End { commit: false };

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    Begin,
    Stage,
    /// It may add more, send offsets, commit or abort.
    Choose,
    Await {
        kind: Kind,
        connection: usize,
    },
    Repeat(Kind),
    /// It has got an error that ends its epoch.
    Stopped,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Producer {
    step: Step,
    /// Its current transaction, counted from 0.
    transaction: u8,
    has_staged: bool,
    /// The connection that has last added to its current transaction.
    added_on: Option<usize>,
}

impl Producer {
    /// How many transactions it has ended.
    pub(super) fn ended(&self) -> u8 {
        self.transaction
    }

    pub(super) fn has_last_added_on(&self, connection: usize) -> bool {
        self.added_on == Some(connection)
    }
}

impl Delays {
    pub(super) fn send(&self, state: &mut State, kind: Kind, connection: usize) -> Option<()> {
        let is_due = match state.producer.step {
            Step::Begin => kind == Kind::Add && state.producer.transaction < self.transactions,
            Step::Choose => true,
            Step::Repeat(repeated) => kind == repeated,
            Step::Stage | Step::Await { .. } | Step::Stopped => false,
        };
        (is_due && state.connections[connection].socket == Socket::Open)
            .then(|| enqueue(state, kind, connection))
    }

    pub(super) fn give_up(&self, state: &mut State) -> Option<()> {
        let Step::Await { kind, connection } = state.producer.step else { return None };
        let all = &mut state.connections[..self.connections];
        if all.iter().filter(|it| it.socket == Socket::Open).count() == 1 {
            return None;
        }
        all[connection].socket = match self.closing {
            Closing::AtOnce => Socket::Closed,
            Closing::WithinHold | Closing::Whenever => Socket::Abandoned,
        };
        let aborts = kind == Kind::Offsets && self.client == Client::AbortsWithOffsetsUnanswered;
        state.producer.step = Step::Repeat(if aborts { ABORT } else { kind });
        Some(())
    }

    pub(super) fn abort_while_adding(&self, state: &mut State) -> Option<()> {
        let Step::Await { kind: Kind::Add, connection } = state.producer.step else { return None };
        (self.client == Client::AbortsWhileAdding).then(|| enqueue(state, ABORT, connection))
    }
}

fn enqueue(state: &mut State, kind: Kind, connection: usize) {
    let request = Request { kind, transaction: state.producer.transaction };
    state.connections[connection].requests.push_back(request);
    state.used_connections = state.used_connections.max(connection + 1);
    state.producer.step = Step::Await { kind, connection };
}

/// Produce. Its sequence keeps a late batch out of a later transaction, so it is one step here.
pub(super) fn stage(state: &mut State) -> Option<()> {
    if state.producer.step != Step::Stage {
        return None;
    }
    if state.row.phase == Phase::Open {
        state.staged += 1;
        state.producer.has_staged = true;
        state.producer.step = Step::Choose;
    } else {
        state.producer.step = Step::Stopped;
    }
    Some(())
}

/// The answer is lost unless the producer still waits for it.
pub(super) fn receive(state: &mut State, kind: Kind, connection: usize, answer: Answer) {
    if state.producer.step != (Step::Await { kind, connection }) {
        return;
    }
    state.has_asked_for_repetition |= answer == Answer::Repeat && state.is_healthy();
    let producer = &mut state.producer;
    match (answer, kind) {
        (Answer::Done, Kind::Add) => {
            producer.added_on = Some(connection);
            producer.step = if producer.has_staged { Step::Choose } else { Step::Stage };
        }
        (Answer::Done, Kind::Offsets) => producer.step = Step::Choose,
        (Answer::Done, Kind::End { .. }) => {
            *producer = Producer { transaction: producer.transaction + 1, ..Producer::default() };
        }
        (Answer::Repeat, _) => producer.step = Step::Repeat(kind),
        (Answer::Refused, _) => producer.step = Step::Stopped,
    }
}
