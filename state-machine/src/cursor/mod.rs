//! Cursors: named positions in a log, and who works on the records that follow.
//!
//! An *ordered* cursor has one worker at a time, which gets everything behind the position. A *shared*
//! one is a work queue: each worker gets some records, acknowledges them or gives them back, and what is
//! not acknowledged is handed out again.
//!
//! Claims are fenced by their number, not by time: a lease only decides when others may take over. An
//! expired claim that nobody took over is still good. Leases run on the time that the group was led
//! ([`crate::values::GroupMeta::led_ms`]), so an election ends none.
//!
//! - `deliveries`: which claims don't count as deliveries.
//! - `pieces`: which records of a shared cursor are with whom.
//! - `row`: the stored form.
mod deliveries;
mod pieces;
mod row;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;

use self::pieces::{Piece, Place};
pub(crate) use self::row::Summary;
use crate::{
    limits::{LimitExceeded, MAX_CURSOR_PIECES, check_cursor_name},
    planted,
    types::Offset,
};

/// A checked name of a cursor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CursorName(Arc<str>);

impl CursorName {
    /// Checks the name.
    ///
    /// # Errors
    /// [`LimitExceeded`] with the rule for such names.
    pub fn new(name: &str) -> Result<Self, LimitExceeded> {
        check_cursor_name(name)?;
        Ok(Self(name.into()))
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// How the records behind a cursor are handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// To one worker at a time, in order.
    Ordered,
    /// To many workers, some to each.
    Shared,
}

/// Records from `from` to `to`, without `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Span {
    /// The first.
    pub from: Offset,
    /// One past the last.
    pub to: Offset,
}

impl Span {
    /// Number of records.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.to.0 - self.from.0
    }
}

/// Records that were handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handed {
    /// Which. Those of an ordered cursor have no end.
    pub span: Span,
    /// How often, this time included.
    pub deliveries: u32,
}

/// Records that were gone before somebody acknowledged them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missed {
    /// From the first to the last of them.
    pub span: Span,
    /// Their number: others in between were acknowledged.
    pub records: u64,
    /// Workers with this claim, or a later one, were told.
    since: u64,
}

/// How far a cursor keeps records that the log's retention would remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hold {
    /// As long as the log has at most so many bytes from the cursor on.
    pub bytes: Option<u64>,
    /// As long as they are younger than this.
    pub age_ms: Option<u64>,
}

impl Hold {
    /// Whether it keeps anything.
    #[must_use]
    pub fn is_some(&self) -> bool {
        *self != Self::default()
    }
}

/// Somebody who works on records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Its number in this cursor. Later claims have higher ones.
    pub number: u64,
    /// What the worker calls itself.
    pub worker: Box<str>,
    /// Chosen by the worker. Who asks again with it gets this claim again.
    pub attempt: [u8; 16],
    /// When others may take over, on the clock of leases.
    pub expires_ms: u64,
}

/// A cursor's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// How records are handed out.
    pub mode: Mode,
    /// All records below are done with.
    pub position: Offset,
    /// What it keeps.
    pub hold: Hold,
    /// Kept for the workers, who change it with an acknowledgement.
    pub state: Bytes,
    /// Who works on it, oldest first.
    pub claims: Vec<Claim>,
    /// What the next claim will be told.
    pub missed: Option<Missed>,
    /// Number of all records ever missed.
    pub missed_records: u64,
    /// Ordered: how often the record at the position was handed out.
    deliveries: u32,
    /// Ordered: nothing is handed out before, after a claim was given back.
    rests_until_ms: u64,
    next_claim: u64,
    /// Shared: what lies between the position and the first record that nobody has claimed yet.
    pieces: Vec<Piece>,
    /// Claims that others took over, oldest first; the last ones.
    lost: Vec<u64>,
}

/// Lost claims that are remembered. Older ones are lost as well; only a worker that repeats an
/// acknowledgement of records that somebody has acknowledged is then told that all is well.
const LOST: usize = 256;

/// Most separate spans that one claim gets.
const SPANS: usize = 64;

/// Most claims of a shared cursor at a time.
const CLAIMS: usize = 1024;

/// What a worker asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// See [`Claim::attempt`].
    pub attempt: [u8; 16],
    /// See [`Claim::worker`].
    pub worker: Box<str>,
    /// How long nobody else may take over.
    pub lease_ms: u64,
    /// Shared: most records.
    pub max_records: u32,
    /// Shared: the worker gives up on a record after this many deliveries.
    pub max_deliveries: Option<u32>,
    /// The cursor is made with this if there is none.
    pub create: Option<(Mode, Start)>,
}

/// Where a new cursor begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the oldest record.
    Oldest,
    /// After the newest record.
    End,
    /// Here.
    At(Offset),
}

