//! A model of how a transactional producer's batches for one partition reach the staging log.
//!
//! The client has several batches in flight, and may send each new one to another gateway. Like librdkafka, it takes a
//! success as the acknowledgement of all earlier batches. After an error it waits for its other answers, and repeats
//! from its oldest unacknowledged batch. It may close a connection, whose requests are then still served.
//!
//! A batch has one record, and is identified by its sequence. Waiting for a gap to close needs no step of its own: it
//! is a request that is served late. An idempotent producer is the case in which the row never has a sequence.

use std::collections::VecDeque;

use stateright::{Model, Property};

const CONNECTIONS: usize = 2;

/// A commit has all its batches, once and in order.
pub const COMPLETE: &str = "a commit has all its batches";
/// A sequence error ends the transaction, so a stall must not cause one.
pub const RETRIABLE: &str = "batches in order on one connection get no sequence error";

/// A mistake in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// None: the protocol as built.
    None,
    /// A batch that is refused before its append doesn't count as a failure of its connection.
    RefusalBypassesLane,
    /// A log that doesn't know the producer accepts any batch whose predecessor has not failed on the same connection.
    GuessesBeginning,
    /// Both of these, which loses a batch even on a single connection.
    BypassesLaneAndGuesses,
    /// The row keeps its sequence when a transaction is aborted.
    SequenceSurvivesAbort,
    /// The row keeps its sequence in a new epoch.
    SequenceSurvivesEpoch,
    /// A row without a sequence is taken for that of a new epoch.
    MissingMeansZero,
}

/// The protocol, and the bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct Staging {
    /// The mistake, if any.
    pub mistake: Mistake,
    /// How many transactions the client runs.
    pub transactions: u8,
    /// The most batches of a transaction. All of them can be in flight.
    pub batches: u8,
    /// How many connections the client may use: 1 or 2.
    pub connections: usize,
    /// How many requests may be refused because the cluster stalls.
    pub stalls: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Answer {
    Staged,
    Retry,
    SequenceError,
}

/// The latest consecutive batches that have failed on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Failures {
    first: u8,
    last: u8,
    answer: Answer,
}

impl Failures {
    fn precede(self, batch: u8) -> bool {
        self.first < batch && batch <= self.last + 1
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Connection {
    requests: VecDeque<u8>,
    answers: VecDeque<(u8, Answer)>,
    failures: Option<Failures>,
    is_closed: bool,
}

impl Connection {
    fn is_awaited(&self) -> bool {
        !self.is_closed && self.requests.len() + self.answers.len() > 0
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Client {
    /// The first batch of its transaction.
    began_at: u8,
    /// Its oldest unacknowledged batch.
    oldest: u8,
    /// The batch that it sends next.
    next: u8,
    /// The first batch that it has never sent.
    unsent: u8,
    must_retry: bool,
}

/// The whole system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    client: Client,
    connections: [Connection; CONNECTIONS],
    /// The sequence in the row.
    recorded: Option<u8>,
    /// The batches that the staging log remembers.
    remembered: Vec<u8>,
    /// The batches in the open transaction's range.
    staged: Vec<u8>,
    transactions: u8,
    stalls: u8,
    has_wrong_commit: bool,
    has_sequence_error: bool,
    has_resumed_by_repetition: bool,
}

/// A step of the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The client sends its next batch on this connection.
    Send(usize),
    /// The gateway tries to append this connection's next batch.
    Serve(usize),
    /// The gateway refuses that batch, because it can't read the row.
    Stall(usize),
    /// The client reads this connection's next answer.
    Receive(usize),
    /// The client gives up on its first connection.
    Close,
    /// The client goes back to its oldest unacknowledged batch.
    Rewind,
    /// The client commits.
    Commit,
    /// The client aborts.
    Abort,
    /// Between transactions, the staging log is replaced or forgets the producer.
    Forget,
    /// A gateway of 0.9.0 writes the row, which drops its sequence.
    DropSequence,
    /// Between transactions, the client raises its epoch.
    NewEpoch,
}

impl Staging {
    fn send(&self, state: &mut State, to: usize) -> Option<()> {
        let client = &mut state.client;
        let has_batch =
            state.transactions < self.transactions && client.next < client.began_at + self.batches;
        let is_repetition = client.next < client.unsent;
        let could_overtake = state.connections[1 - to].is_awaited();
        if !has_batch
            || client.must_retry
            || state.connections[to].is_closed
            || (is_repetition && could_overtake)
        {
            return None;
        }
        state.connections[to].requests.push_back(client.next);
        client.next += 1;
        client.unsent = client.unsent.max(client.next);
        Some(())
    }

    fn append(&self, state: &mut State, failures: Option<Failures>, batch: u8) -> Answer {
        if state.remembered.contains(&batch) {
            return Answer::Staged;
        }
        let recorded = state.recorded.or((self.mistake == Mistake::MissingMeansZero).then_some(0));
        let predecessor = failures.filter(|failures| failures.last + 1 == batch);
        let may_be_first = state.remembered.is_empty()
            && recorded.is_none()
            && !failures.is_some_and(|failures| failures.precede(batch));
        let is_proven_first = match self.mistake {
            Mistake::GuessesBeginning | Mistake::BypassesLaneAndGuesses => predecessor.is_none(),
            _ => {
                may_be_first
                    && failures.is_some_and(|it| it.first == batch && it.answer == Answer::Retry)
            }
        };
        let is_next = match state.remembered.last() {
            Some(last) => batch == last + 1,
            None => batch == 0 || recorded == Some(batch) || is_proven_first,
        };
        if is_next {
            state.has_resumed_by_repetition |= is_proven_first && batch > 0;
            state.remembered.push(batch);
            state.staged.push(batch);
            Answer::Staged
        } else if may_be_first {
            Answer::Retry
        } else {
            predecessor.map_or(Answer::SequenceError, |failed| failed.answer)
        }
    }

    fn serve(&self, state: &mut State, at: usize, stalls: bool) -> Option<()> {
        let batch = state.connections[at].requests.pop_front()?;
        let failures = state.connections[at].failures;
        let answer = if stalls { Answer::Retry } else { self.append(state, failures, batch) };
        state.stalls += u8::from(stalls);
        state.has_sequence_error |= answer == Answer::SequenceError && self.connections == 1;
        let connection = &mut state.connections[at];
        if !connection.is_closed {
            connection.answers.push_back((batch, answer));
        }
        let may_bypass =
            matches!(self.mistake, Mistake::RefusalBypassesLane | Mistake::BypassesLaneAndGuesses);
        if !(stalls && may_bypass) {
            let continued = failures.filter(|failures| failures.precede(batch));
            let first = continued.map_or(batch, |failures| failures.first);
            connection.failures =
                (answer != Answer::Staged).then_some(Failures { first, last: batch, answer });
        }
        Some(())
    }

    fn end(&self, state: &mut State, commit: bool) {
        let Client { began_at, unsent, .. } = state.client;
        let staged = std::mem::take(&mut state.staged);
        if commit {
            state.recorded = staged.last().map(|last| last + 1);
            state.has_wrong_commit |= !staged.into_iter().eq(began_at..unsent);
        } else if self.mistake != Mistake::SequenceSurvivesAbort {
            state.recorded = None;
        }
        state.client.began_at = unsent;
        state.transactions += 1;
    }

    /// The row refuses the requests of the old epoch, and the new one has its own staging log.
    fn raise_epoch(&self, state: &mut State) {
        state.client = Client::default();
        state.connections = Default::default();
        state.remembered.clear();
        if self.mistake != Mistake::SequenceSurvivesEpoch {
            state.recorded = Some(0);
        }
    }
}

impl Model for Staging {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State { recorded: Some(0), ..State::default() }]
    }

