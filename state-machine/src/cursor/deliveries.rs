//! A claim counts as a delivery from its start, because a worker that crashes can't report anything. The
//! count is taken back when it is certain that a record was not tried.

use super::{Ack, AckRefused, Claimed, Cursor, Mode, Offset, Scene, Status};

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
                if from <= self.position && self.claims.iter().any(|held| held.number == claim) {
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

    /// No earlier worker of an ordered cursor has tried a record that does not exist yet.
    pub(crate) fn discount_idle_claims(&mut self, claimed: &mut Claimed, end: Offset) {
        if let (Mode::Ordered, [handed]) = (self.mode, &mut claimed.handed[..])
            && self.position == end
        {
            (self.deliveries, handed.deliveries) = (1, 1);
        }
    }
}
