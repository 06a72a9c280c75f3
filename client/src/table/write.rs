//! Changes to rows, and their conditions.

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::v1 as wire;

use super::{
    RowVersion, Table,
    commit::{Part, Step},
    expiry::ttl_ms,
};
use crate::{
    append::{AppendOptions, AppendPart, Appended, Receipt},
    batch::{Batch, BatchBuilder, Record, RecordDetails},
    errors::{Error, Result},
    position::ProducerId,
    topic::KeyLogs,
};

/// What the row of a key must be for a write to take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The row has this [offset](super::Row::offset), so it has not changed since it was read.
    Offset(u64),
    /// The key has no row.
    Absent,
}

impl Expect {
    /// The key has a row, whichever it is.
    pub const PRESENT: Self = Self::Offset(u64::MAX);
}

/// From the offset of a row that may not exist.
impl From<Option<u64>> for Expect {
    fn from(offset: Option<u64>) -> Self {
        offset.map_or(Self::Absent, Self::Offset)
    }
}

/// Changes to one table that take effect together or not at all; from [`Table::write`].
///
/// ```no_run
/// # use quorate_client::table::{Row, Table};
/// # async fn rename(users: Table, old: Row) -> Result<(), quorate_client::Error> {
/// let write = users.write().if_offset(old.key.clone(), old.offset).if_absent("lovelace");
/// write.delete(old.key).put("lovelace", old.value).commit().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "nothing is written before `commit`"]
pub struct Write {
    target: Target,
    /// The records, or why one of them is invalid.
    records: Result<BatchBuilder>,
    /// Instead of `records`.
    batch: Option<Batch>,
    keys: Vec<wire::KeyCondition>,
    /// One of those that the conditions name. All are of the same log.
    version: Option<RowVersion>,
    options: AppendOptions,
    /// For the puts that follow.
    ttl_ms: Option<u64>,
    /// No put has used `ttl_ms` yet.
    awaits_put: bool,
    idempotency_key: Option<ProducerId>,
}

/// The result of [`Write::commit_reported`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Committed {
    /// Where the records are in the last of the `logs`.
    pub appended: Appended,
    /// The logs that were written, in order. There are several if several partitions of a topic had the key.
    pub logs: Vec<String>,
    /// The partitions that could not be searched. They may keep older rows of the key.
    pub unanswered: Vec<u32>,
    /// Only from [`Write::commit_with_receipt`].
    pub receipt: Option<Receipt>,
}

#[derive(Debug)]
enum Target {
    Table(Table),
    /// A log that need not be a table.
    Log {
        name: String,
        means_topic: bool,
    },
}

/// An append to any log, to take effect together with writes to tables: see
/// [`Client::write_tables`](crate::Client::write_tables).
impl From<AppendPart> for Write {
    fn from(part: AppendPart) -> Self {
        part.into_write(true)
    }
}

impl AppendPart {
    /// This part as a write for which a topic's name means only partition 0.
    pub fn in_single_log(self) -> Write {
        self.into_write(false)
    }

    fn into_write(self, means_topic: bool) -> Write {
        let target = Target::Log { name: self.log, means_topic };
        Write::to(target).batch(self.batch).options(self.options)
    }
}

impl Table {
    /// Starts a write of several keys, or of a record with headers.
    pub fn write(&self) -> Write {
        Write::to(Target::Table(self.clone()))
    }

    /// Sets the value of a key. The row's offset is [`Appended::first_offset`].
    ///
    /// # Errors
    /// The same as [`Write::commit`].
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<Appended> {
        self.write().put(key, value).commit().await
    }

    /// Sets the value of a key if its row is the expected one.
    ///
    /// # Errors
    /// The same as [`Write::commit`].
    pub async fn put_if(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        expect: Expect,
    ) -> Result<Appended> {
        let key = key.into();
        self.write().expect(key.clone(), expect).put(key, value).commit().await
    }

    /// Deletes the row of a key. It succeeds, and appends a record, even if there is no row.
    ///
    /// # Errors
    /// The same as [`Write::commit`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Appended> {
        self.write().delete(key).commit().await
    }

    /// Deletes the row of a key if it is the expected one.
    ///
    /// # Errors
    /// The same as [`Write::commit`].
    pub async fn delete_if(&self, key: impl Into<Bytes>, expect: Expect) -> Result<Appended> {
        let key = key.into();
        self.write().expect(key.clone(), expect).delete(key).commit().await
    }
}

impl Write {
    fn to(target: Target) -> Self {
        Self {
            target,
            records: Ok(BatchBuilder::new()),
            batch: None,
            keys: Vec::new(),
            version: None,
            options: AppendOptions::default(),
            ttl_ms: None,
            awaits_put: false,
            idempotency_key: None,
        }
    }