/// The answer to a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    /// `None`: there is nothing for this worker now.
    pub claim: Option<u64>,
    /// What it has to do.
    pub handed: Vec<Handed>,
    /// Who has it instead, if anybody.
    pub holder: Option<Box<str>>,
    /// Without new records, there will be something at the earliest after this time.
    pub retry_ms: Option<u64>,
    /// New records will begin here.
    pub next: Offset,
    /// See [`Cursor::state`].
    pub state: Bytes,
    /// See [`Cursor::missed`].
    pub missed: Option<Missed>,
}

/// What a worker has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ack {
    /// The claim.
    pub claim: u64,
    /// Done. For an ordered cursor, everything up to the last end.
    pub done: Vec<Span>,
    /// Given back: others may have it after the delay.
    pub back: Vec<Span>,
    /// Gives back all that is left, and ends the claim.
    pub release: bool,
    /// Before what is given back is handed out again.
    pub delay_ms: u64,
    /// Renews the lease.
    pub lease_ms: Option<u64>,
    /// Replaces [`Cursor::state`].
    pub state: Option<Bytes>,
}

/// Why an acknowledgement has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AckRefused {
    /// Somebody else took the claim over: this one has it now, if anybody.
    Lost(Option<Box<str>>),
    /// All of it was acknowledged before. Only where something else hangs on it.
    Repeated,
    /// These records were never handed out.
    NotHanded(Span),
    /// There would be more than [`MAX_CURSOR_PIECES`] separate spans.
    TooScattered,
}

impl Cursor {
    /// `first_claim`: the number of its first claim, above those of all earlier cursors of the log.
    pub(crate) fn new(mode: Mode, position: Offset, first_claim: u64) -> Self {
        Self {
            mode,
            position,
            hold: Hold::default(),
            state: Bytes::new(),
            claims: Vec::new(),
            missed: None,
            missed_records: 0,
            deliveries: 0,
            rests_until_ms: 0,
            next_claim: first_claim.max(1),
            pieces: Vec::new(),
            lost: Vec::new(),
        }
    }

    /// The number of its next claim.
    pub(crate) fn next_claim(&self) -> u64 {
        self.next_claim
    }

