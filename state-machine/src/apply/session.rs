//! The state as the next entry of a batch must see it: the view, overlaid with the changes of the
//! batch so far. Rows of logs and producers are kept decoded; each is read once and written once.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{ControlFlow, Range},
};

use bytes::Bytes;

use crate::{
    Malformed,
    access::{AccessMeta, Principal, PrincipalName},
    clock::Stamp,
    codec::owned,
    digest, history,
    keys::{self, BATCH, BatchKey, CHUNK, CURSOR, EXPIRY, HOLD, Key, PRODUCER, RETRIES},
    level::FormatLevel,
    limits::{DIGEST_MARKS, MAX_MARKED_LOGS},
    lost::Placeholders,
    mirror::Link,
    planted,
    producers::{self, Head},
    table::{compaction::schedule, expiry},
    types::{Incarnation, LogIndex, LogName, LogPoint, Offset, ProducerId, Term, TimestampMs},
    values::{DigestMark, GroupMeta, LogMeta, MarkedLog},
    view::{View, ViewError, Writes},
};

pub(crate) struct Cached<T> {
    /// `None` if there is no such row.
    pub(crate) value: Option<T>,
    dirty: bool,
}

pub(crate) struct Session<'v, V> {
    pub(crate) view: &'v V,
    pub(crate) group: GroupMeta,
    /// The leader's wall-clock time for the current entry.
    pub(crate) wall: TimestampMs,
    /// The same, if a majority of the nodes agreed on it.
    pub(crate) agreed: Option<TimestampMs>,
    logs: BTreeMap<LogName, Cached<LogMeta>>,
    pub(crate) producers: BTreeMap<(Incarnation, ProducerId), Cached<Head>>,
    access: Option<AccessMeta>,
    links: Option<Vec<Link>>,
    principals: BTreeMap<String, Option<Principal>>,
    /// By how much the bytes in the logs of principals have changed.
    stored: BTreeMap<PrincipalName, i64>,
    /// Other rows that later entries may read; `None` for a deleted one.
    pub(crate) rows: BTreeMap<Key, Option<Bytes>>,
    /// The bytes among them that are copies of stored rows. The size of the entries does not bound these.
    pub(crate) copied_bytes: usize,
    /// Tables whose rows in the view this session has deleted.
    pub(crate) cleared_tables: BTreeSet<Incarnation>,
    /// Logs whose producers in the view this session has deleted.
    pub(crate) cleared_producers: BTreeSet<Incarnation>,
    /// Logs that are known to be partitions. [`crate::attributes`] maintains this.
    pub(crate) partitions: BTreeSet<Incarnation>,
    /// Batches appended by this session, in order.
    pub(crate) appended: BTreeMap<Incarnation, Vec<BatchKey>>,
    /// For copies that this session has cut or refilled: the view's batches count only in this range.
    pub(super) reshaped: BTreeMap<Incarnation, Range<Offset>>,
    /// The placeholders of this session. They hide all other batches at their offsets.
    pub(super) placeholders: BTreeMap<Incarnation, Vec<Placeholders>>,
    /// Batches and deleted ranges, in order. [`Self::finish`] adds the cached rows.
    pub(crate) writes: Writes,
    /// What the digest of the current entry is made of.
    folded: Vec<u8>,
    /// How often a row was set or removed.
    changes: u64,
}

/// Enough for the digest of an entry with a few appends.
const FOLDED_BYTES: usize = 1024;

/// The tables whose keys begin with an incarnation.
const OF_INCARNATION: [u8; 7] = [BATCH, PRODUCER, CHUNK, EXPIRY, CURSOR, HOLD, RETRIES];

impl<'v, V: View> Session<'v, V> {
    pub(crate) fn open(view: &'v V) -> Result<Self, ViewError> {
        let group = match view.get(&keys::group())? {
            Some(row) => GroupMeta::decode(&row).map_err(ViewError::group)?,
            None => GroupMeta::default(),
        };
        Ok(Self::over(view, group))
    }

