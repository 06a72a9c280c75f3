//! Locks: the cursor `lock` of a log below `_locks/` (`docs/applications/locks.md`).
//!
//! An ordinary worker is fenced by its claim's number. The holder of a lock acts on other systems
//! for as long as its lease runs. So a lock whose claim is dropped rests until that lease has ended.
//!
//! - A move or a deletion of the cursor knows the claim, and so the end of its lease.
//! - A restored or promoted copy does not know the last renewal. Holders keep the length of their
//!   lease in the cursor's state until they release the lock, and the next claim waits that long.

use super::{
    Claim, Cursor, Mode,
    apply::{load, store, summary},
};
use crate::{
    apply::Session,
    command::CursorId,
    keys,
    level::FormatLevel,
    types::Incarnation,
    view::{View, ViewError},
};

/// Begins the name of a lock's log.
pub const LOG_PREFIX: &str = "_locks/";
const CURSOR: &str = "lock";

/// The field of the state, which is a JSON object.
const LEASE_FIELD: &str = "\"lease_ms\"";

/// No node grants a longer lease, so a wrong state can't block a lock permanently.
const LONGEST_LEASE_MS: u64 = 24 * 3_600_000;

/// The worker and the attempt of the claim that stands for a dropped one.
const PREVIOUS_HOLDER: &str = "an evicted or lost holder, until its lease has ended";
const PREVIOUS_ATTEMPT: [u8; 16] = *b"a dropped claim.";

/// Whether these rules apply to the cursor.
pub(super) fn is_lock<V>(session: &Session<'_, V>, id: &CursorId, cursor: &Cursor) -> bool {
    session.has(FormatLevel::V0_10)
        && cursor.mode == Mode::Ordered
        && id.name.as_str() == CURSOR
        && id.log.as_str().starts_with(LOG_PREFIX)
}

/// Keeps the lease of a lock whose cursor is deleted, for the cursor that replaces it.
pub(super) fn keep_lease<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    mut deleted: Cursor,
) -> Result<(), ViewError> {
    deleted.replace_dropped_claim(session.lease_time());
    let mut summary = summary(session, of)?;
    summary.lock_held_until_ms = summary.lock_held_until_ms.max(deleted.held_until_ms());
    session.set_row(keys::cursor(keys::CURSOR, of, ""), Some(summary.encode().into()));
    Ok(())
}

/// Makes a lock that is about to be claimed wait for the holders of its dropped claims.
pub(super) fn before_claim<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    cursor: &mut Cursor,
) -> Result<(), ViewError> {
    cursor.rest_until(summary(session, of)?.lock_held_until_ms);
    cursor.replace_dropped_claim(session.lease_time());
    Ok(())
}

/// Whether a claim would have to wait. Like a claim, this starts the rest of a lock whose claim was dropped.
pub(crate) fn is_taken<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
) -> Result<bool, ViewError> {
    let now = session.lease_time();
    let stored = load(session, of, CURSOR)?.filter(|cursor| cursor.mode == Mode::Ordered);
    let Some(stored) = stored else { return Ok(summary(session, of)?.lock_held_until_ms > now) };
    let mut cursor = stored.clone();
    before_claim(session, of, &mut cursor)?;
    if cursor != stored {
        store(session, of, CURSOR, Some(&cursor));
    }
    Ok(cursor.held_until_ms() > now)
}

/// The lease that a holder has stored. All replicas must agree on it, so no library parses it.
fn stored_lease_ms(state: &[u8]) -> Option<u64> {
    let (_, rest) = str::from_utf8(state).ok()?.split_once(LEASE_FIELD)?;
    let value = rest.trim_ascii_start().strip_prefix(':')?.trim_ascii_start();
    let digits = value.split(|c: char| !c.is_ascii_digit()).next()?;
    Some(digits.parse::<u64>().ok()?.min(LONGEST_LEASE_MS))
}

impl Cursor {
    /// When the last lease that this cursor knows of ends.
    pub(super) fn held_until_ms(&self) -> u64 {
        self.claims.iter().map(|claim| claim.expires_ms).fold(self.rests_until_ms, u64::max)
    }

    pub(super) fn rest_until(&mut self, until_ms: u64) {
        self.rests_until_ms = self.rests_until_ms.max(until_ms);
    }

    /// Claims a lock for one lease of a holder that has neither a claim nor released it.
    fn replace_dropped_claim(&mut self, now: u64) {
        if self.claims.is_empty()
            && let Some(lease_ms) = stored_lease_ms(&self.state)
        {
            self.claims.push(Claim {
                number: self.next_claim,
                worker: PREVIOUS_HOLDER.into(),
                attempt: PREVIOUS_ATTEMPT,
                expires_ms: now.saturating_add(lease_ms).max(self.rests_until_ms),
            });
            self.next_claim += 1;
        }
    }
}
