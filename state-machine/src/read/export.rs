//! What copies and archives need to know, in addition to what clients see.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{Break, Continue},
};

use super::Reader;
use crate::{
    Malformed,
    access::PrincipalName,
    apply::Session,
    archive::{self, CURSOR_PREFIX, Report},
    clock::Inherited,
    cursor::{Cursor, CursorCopy, CursorName, Leases, Mode, Summary, retries},
    keys::{self, CURSOR},
    level::FormatLevel,
    outcome::LogDescription,
    producers::{self, ProducerCopy, Search},
    types::WriterEpoch,
    values::LogMeta,
    view::{View, ViewError},
};

/// The rest of a log's state, without its batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    pub owner: Option<PrincipalName>,
    /// Sorted by name, without those of archivers.
    pub cursors: Vec<(CursorName, CursorCopy)>,
    /// What a mirror adds to those cursors.
    pub leases: BTreeMap<CursorName, Leases>,
    /// The pages of those cursors' retries, each with a value that changes whenever it does.
    pub pages: BTreeMap<CursorName, u64>,
    /// Above the number of every claim that the log has granted.
    pub next_claim: u64,
    /// What a mirror needs to continue the ages. `None`: it is not known.
    pub skips: Option<Box<Inherited>>,
}

impl<V: View> Reader<V> {
    /// The highest writer epoch of any deleted log.
    #[must_use]
    pub fn epoch_floor(&self) -> WriterEpoch {
        WriterEpoch(self.group.epoch_floor)
    }

    /// The archivers' last reports, sorted by name. Only group 0 has any.
    pub fn archives(&self) -> Result<Vec<(CursorName, Report)>, ViewError> {
        let row = self.view.get(&keys::archives())?;
        archive::row::decode(row.as_deref()).map_err(ViewError::damaged("the row about archives"))
    }

    /// The next producers that a search finds in this view, or none at its end.
    pub fn next_producers(&self, search: &mut Search) -> Result<Vec<ProducerCopy>, ViewError> {
        producers::copy::export(&self.session(), search)
    }

    /// A session over this view, which is never committed.
    pub(crate) fn session(&self) -> Session<'_, V> {
        Session::over(&self.view, self.group.clone())
    }

    /// `log` is a description from this view.
    pub fn exported(&self, log: &LogDescription) -> Result<Exported, ViewError> {
        let row = self.view.get(&keys::log(log.name.as_str()))?.unwrap_or_default();
        let meta = LogMeta::decode(&row).map_err(ViewError::damaged("a log's row"))?;
        let has_skips = self.group.level >= FormatLevel::V0_10;
        let skips = Inherited::from_log(&self.group, &meta).filter(|_| has_skips);
        let mut exported =
            Exported { owner: meta.owner, next_claim: 1, skips, ..Exported::default() };
        // Most logs have never had a cursor, and a lookup costs much less than a scan.
        let summary = keys::cursor(CURSOR, log.incarnation, "");
        if self.view.get(&summary)?.is_none() {
            return Ok(exported);
        }
        let mut add = |key: &[u8], row: &[u8]| -> Result<(), Malformed> {
            let next_claim = match keys::parse_cursor(key)? {
                "" => Summary::decode(row)?.first_claim,
                name if name.starts_with(CURSOR_PREFIX) => 0,
                name => {
                    let name = CursorName::new(name).map_err(|_| Malformed("no valid name"))?;
                    let cursor = Cursor::decode(row)?;
                    exported.leases.extend(cursor.leases().map(|leases| (name.clone(), leases)));
                    exported.cursors.push((name, cursor.copy()));
                    cursor.next_claim()
                }
            };
            exported.next_claim = exported.next_claim.max(next_claim);
            Ok(())
        };
        let (end, mut added) = (keys::after_incarnation(CURSOR, log.incarnation), Ok(()));
        self.view.scan(&summary, &end, &mut |key, row| {
            added = add(key, row);
            if added.is_ok() { Continue(()) } else { Break(()) }
        })?;
        added.map_err(ViewError::damaged("the row of a cursor"))?;
        let session = self.session();
        for (name, _) in exported.cursors.iter().filter(|(_, copy)| copy.mode == Mode::Shared) {
            let pages = retries::copy::fingerprints(&session, log.incarnation, name.as_str())?;
            exported.pages.extend(pages);
        }
        Ok(exported)
    }

    /// One of [`Exported::pages`], with its delays.
    pub fn exported_page(
        &self,
        log: &LogDescription,
        name: &CursorName,
    ) -> Result<(CursorCopy, Option<Leases>), ViewError> {
        let page = retries::copy::page(&self.session(), log.incarnation, name)?;
        Ok((page.copy(), page.leases()))
    }
}
