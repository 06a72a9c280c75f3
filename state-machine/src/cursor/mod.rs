//! Cursors: named positions in a log, and the workers' claims on the records that follow.
//!
//! An *ordered* cursor has one worker at a time, which gets everything after the position. A *shared*
//! one is a work queue: each worker gets some records, acknowledges them or gives them back, and what is
//! not acknowledged is handed out again.
//!
//! Claims are fenced by their number, not by time: a lease only decides when others may take over. An
//! expired claim that was not taken over is still valid. Leases run on the time that the group was led
//! ([`crate::values::GroupMeta::led_ms`]), so an election ends none.
//!
//! - `commands`, `codec`, `apply`: the commands, and the fields and steps that they share.
//! - `commit`: the committed offsets of Kafka's consumer groups.
//! - `compacted`: ordered cursors below the start of a table's log.
//! - `copy`: cursors in copies of logs.
//! - `holds`: how cursors affect retention.
//! - `deliveries`: which claims don't count as deliveries.
//! - `leases`: the claims and retry delays that a mirror copies.
//! - `lock`: the cursors of locks, whose dropped claims rest until their leases end.
//! - `messages`: what workers send, and the answers.
//! - `missed`: records that are trimmed before they are acknowledged.
//! - `owner`: which principals may use a cursor.
//! - `pieces`: which claim holds which records of a shared cursor.
//! - `retries`: waiting retries that are too many for the cursor's row.
//! - `row`: the stored form.
//! - `spans`: the status of any records, for the pages of retries.
//! - `state`: a late copy of an acknowledgement does not put the state back.

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod codec;
pub(crate) mod commands;
pub(crate) mod commit;
mod compacted;
pub(crate) mod copy;
mod deliveries;
pub(crate) mod holds;
mod leases;
pub(crate) mod lock;
mod messages;
pub(crate) mod mirror;
mod missed;
pub(crate) mod owner;
mod pieces;
pub(crate) mod retries;
mod row;
mod spans;
mod state;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;

pub(crate) use self::row::Summary;
use self::{
    commit::Commit,
    pieces::{Again, Piece, Status},
};
pub use self::{
    copy::{CursorCopy, Delivered},
    leases::Leases,
    lock::LOG_PREFIX as LOCK_PREFIX,
    messages::{Ack, AckRefused, Ask, Claimed, Start},
    missed::Missed,
    retries::count::Jobs,
};
use crate::{
    access::PrincipalName,
    level::FormatLevel,
    limits::{MAX_CURSOR_PIECES, check_cursor_name},
    planted,
    types::{LogName, Offset, checked_name},
};

/// Cursors whose names begin with this keep a writer's progress in their state. They are no consumers.
pub const PROGRESS_PREFIX: &str = "_progress.";

/// Precedes the state of an outbox's cursor if the log may have records of that outbox which the state doesn't count.
pub const LAGGING_STATE: u8 = 0xff;

/// The progress of publishing a Kafka transaction. Each transaction has its own cursor, so writers may also delete them.
pub const TRANSACTION_PREFIX: &str = "_progress.txn.";

/// Only cursors whose names begin with this can be committed. Whoever may commit one may also delete it.
pub const KAFKA_PREFIX: &str = "kafka:";

/// A checked name of a cursor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CursorName(Arc<str>);

checked_name!(CursorName, check_cursor_name);

/// Whether a cursor belongs to workers, and not to an archiver or a writer.
#[must_use]
pub fn is_consumer(cursor: &str) -> bool {
    !cursor.starts_with(crate::archive::CURSOR_PREFIX) && !cursor.starts_with(PROGRESS_PREFIX)
}

/// How the records after a cursor are handed out.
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

/// A worker's lease on records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Its number in this cursor. Later claims have higher ones.
    pub number: u64,
    /// What the worker calls itself.
    pub worker: Box<str>,
    /// Chosen by the worker. A retry with the same value gets the same claim.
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
    /// The current claims, oldest first.
    pub claims: Vec<Claim>,
    /// Reported to the next claim.
    pub missed: Option<Missed>,
    /// Number of all records ever missed.
    pub missed_records: u64,
    /// Number of all records ever moved to a dead-letter log, and the log of the last one.
    pub dead_letters: Option<(u64, LogName)>,
    /// The principal that has used it first. Others need a rule that shares it.
    pub owner: Option<PrincipalName>,
    /// Ordered: how often the record at the position was handed out.
    deliveries: u32,
    /// Ordered: nothing is handed out before, after a claim was given back.
    rests_until_ms: u64,
    next_claim: u64,
    /// Shared: what lies between the position and the first unclaimed record.
    pieces: Vec<Piece>,
    /// Claims that others took over, oldest first; the last ones.
    lost: Vec<u64>,
    /// Digests of the last states that were stored without records, each with its claim.
    stored_alone: Vec<u64>,
    /// Ordered: the last commit.
    commit: Option<Commit>,
    /// Ordered: the worker of the last claim reads compacted records. Copies of the cursor leave this out.
    takes_compacted: bool,
}