    /// Sets the value of a key.
    pub fn put(self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.put_record(Record::new(value).with_key(key))
    }

    /// Makes a record the row of its key.
    pub fn put_record(mut self, record: Record) -> Self {
        self.awaits_put = false;
        let details = RecordDetails { ttl_ms: self.ttl_ms, ..RecordDetails::default() };
        self.push(|records| records.push_detailed(record, &details))
    }

    /// Sets the value of a key that expires after `ttl`: see [`Table::put_with_ttl`].
    pub fn put_with_ttl(
        self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Self {
        let ttl_ms = self.ttl_ms;
        Self { ttl_ms, ..self.ttl(ttl).put(key, value) }
    }

    /// Sets the time to live of the puts that are added after this call. At least one must follow.
    pub fn ttl(self, ttl: Duration) -> Self {
        match ttl_ms(ttl) {
            Ok(ms) => Self { ttl_ms: Some(ms), awaits_put: true, ..self },
            Err(error) => self.push(|_| Err(error)),
        }
    }

    /// Like [`Self::ttl`], for rows that stay although their table has a default time to live.
    pub fn never_expire(self) -> Self {
        Self { ttl_ms: Some(0), awaits_put: true, ..self }
    }

    /// Deletes the row of a key.
    pub fn delete(self, key: impl Into<Bytes>) -> Self {
        self.delete_with_headers(key, Vec::new())
    }

    /// Deletes the row of a key, with a record that has these headers.
    pub fn delete_with_headers(self, key: impl Into<Bytes>, headers: Vec<(String, Bytes)>) -> Self {
        self.push(|records| records.push_deletion_with_headers(key, headers))
    }

    /// Writes a batch that is encoded already. The write can't have other records.
    pub fn batch(mut self, batch: Batch) -> Self {
        if self.batch.replace(batch).is_some() {
            self.records = Err(Error::invalid("a write can have only one batch"));
        }
        self
    }

    fn push(mut self, push: impl FnOnce(&mut BatchBuilder) -> Result<()>) -> Self {
        self.records = self.records.and_then(|mut records| push(&mut records).map(|()| records));
        self
    }

    /// Requires that the row of `key` is the expected one before the write. The write need not
    /// change this key. Conditions need the permission `read`.
    pub fn expect(mut self, key: impl Into<Bytes>, expect: Expect) -> Self {
        let offset = match expect {
            Expect::Offset(offset) => Some(offset),
            Expect::Absent => None,
        };
        self.keys.push(wire::KeyCondition { key: key.into(), offset });
        self
    }

    /// Requires that the row of `key` has this version, so it has not changed since it was read. The write fails with
    /// [`LogRecreated`](crate::ErrorKind::LogRecreated) if the version is of an earlier table, and otherwise with
    /// [`KeyMismatch`](crate::ErrorKind::KeyMismatch).
    pub fn if_version(mut self, key: impl Into<Bytes>, version: RowVersion) -> Self {
        let log_of = |version: RowVersion| (version.incarnation, version.partition.unwrap_or(0));
        if self.version.replace(version).is_some_and(|other| log_of(other) != log_of(version)) {
            let why = "the versions in one write must be of one partition; nothing was written";
            self.records = Err(Error::invalid(why));
        }
        self.expect(key, Expect::Offset(version.offset))
    }

    /// Short for [`Self::expect`] with [`Expect::Offset`]. Prefer [`Self::if_version`]: an offset can also match a row
    /// of a later table with the same name.
    pub fn if_offset(self, key: impl Into<Bytes>, offset: u64) -> Self {
        self.expect(key, Expect::Offset(offset))
    }

    /// Short for [`Self::expect`] with [`Expect::Absent`].
    pub fn if_absent(self, key: impl Into<Bytes>) -> Self {
        self.expect(key, Expect::Absent)
    }

    /// Short for [`Self::expect`] with [`Expect::PRESENT`].
    pub fn if_present(self, key: impl Into<Bytes>) -> Self {
        self.expect(key, Expect::PRESENT)
    }

    /// Sets conditions on the log as a whole, or a producer id of your own.
    pub fn options(mut self, options: AppendOptions) -> Self {
        self.options = options;
        self
    }

    /// Makes the write safe to repeat, also from another program: it is the first batch of the producer `id`. Unlike a
    /// producer in [`Self::options`], which takes precedence, it works for a whole topic.
    pub fn idempotency_key(mut self, id: ProducerId) -> Self {
        self.idempotency_key = Some(id);
        self
    }

    /// Makes the changes exactly once. If an answer is lost, the client asks again and gets the
    /// original result. The records get consecutive offsets, in the order in which they were added.
    ///
    /// # Errors
    /// - [`KeyMismatch`](crate::ErrorKind::KeyMismatch) if a row is not the expected one; see
    ///   [`Error::key`] and [`Error::key_offset`]. Its effect is unknown if an earlier attempt got
    ///   no answer, because that attempt may still arrive when the conditions hold.
    /// - [`TableFull`](crate::ErrorKind::TableFull)
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the log is not a table, if there is no record, if a
    ///   record has no key, or if a limit is exceeded
    /// - in a topic, [`Invalid`](crate::ErrorKind::Invalid) with the reason
    ///   [`Partitioned`](crate::ErrorReason::Partitioned) if the keys are in several partitions, if a key with a
    ///   condition is, or if the [options](Self::options) depend on one log
    /// - the errors of [`Client::append_with`](crate::Client::append_with)
    pub async fn commit(self) -> Result<Appended> {
        let client = self.table()?.client.clone();
        Ok(client.write_tables(vec![self]).await?.remove(0))
    }

    /// Like [`Self::commit`], and also reports which partitions of a topic were written.
    ///
    /// # Errors
    /// The same as [`Self::commit`].
    pub async fn commit_reported(self) -> Result<Committed> {
        self.commit_in(Step::ExactlyOnce).await
    }

    /// Like [`Self::commit_reported`], and also reports which voters have the records on disk. After a lost answer, it
    /// is retried only if it has a producer or an [idempotency key](Self::idempotency_key).
    ///
    /// # Errors
    /// The same as [`Self::commit`].
    pub async fn commit_with_receipt(self) -> Result<Committed> {
        self.commit_in(Step::With { acknowledgements: &[], receipt: true }).await
    }

    async fn commit_in(self, step: Step<'_>) -> Result<Committed> {
        let table = self.table()?.clone();
        let mut written = table.client.commit_writes(vec![self], step).await?;
        let route = written.route.unwrap_or_else(|| KeyLogs::only(table.name().to_owned()));
        Ok(Committed {
            appended: written.appended.remove(0),
            logs: route.logs,
            unanswered: route.unanswered,
            receipt: matches!(step, Step::With { receipt: true, .. }).then_some(written.receipt),
        })
    }

    fn table(&self) -> Result<&Table> {
        match &self.target {
            Target::Table(table) => Ok(table),
            Target::Log { .. } => {
                Err(Error::invalid("this write has no client: pass it to Client::write_tables"))
            }
        }
    }

    pub(super) fn into_part(self) -> Result<Part> {
        let Self {
            target,
            records,
            batch,
            keys,
            mut options,
            awaits_put,
            idempotency_key,
            version,
            ..
        } = self;
        if awaits_put {
            return Err(Error::invalid(
                "no put follows the time to live; set it before the puts that it is for",
            ));
        }
        let batch = match (records?, batch) {
            (records, None) if records.is_empty() && !keys.is_empty() => {
                Batch::encoded(Bytes::new(), 0)
            }
            (records, None) => records.build()?,
            (records, Some(batch)) if records.is_empty() => batch,
            _ => return Err(Error::invalid("a write with a batch can't have other records")),
        };
        if let Some(version) = version
            && options
                .incarnation
                .replace(version.incarnation)
                .is_some_and(|it| it != version.incarnation)
        {
            return Err(Error::invalid(
                "the row's version and the incarnation name different tables",
            ));
        }
        let partition = version.map(|version| version.partition.unwrap_or(0));
        let needs_one_log = options.expected_offset.is_some()
            || options.writer_epoch.is_some()
            || options.producer.is_some();
        options.producer = options.producer.or(idempotency_key.map(|id| (id, 0)));
        let mut conditions = wire::AppendConditions { keys, ..options.to_wire() };
        Ok(match target {
            Target::Log { name, means_topic } => Part {
                wire: batch.into_part(&name, wire::AppendConditions { means_topic, ..conditions }),
                session: None,
                looks_up_partitions: false,
                needs_one_log,
                partition,
            },
            Target::Table(table) => {
                conditions.table = true;
                conditions.sole_partition = !table.client.names_single_logs();
                conditions.incarnation = conditions.incarnation.or(table.incarnation);
                Part {
                    session: table.session.filter(|_| batch.record_count() > 0),
                    looks_up_partitions: table.looks_up_partitions,
                    needs_one_log,
                    partition,
                    wire: batch.into_part(&table.name, conditions),
                }
            }
        })
    }
}
