//! Moves retries between a cursor's row and its pages.

use super::pages::{Retries, page_of, within_page};
use crate::{
    apply::Session,
    cursor::{
        Cursor, Mode, SPANS, Scene, Span, apply,
        pieces::{Piece, Status},
    },
    level::FormatLevel,
    limits::{RETRIES_IN_ROW, RETRY_PAGE_RECORDS},
    planted,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// `None` if the cursor has no pages.
pub(crate) fn load<'a, V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &'a str,
    cursor: &Cursor,
) -> Result<Option<Retries<'a>>, ViewError> {
    match cursor.mode {
        Mode::Shared if session.has(FormatLevel::V0_10) => Retries::load(session, of, name),
        _ => Ok(None),
    }
}

/// Moves due retries into the row, enough for a claim of `max_records`, and counts the trimmed ones as missed.
/// Returns the number of pages. The caller must pass the cursor to [`page_out`].
pub(crate) fn before_claim<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: &mut Cursor,
    max_records: u32,
    scene: Scene,
) -> Result<u64, ViewError> {
    let Some(mut retries) = load(session, of, name, cursor)? else { return Ok(0) };
    cursor.pass_done();
    let trimmed = Span { from: Offset(0), to: scene.start };
    for number in retries.pages_in(session, trimmed)? {
        let page = retries.page(session, number)?;
        for (piece, _) in page.waiting_in(trimmed) {
            for span in cursor.done_in(piece.span) {
                cursor.miss(span, span.records());
            }
            page.overwrite(Piece::new(piece.span, Status::Done));
        }
    }
    retries.store(session)?;

    let (mut records, mut spans) = (0, 0);
    'pages: for number in retries.due_pages(session, scene.now, SPANS)? {
        let page = retries.page(session, number)?;
        let due: Vec<Piece> =
            page.waiting().filter(|(_, due_ms)| *due_ms <= scene.now).map(|it| it.0).collect();
        for piece in due {
            if records >= u64::from(max_records) || spans >= SPANS {
                break 'pages;
            }
            // The row of an incomplete copy may be older than its pages. It hands out the rest as new records.
            if let Some(span) = piece.span.within(cursor.unclaimed()) {
                page.overwrite(Piece::new(span, Status::Done));
            }
            for open in cursor.open_in(piece.span) {
                page.overwrite(cursor.to_check_later(open));
            }
            for span in cursor.done_in(piece.span) {
                cursor.overwrite(Piece { span, ..piece });
                records += span.records();
                spans += 1;
            }
        }
    }
    retries.store(session)?;
    Ok(retries.totals.pages)
}

/// Whether one of these records is a waiting retry, although the cursor's row shows it as done.
pub(crate) fn is_waiting<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: &Cursor,
    spans: &[Span],
) -> Result<bool, ViewError> {
    let Some(retries) = load(session, of, name, cursor)? else { return Ok(false) };
    for span in spans.iter().flat_map(|span| cursor.done_in(*span)) {
        for number in retries.pages_in(session, span)? {
            if !retries.stored(session, number)?.waiting_in(span).is_empty() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Brings the pages in line with a cursor that workers have changed, and moves its retries there.
/// Its previous row must still be stored.
pub(crate) fn page_out<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: &mut Cursor,
) -> Result<(), ViewError> {
    let needs_pages = session.has(FormatLevel::V0_10) && cursor.waiting().count() > RETRIES_IN_ROW;
    let mut retries = match load(session, of, name, cursor)? {
        Some(retries) => retries,
        None if needs_pages => Retries::new(of, name),
        None => return Ok(()),
    };
    let Some(before) = apply::load(session, of, name)? else { return Ok(()) };
    let acknowledged = before.open().filter(|piece| !cursor.has(piece));
    for span in acknowledged.flat_map(|piece| cursor.done_in(piece.span)) {
        update_listed(session, &mut retries, Piece::new(span, Status::Done))?;
    }
    let open: Vec<Piece> = cursor.open().collect();
    for piece in open {
        // A longer span costs the row no more than a short one, and would take many pages.
        if matches!(piece.status, Status::Back(_)) && piece.span.records() <= RETRY_PAGE_RECORDS {
            if !planted::is("paged_retries_dropped") {
                list(session, &mut retries, piece)?;
            }
            cursor.overwrite(Piece::new(piece.span, Status::Done));
        } else if !before.has(&piece) {
            update_listed(session, &mut retries, cursor.to_check_later(piece))?;
        }
    }
    retries.store(session)?;
    cursor.tidy();
    retries.hold_back(cursor);
    Ok(())
}

fn list<V: View>(
    session: &Session<'_, V>,
    retries: &mut Retries<'_>,
    piece: Piece,
) -> Result<(), ViewError> {
    for number in page_of(piece.span.from)..=page_of(Offset(piece.span.to.0 - 1)) {
        let span = within_page(piece.span, number).expect("the span reaches each of these pages");
        retries.page(session, number)?.overwrite(Piece { span, ..piece });
    }
    Ok(())
}

/// Changes those records of `piece` that are listed.
pub(super) fn update_listed<V: View>(
    session: &Session<'_, V>,
    retries: &mut Retries<'_>,
    piece: Piece,
) -> Result<(), ViewError> {
    for number in retries.pages_in(session, piece.span)? {
        let page = retries.page(session, number)?;
        for (listed, _) in page.waiting_in(piece.span) {
            page.overwrite(Piece { span: listed.span, ..piece });
        }
    }
    Ok(())
}

impl Cursor {
    /// How a page lists a piece that is open in this row: as due when the row could hand it out.
    fn to_check_later(&self, piece: Piece) -> Piece {
        let Status::Held(number) = piece.status else { return piece };
        let claim = self.claims.iter().find(|claim| claim.number == number);
        Piece { status: Status::Back(claim.map_or(0, |claim| claim.expires_ms)), ..piece }
    }
}
