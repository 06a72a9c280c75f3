//! The records between the position of a shared cursor and the first unclaimed record:
//! spans without gaps, each with one status.

use super::{AckRefused, Ask, CLAIMS, Cursor, Handed, Offset, SPANS, Span};
use crate::limits::MAX_CURSOR_PIECES;

/// The status of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Done,
    /// With this claim.
    Held(u64),
    /// Given back: others may have them from this time on.
    Back(u64),
}

/// Whether a claim may name records that it no longer has. Nothing changes for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Again {
    /// No: something that must not be done twice depends on it.
    Refuse,
    /// If they are acknowledged.
    IfDone,
    /// Yes. What it gave back may be anywhere when it says so again.
    Always,
}

/// Neighbouring records with the same status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub span: Span,
    pub status: Status,
    /// How often they were handed out.
    pub deliveries: u32,
}

impl Piece {
    pub(super) fn new(span: Span, status: Status) -> Self {
        Self { span, status, deliveries: 0 }
    }
}

impl Cursor {
    /// Makes a piece begin at `at`, if that is inside of one. Returns the number of the first piece that
    /// begins there or after it.
    pub(super) fn split(&mut self, at: Offset) -> usize {
        let after = self.pieces.partition_point(|piece| piece.span.to <= at);
        match self.pieces.get_mut(after) {
            Some(piece) if piece.span.from < at => {
                let mut rest = *piece;
                piece.span.to = at;
                rest.span.from = at;
                self.pieces.insert(after + 1, rest);
                after + 1
            }
            _ => after,
        }
    }

    /// Takes out all pieces below `start`. Claims without any records left end.
    pub(super) fn cut_before(&mut self, start: Offset) -> Vec<Piece> {
        let below = self.split(start);
        let gone: Vec<Piece> = self.pieces.drain(..below).collect();
        if self.mode == super::Mode::Shared {
            let pieces = &self.pieces;
            let holds = |number| pieces.iter().any(|piece| piece.status == Status::Held(number));
            self.claims.retain(|claim| holds(claim.number));
        }
        gone
    }

    /// What a claim still has to do.
    pub(super) fn held_by(&self, number: u64) -> impl Iterator<Item = Handed> {
        let held = self.pieces.iter().filter(move |piece| piece.status == Status::Held(number));
        held.map(|piece| Handed { span: piece.span, deliveries: piece.deliveries })
    }

    pub(super) fn holder_of(&self, offset: Offset) -> Option<u64> {
        let at = self.pieces.partition_point(|piece| piece.span.to <= offset);
        match self.pieces.get(at).map(|piece| piece.status) {
            Some(Status::Held(number)) => Some(number),
            _ => None,
        }
    }

    /// Whether all of these records are acknowledged.
    pub(super) fn is_done(&self, span: Span) -> bool {
        let open = |piece: &&Piece| piece.status != Status::Done && piece.span.to > span.from;
        let first_open = self.pieces.iter().find(open).map_or(self.next(), |piece| piece.span.from);
        span.to <= first_open.max(self.position)
    }

    /// Hands records to a new claim: first those that come back, then new ones. A worker that held them under an
    /// expired lease loses its claim. False if there are none.
    pub(super) fn take_some(&mut self, number: u64, ask: &Ask, end: Offset, now: u64) -> bool {
        if self.claims.len() >= CLAIMS {
            return false;
        }
        let mut left = u64::from(ask.max_records);
        let (mut taken, mut losers) = (Vec::new(), Vec::new());
        for piece in &self.pieces {
            let loser = match piece.status {
                Status::Back(at) if at <= now => None,
                Status::Held(by) if self.has_expired(by, now) => Some(by),
                _ => continue,
            };
            if left == 0 || taken.len() == SPANS {
                break;
            }
            // A crash counts against all records of a claim, so a record is alone in its last one.
            if piece.deliveries > 0
                && ask.max_deliveries == Some(piece.deliveries.saturating_add(1))
            {
                if !taken.is_empty() {
                    left = 0;
                    break;
                }
                left = 1;
            }
            let records = piece.span.records().min(left);
            left -= records;
            taken.push(Span { from: piece.span.from, to: Offset(piece.span.from.0 + records) });
            losers.extend(loser);
        }
        losers.into_iter().for_each(|loser| self.take_over(loser, now));
        for span in &taken {
            let (from, to) = (self.split(span.from), self.split(span.to));
            for piece in &mut self.pieces[from..to] {
                piece.status = Status::Held(number);
                piece.deliveries = piece.deliveries.saturating_add(1);
            }
        }
        let next = self.next();
        let fresh = (end.0 - next.0).min(left);
        // Leave capacity for acknowledgements, which cut pieces in two.
        if fresh > 0 && taken.len() < SPANS && self.pieces.len() < MAX_CURSOR_PIECES / 2 {
            let span = Span { from: next, to: Offset(next.0 + fresh) };
            self.pieces.push(Piece { span, status: Status::Held(number), deliveries: 1 });
            taken.push(span);
        }
        !taken.is_empty()
    }

    /// Ends a claim against its worker's will, if it has not ended yet.
    pub(super) fn take_over(&mut self, number: u64, now: u64) {
        if let Some(at) = self.claims.iter().position(|claim| claim.number == number) {
            self.claims.remove(at);
            self.lost.push(number);
            self.forget_lost();
            self.release(number, now);
        }
    }

    pub(super) fn has_expired(&self, number: u64, now: u64) -> bool {
        self.claims.iter().any(|claim| claim.number == number && claim.expires_ms <= now)
    }

    /// Gives back everything that a claim has.
    pub(super) fn release(&mut self, number: u64, until: u64) {
        for piece in &mut self.pieces {
            if piece.status == Status::Held(number) {
                piece.status = Status::Back(until);
            }
        }
    }

    /// Puts records of a claim somewhere else.
    pub(super) fn set_status(
        &mut self,
        number: u64,
        spans: &[Span],
        status: Status,
        again: Again,
    ) -> Result<(), AckRefused> {
        for span in spans {
            if span.to > self.next() {
                return Err(AckRefused::NotHanded(*span));
            }
            if again == Again::Refuse && span.from < self.position {
                return Err(AckRefused::Repeated);
            }
            let (from, to) = (self.split(span.from), self.split(span.to));
            for at in from..to {
                match self.pieces[at].status {
                    Status::Held(by) if by == number => self.pieces[at].status = status,
                    Status::Done if again == Again::Refuse => return Err(AckRefused::Repeated),
                    Status::Done => {}
                    Status::Held(_) | Status::Back(_) if again == Again::Always => {}
                    Status::Held(_) | Status::Back(_) => {
                        return Err(AckRefused::Lost(self.holder(spans)));
                    }
                }
            }
        }
        Ok(())
    }

    /// Joins neighbours, and moves the position past what is done.
    pub(super) fn tidy(&mut self) {
        self.pieces.dedup_by(|next, piece| {
            let same = next.status == piece.status
                && (next.deliveries == piece.deliveries || next.status == Status::Done);
            if same {
                piece.span.to = next.span.to;
            }
            same
        });
        self.pass_done();
    }
}