/// Lost claims that are remembered. Older ones are lost as well; only a worker that repeats an
/// acknowledgement of acknowledged records then gets a success instead of an error.
const LOST: usize = 256;

/// Most separate spans that one claim gets.
const SPANS: usize = 64;

/// Most claims of a shared cursor at a time.
const CLAIMS: usize = 1024;

/// What a decision depends on, in addition to the cursor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scene {
    /// The first record that the log still has.
    pub start: Offset,
    /// Compacted records begin here. It is at most `start`.
    pub rows_from: Offset,
    /// One past its last record.
    pub end: Offset,
    /// On the clock of leases.
    pub now: u64,
    /// The group's format level.
    pub level: FormatLevel,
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
            dead_letters: None,
            owner: None,
            deliveries: 0,
            rests_until_ms: 0,
            next_claim: first_claim.max(1),
            pieces: Vec::new(),
            lost: Vec::new(),
            stored_alone: Vec::new(),
            commit: None,
            takes_compacted: false,
        }
    }

    /// The number of its next claim.
    pub(crate) fn next_claim(&self) -> u64 {
        self.next_claim
    }

    /// The first unclaimed record.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.pieces.last().map_or(self.position, |piece| piece.span.to)
    }

    /// The number of records from `from` to `to` (exclusive) that are unacknowledged.
    #[must_use]
    pub fn unacknowledged(&self, from: Offset, to: Offset) -> u64 {
        let within = |span: Span| span.to.min(to).0.saturating_sub(span.from.max(from).0);
        let done = self.pieces.iter().filter(|piece| piece.status == Status::Done);
        within(Span { from: self.position, to }) - done.map(|piece| within(piece.span)).sum::<u64>()
    }

    /// Moves the position. All claims are lost.
    pub(crate) fn move_to(&mut self, position: Offset) {
        self.claims.drain(..).for_each(|claim| self.lost.push(claim.number));
        self.forget_lost();
        self.pieces.clear();
        (self.position, self.deliveries, self.rests_until_ms) = (position, 0, 0);
        self.missed = None;
        self.forget_past_end();
    }

    fn forget_lost(&mut self) {
        let old = self.lost.len().saturating_sub(LOST);
        self.lost.drain(..old);
    }

    /// Gives a worker something to do.
    pub(crate) fn claim(&mut self, ask: &Ask, scene: Scene) -> Claimed {
        let Scene { end, now, .. } = scene;
        let expires_ms = now.saturating_add(ask.lease_ms);
        if let Some(known) = self.claims.iter_mut().find(|claim| claim.attempt == ask.attempt) {
            known.expires_ms = expires_ms;
        }
        self.forget_past_end();
        let takes_compacted = ask.takes_compacted(self.mode);
        self.skip_gone(Scene { start: scene.oldest(takes_compacted), ..scene });
        let number = match self.claims.iter().find(|claim| claim.attempt == ask.attempt) {
            Some(known) => Some(known.number),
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
        if number.is_some() {
            self.takes_compacted = takes_compacted;
        }
        let handed = match (number, self.mode) {
            (None, _) => Vec::new(),
            (Some(_), Mode::Ordered) => vec![Handed {
                span: Span { from: self.position, to: Offset(u64::MAX) },
                deliveries: self.deliveries,
            }],
            (Some(number), Mode::Shared) => self.held_by(number).collect(),
        };
        Claimed {
            mode: self.mode,
            claim: number,
            handed,
            holder: match number {
                Some(_) => None,
                None => self.claims.first().map(|claim| claim.worker.clone()),
            },
            retry_ms: if number.is_some() { None } else { self.rest_ms(now) },
            next: self.next(),
            state: self.state.clone(),
            // It is for the worker of an ordered cursor, not for those that wait to replace it.
            missed: self.missed.filter(|_| number.is_some() || self.mode == Mode::Shared),
            partitions: 0,
            skips_compacted: false,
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
        let rests = self.pieces.iter().filter_map(|piece| match piece.status {
            Status::Back(at) => Some(at),
            _ => None,
        });
        let rest = (self.mode == Mode::Ordered && self.rests_until_ms > now)
            .then_some(self.rests_until_ms);
        leases.chain(rests).chain(rest).min().map(|at| at.saturating_sub(now))
    }

    /// The worker that holds the first of these records, or else the newest claim.
    fn holder(&self, spans: &[Span]) -> Option<Box<str>> {
        let first = spans.first().and_then(|span| self.holder_of(span.from));
        let of = |number| self.claims.iter().find(|claim| claim.number == number);
        first.and_then(of).or(self.claims.last()).map(|claim| claim.worker.clone())
    }

    /// Takes an acknowledgement. `strict`: an append depends on it, so a repetition is refused.
    ///
    /// After an error, the cursor has to be thrown away.
    pub(crate) fn ack(&mut self, ack: &Ack, scene: Scene, strict: bool) -> Result<(), AckRefused> {
        let now = scene.now;
        let by_cursor = planted::is("ack_by_cursor");
        let Some(claim) = self.claims.iter_mut().find(|c| c.number == ack.claim || by_cursor)
        else {
            let is_done = |span: &Span| self.is_done(*span);
            let repeated = !strict
                && ack.claim < self.next_claim
                && !self.lost.contains(&ack.claim)
                && ack.state.as_ref().is_none_or(|state| *state == self.state)
                && ack.done.iter().all(is_done);
            return if repeated { Ok(()) } else { Err(AckRefused::Lost(self.holder(&ack.done))) };
        };
        let number = claim.number;
        if let Some(lease_ms) = ack.lease_ms {
            claim.expires_ms = now.saturating_add(lease_ms);
        }
        // An SDK renews and releases automatically, which doesn't show that its program has seen the report.
        if !ack.done.is_empty() {
            self.missed.take_if(|missed| missed.since <= number);
        }
        let before = (ack.state.is_some() && !strict && scene.level >= FormatLevel::V0_8)
            .then(|| (self.position, self.pieces.clone()));
        // Without an append, an acknowledgement may be repeated, and its dead letters count once.
        let dead_letter_log = ack.dead_letter_log.as_ref();
        let dead_letter_log =
            dead_letter_log.filter(|_| strict || !ack.done.iter().all(|span| self.is_done(*span)));
        let until = now.saturating_add(ack.delay_ms);
        let ended = match self.mode {
            Mode::Ordered => {
                self.advance(&ack.done, scene, strict)?;
                self.discount_untried(number, ack, scene);
                let ended = ack.release || !ack.back.is_empty();
                self.rests_until_ms = if ended { until } else { 0 };
                ended
            }
            Mode::Shared => {
                let again = if strict { Again::Refuse } else { Again::IfDone };
                self.set_status(number, &ack.done, Status::Done, again)?;
                let again = if strict { Again::Refuse } else { Again::Always };
                self.discount_untried(number, ack, scene);
                self.set_status(number, &ack.back, Status::Back(until), again)?;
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
        if let Some(log) = dead_letter_log {
            let earlier = self.dead_letters.as_ref().map_or(0, |(count, _)| *count);
            let count = ack.done.iter().map(Span::records).fold(earlier, u64::saturating_add);
            self.dead_letters = Some((count, log.clone()));
        }
        let is_copy = match before {
            // Its claim has ended, so no copy of it is taken.
            Some(_) if ended => false,
            Some(before) => {
                self.is_copy(ack, before.0 == self.position && before.1 == self.pieces)?
            }
            None => false,
        };
        if let Some(state) = ack.state.as_ref().filter(|_| !is_copy) {
            self.state = state.clone();
        }
        Ok(())
    }

    /// Moves the position of an ordered cursor forward.
    fn advance(&mut self, done: &[Span], scene: Scene, strict: bool) -> Result<(), AckRefused> {
        let Some(last) = done.iter().max_by_key(|span| span.to) else { return Ok(()) };
        if last.to > scene.end {
            return Err(AckRefused::NotHanded(*last));
        }
        if strict && done.iter().any(|span| span.from < self.position) {
            return Err(AckRefused::Repeated);
        }
        if last.to > self.position {
            self.count_passed_over(done, last.to.min(scene.oldest(self.takes_compacted)));
            // Its worker has the next record too.
            (self.position, self.deliveries) = (last.to, 1);
        }
        Ok(())
    }
}
