//! Reads of the state. Everything that comes from the disk is checked: damaged or missing data is
//! an error, never a wrong or a shorter answer.

mod access;
mod batches;
mod check;
mod compacted;
mod compaction;
mod expiries;
mod export;
mod fingerprint;
mod gap;
mod history;
mod lag;
mod links;
mod lost;
mod old_rows;
mod quota;
mod record_times;
mod rehearsal;
mod rescue;
mod row_check;
mod rows;
mod shares;
mod stored_rows;
mod ties;

use std::ops::ControlFlow;

pub use self::{
    batches::{BatchChecksum, StoredBatch},
    check::{CheckPosition, Checked, Damage, LogRange},
    compacted::CompactedPage,
    expiries::{DueTable, Expiries},
    export::Exported,
    fingerprint::Fingerprint,
    gap::Gap,
    lag::{CursorLag, LaggingCursors},
    lost::{Holding, Loss},
    old_rows::OldRowKey,
    row_check::RowCheck,
    rows::RowPage,
    stored_rows::{StoredRow, Sums},
};
use crate::{
    access::{AccessMeta, Principal, PrincipalName},
    apply::Session,
    attributes::{self, Attributes},
    clock::Stamp,
    cursor::{Cursor, CursorName, Jobs, PROGRESS_PREFIX, Scene, owner, retries},
    keys::{self, BATCH, BatchKey, CURSOR},
    level::FormatLevel,
    outcome::LogDescription,
    retention::Retention,
    types::{
        AccessRevision, Digest, Incarnation, LogIndex, LogName, LogPoint, Offset, Term, TimestampMs,
    },
    values::{DigestMark, GroupMeta, LogMeta},
    view::{View, ViewError},
};

/// A cursor, and how far it is behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorDescription {
    pub name: CursorName,
    pub cursor: Cursor,
    /// Its owner may not read the log, so the next principal that uses the cursor takes it.
    pub has_owner_lapsed: bool,
    /// Records that are unacknowledged.
    pub records: u64,
    /// The same records by their state.
    pub jobs: Jobs,
    /// Bytes of the batches from its position on.
    pub bytes: u64,
    /// Records that were trimmed before they were acknowledged.
    pub missed: u64,
    /// When the first unacknowledged record was appended; `None`: it is at the end.
    pub oldest: Option<TimestampMs>,
    /// The clock of leases, for [`crate::cursor::Claim::expires_ms`].
    pub now: u64,
}

/// Reads of one view.
#[derive(Clone, Debug)]
pub struct Reader<V> {
    view: V,
    group: GroupMeta,
}

impl<V: View> Reader<V> {
    /// Reads from `view`.
    ///
    /// # Errors
    /// [`ViewError`] if the group's row can't be read.
    pub fn new(view: V) -> Result<Self, ViewError> {
        let group = match view.get(&keys::group())? {
            Some(row) => GroupMeta::decode(&row).map_err(ViewError::group)?,
            None => GroupMeta::default(),
        };
        Ok(Self { view, group })
    }

    /// The last entry applied in this view; `None` before the first.
    #[must_use]
    pub fn applied(&self) -> Option<LogPoint> {
        self.group.applied
    }

