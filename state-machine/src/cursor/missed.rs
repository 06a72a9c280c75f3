//! Records that are trimmed or expire before a cursor has acknowledged them. Each is counted once,
//! and reported with every claim until a worker that got the report has acknowledged something.
//!
//! Records stay with a worker whose lease runs, even if they are trimmed: it may have read them
//! already. If it has not, it finds that out when it reads.

use super::{Cursor, Mode, Offset, Piece, Scene, Span, Status};

/// Records that were trimmed before they were acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missed {
    /// From the first to the last of them.
    pub span: Span,
    /// Their number: others in between were acknowledged, or are with a worker.
    pub records: u64,
    /// Workers with this claim, or a later one, got the report.
    pub(super) since: u64,
}

impl Cursor {
    /// Passes over records that the log does not have any more.
    pub(super) fn skip_gone(&mut self, Scene { start, now, .. }: Scene) {
        if start <= self.position {
            return;
        }
        match self.mode {
            Mode::Ordered if self.claims.iter().any(|claim| claim.expires_ms > now) => {}
            Mode::Ordered => self.skip_all(start),
            Mode::Shared => self.skip_unheld(start, now),
        }
    }

    /// Skips everything below `start`, claimed or not.
    fn skip_all(&mut self, start: Offset) {
        let mut gone = self.cut_before(start);
        let next = gone.last().map_or(self.position, |piece| piece.span.to);
        if next < start {
            gone.push(Piece::new(Span { from: next, to: start }, Status::Back(0)));
        }
        gone.retain(|piece| piece.status != Status::Done);
        (self.position, self.deliveries) = (start, 0);
        // What follows may be done already.
        self.tidy();
        if let Some(first) = gone.first() {
            let records = gone.iter().map(|piece| piece.span.records()).sum();
            self.miss(Span { from: first.span.from, to: start }, records);
        }
    }

    /// Skips the unclaimed records below `start`. Expired claims that have such records are lost.
    fn skip_unheld(&mut self, start: Offset, now: u64) {
        let next = self.next();
        if next < start {
            self.pieces.push(Piece::new(Span { from: next, to: start }, Status::Back(0)));
        }
        let below = self.split(start);
        for at in 0..below {
            if let Status::Held(by) = self.pieces[at].status
                && self.has_expired(by, now)
            {
                self.take_over(by, now);
            }
            if let Piece { span, status: Status::Back(_), .. } = self.pieces[at] {
                self.pieces[at].status = Status::Done;
                self.miss(span, span.records());
            }
        }
        self.tidy();
    }

    pub(super) fn miss(&mut self, mut span: Span, mut records: u64) {
        self.missed_records = self.missed_records.saturating_add(records);
        if let Some(earlier) = self.missed {
            span.from = span.from.min(earlier.span.from);
            span.to = span.to.max(earlier.span.to);
            records = records.saturating_add(earlier.records);
        }
        self.missed = Some(Missed { span, records, since: self.next_claim });
    }

    /// Counts the records below `gone` that the worker of an ordered cursor leaves out of `done`. They need no
    /// report: the worker has either read them, or got an error when it tried.
    pub(super) fn count_passed_over(&mut self, done: &[Span], gone: Offset) {
        let mut done = done.to_vec();
        done.sort_unstable_by_key(|span| span.from);
        let mut reached = self.position;
        for span in done {
            let left_out = span.from.min(gone).0.saturating_sub(reached.0);
            self.missed_records = self.missed_records.saturating_add(left_out);
            reached = reached.max(span.to);
        }
    }
}
