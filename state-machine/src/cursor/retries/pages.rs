//! The rows of one cursor's retries: its [`Totals`], its pages, and their index by due time.
//!
//! A page is a shared [`Cursor`] without claims, whose open records are the retries.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    apply::Session,
    codec::{Input, Malformed, put_varint},
    cursor::{Cursor, Mode, Span, pieces::Status},
    digest,
    keys::{self, Key, RETRIES},
    limits::RETRY_PAGE_RECORDS,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// Number of the form of [`Totals`] ([`crate::level`]).
const FORM: u8 = 1;

/// The kinds of rows.
const TOTALS: u8 = 0;
const PAGE: u8 = 1;
const BY_DUE: u8 = 2;

/// What follows from a cursor's pages. The row exists only while there are any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub pages: u64,
    pub records: u64,
    /// The first listed record.
    pub first: Offset,
    /// No listed record is at or past this offset.
    pub end: Offset,
    /// When the first page is due, on the clock of leases.
    pub due_ms: u64,
}

impl Totals {
    fn encode(self) -> Vec<u8> {
        let mut out = vec![FORM];
        for number in [self.pages, self.records, self.first.0, self.end.0, self.due_ms] {
            put_varint(&mut out, number);
        }
        out
    }

    pub(crate) fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(row);
        input.version(FORM)?;
        let this = Self {
            pages: input.varint()?,
            records: input.varint()?,
            first: Offset(input.varint()?),
            end: Offset(input.varint()?),
            due_ms: input.varint()?,
        };
        input.end().map(|()| this)
    }
}

/// The number of the page that lists this record.
pub(super) fn page_of(offset: Offset) -> u64 {
    offset.0 / RETRY_PAGE_RECORDS
}

/// The part of `span` that belongs to a page.
pub(super) fn within_page(span: Span, number: u64) -> Option<Span> {
    let first = number.saturating_mul(RETRY_PAGE_RECORDS);
    span.within(Span { from: Offset(first), to: Offset(first.saturating_add(RETRY_PAGE_RECORDS)) })
}

/// A page without retries.
pub(super) fn empty_page() -> Cursor {
    Cursor::new(Mode::Shared, Offset(0), 0)
}

/// When the first retry of a page is due. `None`: it is empty.
fn due_ms(page: &Cursor) -> Option<u64> {
    page.waiting().map(|(_, due_ms)| due_ms).min()
}

fn records(page: &Cursor) -> u64 {
    page.waiting().map(|(piece, _)| piece.span.records()).sum()
}

/// The number with which a key ends.
fn last_number(key: &[u8]) -> u64 {
    u64::from_be_bytes(*key.last_chunk().expect("these keys are longer than an incarnation"))
}

/// One cursor's retries, with the changes that [`Self::store`] will write.
pub(crate) struct Retries<'a> {
    of: Incarnation,
    cursor: &'a str,
    pub totals: Totals,
    changed: BTreeMap<u64, Cursor>,
}

impl<'a> Retries<'a> {
    /// Retries without any page.
    pub(super) fn new(of: Incarnation, cursor: &'a str) -> Self {
        Self { of, cursor, totals: Totals::default(), changed: BTreeMap::new() }
    }

    /// `None` if the cursor has no pages.
    pub(crate) fn load<V: View>(
        session: &Session<'_, V>,
        of: Incarnation,
        cursor: &'a str,
    ) -> Result<Option<Self>, ViewError> {
        let this = Self::new(of, cursor);
        let totals = session.row(&this.key(TOTALS, []))?.map(|row| Totals::decode(&row));
        let totals = totals.transpose().map_err(ViewError::damaged("the row about retries"))?;
        Ok(totals.map(|totals| Self { totals, ..this }))
    }

    fn key<const N: usize>(&self, kind: u8, numbers: [u64; N]) -> Key {
        keys::retries(self.of, self.cursor, kind, numbers)
    }

