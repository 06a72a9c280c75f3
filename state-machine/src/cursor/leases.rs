//! The claims and retry delays that a mirror copies with a cursor.
//!
//! Each group has its own clock of leases, so a copy gets the time that was left at the cut. It
//! counts that from its arrival, so a lease ends there no earlier than its worker expects.

use bytes::Bytes;

use super::{CLAIMS, Cursor, LOST, Mode, Status};
use crate::{
    codec::Malformed,
    limits::{MAX_CURSOR_PIECES, MAX_WORKER_BYTES},
};

/// What a [`CursorCopy`](super::CursorCopy) lacks of its cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leases(Cursor);

impl Leases {
    /// It has the form of a cursor's row.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.0.encode()
    }

    /// # Errors
    /// [`Malformed`] if no cursor can have such claims.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let cursor = Cursor::decode(bytes)?;
        let claims = &cursor.claims;
        let most_claims = if cursor.mode == Mode::Ordered { 1 } else { CLAIMS };
        let has_its_claim = |status: Status| match status {
            Status::Held(number) => claims.binary_search_by_key(&number, |it| it.number).is_ok(),
            Status::Done | Status::Back(_) => true,
        };
        let is_valid = claims.len() <= most_claims
            && claims.is_sorted_by(|earlier, later| earlier.number < later.number)
            && claims.iter().all(|claim| claim.number < cursor.next_claim)
            && claims.iter().all(|claim| claim.worker.len() <= MAX_WORKER_BYTES)
            && cursor.lost.len() <= LOST
            && cursor.pieces.len() <= 4 * MAX_CURSOR_PIECES
            && cursor.pieces.iter().all(|it| it.span.records() > 0 && has_its_claim(it.status));
        is_valid.then_some(Self(cursor)).ok_or(Malformed("claims that no cursor can have"))
    }

    /// Whether they belong to this cursor, which is from [`Cursor::from_copy`].
    pub(super) fn fit(&self, copy: &Cursor) -> bool {
        let own = &self.0;
        own.mode == copy.mode
            && own.next() == copy.next()
            && own.next_claim == copy.next_claim
            && (own.mode == Mode::Shared || own.pieces.is_empty())
    }

    /// The copy with these leases. `source_ms` on their clock is `now` on that of the copy's group.
    pub(super) fn added_to(&self, copy: &Cursor, source_ms: u64, now: u64) -> Cursor {
        let local = |at: u64| if at > source_ms { now.saturating_add(at - source_ms) } else { 0 };
        let mut cursor = Cursor {
            hold: copy.hold,
            state: copy.state.clone(),
            dead_letters: copy.dead_letters.clone(),
            commit: copy.commit,
            rests_until_ms: local(self.0.rests_until_ms),
            ..self.0.clone()
        };
        cursor.claims.iter_mut().for_each(|claim| claim.expires_ms = local(claim.expires_ms));
        for piece in &mut cursor.pieces {
            if let Status::Back(at) = &mut piece.status {
                *at = local(*at);
            }
        }
        cursor
    }
}

impl Cursor {
    /// `None` if its copy lacks nothing.
    pub(crate) fn leases(&self) -> Option<Leases> {
        let is_plain = self.claims.is_empty()
            && self.pieces.is_empty()
            && self.lost.is_empty()
            && self.missed.is_none()
            && self.rests_until_ms == 0;
        (!is_plain).then(|| {
            Leases(Self { state: Bytes::new(), dead_letters: None, commit: None, ..self.clone() })
        })
    }

    /// Ends all claims. Their workers may still be busy, so the records wait for the leases.
    pub(super) fn revoke_claims(&mut self) {
        for claim in std::mem::take(&mut self.claims) {
            match self.mode {
                Mode::Ordered => self.rests_until_ms = self.rests_until_ms.max(claim.expires_ms),
                Mode::Shared => self.release(claim.number, claim.expires_ms),
            }
            self.lost.push(claim.number);
        }
        self.forget_lost();
        self.commit.iter_mut().for_each(|commit| commit.epoch = 0);
    }
}
