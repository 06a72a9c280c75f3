//! The gateway of each connection. It reads the row, and then writes it if it hasn't changed.

use super::{Answer, Closing, Delays, Kind, Mistake, Phase, Request, Row, Socket, State, producer};

const NO_CONNECTION: usize = usize::MAX;

/// What a request had read when its hold began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Held {
    number: u8,
    staged: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    Read,
    Write {
        seen: Row,
        staged: u8,
    },
    Hold {
        /// The producer had given up before the hold began.
        is_end_due: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    step: Step,
    held: Option<Held>,
}

/// What a request does with the row that it has read.
enum Verdict {
    Write(Row),
    Hold,
    Answer(Answer),
}

/// How the gateway differs from a healthy one of this version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    Usual,
    Released,
    Slow,
}

impl Delays {
    pub(super) fn serve(&self, state: &mut State, at: usize) -> Option<()> {
        let connection = &mut state.connections[at];
        connection.requests.front()?;
        match connection.progress.step {
            Step::Read => {
                connection.progress.step = Step::Write { seen: state.row, staged: state.staged };
            }
            Step::Write { .. } => self.write(state, at, Manner::Usual)?,
            Step::Hold { is_end_due } => match connection.socket {
                Socket::Closed if self.mistake != Mistake::HoldIgnoresClosing => {
                    answer(state, at, Answer::Repeat);
                }
                Socket::Abandoned if is_end_due && self.closing == Closing::WithinHold => {
                    return None;
                }
                _ => connection.progress.step = Step::Read,
            },
        }
        Some(())
    }

    pub(super) fn serve_as_released(&self, state: &mut State, at: usize) -> Option<()> {
        state.connections[at].requests.front().filter(|request| request.kind == Kind::Add)?;
        self.write(state, at, Manner::Released)
    }

    pub(super) fn serve_slowly(&self, state: &mut State, at: usize) -> Option<()> {
        let request = state.connections[at].requests.front()?;
        if request.kind != (Kind::End { commit: true }) || state.has_had_slow_commit {
            return None;
        }
        self.write(state, at, Manner::Slow)?;
        state.has_had_slow_commit.then_some(())
    }

    fn write(&self, state: &mut State, at: usize, manner: Manner) -> Option<()> {
        let connection = &state.connections[at];
        let request = *connection.requests.front()?;
        let Progress { step: Step::Write { seen, staged }, held } = connection.progress else {
            return None;
        };
        let now = Held { number: seen.number, staged };
        let verdict = match request.kind {
            Kind::Add => Verdict::Write(self.add(seen, at, connection.socket, manner)),
            Kind::Offsets => self.add_offsets(seen, at, held),
            Kind::End { commit } => self.end(seen, at, commit, held, now),
        };
        match verdict {
            Verdict::Answer(given) => answer(state, at, given),
            Verdict::Hold => hold(state, at, request, now),
            Verdict::Write(_) if state.row != seen => {
                state.connections[at].progress.step = Step::Read;
            }
            Verdict::Write(row) => {
                if seen.phase == Phase::Open && request.kind != Kind::Add {
                    state.has_affected_later_transaction |=
                        request.transaction < state.producer.ended();
                    state.has_ended_while_staging |= row.phase != Phase::Open
                        && !is_trusted(seen.ending, at)
                        && held.is_some_and(|held| held.staged != staged);
                }
                state.row = row;
                let is_slow = manner == Manner::Slow;
                state.has_had_slow_commit |= is_slow;
                answer(state, at, if is_slow { Answer::Repeat } else { Answer::Done });
            }
        }
        Some(())
    }

    fn add(&self, mut row: Row, at: usize, socket: Socket, manner: Manner) -> Row {
        if row.phase != Phase::Open {
            row.number += 1;
            row.phase = Phase::Open;
        }
        let moves_trust = manner != Manner::Released
            && self.mistake != Mistake::AddingMovesNoTrust
            && (socket != Socket::Closed || self.mistake == Mistake::TrustsClosedConnection);
        if moves_trust && row.ending.is_some() {
            row.ending = Some(at);
        }
        row
    }

    fn add_offsets(&self, seen: Row, at: usize, held: Option<Held>) -> Verdict {
        if seen.phase != Phase::Open {
            return Verdict::Answer(Answer::Refused);
        }
        let is_timely = is_trusted(seen.offsets, at)
            || held.is_some_and(|held| self.is_same_transaction(held, seen))
            || self.mistake == Mistake::AnyConnectionSendsOffsets;
        if !is_timely {
            return self.distrust(seen, held);
        }
        Verdict::Write(Row { offsets: Some(at), ..seen })
    }

    fn end(&self, seen: Row, at: usize, commit: bool, held: Option<Held>, now: Held) -> Verdict {
        let phase = if commit { Phase::Committed } else { Phase::Aborted };
        let distrusts_offsets = self.offsets
            && !commit
            && seen.phase == Phase::Open
            && self.mistake != Mistake::AbortKeepsTrust;
        let offsets = if distrusts_offsets { Some(NO_CONNECTION) } else { seen.offsets };
        let ended = Verdict::Write(Row { phase, ending: Some(at), offsets, ..seen });
        if seen.phase != Phase::Open {
            return match self.mistake {
                _ if seen.phase != phase => Verdict::Answer(Answer::Refused),
                Mistake::RepetitionDoesNotTakeOver => Verdict::Answer(Answer::Done),
                _ => ended,
            };
        }
        let is_quiet =
            |held: Held| held.staged == now.staged || self.mistake == Mistake::HoldIgnoresStaging;
        let is_timely = is_trusted(seen.ending, at)
            || held.is_some_and(|held| self.is_same_transaction(held, seen) && is_quiet(held))
            || self.mistake == Mistake::AnyConnectionEnds;
        if is_timely { ended } else { self.distrust(seen, held) }
    }

    fn is_same_transaction(&self, held: Held, row: Row) -> bool {
        held.number == row.number || self.mistake == Mistake::HoldOutlivesTransaction
    }

    /// A request is ignored if the transaction in which it was held has ended.
    fn distrust(&self, seen: Row, held: Option<Held>) -> Verdict {
        let has_moved_on = held.is_some_and(|held| held.number != seen.number);
        if has_moved_on || self.mistake == Mistake::AsksForRepetition {
            return Verdict::Answer(Answer::Repeat);
        }
        Verdict::Hold
    }
}

fn is_trusted(trusted: Option<usize>, connection: usize) -> bool {
    trusted.is_none_or(|trusted| trusted == connection)
}

fn hold(state: &mut State, at: usize, request: Request, held: Held) {
    state.has_held_needlessly |=
        request.kind != Kind::Offsets && state.is_healthy() && state.producer.has_last_added_on(at);
    let connection = &mut state.connections[at];
    let step = Step::Hold { is_end_due: connection.socket != Socket::Open };
    connection.progress = Progress { step, held: Some(held) };
}

fn answer(state: &mut State, at: usize, answer: Answer) {
    let connection = &mut state.connections[at];
    let request = connection.requests.pop_front().expect("only a request is answered");
    connection.progress = Progress::default();
    if connection.requests.is_empty() && connection.socket == Socket::Abandoned {
        // Nothing depends on it any more, so this only saves states.
        connection.socket = Socket::Closed;
    }
    producer::receive(state, request.kind, at, answer);
}

pub(super) fn notice_end(state: &mut State, at: usize) -> Option<()> {
    let socket = &mut state.connections[at].socket;
    (*socket == Socket::Abandoned).then(|| *socket = Socket::Closed)
}