    /// A page as it is stored.
    pub(super) fn stored<V: View>(
        &self,
        session: &Session<'_, V>,
        number: u64,
    ) -> Result<Cursor, ViewError> {
        let page = session.row(&self.key(PAGE, [number]))?.map(|row| Cursor::decode(&row));
        let page = page.transpose().map_err(ViewError::damaged("a page of retries"))?;
        Ok(page.unwrap_or_else(empty_page))
    }

    /// A page that the caller may change.
    pub(super) fn page<V: View>(
        &mut self,
        session: &Session<'_, V>,
        number: u64,
    ) -> Result<&mut Cursor, ViewError> {
        if !self.changed.contains_key(&number) {
            let page = self.stored(session, number)?;
            self.changed.insert(number, page);
        }
        Ok(self.changed.get_mut(&number).expect("it was just loaded"))
    }

    /// The numbers of all stored pages that may list records of `span`.
    pub(super) fn pages_in<V: View>(
        &self,
        session: &Session<'_, V>,
        span: Span,
    ) -> Result<Vec<u64>, ViewError> {
        let listed = Span { from: self.totals.first, to: self.totals.end };
        let Some(span) = span.within(listed) else { return Ok(Vec::new()) };
        let (first, last) = (page_of(span.from), page_of(Offset(span.to.0 - 1)));
        // Two lookups cost less than a scan.
        if last - first < 2 {
            return Ok((first..=last).collect());
        }
        let (from, to) = (self.key(PAGE, [first]), self.key(PAGE, [last + 1]));
        Ok(session.first_keys(&from, &to, usize::MAX)?.iter().map(|key| last_number(key)).collect())
    }

    /// The numbers of up to `limit` stored pages that are due at `now`, the longest overdue first.
    pub(super) fn due_pages<V: View>(
        &self,
        session: &Session<'_, V>,
        now: u64,
        limit: usize,
    ) -> Result<Vec<u64>, ViewError> {
        if self.totals.due_ms > now {
            return Ok(Vec::new());
        }
        let from = self.key(BY_DUE, [self.totals.due_ms]);
        let to = self.key(BY_DUE, [now.saturating_add(1)]);
        Ok(session.first_keys(&from, &to, limit)?.iter().map(|key| last_number(key)).collect())
    }

    /// The number of each stored page, with a value that changes whenever the page does.
    pub(super) fn fingerprints<V: View>(
        &self,
        session: &Session<'_, V>,
    ) -> Result<Vec<(u64, u64)>, ViewError> {
        let from = self.key(BY_DUE, [self.totals.due_ms]);
        let rows = session.scan(&from, &self.key(BY_DUE + 1, []))?;
        let parsed = rows.iter().map(|(key, row)| Ok((last_number(key), Input(row).u64()?)));
        parsed.collect::<Result<_, _>>().map_err(ViewError::damaged("the index of retries"))
    }

    /// Writes the changed pages, and adds them to the digest.
    pub(super) fn store<V: View>(&mut self, session: &mut Session<'_, V>) -> Result<(), ViewError> {
        let before = self.totals;
        if before.pages == 0 {
            self.totals = Totals { first: Offset(u64::MAX), due_ms: u64::MAX, ..before };
        }
        // Whether the first record, or the first due time, may have gone.
        let (mut first_has_changed, mut due_has_changed) = (false, false);
        for (number, mut new) in std::mem::take(&mut self.changed) {
            new.drop_done_ends();
            let old = self.stored(session, number)?;
            if new.pieces != old.pieces {
                first_has_changed |= before.pages > 0 && number == page_of(before.first);
                due_has_changed |= due_ms(&old) == Some(before.due_ms);
                self.replace(session, number, &old, &new)?;
            }
        }
        if self.totals.pages == 0 {
            self.totals = Totals::default();
        }
        // The searches begin at the previous values, so they don't pass the same deleted rows again.
        if first_has_changed && self.totals.pages > 0 {
            let key = self.first_key(session, PAGE, page_of(self.totals.first))?;
            self.totals.first = self.stored(session, last_number(&key))?.position;
        }
        if due_has_changed && self.totals.pages > 0 {
            let key = self.first_key(session, BY_DUE, self.totals.due_ms)?;
            self.totals.due_ms = last_number(&key[..key.len() - size_of::<u64>()]);
        }
        if self.totals != before {
            let row = (self.totals.pages > 0).then(|| self.totals.encode().into());
            session.set_row(self.key(TOTALS, []), row);
        }
        Ok(())
    }