    /// The group's rolling digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.group.digest
    }

    /// The group's format level.
    #[must_use]
    pub fn level(&self) -> FormatLevel {
        self.group.level
    }

    /// The group's clock; `None` below [`FormatLevel::V0_7`].
    #[must_use]
    pub fn clock(&self) -> Option<TimestampMs> {
        (self.group.level >= FormatLevel::V0_7).then(|| self.group.clock.now())
    }

    /// What the clock would show after an entry with this stamp. It moves only with entries.
    #[must_use]
    pub fn clock_after(&self, stamp: Stamp) -> TimestampMs {
        if self.group.level < FormatLevel::V0_7 {
            return self.group.log_time.max(stamp.time);
        }
        let mut clock = self.group.clock;
        clock.advance(self.group.level, clock.term_of(stamp), stamp);
        clock.now()
    }

    /// Number of logs.
    #[must_use]
    pub fn log_count(&self) -> u64 {
        self.group.logs
    }

    /// The time of the latest entry ([`GroupMeta::log_time`]).
    #[must_use]
    pub fn log_time(&self) -> TimestampMs {
        self.group.log_time
    }

    /// The log with this name, without its attributes. `None` also if it has moved to another group.
    pub fn log(&self, name: &LogName) -> Result<Option<LogDescription>, ViewError> {
        if !self.owns(name) {
            return Ok(None);
        }
        let Some(row) = self.view.get(&keys::log(name.as_str()))? else { return Ok(None) };
        let meta = LogMeta::decode(&row)
            .map_err(ViewError::damaged(&format!("the row of log {:?}", name.as_str())))?;
        Ok(Some(meta.describe(name.clone())))
    }

    /// Adds the attributes to a description from this view.
    pub fn with_attributes(&self, mut log: LogDescription) -> Result<LogDescription, ViewError> {
        if log.attributes_version > 0 {
            let row = self.view.get(&attributes::key(log.incarnation))?;
            log.attributes = Some(Attributes::of_row(row)?);
        }
        Ok(log)
    }

    /// Whether this log is a partition of a topic.
    pub fn is_partition(&self, log: Incarnation) -> Result<bool, ViewError> {
        let Some(row) = self.view.get(&attributes::key(log))? else { return Ok(false) };
        Ok(crate::topic::is_part(&Attributes::of_row(Some(row))?))
    }

    /// The number of partitions, if this log from the same view is partition 0 of several. Otherwise 0.
    pub fn partitions(&self, log: &LogDescription) -> Result<u32, ViewError> {
        if log.attributes_version == 0 || !crate::topic::is_name(log.name.as_str()) {
            return Ok(0);
        }
        let row = self.view.get(&attributes::key(log.incarnation))?;
        Ok(crate::topic::partitions(&Attributes::of_row(row)?))
    }

    /// All principals, and the row about them.
    pub fn principals(&self) -> Result<(AccessMeta, Vec<(PrincipalName, Principal)>), ViewError> {
        let (mut meta, mut principals, mut damage) = (AccessMeta::default(), Vec::new(), None);
        self.view.scan(&keys::principal(""), &keys::after_principals(), &mut |key, row| {
            let mut read = || {
                let name = &key[1..];
                if name.is_empty() {
                    meta = AccessMeta::decode(row)?;
                    return Ok(());
                }
                let name = std::str::from_utf8(name).ok().and_then(|n| PrincipalName::new(n).ok());
                let name = name.ok_or(crate::Malformed("no valid name of a principal"))?;
                principals.push((name, Principal::decode(row)?));
                Ok(())
            };
            match read() {
                Ok(()) => ControlFlow::Continue(()),
                Err(why) => {
                    damage = Some(ViewError::damaged("a principal's row")(why));
                    ControlFlow::Break(())
                }
            }
        })?;
        damage.map_or(Ok((meta, principals)), Err)
    }

    /// The version of the table of principals.
    pub fn access_revision(&self) -> Result<AccessRevision, ViewError> {
        Ok(self.access_meta()?.revision)
    }

    /// The row about the principals.
    pub fn access_meta(&self) -> Result<AccessMeta, ViewError> {
        let row = self.view.get(&keys::principal(""))?;
        let meta = row.map(|row| AccessMeta::decode(&row)).transpose();
        let meta = meta.map_err(ViewError::damaged("the row about principals"))?;
        Ok(meta.unwrap_or_default())
    }

    /// Up to `limit` logs whose retention has to be checked by the time `until`, the most urgent first.
    /// `after`: the time and the log with which the previous page ended.
    pub fn due(
        &self,
        after: Option<(TimestampMs, Incarnation)>,
        until: TimestampMs,
        limit: usize,
    ) -> Result<Vec<(TimestampMs, LogName, Incarnation)>, ViewError> {
        let from = match after {
            Some((due, log)) => keys::due(due, Incarnation(log.0.saturating_add(1))),
            None => keys::due(TimestampMs(0), Incarnation(0)),
        };
        let to = keys::due(TimestampMs(until.0.saturating_add(1)), Incarnation(0));
        self.due_between(&from, &to, limit)
    }

    fn due_between(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<(TimestampMs, LogName, Incarnation)>, ViewError> {
        let mut due = Vec::new();
        self.view.scan(from, to, &mut |key, _| {
            due.push(keys::parse_due(key));
            if due.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let named = due.into_iter().map(|parsed| {
            let (at, incarnation) = parsed.map_err(ViewError::damaged("a log that is due"))?;
            let name = self.name_of(incarnation)?.ok_or_else(|| {
                ViewError::corrupt(format!("log {incarnation}"), "it is due and has no name")
            })?;
            Ok((at, name, incarnation))
        });
        named.collect()
    }

    /// The first offset of a log that `retention` and its cursors would keep in an entry with this stamp.
    pub fn first_kept(
        &self,
        name: &LogName,
        retention: &Retention,
        stamp: Stamp,
    ) -> Result<Option<Offset>, ViewError> {
        crate::retention::apply::preview(&self.view, name, retention, stamp)
    }

    /// Like [`Self::first_kept`], if no cursor held any records.
    pub fn first_kept_without_holds(
        &self,
        name: &LogName,
        retention: &Retention,
        stamp: Stamp,
    ) -> Result<Option<Offset>, ViewError> {
        crate::retention::apply::preview_without_holds(&self.view, name.as_str(), retention, stamp)
    }

    /// Up to `limit` cursors of a log whose names sort after `after`, in order of their names.
    pub fn cursors(
        &self,
        log: &LogDescription,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<CursorDescription>, ViewError> {
        self.cursors_with_prefix(log, "", after, limit)
    }

    /// Like [`Self::cursors`], but only those whose names start with `prefix`. The others are not read.
    pub fn cursors_with_prefix(
        &self,
        log: &LogDescription,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<CursorDescription>, ViewError> {
        // The row without a name is about all of them.
        let mut from = keys::cursor(CURSOR, log.incarnation, after.unwrap_or_default());
        from.push(0);
        let mut to = keys::cursor(CURSOR, log.incarnation, prefix);
        let from = from.max(to.clone());
        // No name has this byte.
        to.push(u8::MAX);
        if from >= to {
            return Ok(Vec::new());
        }
        let mut found = Vec::new();
        self.view.scan(&from, &to, &mut |key, row| {
            found.push((key.to_vec(), Cursor::decode(row)));
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let described = found.into_iter().map(|(key, cursor)| {
            let cursor = cursor.map_err(ViewError::damaged("the row of a cursor"))?;
            let name = keys::parse_cursor(&key).ok().and_then(|name| CursorName::new(name).ok());
            let name = name.ok_or_else(|| ViewError::corrupt("the key of a cursor", "no name"))?;
            self.describe_cursor(log, name, cursor)
        });
        described.collect()
    }

    /// The cursor of this name.
    pub fn cursor(
        &self,
        log: &LogDescription,
        name: &CursorName,
    ) -> Result<Option<CursorDescription>, ViewError> {
        let row = self.view.get(&keys::cursor(CURSOR, log.incarnation, name.as_str()))?;
        let Some(row) = row else { return Ok(None) };
        let cursor = Cursor::decode(&row).map_err(ViewError::damaged("the row of a cursor"))?;
        self.describe_cursor(log, name.clone(), cursor).map(Some)
    }

    fn describe_cursor(
        &self,
        log: &LogDescription,
        name: CursorName,
        mut cursor: Cursor,
    ) -> Result<CursorDescription, ViewError> {
        let now = self.group.led_ms;
        let has_owner_lapsed = cursor.owner.is_some() && {
            let mut session = Session::over(&self.view, self.group.clone());
            owner::current(&mut session, log.name.as_str(), &cursor)?.is_none()
        };
        // The log may have grown since a commit past its end.
        if let Some((committed, _)) = cursor.committed() {
            cursor.position = committed.min(log.next_offset);
        }
        if name.as_str().starts_with(PROGRESS_PREFIX) {
            let (records, bytes, missed, oldest) = (0, 0, 0, None);
            let jobs = Jobs::default();
            return Ok(CursorDescription {
                name,
                cursor,
                has_owner_lapsed,
                records,
                jobs,
                bytes,
                missed,
                oldest,
                now,
            });
        }
        let from = cursor.position.max(log.start_offset);
        let (mut bytes, mut oldest) = (0, None);
        if from < log.next_offset {
            let to = keys::after_incarnation(BATCH, log.incarnation);
            let first = self.view.first_key(&keys::batches_from(log.incarnation, from), &to)?;
            let first = first.ok_or_else(|| {
                ViewError::corrupt(format!("log {:?}", log.name.as_str()), "a batch is missing")
            })?;
            let first = BatchKey::parse(&first).map_err(ViewError::damaged("a batch's key"))?;
            let row = self.view.get(&keys::log(log.name.as_str()))?;
            let meta = row.map(|row| LogMeta::decode(&row)).transpose();
            let meta = meta.map_err(ViewError::damaged("a log's row"))?;
            bytes = meta.map_or(0, |meta| meta.total_bytes.saturating_sub(first.bytes_before));
            oldest = Some(first.timestamp);
        }
        let level = self.group.level;
        let rows_from = log.rows_from();
        let mut scene =
            Scene { start: log.start_offset, rows_from, end: log.next_offset, now, level };
        let covers_compacted = cursor.covers_compacted(name.as_str(), log.is_compacted(), level);
        if covers_compacted && let Some(ahead) = self.compacted_ahead(log, cursor.position)? {
            // They are counted as if they preceded the log's start without gaps.
            scene.start.0 -= ahead.records;
            oldest = Some(ahead.oldest);
        }
        let session = Session::over(&self.view, self.group.clone());
        let mut jobs =
            retries::count::jobs(&session, log.incarnation, name.as_str(), &cursor, scene)?;
        if covers_compacted {
            jobs.trimmed = cursor.unacknowledged(Offset(0), rows_from);
        }
        let records = jobs.unacknowledged();
        // A cursor counts what it has missed only when a worker comes, which may be never.
        let missed = cursor.missed_records.saturating_add(jobs.trimmed);
        Ok(CursorDescription {
            name,
            cursor,
            has_owner_lapsed,
            records,
            jobs,
            bytes,
            missed,
            oldest,
            now,
        })
    }

    /// Bytes of the batches in all logs of this group that a principal created.
    pub fn stored_by(&self, owner: &PrincipalName) -> Result<u64, ViewError> {
        let row = self.view.get(&keys::stored(owner.as_str()))?;
        let bytes = row.map(|row| row.as_ref().try_into().map(u64::from_le_bytes)).transpose();
        let bytes =
            bytes.map_err(|_| ViewError::corrupt("what a principal stores", "no number"))?;
        Ok(bytes.unwrap_or_default())
    }

    /// The name of the log that is stored under this incarnation.
    pub fn name_of(&self, incarnation: Incarnation) -> Result<Option<LogName>, ViewError> {
        let Some(row) = self.view.get(&keys::name(incarnation))? else { return Ok(None) };
        let name = std::str::from_utf8(&row).ok().and_then(|name| LogName::new(name).ok());
        name.map(Some)
            .ok_or_else(|| ViewError::corrupt(format!("log {incarnation}"), "it has no name"))
    }

    /// Whether the log with this incarnation still exists, or did when it moved to another group.
    pub fn exists(&self, incarnation: Incarnation) -> Result<bool, ViewError> {
        Ok(self.view.get(&keys::name(incarnation))?.is_some())
    }

    /// Up to `limit` logs whose names start with `prefix` and sort after `after`, in order of their
    /// names.
    pub fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<LogDescription>, ViewError> {
        let from = keys::log(prefix);
        let from = after.map_or(from.clone(), |after| from.max(keys::after_log(after)));
        let mut logs = Vec::new();
        let mut damage = None;
        self.view.scan(&from, &keys::after_logs(prefix), &mut |key, row| {
            if logs.len() == limit {
                return ControlFlow::Break(());
            }
            let parsed = keys::parse_log(key).and_then(|name| {
                let name = LogName::new(name)
                    .map_err(|_| crate::Malformed("the key of a log holds no log name"))?;
                Ok(LogMeta::decode(row)?.describe(name))
            });
            match parsed {
                Ok(log) => {
                    logs.extend(self.owns(&log.name).then_some(log));
                    ControlFlow::Continue(())
                }
                Err(why) => {
                    damage = Some(ViewError::corrupt("the row of a log", why.0));
                    ControlFlow::Break(())
                }
            }
        })?;
        damage.map_or(Ok(logs), Err)
    }

    /// The offset of the first readable record with a timestamp of `time` or later, if there is
    /// one.
    pub fn offset_for_timestamp(
        &self,
        log: &LogDescription,
        time: TimestampMs,
    ) -> Result<Option<Offset>, ViewError> {
        let to = keys::after_incarnation(BATCH, log.incarnation);
        // Timestamps never fall within a log. All below `low` is older than `time`, and nothing
        // from `high` on is.
        let (mut low, mut high) = (log.start_offset, log.next_offset);
        while low < high {
            let middle = Offset(low.0 + (high.0 - low.0) / 2);
            let from = keys::batches_from(log.incarnation, middle);
            let Some(key) = self.view.first_key(&from, &to)? else {
                return Err(ViewError::corrupt(
                    format!("log {:?}", log.name.as_str()),
                    format!("the batch of offset {middle} is missing"),
                ));
            };
            let key = BatchKey::parse(&key).map_err(ViewError::damaged("a batch's key"))?;
            if key.timestamp >= time {
                high = middle;
            } else {
                low = Offset(key.last_offset.0.saturating_add(1));
            }
        }
        Ok((low < log.next_offset).then_some(low))
    }

    /// The term of the entry at `index`, if it is applied.
    pub fn term_at(&self, index: LogIndex) -> Result<Option<Term>, ViewError> {
        if self.group.applied.is_none_or(|applied| index > applied.index) {
            return Ok(None);
        }
        Ok(self.term_before(index)?.map(|(_, term)| term))
    }

    /// The first entry and the number of the last entry's term.
    pub fn last_term(&self) -> Result<Option<(LogIndex, Term)>, ViewError> {
        self.group.applied.map_or(Ok(None), |applied| self.term_before(applied.index))
    }

    /// The first entry and the number of the term that an applied index belongs to.
    fn term_before(&self, index: LogIndex) -> Result<Option<(LogIndex, Term)>, ViewError> {
        let terms = keys::term(LogIndex(0));
        let Some(key) = self.view.last_key(&terms, &keys::after_terms(index))? else {
            return Ok(None);
        };
        let first = keys::parse_term(&key).map_err(ViewError::damaged("a term's key"))?;
        let row = self.view.get(&key)?;
        let term = row.as_deref().and_then(|row| row.try_into().ok()).map(u64::from_be_bytes);
        match term {
            Some(term) => Ok(Some((first, Term(term)))),
            None => Err(ViewError::corrupt("a term's row", "it holds no term")),
        }
    }

    /// The digests recorded at a log index, if they are still there.
    pub fn digest_mark(&self, index: LogIndex) -> Result<Option<DigestMark>, ViewError> {
        let row = self.view.get(&keys::mark(index))?;
        row.map(|row| DigestMark::decode(&row))
            .transpose()
            .map_err(ViewError::damaged("a digest mark"))
    }
}