    /// Offers every action. [`Self::next_state`] refuses those that are not possible.
    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        for at in 0..self.connections {
            actions.extend([
                Action::Send(at),
                Action::Serve(at),
                Action::Stall(at),
                Action::Receive(at),
            ]);
        }
        actions.extend([Action::Close, Action::Rewind, Action::Commit, Action::Abort]);
        actions.extend([Action::Forget, Action::DropSequence, Action::NewEpoch]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        let client = last.client;
        let is_drained = !last.connections.iter().any(Connection::is_awaited);
        let is_open = client.unsent > client.began_at;
        let may_end = is_open && is_drained && client.oldest == client.unsent;
        // A log forgets after 15 idle minutes at the earliest, and a request's deadline is at most a minute.
        let is_idle = !is_open && last.connections.iter().all(|it| it.requests.is_empty());
        match action {
            Action::Send(to) => self.send(&mut state, to)?,
            Action::Serve(at) => self.serve(&mut state, at, false)?,
            Action::Stall(at) if last.stalls < self.stalls => self.serve(&mut state, at, true)?,
            Action::Receive(at) => match state.connections[at].answers.pop_front()? {
                (batch, Answer::Staged) => state.client.oldest = client.oldest.max(batch + 1),
                _ => state.client.must_retry = true,
            },
            Action::Close if self.connections > 1 && last.connections[0].is_awaited() => {
                state.connections[0].is_closed = true;
                state.connections[0].answers.clear();
                state.client.must_retry = true;
            }
            Action::Rewind if client.must_retry && is_drained => {
                state.client = Client { next: client.oldest, must_retry: false, ..client };
            }
            Action::Commit if may_end => self.end(&mut state, true),
            Action::Abort if may_end => self.end(&mut state, false),
            Action::Forget if is_idle => state.remembered.clear(),
            Action::DropSequence => state.recorded = None,
            Action::NewEpoch if !is_open => self.raise_epoch(&mut state),
            _ => return None,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(COMPLETE, |_, state: &State| !state.has_wrong_commit),
            Property::always(RETRIABLE, |_, state: &State| !state.has_sequence_error),
            Property::sometimes("a forgotten producer continues", |model: &Self, state: &State| {
                state.has_resumed_by_repetition && state.transactions == model.transactions
            }),
        ]
    }
}