    fn first_key<V: View>(
        &self,
        session: &Session<'_, V>,
        kind: u8,
        from: u64,
    ) -> Result<Key, ViewError> {
        let first = session.first_keys(&self.key(kind, [from]), &self.key(kind + 1, []), 1)?.pop();
        first.ok_or_else(|| ViewError::corrupt("the row about retries", "its pages are missing"))
    }

    /// Replaces a page and its entry in the index. The totals' first record and due time only fall here.
    fn replace<V: View>(
        &mut self,
        session: &mut Session<'_, V>,
        number: u64,
        old: &Cursor,
        new: &Cursor,
    ) -> Result<(), ViewError> {
        if let Some(due_ms) = due_ms(old) {
            let miscounted = || ViewError::corrupt("the row about retries", "it counts too few");
            let Totals { pages, records: listed, .. } = &mut self.totals;
            *pages = pages.checked_sub(1).ok_or_else(miscounted)?;
            *listed = listed.checked_sub(records(old)).ok_or_else(miscounted)?;
            session.set_row(self.key(BY_DUE, [due_ms, number]), None);
        }
        let key = self.key(PAGE, [number]);
        session.fold(&key);
        let Some(due_ms) = due_ms(new) else {
            session.set_row(key, None);
            return Ok(());
        };
        let listed = Span { from: new.position, to: new.next() };
        assert_eq!(within_page(listed, number), Some(listed), "a page lists only its own range");
        assert!(
            new.pieces.iter().all(|piece| !matches!(piece.status, Status::Held(_))),
            "only a cursor's row knows its claims"
        );
        self.totals = Totals {
            pages: self.totals.pages + 1,
            records: self.totals.records + records(new),
            first: self.totals.first.min(listed.from),
            end: self.totals.end.max(listed.to),
            due_ms: self.totals.due_ms.min(due_ms),
        };
        let row = new.encode();
        let fingerprint = Bytes::copy_from_slice(&digest::of_bytes(&row).0[..size_of::<u64>()]);
        session.fold(&fingerprint);
        session.set_row(self.key(BY_DUE, [due_ms, number]), Some(fingerprint));
        session.set_row(key, Some(row.into()));
        Ok(())
    }

    /// Moves the cursor's position to its first record that is open or listed.
    pub(super) fn hold_back(&self, cursor: &mut Cursor) {
        cursor.pass_done();
        if self.totals.pages > 0 {
            cursor.begin_at(self.totals.first);
        }
    }
}

/// Deletes all retries of a cursor.
pub(crate) fn remove<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    cursor: &str,
) -> Result<(), ViewError> {
    let Some(retries) = Retries::load(session, of, cursor)? else { return Ok(()) };
    // A deleted range would still show in the view, to a cursor that gets this name in the same batch.
    let (from, to) = (retries.key(TOTALS, []), retries.key(BY_DUE + 1, []));
    for key in session.first_keys(&from, &to, usize::MAX)? {
        session.set_row(key, None);
    }
    Ok(())
}

/// The names of a log's cursors that have pages.
pub(super) fn owners<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
) -> Result<Vec<String>, ViewError> {
    let (mut from, to) = (keys::of_incarnation(RETRIES, of), keys::after_incarnation(RETRIES, of));
    let mut names = Vec::new();
    while let Some(key) = session.first_keys(&from, &to, 1)?.pop() {
        let name = keys::parse_retries(&key).map_err(ViewError::damaged("the key of a retry"))?;
        from = keys::retries(of, name, u8::MAX, []);
        names.push(name.to_owned());
    }
    Ok(names)
}
