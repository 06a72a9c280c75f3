//! The command that applies a source's changes to copies.

use bytes::Bytes;

use super::{Handover, LinkName, Reshape, change::copied_number, link};
use crate::{
    access::{Action, Permission, PrincipalName},
    apply::{Applied, Context, Session},
    attributes::Versioned,
    clock::Aging,
    codec::{Input, Malformed, Output, list, put_option, put_read_level, put_text, put_varint},
    command::{CopiedBatch, Kinds, Replicated, answer},
    copy::commands::{
        LATER_FORM, content_level, has_commit, has_owner, put_batches, put_cursors, put_retention,
        read_cursor, read_cursor_name, read_retention,
    },
    cursor::{Cursor, CursorName},
    history::HistoryPoint,
    level::FormatLevel,
    limits::{MAX_LANES, MAX_MIRRORED_LOGS},
    lineage::Lineage,
    outcome::Mirrored,
    retention::Retention,
    schedule,
    table::{Limits, Rows},
    types::{Incarnation, LogName, Offset, ReadLevel, TimestampMs, WriterEpoch},
    view::View,
};

const MIRROR: u8 = 31;
/// [`MIRROR`], with what concerns its table after each log.
const MIRROR_TABLES: u8 = 36;
/// [`MIRROR_TABLES`], with its attributes after each log. It may have commits, and the forms of batches and
/// records that [`FormatLevel::V0_8`] adds.
const MIRROR_KAFKA: u8 = 43;
/// [`MIRROR_KAFKA`], with the additional limits after each table. Its records may have their own.
/// Each source ends with its [`Handover`] and its lineage, each log with its [`Reshape`], and the
/// command with its point in the source's history.
const MIRROR_EXPIRING: u8 = 56;
/// [`MIRROR_EXPIRING`], with the source's [`Aging`] after each log. Its cursors may be pages of retries,
/// and its tables may be schedules.
const MIRROR_AGING: u8 = 68;
/// [`MIRROR_AGING`], whose cursors may have owners.
const MIRROR_OWNERS: u8 = 87;

/// Applies a source's changes to copies: all of them, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorLogs {
    pub link: LinkName,
    /// Must be [`link::Link::run`].
    pub run: u64,
    /// Each lane's commands take effect in the order of their sequences, from 1 on.
    pub lane: u32,
    pub sequence: u64,
    /// The highest writer epoch of the source's deleted logs.
    pub epoch_floor: WriterEpoch,
    /// At least one, and at most one for each log.
    pub logs: Vec<LogUpdate>,
    /// Where the lane's group of the source was at this cut.
    pub history: Option<HistoryPoint>,
}

/// The steps for one copy, in the order of the fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogUpdate {
    pub name: LogName,
    /// `None` deletes the log.
    pub source: Option<SourceLog>,
    /// An incarnation that a forced promotion has renamed to the source's.
    pub continues: Option<Incarnation>,
    pub rows: Rows,
    /// Those that the log has are skipped.
    pub batches: Vec<CopiedBatch>,
    /// Delete all copied cursors first.
    pub reset_cursors: bool,
    /// From [`Cursor::from_copy`].
    pub cursors: Vec<(CursorName, Cursor)>,
    pub deleted_cursors: Vec<CursorName>,
    pub partial: bool,
    pub reshape: Reshape,
}

/// What a copy takes over from its source's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLog {
    pub incarnation: Incarnation,
    pub start: Offset,
    pub trimmed_on_request: Offset,
    pub created: TimestampMs,
    /// The time of its last batch if all are trimmed, or 0. After a switch, the copy's batches must not be older.
    pub trimmed_timestamp: TimestampMs,
    pub writer_epoch: Option<WriterEpoch>,
    /// Above the number of every claim that the log has granted.
    pub next_claim: u64,
    pub read_level: Option<ReadLevel>,
    pub retention: Option<Retention>,
    pub owner: Option<PrincipalName>,
    /// `None` for an ordinary log.
    pub table: Option<Limits>,
    pub attributes: Option<Versioned>,
    pub handover: Handover,
    pub lineage: Lineage,
    /// It is a copy too.
    pub relayed: bool,
    pub aging: Aging,
}

impl SourceLog {
    fn encode(&self, out: &mut impl Output) {
        for number in [self.incarnation.0, self.start.0, self.trimmed_on_request.0, self.created.0]
        {
            put_varint(out, number);
        }
        put_varint(out, self.trimmed_timestamp.0);
        put_option(out, self.writer_epoch.map(|epoch| epoch.0));
        put_varint(out, self.next_claim);
        put_read_level(out, self.read_level);
        put_retention(out, self.retention);
        put_text(out, self.owner.as_ref().map_or("", PrincipalName::as_str));
    }

    fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            incarnation: Incarnation(input.varint()?),
            start: Offset(input.varint()?),
            trimmed_on_request: Offset(input.varint()?),
            created: TimestampMs(input.varint()?),
            trimmed_timestamp: TimestampMs(input.varint()?),
            writer_epoch: input.option()?.map(copied_number).transpose()?.map(WriterEpoch),
            next_claim: copied_number(input.varint()?)?,
            read_level: input.read_level()?,
            retention: read_retention(input)?,
            owner: match input.text()? {
                "" => None,
                name => Some(PrincipalName::new(name).map_err(|_| Malformed("no valid owner"))?),
            },
            table: None,
            attributes: None,
            handover: Handover::default(),
            lineage: Lineage::default(),
            relayed: false,
            aging: Aging::default(),
        })
    }
}

impl LogUpdate {
    fn table(&self) -> Option<Limits> {
        self.source.as_ref()?.table
    }

    /// Whether its source is a schedule.
    pub(super) fn is_schedule(&self) -> bool {
        self.table().is_some_and(|limits| limits.schedule)
    }

    fn attributes(&self) -> Option<&Versioned> {
        self.source.as_ref()?.attributes.as_ref()
    }

    /// The first kind of command that has all of its forms.
    fn kind(&self) -> u8 {
        if has_owner(&self.cursors) {
            return MIRROR_OWNERS;
        }
        let leased = self.source.iter().flat_map(|source| source.handover.leases.keys());
        let copied = self.cursors.iter().map(|(name, _)| name);
        let has_pages = copied.chain(&self.deleted_cursors).chain(leased).any(CursorName::is_page);
        let has_aging = self.source.as_ref().is_some_and(|source| source.aging != Aging::default());
        let mut batches = self.batches.iter().chain(&self.reshape.earlier);
        let has_large_record = batches.any(|batch| batch.level() == FormatLevel::V0_10);
        if has_pages || has_aging || has_large_record || self.is_schedule() {
            return MIRROR_AGING;
        }
        let has_additions = |source: &SourceLog| {
            source.handover != Handover::default() || !source.lineage.is_empty() || source.relayed
        };
        if self.source.as_ref().is_some_and(has_additions) || self.reshape != Reshape::default() {
            return MIRROR_EXPIRING;
        }
        let content = content_level(self.table(), &self.rows, &self.batches);
        let has_kafka_state = self.attributes().is_some() || has_commit(&self.cursors);
        if content >= FormatLevel::V0_9 {
            MIRROR_EXPIRING
        } else if content >= FormatLevel::V0_8 || has_kafka_state {
            MIRROR_KAFKA
        } else if self.table().is_some() || self.rows != Rows::default() {
            MIRROR_TABLES
        } else {
            MIRROR
        }
    }

    fn encode(&self, kind: u8, out: &mut impl Output) {
        put_text(out, self.name.as_str());
        out.push(u8::from(self.source.is_some()));
        self.source.iter().for_each(|source| source.encode(out));
        put_option(out, self.continues.map(|incarnation| incarnation.0));
        put_batches(out, &self.batches);
        out.push(u8::from(self.reset_cursors));
        put_cursors(out, &self.cursors);
        put_varint(out, self.deleted_cursors.len() as u64);
        self.deleted_cursors.iter().for_each(|name| put_text(out, name.as_str()));
        out.push(u8::from(self.partial));
        if kind >= MIRROR_TABLES {
            self.rows.encode(self.table(), out);
        }
        if kind >= MIRROR_KAFKA {
            Versioned::encode(self.attributes(), out);
        }
        if kind >= MIRROR_EXPIRING {
            self.table().iter().for_each(|limits| limits.encode_additions(out));
            if let Some(source) = &self.source {
                source.handover.encode(out);
                source.lineage.encode(out);
                out.push(u8::from(source.relayed));
            }
            self.reshape.encode(out);
        }
        if let Some(source) = self.source.as_ref().filter(|_| kind >= MIRROR_AGING) {
            source.aging.encode_to(out);
        }
    }

