//! Counts a cursor's unacknowledged records by their state.

use super::pages::Retries;
use crate::{
    apply::Session,
    cursor::{CLAIMS, Cursor, Mode, Scene, Span, pieces::Status},
    limits::{MAX_CURSOR_PIECES, MAX_RETRY_PAGES},
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// The unacknowledged records of a cursor. Of an ordered one, only the first can be running or delayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Jobs {
    /// A worker can claim them now.
    pub ready: u64,
    /// With a worker whose lease runs.
    pub running: u64,
    /// Given back, with a delay that has not passed.
    pub delayed: u64,
    /// Trimmed, and not yet counted as missed.
    pub trimmed: u64,
    /// The cursor is at one of its limits, and hands out no new records.
    pub is_full: bool,
}

impl Jobs {
    /// The records that the log still has.
    #[must_use]
    pub fn unacknowledged(&self) -> u64 {
        self.ready + self.running + self.delayed
    }
}

/// Counts the jobs of a cursor. It reads only the pages that are due, trimmed, or have running jobs.
pub(crate) fn jobs<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: &Cursor,
    scene: Scene,
) -> Result<Jobs, ViewError> {
    let mut jobs = in_row(cursor, scene);
    let retries = match cursor.mode {
        Mode::Shared => Retries::load(session, of, name)?,
        Mode::Ordered => None,
    };
    let Some(retries) = retries else { return Ok(jobs) };
    let trimmed = Span { from: Offset(0), to: scene.start };
    let mut numbers = retries.due_pages(session, scene.now, usize::MAX)?;
    for span in cursor.open().map(|piece| piece.span).chain([trimmed, cursor.unclaimed()]) {
        numbers.extend(retries.pages_in(session, span)?);
    }
    numbers.sort_unstable();
    numbers.dedup();
    let mut unread = retries.totals.records;
    for number in numbers {
        for (piece, due_ms) in retries.stored(session, number)?.waiting() {
            unread = unread.saturating_sub(piece.span.records());
            for span in cursor.done_in(piece.span) {
                let gone = span.within(trimmed).map_or(0, |gone| gone.records());
                let kept = if due_ms > scene.now { &mut jobs.delayed } else { &mut jobs.ready };
                *kept += span.records() - gone;
                jobs.trimmed += gone;
            }
        }
    }
    jobs.delayed += unread;
    jobs.is_full |= retries.totals.pages >= MAX_RETRY_PAGES;
    Ok(jobs)
}

fn in_row(cursor: &Cursor, Scene { start, end, now, .. }: Scene) -> Jobs {
    let all = cursor.unacknowledged(start, end);
    let (mut running, mut delayed) = (0, 0);
    match cursor.mode {
        Mode::Ordered if cursor.claims.iter().any(|claim| claim.expires_ms > now) => {
            running = all.min(1);
        }
        Mode::Ordered if cursor.rests_until_ms > now => delayed = all.min(1),
        Mode::Ordered => {}
        Mode::Shared => {
            for piece in cursor.open_in(Span { from: start, to: end }) {
                match piece.status {
                    Status::Held(by) if !cursor.has_expired(by, now) => {
                        running += piece.span.records();
                    }
                    Status::Back(due_ms) if due_ms > now => delayed += piece.span.records(),
                    _ => {}
                }
            }
        }
    }
    Jobs {
        ready: all - running - delayed,
        running,
        delayed,
        trimmed: cursor.unacknowledged(Offset(0), start),
        is_full: cursor.claims.len() >= CLAIMS || cursor.pieces.len() >= MAX_CURSOR_PIECES / 2,
    }
}