    /// A session for a caller that has read the group's row from `view`.
    pub(crate) fn over(view: &'v V, group: GroupMeta) -> Self {
        Self {
            view,
            group,
            wall: TimestampMs(0),
            agreed: None,
            logs: BTreeMap::new(),
            producers: BTreeMap::new(),
            access: None,
            links: None,
            principals: BTreeMap::new(),
            stored: BTreeMap::new(),
            rows: BTreeMap::new(),
            copied_bytes: 0,
            cleared_tables: BTreeSet::new(),
            cleared_producers: BTreeSet::new(),
            partitions: BTreeSet::new(),
            appended: BTreeMap::new(),
            reshaped: BTreeMap::new(),
            placeholders: BTreeMap::new(),
            writes: Writes::default(),
            folded: Vec::with_capacity(FOLDED_BYTES),
            changes: 0,
        }
    }

    pub(crate) fn begin(&mut self, at: LogPoint) -> Result<(), ViewError> {
        assert!(self.folded.is_empty(), "each entry has a digest of its own");
        if let Some(applied) = self.group.applied
            && (at.index <= applied.index || at.term < applied.term)
        {
            return Err(ViewError::corrupt(
                "the order of entries",
                format!(
                    "entry {}.{} does not follow {}.{}, the last one applied",
                    at.term, at.index, applied.term, applied.index
                ),
            ));
        }
        Ok(())
    }

    /// Moves the group's clocks on to those of an entry.
    pub(crate) fn advance_clocks(&mut self, term: Term, stamp: Stamp) {
        let timestamp = stamp.time;
        self.wall = timestamp;
        self.agreed = stamp.trust.map(|_| timestamp);
        self.group.log_time = self.group.log_time.max(timestamp);
        if self.has(FormatLevel::V0_7) {
            let elected = self.group.clock.term() != term;
            let before = self.group.clock.now();
            let step = self.group.clock.advance(self.group.level, term, stamp);
            if self.has(FormatLevel::V0_10) {
                self.clock_moved(step.skipped_ms);
            }
            if elected && self.group.clock.term() == term && self.has(FormatLevel::V0_9) {
                history::mark_term(self, timestamp);
            }
            self.group.gains.note(before, self.group.clock.now(), step.gained_tenths);
            self.group.led_ms = self.group.led_ms.saturating_add(step.led_ms);
            if elected && planted::is("lease_lost_at_election") {
                self.group.led_ms += 86_400_000;
            }
        }
    }

    /// Follows a move of the clock, whose last `skipped_ms` count in no age.
    pub(crate) fn clock_moved(&mut self, skipped_ms: u64) {
        assert!(self.has(FormatLevel::V0_10), "lower levels store no skips");
        let now = self.group.clock.now();
        self.group.log_time = now;
        self.group.skips.note(now, skipped_ms);
    }

    /// The time that leases run on.
    pub(crate) fn lease_time(&self) -> u64 {
        self.group.led_ms
    }

    /// The time for logs and batches, and by which producers expire.
    pub(crate) fn now(&self) -> TimestampMs {
        if self.has(FormatLevel::V0_7) { self.group.clock.now() } else { self.group.log_time }
    }

    pub(crate) fn membership(&mut self, blob: Bytes) {
        self.rows.insert(keys::membership(), Some(blob));
    }

    /// Reads a log's row, once per session.
    fn load_log(&mut self, name: &str) -> Result<(), ViewError> {
        if self.logs.contains_key(name) {
            return Ok(());
        }
        let row = self.view.get(&keys::log(name))?;
        let meta = row.map(|row| LogMeta::decode(&row)).transpose();
        let value =
            meta.map_err(|why| ViewError::corrupt(format!("the row of log {name:?}"), why.0))?;
        self.logs.insert(owned(name), Cached { value, dirty: false });
        Ok(())
    }

    pub(crate) fn log(&mut self, name: &str) -> Result<Option<&LogMeta>, ViewError> {
        self.load_log(name)?;
        Ok(self.logs[name].value.as_ref())
    }

