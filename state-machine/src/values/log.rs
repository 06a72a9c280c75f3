//! The row of a log.

use super::FORMAT;
use crate::{
    access::PrincipalName,
    clock::Aging,
    codec::{Input, Malformed, put_option, put_read_level, put_text, put_varint},
    level::FormatLevel,
    lineage::Lineage,
    mirror::{Following, Mirroring},
    outcome::LogDescription,
    producers,
    record_times::RecordTimes,
    retention::{Retained, Retention, savings::Savings},
    table::Table,
    types::{Digest, Incarnation, LogName, Offset, ReadLevel, TimestampMs, WriterEpoch},
};

/// The format of a log that has a read level, which is the last field.
const FORMAT_WITH_LEVEL: u8 = 2;

/// The format of a log with additions: a byte that says which, then each that there is.
const FORMAT_EXTENDED: u8 = 3;

/// The same with an owner after them.
const FORMAT_OWNED: u8 = 4;

/// [`FORMAT_EXTENDED`] and [`FORMAT_OWNED`] of a queue: a log whose retention trims acknowledged records.
const FORMAT_QUEUE: u8 = 5;
const FORMAT_OWNED_QUEUE: u8 = 6;

/// What concerns copies and archives, followed by a row of one of the other formats.
const FORMAT_ARCHIVED: u8 = 7;

/// What concerns other sites, followed by a row of one of the other formats.
const FORMAT_MIRRORED: u8 = 8;

/// The totals of a table, followed by a row of one of the other formats.
const FORMAT_TABLE: u8 = 9;

/// [`FORMAT_TABLE`], with what concerns expiry and compaction after the totals.
const FORMAT_EXPIRING_TABLE: u8 = 12;

/// [`FORMAT_EXPIRING_TABLE`] of a schedule.
const FORMAT_SCHEDULE: u8 = 16;

/// The index of record times, followed by a row of one of the other formats.
const FORMAT_RECORD_TIMES: u8 = 10;

/// The version of its attributes, followed by a row of one of the other formats.
const FORMAT_ATTRIBUTES: u8 = 11;

/// Its lineage and how it follows a source, followed by a row of one of the other formats.
const FORMAT_LINEAGE: u8 = 13;

/// Its [`Savings`], followed by a row of one of the other formats.
const FORMAT_SAVINGS: u8 = 14;

/// Its [`Aging`], followed by a row of one of the other formats.
const FORMAT_AGING: u8 = 15;

/// Additions of a log.
mod addition {
    pub const READ_LEVEL: u8 = 1;
    pub const RETENTION: u8 = 2;
    pub const ALL: u8 = READ_LEVEL | RETENTION;
}

fn table_format(table: &Table) -> u8 {
    if table.limits.schedule {
        FORMAT_SCHEDULE
    } else if table.has_additions() {
        FORMAT_EXPIRING_TABLE
    } else {
        FORMAT_TABLE
    }
}

/// A log's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogMeta {
    /// The number in its keys. Clients see [`Self::shown`].
    pub incarnation: Incarnation,
    /// First readable offset.
    pub start_offset: Offset,
    /// One past the last record.
    pub next_offset: Offset,
    /// Fencing token; `None` until first fenced.
    pub writer_epoch: Option<WriterEpoch>,
    /// When it was created.
    pub created: TimestampMs,
    /// Timestamp of the newest batch, 0 before the first.
    pub last_timestamp: TimestampMs,
    /// Plain bytes of all batches ever appended.
    pub total_bytes: u64,
    /// Plain bytes of the batches that are entirely below the start offset.
    pub trimmed_bytes: u64,
    /// Number of producers that it remembers.
    pub producers: u64,
    /// Rolling digest of the log's batches, trimmed ones included.
    pub digest: Digest,
    /// The level of reads that don't ask for one; `None` for the cluster's default.
    pub read_level: Option<ReadLevel>,
    /// `None` keeps all records.
    pub retained: Option<Retained>,
    /// The principal that created it, whose storage quota its records count against.
    pub owner: Option<PrincipalName>,
    /// Reads below the start offset are served from the archive.
    pub archive_reads: bool,
    /// The highest offset that a trim has asked for since [`crate::level::FormatLevel::V0_8`]. Records below it are
    /// not read from an archive either.
    pub trimmed_on_request: Offset,
    /// The label of a copy that is not finished, and so is read-only.
    pub copying: Option<Box<str>>,
    pub mirroring: Mirroring,
    /// `None` for an ordinary log.
    pub table: Option<Box<Table>>,
    /// `None` if no record has its own timestamp.
    pub record_times: Option<RecordTimes>,
    /// 0: it never had [attributes](crate::attributes), and has no row for them.
    pub attributes_version: u64,
    pub lineage: Lineage,
    pub following: Following,
    pub savings: Savings,
    pub aging: Aging,
}

