//! Deletes rows that apply itself has selected, in bounded steps.
//!
//! Each step appends an ordinary batch of deletions, so followers, mirrors and archives treat it
//! like any other write. Quotas and a full log don't refuse it: it has one record for each row that
//! it frees.

use bytes::Bytes;

use super::{Row, after_prefix, append::Changes, head::RowHead, row::EXPIRED, store};
use crate::{
    append,
    apply::Session,
    attributes,
    batch::{self, Fields, RecordRef},
    codec::owned,
    command::DeleteRows,
    entry::PartHeader,
    keys::{self, ROW},
    level::FormatLevel,
    limits::{
        MAX_BATCH_BYTES, MAX_TABLE_KEY_BYTES, REMOVAL_KEY_BYTES, REMOVAL_KEYS, REMOVAL_READ_BYTES,
    },
    outcome::{Appended, Refused},
    retention,
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// A deletion is at most 32 bytes longer than its key.
const MAX_STEP_BYTES: usize = REMOVAL_KEY_BYTES + MAX_TABLE_KEY_BYTES + 32 * REMOVAL_KEYS;

const _: () = assert!(MAX_STEP_BYTES <= MAX_BATCH_BYTES, "a step fits into one batch");

/// The rows that one step deletes, and the work that it took to find them.
#[derive(Default)]
pub(super) struct Removal {
    rows: Vec<RowHead>,
    passed_keys: usize,
    read_bytes: usize,
    key_bytes: usize,
}

/// Why a writable log can't take a step.
pub(super) fn obstacle(name: &str, log: &LogMeta) -> Option<Refused> {
    let Some(table) = &log.table else { return Some(Refused::NoTable(owned(name))) };
    if !table.is_current() {
        return table.refuses_keys(name);
    }
    let overflows = log.next_offset.0.max(log.total_bytes) > u64::MAX - MAX_STEP_BYTES as u64;
    overflows.then(|| Refused::Overflow { log: owned(name), what: "the next offset or the size" })
}

impl Removal {
    /// Counts a key that was examined.
    pub(super) fn count(&mut self, read_bytes: usize) {
        self.passed_keys += 1;
        self.read_bytes += read_bytes;
    }

    pub(super) fn add(&mut self, row: RowHead) {
        assert!(!row.deleted, "only a row that exists is removed");
        self.key_bytes += row.key.len();
        self.rows.push(row);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.passed_keys >= REMOVAL_KEYS
            || self.read_bytes >= REMOVAL_READ_BYTES
            || self.key_bytes >= REMOVAL_KEY_BYTES
    }

    /// Adds the rows that the command selects. Returns where the next step begins.
    pub(super) fn select<V: View>(
        &mut self,
        session: &Session<'_, V>,
        of: Incarnation,
        command: &DeleteRows,
    ) -> Result<Option<Bytes>, ViewError> {
        let DeleteRows { prefix, from_key, before, .. } = command;
        let from = keys::row(of, prefix.max(from_key));
        let to = after_prefix(prefix)
            .map_or_else(|| keys::after_incarnation(ROW, of), |to| keys::row(of, &to));
        for (key, stored) in
            store::first_stored(session, of, from..to, REMOVAL_KEYS, REMOVAL_READ_BYTES)?
        {
            let row = RowHead::decode(&stored, &key[keys::OF_INCARNATION_BYTES..], false);
            let row = row.map_err(ViewError::damaged("a table's row"))?;
            self.count(stored.len());
            if !row.deleted && before.is_none_or(|before| row.offset < before) {
                self.add(row);
            }
            if self.is_full() {
                return Ok(Some([&key[keys::OF_INCARNATION_BYTES..], &[0]].concat().into()));
            }
        }
        Ok(None)
    }

    /// Appends the deletions, if there are any. The caller stores the log.
    pub(super) fn write<V: View>(
        self,
        session: &mut Session<'_, V>,
        log: &mut LogMeta,
    ) -> Result<Appended, ViewError> {
        self.write_with(session, log, &[])
    }

    /// Like [`Self::write`], for expired rows. In a topic of several partitions, the deletions are marked as such.
    pub(super) fn write_expired<V: View>(
        self,
        session: &mut Session<'_, V>,
        name: &str,
        log: &mut LogMeta,
    ) -> Result<Appended, ViewError> {
        let is_marked = session.has(FormatLevel::V0_11)
            && (attributes::is_partition(session, log)?
                || attributes::partitions(session, name, log)? > 1);
        self.write_with(session, log, if is_marked { &[(EXPIRED, b"")] } else { &[] })
    }

    fn write_with<V: View>(
        self,
        session: &mut Session<'_, V>,
        log: &mut LogMeta,
        headers: &[(&str, &[u8])],
    ) -> Result<Appended, ViewError> {
        if self.rows.is_empty() {
            return Ok(appended(log, log.next_offset, log.last_timestamp.max(session.now())));
        }
        let batch = batch::encode(self.rows.iter().map(|row| RecordRef {
            key: Some(&row.key),
            headers: headers.to_vec(),
            deleted: true,
            ..RecordRef::default()
        }));
        let deletions = batch::records(&batch).zip(log.next_offset.0..).map(|(record, offset)| {
            let record = batch.slice_ref(record.expect("it was just encoded").bytes());
            Row::new(Offset(offset), TimestampMs(0), record).expect("it has the key of a row")
        });
        let old_rows = self.rows.into_iter().map(Some);
        let changes = Changes(old_rows.zip(deletions).collect());
        append_own(session, log, &batch, changes)
    }
}

/// The records from `first_offset` to the log's end.
fn appended(log: &LogMeta, first_offset: Offset, timestamp: TimestampMs) -> Appended {
    Appended {
        first_offset,
        next_offset: log.next_offset,
        timestamp,
        deduplicated: false,
        incarnation: log.incarnation,
        shown: log.mirroring.shown,
    }
}

/// Appends a batch that apply has made itself, with its changes of rows. The caller stores the log.
pub(super) fn append_own<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    batch: &Bytes,
    changes: Changes,
) -> Result<Appended, ViewError> {
    let mut header = PartHeader {
        // Readers may rely on the epochs of a log's batches never falling.
        writer_epoch: log.writer_epoch,
        crc32c: crc32c::crc32c(batch),
        fields: Fields::before_records(),
        ..PartHeader::default()
    };
    for record in batch::records(batch) {
        header.fields.add(&record.expect("it was just encoded"));
        header.count += 1;
    }
    let mut stored = Vec::with_capacity(header.encoded_len() + batch.len());
    header.put(&mut stored);
    stored.extend_from_slice(batch);
    let first_offset = log.next_offset;
    let next_offset = Offset(first_offset.0 + u64::from(header.count));
    let timestamp = log.last_timestamp.max(session.now());
    let key = append::store_batch(session, log, next_offset, timestamp, &header, &stored.into())?;
    changes.write(session, log, timestamp)?;
    retention::apply::appended(session, log, first_offset, &key);
    Ok(appended(log, first_offset, timestamp))
}