    /// The names whose rows this session has read or written.
    pub(super) fn loaded_logs(&self) -> impl Iterator<Item = &LogName> {
        self.logs.keys()
    }

    /// The group's links, sorted by name.
    pub(crate) fn links(&mut self) -> Result<&[Link], ViewError> {
        if self.links.is_none() && self.group.links > 0 {
            let links = Link::decode_all(&self.row(&keys::links())?.unwrap_or_default());
            self.links = Some(links.map_err(ViewError::damaged("the row about links"))?);
        }
        Ok(self.links.as_deref().unwrap_or_default())
    }

    /// Replaces the group's links, and adds a change to the digest.
    pub(crate) fn set_links(&mut self, mut links: Vec<Link>) -> Result<(), ViewError> {
        links.sort_by(|a, b| a.key.name.cmp(&b.key.name));
        if self.links()? != links.as_slice() {
            let row = Link::encode_all(&links);
            self.fold(&row);
            self.set_row(keys::links(), (!links.is_empty()).then(|| row.into()));
            self.group.links = links.len() as u64;
            self.links = Some(links);
        }
        Ok(())
    }

    /// Sets or removes a log's row, and adds that to the digest. It also maintains the lists of
    /// tables that are due for expiry or compaction.
    pub(crate) fn set_log(&mut self, name: &str, mut meta: Option<LogMeta>) {
        let listed = self.logs.get(name).and_then(|slot| schedule::key(slot.value.as_ref()?));
        schedule::update(self, listed, meta.as_mut());
        if let Some(meta) = &meta {
            assert!(meta.start_offset <= meta.next_offset, "a log starts no later than it ends");
            assert!(meta.trimmed_bytes <= meta.total_bytes, "only appended bytes are trimmed");
        }
        self.fold_name(name);
        match &meta {
            Some(meta) => meta.encode_to(&mut self.folded),
            None => self.folded.push(0),
        }
        let slot = self.logs.get_mut(name).expect("a log's row is read before it is written");
        let before = slot.value.as_ref();
        if let (Some(before), Some(after)) = (before, &meta) {
            assert_follows(before, after);
        }
        for (log, sign) in [(before, -1), (meta.as_ref(), 1)] {
            if let Some(log) = log
                && let Some(owner) = &log.owner
            {
                let bytes =
                    i64::try_from(log.owned_bytes(self.group.level)).expect("disks are smaller");
                *self.stored.entry(owner.clone()).or_default() += sign * bytes;
            }
        }
        let was_due = before.and_then(expiry::due_key);
        let is_due = meta.as_ref().and_then(expiry::due_key);
        if was_due != is_due {
            self.rows.extend(was_due.map(|key| (key, None)));
            self.rows.extend(is_due.map(|key| (key, Some(Bytes::new()))));
        }
        *slot = Cached { value: meta, dirty: true };
        self.changes += 1;
    }

    /// Deletes everything stored for an incarnation. Nothing refers to it afterwards: the log's row
    /// is gone, and no other log gets the number.
    pub(crate) fn delete_incarnation(&mut self, incarnation: Incarnation) {
        self.delete_rows_of(incarnation, &OF_INCARNATION);
        self.producers.retain(|(of, _), _| *of != incarnation);
        self.appended.remove(&incarnation);
    }

    /// Deletes an incarnation's rows in these tables. The view still shows them.
    pub(crate) fn delete_rows_of(&mut self, incarnation: Incarnation, tables: &[u8]) {
        for &table in tables {
            let from = keys::of_incarnation(table, incarnation);
            let to = keys::after_incarnation(table, incarnation);
            self.rows.retain(|key, _| *key < from || *key >= to);
            self.writes.delete_range(from, to);
        }
    }

    /// Deletes all producers of a log that stays.
    pub(crate) fn clear_producers(&mut self, incarnation: Incarnation) {
        self.delete_rows_of(incarnation, &keys::OF_PRODUCERS);
        self.producers.retain(|(of, _), _| *of != incarnation);
        self.cleared_producers.insert(incarnation);
    }

