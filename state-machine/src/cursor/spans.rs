//! Reads and changes the status of any span of a shared cursor, regardless of its claims.

use super::{
    Cursor, Offset, Span,
    pieces::{Piece, Status},
};

impl Span {
    /// The records that both spans have, if any.
    pub(super) fn within(self, other: Self) -> Option<Self> {
        let both = Self { from: self.from.max(other.from), to: self.to.min(other.to) };
        (both.from < both.to).then_some(both)
    }
}

impl Cursor {
    /// The records that were never handed out, including future ones.
    pub(super) fn unclaimed(&self) -> Span {
        Span { from: self.next(), to: Offset(u64::MAX) }
    }

    /// The pieces that are not done.
    pub(super) fn open(&self) -> impl Iterator<Item = Piece> {
        self.pieces.iter().copied().filter(|piece| piece.status != Status::Done)
    }

    /// The pieces that were given back, each with its due time.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (Piece, u64)> {
        self.pieces.iter().filter_map(with_due_time)
    }

    /// Whether it has exactly this piece.
    pub(super) fn has(&self, piece: &Piece) -> bool {
        self.pieces_in(piece.span).eq([*piece])
    }

    /// The pieces, cut to `span`.
    fn pieces_in(&self, span: Span) -> impl Iterator<Item = Piece> {
        let first = self.pieces.partition_point(|piece| piece.span.to <= span.from);
        let cut = move |piece: &Piece| Some(Piece { span: piece.span.within(span)?, ..*piece });
        self.pieces[first..].iter().map_while(cut)
    }

    pub(super) fn open_in(&self, span: Span) -> Vec<Piece> {
        self.pieces_in(span).filter(|piece| piece.status != Status::Done).collect()
    }

    pub(super) fn waiting_in(&self, span: Span) -> Vec<(Piece, u64)> {
        self.pieces_in(span).filter_map(|piece| with_due_time(&piece)).collect()
    }

    /// The parts of `span` that are done, including those below the position.
    pub(super) fn done_in(&self, span: Span) -> Vec<Span> {
        let passed = span.within(Span { from: Offset(0), to: self.position });
        let done = self.pieces_in(span).filter(|piece| piece.status == Status::Done);
        passed.into_iter().chain(done.map(|piece| piece.span)).collect()
    }

    /// Lowers the position to `offset`, if it is higher. The records in between are done.
    pub(super) fn begin_at(&mut self, offset: Offset) {
        if offset < self.position {
            let passed = Span { from: offset, to: self.position };
            self.pieces.insert(0, Piece::new(passed, Status::Done));
            self.position = offset;
        }
    }

    /// Moves the position past the first piece, if that is done.
    pub(super) fn pass_done(&mut self) {
        if let Some(Piece { status: Status::Done, span, .. }) = self.pieces.first().copied() {
            self.pieces.remove(0);
            self.position = span.to;
        }
    }

    /// Replaces the status of some records. Any records between them and the known ones are done.
    pub(super) fn overwrite(&mut self, piece: Piece) {
        self.begin_at(piece.span.from);
        let next = self.next();
        if next < piece.span.to {
            self.pieces.push(Piece::new(Span { from: next, to: piece.span.to }, Status::Done));
        }
        let (from, to) = (self.split(piece.span.from), self.split(piece.span.to));
        self.pieces.splice(from..to, [piece]);
    }

    /// Leaves only the pieces from the first open one to the last.
    pub(super) fn drop_done_ends(&mut self) {
        self.tidy();
        self.pieces.pop_if(|piece| piece.status == Status::Done);
    }
}

fn with_due_time(piece: &Piece) -> Option<(Piece, u64)> {
    match piece.status {
        Status::Back(due_ms) => Some((*piece, due_ms)),
        Status::Done | Status::Held(_) => None,
    }
}
