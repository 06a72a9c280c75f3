//! Cursors in copies of logs. Such a copy has no claims; only a mirror adds [`Leases`](super::Leases).

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Commit, Cursor, Hold, Mode, Piece, Span, Status, Summary, apply, retries};
use crate::{
    access::PrincipalName,
    apply::Session,
    codec::Malformed,
    command::LogCopy,
    copy::leap,
    keys::{self, CURSOR, HOLD},
    level::FormatLevel,
    limits::{MAX_CURSOR_PIECES, MAX_CURSOR_STATE_BYTES, MAX_CURSORS_PER_LOG, MAX_HOLDING_CURSORS},
    outcome::Refused,
    types::{LogName, Offset},
    view::{View, ViewError},
};

/// What a copy keeps of a [`Cursor`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorCopy {
    pub mode: Mode,
    pub position: Offset,
    /// Shared: the records from the position on that were handed out.
    pub delivered: Vec<Delivered>,
    /// Ordered: how often the record at the position was handed out.
    pub deliveries: u32,
    pub state: Bytes,
    pub hold: Hold,
    pub next_claim: u64,
    pub missed_records: u64,
    pub dead_letters: Option<(u64, LogName)>,
    /// The committed offset, without its epoch: the coordinators of a copy count their own.
    pub committed: Option<Offset>,
    pub owner: Option<PrincipalName>,
}

/// Records that were handed out, from the end of the previous ones on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// One past the last.
    pub to: Offset,
    pub acknowledged: bool,
    pub deliveries: u32,
}

impl Cursor {
    #[must_use]
    pub fn copy(&self) -> CursorCopy {
        let delivered = self.pieces.iter().map(|piece| Delivered {
            to: piece.span.to,
            acknowledged: piece.status == Status::Done,
            deliveries: piece.deliveries,
        });
        CursorCopy {
            mode: self.mode,
            position: self.position,
            delivered: delivered.collect(),
            deliveries: self.deliveries,
            state: self.state.clone(),
            hold: self.hold,
            next_claim: self.next_claim,
            missed_records: self.missed_records,
            dead_letters: self.dead_letters.clone(),
            committed: self.committed().map(|(offset, _)| offset),
            owner: self.owner.clone(),
        }
    }

    /// The inverse of [`Self::copy`], for a cursor without claims.
    ///
    /// # Errors
    /// [`Malformed`] if no cursor can be like this.
    pub fn from_copy(copy: CursorCopy) -> Result<Self, Malformed> {
        if copy.state.len() > MAX_CURSOR_STATE_BYTES {
            return Err(Malformed("a cursor whose state is too large"));
        }
        if copy.committed.is_some_and(|at| at < copy.position || copy.mode != Mode::Ordered) {
            return Err(Malformed("a commit that is below its cursor, or of a shared one"));
        }
        let past_end = copy.committed.filter(|offset| *offset > copy.position);
        let mut this = Self {
            commit: copy.committed.map(|_| Commit { epoch: 0, past_end }),
            deliveries: copy.deliveries,
            state: copy.state,
            hold: copy.hold,
            missed_records: copy.missed_records,
            dead_letters: copy.dead_letters,
            owner: copy.owner,
            ..Self::new(copy.mode, copy.position, copy.next_claim)
        };
        for Delivered { to, acknowledged, deliveries } in copy.delivered {
            let span = Span { from: this.next(), to };
            if span.from >= to || copy.mode == Mode::Ordered {
                return Err(Malformed("delivered records that don't follow a shared cursor"));
            }
            let status = if acknowledged { Status::Done } else { Status::Back(0) };
            this.pieces.push(Piece { span, status, deliveries });
        }
        this.tidy();
        // A claim splits a few pieces without checking the limit.
        if this.pieces.len() > 2 * MAX_CURSOR_PIECES {
            return Err(Malformed("a cursor with too many separate spans"));
        }
        Ok(this)
    }
}

/// The row about the log's cursors after the copy.
fn summary<V: View>(session: &Session<'_, V>, copy: &LogCopy) -> Result<Summary, ViewError> {
    let mut summary = apply::summary(session, copy.incarnation)?;
    for (name, cursor) in copy.cursors.iter().filter(|(name, _)| !name.is_page()) {
        let old = apply::load(session, copy.incarnation, name.as_str())?;
        summary.cursors += u64::from(old.is_none());
        let held = old.is_some_and(|old| old.hold.is_some());
        summary.holding =
            (summary.holding + u64::from(cursor.hold.is_some())).saturating_sub(held.into());
    }
    let next_claim = copy.finish.as_ref().map_or(0, |finish| leap(finish.next_claim));
    Ok(Summary { first_claim: summary.first_claim.max(next_claim), ..summary })
}

/// Why the cursors of a copy are refused, if they are.
pub(crate) fn check<V: View>(
    session: &Session<'_, V>,
    copy: &LogCopy,
) -> Result<Option<Refused>, ViewError> {
    if copy.cursors.is_empty() {
        return Ok(None);
    }
    let (log, mut names) = (copy.name.clone(), BTreeSet::new());
    if !copy.cursors.iter().all(|(name, _)| names.insert(name)) {
        return Ok(Some(Refused::BadCopy { log, why: "a cursor appears twice" }));
    }
    let Summary { cursors, holding, .. } = summary(session, copy)?;
    let most = match session.has(FormatLevel::V0_10) {
        true => super::apply::MAX_CURSORS_WITH_RESERVE,
        false => MAX_CURSORS_PER_LOG,
    };
    let counts =
        [("cursors", cursors, most), ("cursors that keep records", holding, MAX_HOLDING_CURSORS)];
    let over = counts.into_iter().find(|(_, count, limit)| count > limit);
    Ok(over.map(|(what, _, limit)| Refused::TooManyCursors { log, what, limit }))
}

/// Stores the checked cursors of a copy.
pub(crate) fn store<V: View>(
    session: &mut Session<'_, V>,
    copy: &LogCopy,
) -> Result<(), ViewError> {
    if copy.cursors.is_empty() && copy.finish.is_none() {
        return Ok(());
    }
    let (of, summary) = (copy.incarnation, summary(session, copy)?);
    session.set_row(keys::cursor(CURSOR, of, ""), Some(summary.encode().into()));
    let (pages, cursors): (Vec<_>, Vec<_>) = copy.cursors.iter().partition(|it| it.0.is_page());
    let pages = pages.into_iter().map(|(name, page)| (name, Some(page.clone())));
    let mut changed = retries::copy::store(session, of, pages)?;
    for (name, cursor) in cursors {
        changed.insert(name.as_str());
        assert!(cursor.claims.is_empty(), "a copied cursor has no claims");
        let cursor = Cursor { next_claim: leap(cursor.next_claim), ..cursor.clone() };
        let kept = cursor.hold.is_some().then(Bytes::new);
        session.set_row(keys::cursor(HOLD, of, name.as_str()), kept);
        apply::store(session, of, name.as_str(), Some(&cursor));
    }
    retries::copy::hold_back(session, of, changed)
}