    pub(crate) fn producer(
        &mut self,
        incarnation: Incarnation,
        id: ProducerId,
    ) -> Result<Option<&Head>, ViewError> {
        if !self.producers.contains_key(&(incarnation, id)) {
            let row = self.view.get(&keys::producer(incarnation, id))?;
            let row = row.filter(|_| !self.cleared_producers.contains(&incarnation));
            let head = row.map(|row| Head::decode(&row)).transpose();
            let value = head.map_err(ViewError::damaged("a producer's row"))?;
            self.producers.insert((incarnation, id), Cached { value, dirty: false });
        }
        Ok(self.producers[&(incarnation, id)].value.as_ref())
    }

    pub(crate) fn set_producer(
        &mut self,
        incarnation: Incarnation,
        id: ProducerId,
        head: Option<Head>,
    ) {
        self.producers.insert((incarnation, id), Cached { value: head, dirty: true });
        self.changes += 1;
    }

    /// Bytes of the batches, rows and producers in all logs that a principal created.
    pub(crate) fn stored(&self, owner: &PrincipalName) -> Result<u64, ViewError> {
        let row = self.row(&keys::stored(owner.as_str()))?;
        let bytes = row.map(|row| row.as_ref().try_into().map(u64::from_le_bytes)).transpose();
        let wrong = |why| ViewError::corrupt(format!("what {owner} stores"), why);
        let bytes = bytes.map_err(|_| wrong("not a number"))?.unwrap_or_default();
        let change = self.stored.get(owner).copied().unwrap_or_default();
        bytes.checked_add_signed(change).ok_or_else(|| wrong("less than nothing"))
    }

