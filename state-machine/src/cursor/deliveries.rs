//! A claim counts as a delivery from its start, because a worker that crashes can't report anything. The
//! count is taken back when it is certain that a record was not tried.

use super::{Ack, AckRefused, Claimed, Cursor, Mode, Offset, Piece, Scene, Status};

impl Cursor {
    /// Ends a claim whose worker has not tried the records from `from` on.
    pub(crate) fn release_untried(
        &mut self,
        claim: u64,
        from: Offset,
        scene: Scene,
    ) -> Result<(), AckRefused> {
        match self.mode {
            Mode::Ordered => {
                let is_held = self.claims.iter().any(|held| held.number == claim);
                if is_held && self.may_be_first(from, scene) {
                    self.deliveries = self.deliveries.saturating_sub(1);
                }
            }
            Mode::Shared => {
                if self.holder_of(from) == Some(claim) {
                    self.split(from);
                }
                for piece in &mut self.pieces {
                    if piece.status == Status::Held(claim) && piece.span.from >= from {
                        piece.deliveries = piece.deliveries.saturating_sub(1);
                    }
                }
            }
        }
        self.ack(&Ack { claim, release: true, ..Ack::default() }, scene, false)
    }

    /// Takes back the count of the records that a claim gives back untried.
    pub(super) fn discount_untried(&mut self, claim: u64, ack: &Ack, scene: Scene) {
        let back = if ack.untried { ack.back.as_slice() } else { &[] };
        if self.mode == Mode::Ordered {
            // Only the record at the position is counted.
            if back.iter().any(|span| self.may_be_first(span.from, scene)) {
                self.deliveries = self.deliveries.saturating_sub(1);
            }
            return;
        }
        let held: Vec<Piece> = back.iter().flat_map(|span| self.open_in(*span)).collect();
        // Overlapping spans set the same count twice.
        for piece in held.into_iter().filter(|piece| piece.status == Status::Held(claim)) {
            self.overwrite(Piece { deliveries: piece.deliveries.saturating_sub(1), ..piece });
        }
    }

    /// When the lease of an ordered cursor's worker has expired, if it has.
    pub(super) fn abandoned_at(&self, now: u64) -> Option<u64> {
        let expires_ms = self.claims.first().map(|claim| claim.expires_ms);
        expires_ms.filter(|at| self.mode == Mode::Ordered && *at <= now)
    }

    /// Makes a claim of an ordered cursor the first delivery of its record, which no earlier worker can have tried.
    pub(crate) fn discount_idle_claims(&mut self, claimed: &mut Claimed) {
        if let (Mode::Ordered, [handed]) = (self.mode, &mut claimed.handed[..]) {
            (self.deliveries, handed.deliveries) = (1, 1);
        }
    }
}