    fn decode(entry: &Bytes, kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let mut this = Self {
            name: input.log_name()?,
            source: input.flag()?.then(|| SourceLog::decode(input)).transpose()?,
            continues: input.option()?.map(Incarnation),
            batches: list(input, |input| CopiedBatch::decode(entry, input))?,
            reset_cursors: input.flag()?,
            cursors: list(input, |input| {
                let (name, cursor) = read_cursor(input)?;
                copied_number(cursor.next_claim()).map(|_| (name, cursor))
            })?,
            deleted_cursors: list(input, read_cursor_name)?,
            partial: input.flag()?,
            rows: Rows::default(),
            reshape: Reshape::default(),
        };
        if kind != MIRROR {
            let table;
            (table, this.rows) = Rows::read(entry, input)?;
            this.source.iter_mut().for_each(|source| source.table = table);
        }
        if kind >= MIRROR_KAFKA {
            let attributes = Versioned::read(input)?;
            if let Some(source) = &mut this.source {
                source.attributes = attributes;
            }
        }
        if kind >= MIRROR_EXPIRING
            && let Some(SourceLog { table: Some(limits), .. }) = &mut this.source
        {
            limits.read_additions(input)?;
        }
        if let Some(source) = this.source.as_mut().filter(|_| kind >= MIRROR_EXPIRING) {
            source.handover = Handover::read(input)?;
            source.lineage = Lineage::read(input)?;
            source.relayed = input.flag()?;
        }
        if kind >= MIRROR_EXPIRING {
            this.reshape = Reshape::read(entry, input)?;
        }
        if let Some(source) = this.source.as_mut().filter(|_| kind >= MIRROR_AGING) {
            source.aging = Aging::read(input)?;
        }
        if this.kind() > kind {
            return Err(LATER_FORM);
        }
        Ok(this)
    }
}

answer!(MirrorLogs => Mirrored(done: Mirrored));

impl Replicated for MirrorLogs {
    const KINDS: Kinds = &[
        (MIRROR, FormatLevel::V0_8),
        (MIRROR_TABLES, FormatLevel::V0_8),
        (MIRROR_KAFKA, FormatLevel::V0_8),
        (MIRROR_EXPIRING, FormatLevel::V0_9),
        (MIRROR_AGING, FormatLevel::V0_10),
        (MIRROR_OWNERS, FormatLevel::V0_11),
    ];

    fn encode(&self, out: &mut impl Output) {
        let least = if self.history.is_some() { MIRROR_EXPIRING } else { MIRROR };
        let kind = self.logs.iter().map(LogUpdate::kind).fold(least, Ord::max);
        out.push(kind);
        put_text(out, self.link.as_str());
        let count = self.logs.len() as u64;
        for number in [self.run, self.lane.into(), self.sequence, self.epoch_floor.0, count] {
            put_varint(out, number);
        }
        self.logs.iter().for_each(|log| log.encode(kind, out));
        if kind >= MIRROR_EXPIRING {
            out.push(u8::from(self.history.is_some()));
            self.history.iter().for_each(|point| point.encode(out));
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let copy = Bytes::copy_from_slice(std::mem::take(&mut input.0));
        let mut input = Input(&copy);
        let this = Self::decode_in(&copy, kind, &mut input)?;
        input.end().map(|()| this)
    }

    fn decode_in(entry: &Bytes, kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (link, run) = (link::name(input)?, input.varint()?);
        let lane = u32::try_from(input.varint()?).ok().filter(|lane| *lane < MAX_LANES);
        let lane = lane.ok_or(Malformed("a lane above 1023"))?;
        let (sequence, epoch_floor) =
            (input.varint()?, WriterEpoch(copied_number(input.varint()?)?));
        let logs = list(input, |input| LogUpdate::decode(entry, kind, input))?;
        if sequence == 0 || !(1..=MAX_MIRRORED_LOGS).contains(&logs.len()) {
            return Err(Malformed(
                "a mirror's command has a sequence from 1 on, and 1 to 4096 logs",
            ));
        }
        let has_history = kind >= MIRROR_EXPIRING && input.flag()?;
        let history = has_history.then(|| HistoryPoint::read(input)).transpose()?;
        Ok(Self { link, run, lane, sequence, epoch_floor, logs, history })
    }

    fn permission(&self) -> Permission<'_> {
        // After a switch, a schedule writes to its target.
        let schedules = self.logs.iter().filter(|log| log.is_schedule());
        let targets = schedules.filter_map(|log| schedule::target_of(log.name.as_str()));
        let names = self.logs.iter().map(|log| log.name.as_str()).chain(targets);
        Permission::all(names.map(|name| (Action::Replicate, Some(name)))).selected_by_a_link()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        super::update::apply(session, context, self)
    }
}
