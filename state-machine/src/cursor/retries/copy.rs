//! Pages of retries in copies of logs.
//!
//! A page travels as a cursor with a reserved name, so mirrors and archives carry it, and send only changed ones.
//! Those names sort first, so a cursor's row never arrives before the pages of the retries that it has given up.

use std::collections::BTreeSet;

use super::{
    exchange::update_listed,
    pages::{Retries, empty_page, owners, remove, within_page},
};
use crate::{
    apply::Session,
    cursor::{
        Cursor, CursorName, Mode, Span, apply,
        pieces::{Piece, Status},
    },
    level::FormatLevel,
    limits::LimitExceeded,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// No cursor's name has this character. `quorate_proto::cursors` has it too.
const MARK: char = '!';

impl CursorName {
    /// The name of a cursor or of a page in a copy.
    ///
    /// # Errors
    /// The rule for the names of cursors, if it is neither.
    pub fn in_copy(name: &str) -> Result<Self, LimitExceeded> {
        let is_page = parse(name).is_some_and(|(cursor, number)| {
            Self::new(cursor).is_ok() && Self::of_page(cursor, number).as_str() == name
        });
        if is_page { Ok(Self(name.into())) } else { Self::new(name) }
    }

    fn of_page(cursor: &str, number: u64) -> Self {
        Self(format!("{MARK}{cursor}{MARK}{number}").into())
    }

    /// Whether it names a page of retries.
    #[must_use]
    pub fn is_page(&self) -> bool {
        self.0.starts_with(MARK)
    }
}

/// The cursor and the number in the name of a page.
fn parse(name: &str) -> Option<(&str, u64)> {
    let (cursor, number) = name.strip_prefix(MARK)?.split_once(MARK)?;
    Some((cursor, number.parse().ok()?))
}

/// The names of a cursor's pages, each with a value that changes whenever the page does.
pub(crate) fn fingerprints<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    cursor: &str,
) -> Result<Vec<(CursorName, u64)>, ViewError> {
    let Some(retries) = Retries::load(session, of, cursor)? else { return Ok(Vec::new()) };
    let pages = retries.fingerprints(session)?.into_iter();
    Ok(pages.map(|(number, print)| (CursorName::of_page(cursor, number), print)).collect())
}

/// The page with this name.
pub(crate) fn page<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &CursorName,
) -> Result<Cursor, ViewError> {
    let (cursor, number) = parse(name.as_str()).expect("the caller has the name of a page");
    Retries::new(of, cursor).stored(session, number)
}

/// Stores or deletes pages of a copy, and returns the names of their cursors. The caller stores the copy's cursors
/// afterwards, and then calls [`hold_back`].
pub(crate) fn store<'a, V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    pages: impl IntoIterator<Item = (&'a CursorName, Option<Cursor>)>,
) -> Result<BTreeSet<&'a str>, ViewError> {
    let mut cursors = BTreeSet::new();
    for (name, copy) in pages {
        let (cursor, number) = parse(name.as_str()).expect("the caller has the name of a page");
        let stored = Retries::load(session, of, cursor)?;
        let mut retries = stored.unwrap_or_else(|| Retries::new(of, cursor));
        let page = retries.page(session, number)?;
        *page = empty_page();
        for (piece, _) in copy.iter().flat_map(Cursor::waiting) {
            if let Some(span) = within_page(piece.span, number) {
                page.overwrite(Piece { span, ..piece });
            }
        }
        retries.store(session)?;
        cursors.insert(cursor);
    }
    Ok(cursors)
}

/// The cursor whose retries a page lists.
pub(crate) fn owner(page: &CursorName) -> Option<&str> {
    parse(page.as_str()).map(|(cursor, _)| cursor)
}

/// Gives these cursors the positions that follow from their rows and their pages.
pub(crate) fn hold_back<'a, V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    names: impl IntoIterator<Item = &'a str>,
) -> Result<(), ViewError> {
    if !session.has(FormatLevel::V0_10) {
        return Ok(());
    }
    for name in names {
        let stored = apply::load(session, of, name)?;
        let Some(stored) = stored.filter(|cursor| cursor.mode == Mode::Shared) else { continue };
        let retries = Retries::load(session, of, name)?.unwrap_or_else(|| Retries::new(of, name));
        let mut cursor = stored.clone();
        retries.hold_back(&mut cursor);
        if cursor != stored {
            apply::store(session, of, name, Some(&cursor));
        }
    }
    Ok(())
}

/// Deletes the pages of all cursors of a log that are not `kept`, including those whose rows never arrived.
pub(crate) fn remove_all<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    kept: impl Fn(&Session<'_, V>, &str) -> Result<bool, ViewError>,
) -> Result<(), ViewError> {
    for name in owners(session, of)? {
        if !kept(session, &name)? {
            remove(session, of, &name)?;
        }
    }
    Ok(())
}

/// Forgets the retries of a log from `end` on, after its cursors were moved back.
pub(crate) fn rewind<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    end: Offset,
) -> Result<(), ViewError> {
    let names = owners(session, of)?;
    for name in &names {
        let Some(mut retries) = Retries::load(session, of, name)? else { continue };
        let cut_off = Span { from: end, to: Offset(u64::MAX) };
        update_listed(session, &mut retries, Piece::new(cut_off, Status::Done))?;
        retries.store(session)?;
    }
    hold_back(session, of, names.iter().map(String::as_str))
}
