//! A model of the requests about a transaction that arrive late (docs/kafka/transactions.md, "Delayed requests").
//!
//! A producer runs transactions in one epoch, and may send each request on any of its connections. If it gives up on a
//! request, it closes that connection and repeats the request on another one. The gateway still serves the first.
//!
//! Any step can be taken late, so a hold alone would prove nothing. The protocol rests on an assumption about time,
//! which is [`Closing::WithinHold`], and on a [`Client::Patient`]. The search finds a counterexample without either.
//!
//! | module | steps of |
//! |---|---|
//! | `producer` | the client |
//! | `gateway` | the gateway of each connection |

mod gateway;
mod producer;

use std::collections::VecDeque;

use stateright::{Model, Property};

use self::{gateway::Progress, producer::Producer};

const CONNECTIONS: usize = 3;

/// A late request neither ends a later transaction nor adds offsets to it.
pub const OWN_TRANSACTION: &str = "a request affects only its own transaction";
/// Some clients never repeat a request.
pub const NO_REPETITION: &str = "a healthy cluster never asks for a repetition";
/// A hold delays a commit.
pub const NOT_HELD: &str = "EndTxn is not held on the connection that has last added";
/// This is true without any assumption.
pub const NOT_WHILE_STAGING: &str = "a held EndTxn has no effect while its producer stages";

/// A mistake in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// None: the protocol as built.
    None,
    /// A request from an untrusted connection is refused, so that its client repeats it.
    AsksForRepetition,
    /// Only EndTxn moves the trust.
    AddingMovesNoTrust,
    /// AddPartitionsToTxn moves the trust even to a connection that has ended.
    TrustsClosedConnection,
    /// A new connection gets the outcome of a decided transaction, and the old one stays trusted.
    RepetitionDoesNotTakeOver,
    /// EndTxn is never held.
    AnyConnectionEnds,
    /// TxnOffsetCommit is never held.
    AnyConnectionSendsOffsets,
    /// A connection stays trusted with TxnOffsetCommit after an abort.
    AbortKeepsTrust,
    /// A held request takes effect although its connection has ended.
    HoldIgnoresClosing,
    /// A held request takes effect in whichever transaction is open afterwards.
    HoldOutlivesTransaction,
    /// A held EndTxn takes effect although records were staged meanwhile.
    HoldIgnoresStaging,
}

/// When a gateway sees the end of a connection on which the producer has given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// Before it takes another step for that connection.
    AtOnce,
    /// Before the end of any hold that begins after the producer has given up.
    WithinHold,
    /// At any time, or never.
    Whenever,
}

/// Whether the producer may abort while a request is unanswered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// It repeats each request until it has an answer.
    Patient,
    /// It may send its abort after an unanswered AddPartitionsToTxn, on the same connection.
    AbortsWhileAdding,
    /// When it gives up on a TxnOffsetCommit, it aborts instead of repeating it.
    AbortsWithOffsetsUnanswered,
}

/// The protocol, its assumptions, and the bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// The mistake, if any.
    pub mistake: Mistake,
    /// The assumption about the network.
    pub closing: Closing,
    /// The assumption about the producer.
    pub client: Client,
    /// How many transactions the producer runs.
    pub transactions: u8,
    /// How many connections it has: 2 or 3. It may give up on all but one.
    pub connections: usize,
    /// Whether it sends TxnOffsetCommit too.
    pub offsets: bool,
    /// Whether a gateway of 0.9.0 may serve AddPartitionsToTxn, which moves no trust there.
    pub released_gateway: bool,
    /// Whether one commit may be published so slowly that its EndTxn gets `CONCURRENT_TRANSACTIONS`.
    pub slow_commit: bool,
}