    /// Charges the owners of all stored logs for what the group's level counts in addition to `earlier_level`. Logs
    /// that have moved to another group count too, until they are deleted here.
    pub(crate) fn recount_stored(&mut self, earlier_level: FormatLevel) -> Result<(), ViewError> {
        let level = self.group.level;
        if producers::charge(level) == producers::charge(earlier_level) {
            return Ok(());
        }
        let mut recount = |log: &LogMeta| {
            if let Some(owner) = &log.owner {
                let more = log.owned_bytes(level) - log.owned_bytes(earlier_level);
                let more = i64::try_from(more).expect("disks are smaller");
                *self.stored.entry(owner.clone()).or_default() += more;
            }
        };
        self.logs.values().filter_map(|cached| cached.value.as_ref()).for_each(&mut recount);
        let mut read = Ok(());
        self.view.scan(&keys::log(""), &keys::after_logs(""), &mut |key, row| {
            read = keys::parse_log(key).and_then(|name| {
                if !self.logs.contains_key(name) {
                    recount(&LogMeta::decode(row)?);
                }
                Ok(())
            });
            if read.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        read.map_err(ViewError::damaged("the row of a log"))
    }

    /// Stores what has changed of a principal's bytes. To be called once, at the end.
    pub(crate) fn settle(&mut self) -> Result<(), ViewError> {
        let changed: Vec<_> = self.stored.iter().filter(|(_, change)| **change != 0).collect();
        let rows = changed.into_iter().map(|(owner, _)| {
            let bytes = self.stored(owner)?;
            let row = (bytes > 0).then(|| Bytes::copy_from_slice(&bytes.to_le_bytes()));
            Ok((keys::stored(owner.as_str()), row))
        });
        let rows = rows.collect::<Result<Vec<_>, ViewError>>()?;
        self.rows.extend(rows);
        self.stored.clear();
        Ok(())
    }

    /// The row about the table of principals.
    pub(crate) fn access(&mut self) -> Result<AccessMeta, ViewError> {
        if let Some(meta) = self.access {
            return Ok(meta);
        }
        let row = self.row(&keys::principal(""))?;
        let meta = row.map(|row| AccessMeta::decode(&row)).transpose();
        let meta = meta.map_err(ViewError::damaged("the row about principals"))?;
        Ok(*self.access.insert(meta.unwrap_or_default()))
    }

    pub(crate) fn principal(&mut self, name: &str) -> Result<Option<&Principal>, ViewError> {
        if !self.principals.contains_key(name) {
            let row = self.row(&keys::principal(name))?;
            let principal = row.map(|row| Principal::decode(&row)).transpose();
            let principal = principal.map_err(ViewError::damaged("a principal's row"))?;
            self.principals.insert(name.to_owned(), principal);
        }
        Ok(self.principals[name].as_ref())
    }

    pub(crate) fn set_principal(&mut self, name: &str, principal: Option<Principal>) {
        assert!(!name.is_empty(), "the empty name is the key of the row about the table");
        let row = principal.as_ref().map(|principal| {
            let mut row = Vec::with_capacity(principal.encoded_len());
            principal.encode_to(&mut row);
            row.into()
        });
        self.set_row(keys::principal(name), row);
        self.principals.insert(name.to_owned(), principal);
    }

    pub(crate) fn set_access(&mut self, meta: AccessMeta) {
        self.set_row(keys::principal(""), Some(meta.encode().into()));
        self.access = Some(meta);
    }

    pub(crate) fn row(&self, key: &Key) -> Result<Option<Bytes>, ViewError> {
        match self.rows.get(key) {
            Some(row) => Ok(row.clone()),
            None => self.view.get(key),
        }
    }

    pub(crate) fn set_row(&mut self, key: Key, row: Option<Bytes>) {
        self.rows.insert(key, row);
        self.changes += 1;
    }

    /// Records the digests: the group's before this entry, each log's as of this command.
    pub(crate) fn mark(&mut self, index: LogIndex) -> Result<(), ViewError> {
        let mut logs = BTreeMap::new();
        let mut damage = None;
        self.view.scan(&keys::log(""), &keys::after_logs(""), &mut |key, row| {
            let parsed = keys::parse_log(key).and_then(|name| {
                let name = LogName::new(name)
                    .map_err(|_| Malformed("the key of a log holds no log name"))?;
                Ok((name, LogMeta::decode(row)?))
            });
            match parsed {
                Ok((name, meta)) => {
                    if !self.logs.contains_key(&name) && self.group.owns(name.as_str()) {
                        logs.insert(name, meta);
                    }
                    // Those of the session are added below.
                    if logs.len() < MAX_MARKED_LOGS {
                        ControlFlow::Continue(())
                    } else {
                        ControlFlow::Break(())
                    }
                }
                Err(why) => {
                    damage = Some(ViewError::corrupt("the row of a log", why.0));
                    ControlFlow::Break(())
                }
            }
        })?;
        if let Some(damage) = damage {
            return Err(damage);
        }
        for (name, cached) in &self.logs {
            if let Some(meta) = &cached.value {
                logs.insert(name.clone(), meta.clone());
            }
        }
        let mark = DigestMark {
            digest: self.group.digest,
            logs: logs
                .into_iter()
                .filter(|(name, _)| self.group.owns(name.as_str()))
                .take(MAX_MARKED_LOGS)
                .map(|(name, meta)| MarkedLog {
                    name,
                    incarnation: meta.incarnation,
                    start_offset: meta.start_offset,
                    next_offset: meta.next_offset,
                    digest: meta.digest,
                })
                .collect(),
        };
        self.rows.insert(keys::mark(index), Some(mark.encode().into()));
        // Two marks in one entry are one.
        if self.group.marks.last() != Some(&index) {
            self.group.marks.push(index);
        }
        while self.group.marks.len() > DIGEST_MARKS {
            let oldest = self.group.marks.remove(0);
            self.rows.insert(keys::mark(oldest), None);
        }
        Ok(())
    }

    /// Everything the session changed.
    pub(crate) fn finish(self) -> Writes {
        assert!(self.folded.is_empty(), "the digest covers all that was decided");
        assert!(self.stored.is_empty(), "storage totals are settled before the writes are made");
        let mut writes = self.writes;
        writes.0.reserve(self.rows.len() + self.producers.len() + self.logs.len() + 1);
        for (key, row) in self.rows {
            match row {
                Some(row) => writes.put(key, row),
                None => writes.delete(key),
            }
        }
        for ((incarnation, id), cached) in self.producers {
            match cached.value {
                _ if !cached.dirty => {}
                Some(head) => writes.put(keys::producer(incarnation, id), head.encode()),
                None => writes.delete(keys::producer(incarnation, id)),
            }
        }
        for (name, cached) in self.logs {
            match cached.value {
                _ if !cached.dirty => {}
                Some(meta) => writes.put(keys::log(name.as_str()), meta.encode()),
                None => writes.delete(keys::log(name.as_str())),
            }
        }
        writes.put(keys::group(), self.group.encode());
        writes
    }
}

/// The invariants of any change to an existing log.
fn assert_follows(before: &LogMeta, after: &LogMeta) {
    assert_eq!(before.incarnation, after.incarnation, "a log keeps its incarnation");
    let is_fixed =
        |log: &LogMeta| log.table.as_ref().is_some_and(|table| table.limits.cleanup.is_none());
    assert!(
        before.table.is_some() == after.table.is_some() || !is_fixed(before) && !is_fixed(after),
        "only a cleanup policy changes whether a log is a table"
    );
    let is_copy = after.mirroring.copy.is_some();
    // A copy that follows a fork may be cut, and clients see another log from then on.
    if is_copy && before.shown() != after.shown() {
        return;
    }
    assert!(before.next_offset <= after.next_offset, "an offset is never reused");
    assert!(
        before.start_offset <= after.start_offset || is_copy,
        "a trimmed record never returns, except from a copy's source"
    );
    assert!(before.copying.is_some() || after.copying.is_none(), "a finished copy stays finished");
    assert!(
        before.writer_epoch <= after.writer_epoch || after.mirroring.copy.is_some(),
        "the writer epoch never falls, except to that of a copy's source"
    );
    assert!(before.last_timestamp <= after.last_timestamp, "a log's timestamps never fall");
    assert!(
        before.next_offset < after.next_offset
            || (before.digest, before.total_bytes) == (after.digest, after.total_bytes),
        "only an append changes a log's digest and byte count"
    );
}

impl<V> Session<'_, V> {
    /// A counter that rises with every change of a row.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// Whether the group has reached `level`.
    pub(crate) fn has(&self, level: FormatLevel) -> bool {
        self.group.level >= level
    }

    /// Adds `bytes` to the digest of the current entry.
    pub(crate) fn fold(&mut self, bytes: &[u8]) {
        self.folded.extend_from_slice(bytes);
    }

    pub(crate) fn fold_name(&mut self, name: &str) {
        self.folded.push(u8::try_from(name.len()).expect("a name's length is one byte"));
        self.folded.extend_from_slice(name.as_bytes());
    }

    pub(crate) fn end(&mut self, at: LogPoint) {
        let GroupMeta { log_time, epoch_floor, logs, .. } = self.group;
        for number in [log_time.0, epoch_floor, logs] {
            self.fold(&number.to_le_bytes());
        }
        if self.has(FormatLevel::V0_7) {
            self.fold(&self.group.level.0.to_le_bytes());
            self.group.clock.encode_to(self.group.level, &mut self.folded);
            self.fold(&self.group.led_ms.to_le_bytes());
            self.group.gains.encode_to(&mut self.folded);
        }
        if self.has(FormatLevel::V0_10) {
            self.group.skips.encode_to(&mut self.folded);
        }
        if let Some(share) = &self.group.share {
            share.encode_to(&mut self.folded);
        }
        // One row per term. Readers tell positions of this history from those of another one by it.
        if self.group.applied.is_none_or(|applied| applied.term != at.term) {
            let term = Bytes::copy_from_slice(&at.term.0.to_be_bytes());
            self.rows.insert(keys::term(at.index), Some(term));
        }
        assert!(
            self.group.applied.is_none_or(|applied| applied.index < at.index),
            "the applied index only rises"
        );
        self.group.applied = Some(at);
        self.group.digest = digest::of_entry(self.group.digest, at, &self.folded);
        self.folded.clear();
    }
}