    /// The first record that nobody has claimed yet.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.pieces.last().map_or(self.position, |piece| piece.span.to)
    }

    /// Records behind the position that are done nevertheless.
    #[must_use]
    pub fn done_ahead(&self) -> u64 {
        let done = self.pieces.iter().filter(|piece| piece.place == Place::Done);
        done.map(|piece| piece.span.records()).sum()
    }

    /// Moves the position. All claims are lost.
    pub(crate) fn move_to(&mut self, position: Offset) {
        self.claims.drain(..).for_each(|claim| self.lost.push(claim.number));
        self.forget_lost();
        self.pieces.clear();
        (self.position, self.deliveries, self.rests_until_ms) = (position, 0, 0);
        self.missed = None;
    }

    fn forget_lost(&mut self) {
        let old = self.lost.len().saturating_sub(LOST);
        self.lost.drain(..old);
    }

    /// Passes over records that the log does not have any more.
    fn skip_to(&mut self, start: Offset) {
        if start <= self.position {
            return;
        }
        let mut gone = self.cut_before(start);
        let next = gone.last().map_or(self.position, |piece| piece.span.to);
        if next < start {
            gone.push(Piece::new(Span { from: next, to: start }, Place::Back(0)));
        }
        gone.retain(|piece| piece.place != Place::Done);
        (self.position, self.deliveries) = (start, 0);
        // What follows may be done already.
        self.tidy();
        let Some(first) = gone.first() else { return };
        let records = gone.iter().map(|piece| piece.span.records()).sum::<u64>();
        let before = self.missed.map_or((first.span.from, 0), |m| (m.span.from, m.records));
        self.missed_records += records;
        self.missed = Some(Missed {
            span: Span { from: before.0, to: start },
            records: before.1 + records,
            since: self.next_claim,
        });
    }

    /// Gives a worker something to do. `start` and `end` are those of the log.
    pub(crate) fn claim(&mut self, ask: &Ask, (start, end): (Offset, Offset), now: u64) -> Claimed {
        self.skip_to(start);
        let expires_ms = now.saturating_add(ask.lease_ms);
        let known = self.claims.iter_mut().find(|claim| claim.attempt == ask.attempt);
        let number = match known {
            Some(claim) => {
                claim.expires_ms = expires_ms;
                Some(claim.number)
            }
            None => {
                let number = self.next_claim;
                let handed = match self.mode {
                    Mode::Ordered => self.take_all(now),
                    Mode::Shared => self.take_some(number, ask, end, now),
                };
                handed.then(|| {
                    self.next_claim += 1;
                    let (worker, attempt) = (ask.worker.clone(), ask.attempt);
                    self.claims.push(Claim { number, worker, attempt, expires_ms });
                    number
                })
            }
        };
        let handed = match (number, self.mode) {
            (None, _) => Vec::new(),
            (Some(_), Mode::Ordered) => vec![Handed {
                span: Span { from: self.position, to: Offset(u64::MAX) },
                deliveries: self.deliveries,
            }],
            (Some(number), Mode::Shared) => self.held_by(number).collect(),
        };
        Claimed {
            claim: number,
            handed,
            holder: match number {
                Some(_) => None,
                None => self.claims.first().map(|claim| claim.worker.clone()),
            },
            retry_ms: if number.is_some() { None } else { self.rest_ms(now) },
            next: self.next(),
            state: self.state.clone(),
            missed: self.missed,
        }
    }

    /// Whether an ordered cursor is free, or its claim has expired.
    fn take_all(&mut self, now: u64) -> bool {
        if self.rests_until_ms > now || self.claims.iter().any(|claim| claim.expires_ms > now) {
            return false;
        }
        self.claims.drain(..).for_each(|claim| self.lost.push(claim.number));
        self.forget_lost();
        self.deliveries = self.deliveries.saturating_add(1);
        true
    }

    /// How long nothing can be handed out but new records.
    fn rest_ms(&self, now: u64) -> Option<u64> {
        let leases = self.claims.iter().map(|claim| claim.expires_ms);
        let rests = self.pieces.iter().filter_map(|piece| match piece.place {
            Place::Back(at) => Some(at),
            _ => None,
        });
        let rest = (self.mode == Mode::Ordered && self.rests_until_ms > now)
            .then_some(self.rests_until_ms);
        leases.chain(rests).chain(rest).min().map(|at| at.saturating_sub(now))
    }

    /// Who has the first of these records, or anything at all.
    fn holder(&self, spans: &[Span]) -> Option<Box<str>> {
        let first = spans.first().and_then(|span| self.holder_of(span.from));
        let of = |number| self.claims.iter().find(|claim| claim.number == number);
        first.and_then(of).or(self.claims.last()).map(|claim| claim.worker.clone())
    }

    /// Takes an acknowledgement. `strict`: something else hangs on it, which must not be done twice.
    ///
    /// After an error, the cursor has to be thrown away.
    pub(crate) fn ack(
        &mut self,
        ack: &Ack,
        end: Offset,
        now: u64,
        strict: bool,
    ) -> Result<(), AckRefused> {
        let by_cursor = planted::is("ack_by_cursor");
        let Some(claim) = self.claims.iter_mut().find(|c| c.number == ack.claim || by_cursor)
        else {
            let is_done = |span: &Span| self.is_done(*span);
            let repeated = !strict
                && ack.claim < self.next_claim
                && !self.lost.contains(&ack.claim)
                && ack.state.is_none()
                && ack.done.iter().all(is_done);
            return if repeated { Ok(()) } else { Err(AckRefused::Lost(self.holder(&ack.done))) };
        };
        let number = claim.number;
        if let Some(lease_ms) = ack.lease_ms {
            claim.expires_ms = now.saturating_add(lease_ms);
        }
        if self.missed.is_some_and(|missed| missed.since <= number) {
            self.missed = None;
        }
        let until = now.saturating_add(ack.delay_ms);
        let ended = match self.mode {
            Mode::Ordered => {
                self.advance(&ack.done, end, strict)?;
                let ended = ack.release || !ack.back.is_empty();
                self.rests_until_ms = if ended { until } else { 0 };
                ended
            }
            Mode::Shared => {
                self.place(number, &ack.done, Place::Done, strict)?;
                self.place(number, &ack.back, Place::Back(until), strict)?;
                if ack.release {
                    self.release(number, until);
                }
                self.tidy();
                if self.pieces.len() > MAX_CURSOR_PIECES {
                    return Err(AckRefused::TooScattered);
                }
                self.held_by(number).next().is_none()
            }
        };
        if ended {
            self.claims.retain(|claim| claim.number != number);
        }
        if let Some(state) = &ack.state {
            self.state = state.clone();
        }
        Ok(())
    }

    /// Moves the position of an ordered cursor forward.
    fn advance(&mut self, done: &[Span], end: Offset, strict: bool) -> Result<(), AckRefused> {
        let Some(last) = done.iter().max_by_key(|span| span.to) else { return Ok(()) };
        if last.to > end {
            return Err(AckRefused::NotHanded(*last));
        }
        if strict && done.iter().any(|span| span.from < self.position) {
            return Err(AckRefused::Repeated);
        }
        if last.to > self.position {
            // Its worker has the next record too.
            (self.position, self.deliveries) = (last.to, 1);
        }
        Ok(())
    }
}
