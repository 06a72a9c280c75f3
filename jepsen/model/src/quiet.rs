//! A model of the proof that replaces the headers of quiet tails (`raft-node/src/api/read/quiet.rs`).
//!
//! It takes a linearizable read as given, which the [main model](crate) justifies: the read ends when the replica has
//! applied everything that was acknowledged when it began. So a moment is represented by the number of appends that
//! were acknowledged by then. One tail follows one log. Other tails of its group keep the proofs coming.

use std::collections::VecDeque;

use stateright::{Model, Property};

/// The caller has every record that was acknowledged before its latest proof was requested.
pub const COMPLETE: &str = "a renewed tail lacks no earlier record";

/// A mistake in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// None: the protocol as built.
    None,
    /// A tail counts as quiet until its task has run, so a proof can overtake its records.
    TrustsTheTail,
    /// The stream checks for changes before the read, not after it.
    ChecksBeforeRead,
    /// The tail watches for changes only from after its view.
    WatchesAfterView,
    /// The caller applies a proof that came before the tail's header.
    UsesEarlierProof,
    /// The caller leaves a listed tail out of that one proof only.
    ListedOnce,
}

impl Mistake {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::TrustsTheTail,
        Self::ChecksBeforeRead,
        Self::WatchesAfterView,
        Self::UsesEarlierProof,
        Self::ListedOnce,
    ];
}

/// The protocol, and the bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct QuietTail {
    /// The mistake, if any.
    pub mistake: Mistake,
    /// How many records are appended.
    pub appends: u8,
    /// How many messages fit into the stream's queue, and how many can be on their way.
    pub buffered: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Message {
    Records { end: u8 },
    Quiet { unchanged_since: u8 },
    Proof { asked: u8, lists_tail: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Read {
    asked: u8,
    applied_before: u8,
}

/// The whole system. Each number counts appends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    acknowledged: u8,
    applied: u8,
    /// The end of the log in the tail's view.
    view: Option<u8>,
    sent: u8,
    queue: VecDeque<Message>,
    /// Set while the stream takes the tail for quiet.
    unchanged_since: Option<u8>,
    read: Option<Read>,
    wire: VecDeque<Message>,
    received: u8,
    caller_sees_quiet: bool,
    last_proof: u8,
    renewed: u8,
}

/// A step of the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A quorum acknowledges an append.
    Append,
    /// The replica applies one.
    Apply,
    /// The tail takes a view.
    View,
    /// The tail queues the records of its view, or goes quiet. Without credit, this is late.
    Send,
    /// The stream takes an answer out of its queue.
    Forward,
    /// The stream begins a linearizable read.
    Ask,
    /// The stream sends the proof, ahead of its queue.
    Prove,
    /// The caller takes a message.
    Receive,
}

impl QuietTail {
    fn send(&self, state: &mut State) -> Option<()> {
        let end = state.view.take()?;
        let unchanged_since =
            if self.mistake == Mistake::WatchesAfterView { state.applied } else { end };
        state.queue.push_back(match end > state.sent {
            true => Message::Records { end },
            false => Message::Quiet { unchanged_since },
        });
        state.sent = end;
        Some(())
    }

    fn prove(&self, state: &mut State) -> Option<()> {
        let read = state.read.take().filter(|read| state.applied >= read.asked)?;
        let seen = match self.mistake {
            Mistake::TrustsTheTail => state.sent,
            Mistake::ChecksBeforeRead => read.applied_before,
            _ => state.applied,
        };
        let lists_tail = state.unchanged_since.take_if(|since| *since != seen).is_some();
        state.wire.push_back(Message::Proof { asked: read.asked, lists_tail });
        Some(())
    }

    fn receive(&self, state: &mut State) -> Option<()> {
        match state.wire.pop_front()? {
            Message::Records { end } => {
                state.received = end;
                state.caller_sees_quiet = false;
            }
            Message::Quiet { .. } => {
                state.caller_sees_quiet = true;
                if self.mistake == Mistake::UsesEarlierProof {
                    state.renewed = state.last_proof;
                }
            }
            Message::Proof { asked, lists_tail } => {
                state.last_proof = asked;
                if lists_tail {
                    state.caller_sees_quiet &= self.mistake == Mistake::ListedOnce;
                } else if state.caller_sees_quiet {
                    state.renewed = asked;
                }
            }
        }
        Some(())
    }
}

impl Model for QuietTail {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Action::{Append, Apply, Ask, Forward, Prove, Receive, Send, View};
        actions.extend([Append, Apply, View, Send, Forward, Ask, Prove, Receive]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Append => state.acknowledged += 1,
            Action::Apply => state.applied += 1,
            Action::View => state.view = Some(state.applied),
            Action::Send => self.send(&mut state)?,
            Action::Forward => {
                let message = state.queue.pop_front()?;
                state.unchanged_since = match message {
                    Message::Quiet { unchanged_since } => Some(unchanged_since),
                    _ => None,
                };
                state.wire.push_back(message);
            }
            Action::Ask => {
                state.read =
                    Some(Read { asked: state.acknowledged, applied_before: state.applied });
            }
            Action::Prove => self.prove(&mut state)?,
            Action::Receive => self.receive(&mut state)?,
        }
        let is_possible = (state.applied..=self.appends).contains(&state.acknowledged)
            && state.queue.len().max(state.wire.len()) <= self.buffered;
        is_possible.then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(COMPLETE, |_, state: &State| state.received >= state.renewed),
            Property::sometimes(
                "a tail is renewed after the last append",
                |model: &Self, state: &State| state.renewed == model.appends,
            ),
        ]
    }
}