impl LogMeta {
    pub(crate) fn new(incarnation: Incarnation, created: TimestampMs) -> Self {
        Self {
            incarnation,
            start_offset: Offset(0),
            next_offset: Offset(0),
            writer_epoch: None,
            created,
            last_timestamp: TimestampMs(0),
            total_bytes: 0,
            trimmed_bytes: 0,
            producers: 0,
            digest: Digest::default(),
            read_level: None,
            retained: None,
            owner: None,
            archive_reads: false,
            trimmed_on_request: Offset(0),
            copying: None,
            mirroring: Mirroring::default(),
            table: None,
            record_times: None,
            attributes_version: 0,
            lineage: Lineage::default(),
            following: Following::default(),
            savings: Savings::default(),
            aging: Aging::default(),
        }
    }

    /// The incarnation that clients see.
    #[must_use]
    pub fn shown(&self) -> Incarnation {
        self.mirroring.shown.unwrap_or(self.incarnation)
    }

    /// Plain bytes of the batches that are not entirely trimmed.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.total_bytes - self.trimmed_bytes
    }

    /// What counts against its owner's quota in a group of this level: its batches, its rows and its producers.
    pub(crate) fn owned_bytes(&self, level: FormatLevel) -> u64 {
        let rows = self.table.as_ref().map_or(0, |table| table.stored_bytes());
        self.stored_bytes() + rows + self.producers * producers::charge(level)
    }

    /// See [`LogDescription::rows_from`].
    pub(crate) fn rows_from(&self) -> Offset {
        Table::rows_from(self.table.as_deref(), self.start_offset)
    }

    /// See [`LogDescription::is_compacted`].
    pub(crate) fn is_compacted(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.is_compacted(self.start_offset))
    }

    /// Number of readable records.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.next_offset.0 - self.start_offset.0
    }

    /// Whether its retention trims what all cursors have acknowledged.
    pub(crate) fn trims_acknowledged(&self) -> bool {
        self.retained.is_some_and(|retained| retained.retention.trim_acknowledged)
    }

    /// Appends the stored form to `out`.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        if self.aging != Aging::default() {
            out.push(FORMAT_AGING);
            self.aging.encode_to(out);
        }
        if self.savings != Savings::default() {
            out.push(FORMAT_SAVINGS);
            self.savings.encode_to(out);
        }
        if !self.lineage.is_empty() || self.following != Following::default() {
            out.push(FORMAT_LINEAGE);
            self.lineage.encode(out);
            put_varint(out, self.following.rows_copied.0);
            out.push(u8::from(self.following.relayed));
        }
        if self.attributes_version > 0 {
            out.push(FORMAT_ATTRIBUTES);
            put_varint(out, self.attributes_version);
        }
        if let Some(record_times) = &self.record_times {
            out.push(FORMAT_RECORD_TIMES);
            record_times.encode_to(out);
        }
        if let Some(table) = &self.table {
            out.push(table_format(table));
            table.encode_to(out);
        }
        if self.mirroring != Mirroring::default() {
            out.push(FORMAT_MIRRORED);
            self.mirroring.encode_to(out);
        }
        if self.archive_reads || self.trimmed_on_request.0 > 0 || self.copying.is_some() {
            out.extend([FORMAT_ARCHIVED, u8::from(self.archive_reads)]);
            put_varint(out, self.trimmed_on_request.0);
            put_text(out, self.copying.as_deref().unwrap_or_default());
        }
        let extended = self.retained.is_some() || self.owner.is_some();
        out.push(match (&self.owner, extended, self.read_level) {
            (Some(_), ..) if self.trims_acknowledged() => FORMAT_OWNED_QUEUE,
            (None, ..) if self.trims_acknowledged() => FORMAT_QUEUE,
            (Some(_), ..) => FORMAT_OWNED,
            (None, true, _) => FORMAT_EXTENDED,
            (None, false, Some(_)) => FORMAT_WITH_LEVEL,
            (None, false, None) => FORMAT,
        });
        out.extend_from_slice(&self.digest.0);
        put_option(out, self.writer_epoch.map(|e| e.0));
        for number in [
            self.incarnation.0,
            self.start_offset.0,
            self.next_offset.0,
            self.created.0,
            self.last_timestamp.0,
            self.total_bytes,
            self.trimmed_bytes,
            self.producers,
        ] {
            put_varint(out, number);
        }
        if extended {
            let level = if self.read_level.is_some() { addition::READ_LEVEL } else { 0 };
            let retention = if self.retained.is_some() { addition::RETENTION } else { 0 };
            out.push(level | retention);
        }
        if self.read_level.is_some() {
            put_read_level(out, self.read_level);
        }
        if let Some(Retained { retention, since, due }) = self.retained {
            retention.encode_to(out);
            put_varint(out, since.0);
            put_option(out, due.map(|due| due.0));
        }
        if let Some(owner) = &self.owner {
            put_text(out, owner.as_str());
        }
    }

    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        self.encode_to(&mut out);
        out
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged or of another version.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(bytes);
        let mut aging = Aging::default();
        if input.0.first() == Some(&FORMAT_AGING) {
            input.version(FORMAT_AGING)?;
            aging = Aging::read(&mut input)?;
            if aging == Aging::default() {
                return Err(Malformed("a log that ages like any other, and says otherwise"));
            }
        }
        let mut savings = Savings::default();
        if input.0.first() == Some(&FORMAT_SAVINGS) {
            input.version(FORMAT_SAVINGS)?;
            savings = Savings::read(&mut input)?;
        }
        let mut lineage = Lineage::default();
        let mut following = Following::default();
        if input.0.first() == Some(&FORMAT_LINEAGE) {
            input.version(FORMAT_LINEAGE)?;
            lineage = Lineage::read(&mut input)?;
            following = Following { rows_copied: Offset(input.varint()?), relayed: input.flag()? };
            if lineage.is_empty() && following == Following::default() {
                return Err(Malformed("a lineage without ancestors"));
            }
        }
        let mut attributes_version = 0;
        if input.0.first() == Some(&FORMAT_ATTRIBUTES) {
            input.version(FORMAT_ATTRIBUTES)?;
            attributes_version = input.varint()?;
            if attributes_version == 0 {
                return Err(Malformed("attributes without a version"));
            }
        }
        let (mut archive_reads, mut trimmed_on_request, mut copying) = (false, Offset(0), None);
        let (mut mirroring, mut table) = (Mirroring::default(), None);
        let mut record_times = None;
        if input.0.first() == Some(&FORMAT_RECORD_TIMES) {
            input.version(FORMAT_RECORD_TIMES)?;
            record_times = Some(RecordTimes::read(&mut input)?);
        }
        if let Some(&(FORMAT_TABLE | FORMAT_EXPIRING_TABLE | FORMAT_SCHEDULE)) = input.0.first() {
            let format = input.u8()?;
            let found = Table::read(&mut input, format != FORMAT_TABLE)?;
            if found.limits.schedule != (format == FORMAT_SCHEDULE) {
                return Err(Malformed("a table whose form and limits disagree about a schedule"));
            }
            table = Some(Box::new(found));
        }
        if input.0.first() == Some(&FORMAT_MIRRORED) {
            input.version(FORMAT_MIRRORED)?;
            mirroring = Mirroring::read(&mut input)?;
            if mirroring == Mirroring::default() {
                return Err(Malformed("a mirrored log without another site"));
            }
        }
        if input.0.first() == Some(&FORMAT_ARCHIVED) {
            input.version(FORMAT_ARCHIVED)?;
            (archive_reads, trimmed_on_request) = (input.flag()?, Offset(input.varint()?));
            copying = Some(input.text()?).filter(|label| !label.is_empty()).map(Box::from);
        }
        let format = match input.u8()? {
            known @ FORMAT..=FORMAT_OWNED_QUEUE => known,
            _ => return Err(Malformed("a format version this build does not know")),
        };
        let digest = input.digest()?;
        let writer_epoch = input.option()?.map(WriterEpoch);
        let mut this = Self {
            digest,
            writer_epoch,
            incarnation: Incarnation(input.varint()?),
            start_offset: Offset(input.varint()?),
            next_offset: Offset(input.varint()?),
            created: TimestampMs(input.varint()?),
            last_timestamp: TimestampMs(input.varint()?),
            total_bytes: input.varint()?,
            trimmed_bytes: input.varint()?,
            producers: input.varint()?,
            read_level: None,
            retained: None,
            owner: None,
            archive_reads,
            trimmed_on_request,
            copying,
            mirroring,
            table,
            record_times,
            attributes_version,
            lineage,
            following,
            savings,
            aging,
        };
        let additions = match format {
            FORMAT => 0,
            FORMAT_WITH_LEVEL => addition::READ_LEVEL,
            _ => input.u8()?,
        };
        if additions & !addition::ALL != 0 {
            return Err(Malformed("an addition of a log that this build does not know"));
        }
        let is_queue = matches!(format, FORMAT_QUEUE | FORMAT_OWNED_QUEUE);
        if is_queue && additions & addition::RETENTION == 0 {
            return Err(Malformed("a queue without retention"));
        }
        if additions & addition::READ_LEVEL != 0 {
            this.read_level = Some(input.read_level()?.ok_or(Malformed("no read level"))?);
        }
        if additions & addition::RETENTION != 0 {
            this.retained = Some(Retained {
                retention: Retention::read(&mut input, is_queue)?,
                since: TimestampMs(input.varint()?),
                due: input.option()?.map(TimestampMs),
            });
        }
        if matches!(format, FORMAT_OWNED | FORMAT_OWNED_QUEUE) {
            let owner = PrincipalName::new(input.text()?);
            this.owner = Some(owner.map_err(|_| Malformed("no valid name of a principal"))?);
        }
        input.end()?;
        if this.start_offset > this.next_offset || this.trimmed_bytes > this.total_bytes {
            return Err(Malformed("a log that starts after its end"));
        }
        let is_late = |index: RecordTimes| {
            index.last_from > this.next_offset || index.bytes_before > this.total_bytes
        };
        if this.record_times.is_some_and(is_late) {
            return Err(Malformed("a stretch that begins after the end of its log"));
        }
        Ok(this)
    }

    /// The log as readers see it, without its attributes.
    #[must_use]
    pub fn describe(&self, name: LogName) -> LogDescription {
        LogDescription {
            name,
            incarnation: self.incarnation,
            start_offset: self.start_offset,
            next_offset: self.next_offset,
            writer_epoch: self.writer_epoch,
            created: self.created,
            last_timestamp: self.last_timestamp,
            stored_bytes: self.stored_bytes(),
            sent_bytes: self.savings.in_topic.then(|| self.counted_bytes()),
            sent_compressed: self.savings.total_bytes > self.total_bytes / 4,
            producers: self.producers,
            read_level: self.read_level,
            retention: self.retained.map(|retained| retained.retention),
            archive_reads: self.archive_reads,
            trimmed_on_request: self.trimmed_on_request,
            copying: self.copying.clone(),
            mirroring: self.mirroring.clone(),
            table: self.table.clone(),
            expiry_off: self.aging.expiry_off,
            attributes_version: self.attributes_version,
            attributes: None,
            partitions: 0,
            lineage: self.lineage.clone(),
        }
    }
}