/// A request about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// AddPartitionsToTxn or AddOffsetsToTxn.
    Add,
    /// TxnOffsetCommit.
    Offsets,
    /// EndTxn.
    End {
        /// Otherwise it aborts.
        commit: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Request {
    kind: Kind,
    /// As the producer counts them. Only the properties know it.
    transaction: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Done,
    Repeat,
    Refused,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Empty,
    Open,
    Committed,
    Aborted,
}

/// The row of the transactional id. It stands for its own version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Row {
    number: u8,
    phase: Phase,
    /// The connection that is trusted with EndTxn. `None`: any, because none has sent one in this epoch.
    ending: Option<usize>,
    /// The same for TxnOffsetCommit.
    offsets: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Socket {
    #[default]
    Open,
    /// The producer has closed it, and the gateway has not noticed yet.
    Abandoned,
    Closed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Connection {
    socket: Socket,
    requests: VecDeque<Request>,
    /// That of its first request.
    progress: Progress,
}

/// The whole system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    row: Row,
    /// The end of the staging log.
    staged: u8,
    producer: Producer,
    connections: [Connection; CONNECTIONS],
    /// Unused connections are all alike, so the producer takes them in order.
    used_connections: usize,
    has_had_slow_commit: bool,
    has_affected_later_transaction: bool,
    has_asked_for_repetition: bool,
    has_held_needlessly: bool,
    has_ended_while_staging: bool,
}

impl State {
    fn is_healthy(&self) -> bool {
        !self.has_had_slow_commit && self.connections.iter().all(|it| it.socket == Socket::Open)
    }
}

/// A step of the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The producer sends a request on this connection.
    Send(Kind, usize),
    /// The producer stages a record.
    Stage,
    /// The producer gives up on its request, and closes that connection.
    GiveUp,
    /// The producer aborts on the connection of its unanswered AddPartitionsToTxn.
    AbortWhileAdding,
    /// The next step of this connection's first request.
    Serve(usize),
    /// A gateway of 0.9.0 writes the row for this connection's AddPartitionsToTxn.
    ServeAsReleased(usize),
    /// The gateway writes the row for this connection's commit, and gives up waiting for its end.
    ServeSlowly(usize),
    /// The gateway sees that this connection has ended.
    NoticeEnd(usize),
}

impl Model for Delays {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    /// Offers every action. [`Self::next_state`] refuses those that are not possible.
    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Stage, Action::GiveUp, Action::AbortWhileAdding]);
        let ends = [true, false].map(|commit| Kind::End { commit });
        for at in 0..self.connections.min(state.used_connections + 1) {
            let kinds =
                ends.into_iter().chain([Kind::Add]).chain(self.offsets.then_some(Kind::Offsets));
            actions.extend(kinds.map(|kind| Action::Send(kind, at)));
            actions.extend([Action::Serve(at), Action::NoticeEnd(at)]);
            actions.extend(self.released_gateway.then_some(Action::ServeAsReleased(at)));
            actions.extend(self.slow_commit.then_some(Action::ServeSlowly(at)));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Send(kind, at) => self.send(&mut state, kind, at)?,
            Action::Stage => producer::stage(&mut state)?,
            Action::GiveUp => self.give_up(&mut state)?,
            Action::AbortWhileAdding => self.abort_while_adding(&mut state)?,
            Action::Serve(at) => self.serve(&mut state, at)?,
            Action::ServeAsReleased(at) => self.serve_as_released(&mut state, at)?,
            Action::ServeSlowly(at) => self.serve_slowly(&mut state, at)?,
            Action::NoticeEnd(at) => gateway::notice_end(&mut state, at)?,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(OWN_TRANSACTION, |_, state: &State| {
                !state.has_affected_later_transaction
            }),
            Property::always(NO_REPETITION, |_, state: &State| !state.has_asked_for_repetition),
            Property::always(NOT_HELD, |model: &Self, state: &State| {
                model.released_gateway || !state.has_held_needlessly
            }),
            Property::always(NOT_WHILE_STAGING, |_, state: &State| !state.has_ended_while_staging),
            Property::sometimes("all end despite a delay", |model: &Self, state: &State| {
                state.producer.ended() == model.transactions && !state.is_healthy()
            }),
        ]
    }
}
