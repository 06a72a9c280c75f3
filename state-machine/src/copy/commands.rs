//! The command that writes copies of logs.

use bytes::Bytes;

use super::INCARNATIONS;
pub use super::batch::CopiedBatch;
use crate::{
    access::{Action, Permission, PrincipalName},
    apply::{Applied, Context, Session},
    attributes::Versioned,
    codec::{
        Input, Malformed, Output, list, put_option, put_read_level, put_sized, put_text,
        put_varint, sized,
    },
    command::{Kinds, Replicated, answer},
    cursor::{Cursor, CursorName},
    level::FormatLevel,
    lineage::Lineage,
    outcome::Appended,
    retention::Retention,
    schedule,
    table::{Limits, Rows},
    types::{Incarnation, LogName, Offset, ReadLevel, TimestampMs, WriterEpoch},
    view::View,
};

const COPY: u8 = 27;
/// [`COPY`], with what concerns its table after each log.
const COPY_TABLES: u8 = 35;
/// [`COPY_TABLES`], with its attributes after each log. It may have commits, and the forms of batches and records
/// that [`FormatLevel::V0_8`] adds.
const COPY_KAFKA: u8 = 41;
/// [`COPY_KAFKA`], with the additional limits after each table. Its records may have their own.
/// The lineages follow the last log, if there are any.
const COPY_EXPIRING: u8 = 55;
/// [`COPY_EXPIRING`], with pages of retries among its cursors, or with a schedule. Each log that it
/// begins is followed by the log that it replaces.
const COPY_RETRIES: u8 = 74;
/// [`COPY_RETRIES`], whose cursors may have owners.
const COPY_OWNERS: u8 = 86;

/// Builds that know only the command's kind can't decode such a form, so no build may.
pub(crate) const LATER_FORM: Malformed = Malformed("a form of a later level than its command");

/// Takes steps for several logs: all of them, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyLogs {
    /// At least one, and at most one for each log.
    pub logs: Vec<LogCopy>,
}

/// The steps for one log, in the order of the fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogCopy {
    pub name: LogName,
    /// One of [`INCARNATIONS`].
    pub incarnation: Incarnation,
    pub begin: Option<BeginCopy>,
    /// Only the command that creates the copy can reset them, so that every command may be repeated.
    pub rows: Rows,
    /// Those that the log has are skipped.
    pub batches: Vec<CopiedBatch>,
    /// From [`Cursor::from_copy`].
    pub cursors: Vec<(CursorName, Cursor)>,
    pub finish: Option<FinishCopy>,
}

/// Creates the copy, unless it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginCopy {
    /// Not empty, and at most 255 bytes.
    pub label: Box<str>,
    pub start: Offset,
    pub created: TimestampMs,
    pub read_level: Option<ReadLevel>,
    /// Counts only for administrators. Any other principal owns what it creates.
    pub owner: Option<PrincipalName>,
    /// `None` for an ordinary log.
    pub table: Option<Limits>,
    pub attributes: Option<Versioned>,
    /// `None`: its start.
    pub trimmed_on_request: Option<Offset>,
    /// The log of this name that is deleted in the same step, if it has no records and no rows.
    pub replaces_empty: Option<Incarnation>,
}

/// Makes the copy an ordinary log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishCopy {
    /// Where the log must end.
    pub next: Offset,
    /// The highest epoch that the original's name is known to have had.
    pub epoch_floor: WriterEpoch,
    pub fenced: bool,
    /// Above all claims that the original is known to have granted.
    pub next_claim: u64,
    pub retention: Option<Retention>,
    /// It ends with the original.
    pub lineage: Lineage,
}

pub(crate) fn put_batches(out: &mut impl Output, batches: &[CopiedBatch]) {
    put_varint(out, batches.len() as u64);
    for batch in batches {
        put_varint(out, batch.first_offset.0);
        put_varint(out, batch.timestamp.0);
        put_sized(out, &batch.stored);
    }
}

pub(crate) fn put_cursors(out: &mut impl Output, cursors: &[(CursorName, Cursor)]) {
    put_varint(out, cursors.len() as u64);
    for (name, cursor) in cursors {
        put_text(out, name.as_str());
        put_sized(out, &cursor.encode());
    }
}

pub(crate) fn has_commit(cursors: &[(CursorName, Cursor)]) -> bool {
    cursors.iter().any(|(_, cursor)| cursor.committed().is_some())
}

pub(crate) fn has_owner(cursors: &[(CursorName, Cursor)]) -> bool {
    cursors.iter().any(|(_, cursor)| cursor.owner.is_some())
}

/// The lowest level that has the forms of these batches and rows, and the additions to these limits.
pub(crate) fn content_level(
    table: Option<Limits>,
    rows: &Rows,
    batches: &[CopiedBatch],
) -> FormatLevel {
    let additions = table.map(|limits| limits.level()).filter(|level| *level > FormatLevel::V0_8);
    batches.iter().map(CopiedBatch::level).chain(additions).fold(rows.level(), Ord::max)
}

pub(crate) fn read_cursor_name(input: &mut Input<'_>) -> Result<CursorName, Malformed> {
    CursorName::in_copy(input.text()?).map_err(|_| Malformed("no valid name of a cursor"))
}

pub(crate) fn read_cursor(input: &mut Input<'_>) -> Result<(CursorName, Cursor), Malformed> {
    let name = read_cursor_name(input)?;
    Ok((name, Cursor::from_copy(Cursor::decode(sized(input)?)?.copy())?))
}

pub(crate) fn put_retention(out: &mut impl Output, retention: Option<Retention>) {
    out.push(u8::from(retention.is_some()));
    if let Some(retention) = retention {
        out.push(u8::from(retention.trim_acknowledged));
        retention.encode_to(out);
    }
}

pub(crate) fn read_retention(input: &mut Input<'_>) -> Result<Option<Retention>, Malformed> {
    let retention = input.flag()?.then(|| {
        let trim_acknowledged = input.flag()?;
        Retention::read(input, trim_acknowledged)
    });
    retention.transpose()
}

impl BeginCopy {
    fn encode(&self, out: &mut impl Output) {
        put_text(out, &self.label);
        put_varint(out, self.start.0);
        put_varint(out, self.created.0);
        put_read_level(out, self.read_level);
        put_text(out, self.owner.as_ref().map_or("", PrincipalName::as_str));
    }

    fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let label = Some(input.text()?).filter(|label| !label.is_empty());
        let label = label.ok_or(Malformed("a copy without a label"))?.into();
        let (start, created) = (Offset(input.varint()?), TimestampMs(input.varint()?));
        let read_level = input.read_level()?;
        let owner = Some(input.text()?).filter(|name| !name.is_empty()).map(PrincipalName::new);
        let owner = owner.transpose().map_err(|_| Malformed("no valid name of a principal"))?;
        Ok(Self {
            label,
            start,
            created,
            read_level,
            owner,
            table: None,
            attributes: None,
            trimmed_on_request: None,
            replaces_empty: None,
        })
    }
}

impl FinishCopy {
    fn encode(&self, out: &mut impl Output) {
        [self.next.0, self.epoch_floor.0, self.next_claim].iter().for_each(|n| put_varint(out, *n));
        out.push(u8::from(self.fenced));
        put_retention(out, self.retention);
    }

    fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (next, epoch_floor, next_claim) = (input.varint()?, input.varint()?, input.varint()?);
        let fenced = input.flag()?;
        let (next, epoch_floor) = (Offset(next), WriterEpoch(epoch_floor));
        Ok(Self {
            next,
            epoch_floor,
            fenced,
            next_claim,
            retention: read_retention(input)?,
            lineage: Lineage::default(),
        })
    }
}

impl LogCopy {
    fn table(&self) -> Option<Limits> {
        self.begin.as_ref()?.table
    }

    fn attributes(&self) -> Option<&Versioned> {
        self.begin.as_ref()?.attributes.as_ref()
    }

    pub(super) fn replaces_empty(&self) -> Option<Incarnation> {
        self.begin.as_ref()?.replaces_empty
    }

    /// Whether it says anything about the original's history.
    fn has_lineage(&self) -> bool {
        self.begin.as_ref().is_some_and(|begin| begin.trimmed_on_request.is_some())
            || self.finish.as_ref().is_some_and(|finish| !finish.lineage.is_empty())
    }

    fn encode_lineage(&self, out: &mut impl Output) {
        if let Some(begin) = &self.begin {
            put_option(out, begin.trimmed_on_request.map(|offset| offset.0));
        }
        if let Some(finish) = &self.finish {
            finish.lineage.encode(out);
        }
    }

    fn read_lineage(&mut self, input: &mut Input<'_>) -> Result<(), Malformed> {
        if let Some(begin) = &mut self.begin {
            begin.trimmed_on_request = input.option()?.map(Offset);
        }
        if let Some(finish) = &mut self.finish {
            finish.lineage = Lineage::read(input)?;
        }
        Ok(())
    }

    /// The first kind of command that has all of its forms.
    fn kind(&self) -> u8 {
        let content = content_level(self.table(), &self.rows, &self.batches);
        let has_pages = self.cursors.iter().any(|(name, _)| name.is_page());
        let has_kafka_state = self.attributes().is_some() || has_commit(&self.cursors);
        if has_owner(&self.cursors) {
            COPY_OWNERS
        } else if content >= FormatLevel::V0_10 || has_pages || self.replaces_empty().is_some() {
            COPY_RETRIES
        } else if content >= FormatLevel::V0_9 || self.has_lineage() {
            COPY_EXPIRING
        } else if content >= FormatLevel::V0_8 || has_kafka_state {
            COPY_KAFKA
        } else if self.table().is_some() || self.rows != Rows::default() {
            COPY_TABLES
        } else {
            COPY
        }
    }

    fn encode(&self, kind: u8, out: &mut impl Output) {
        put_text(out, self.name.as_str());
        put_varint(out, self.incarnation.0);
        out.push(u8::from(self.begin.is_some()));
        self.begin.iter().for_each(|begin| begin.encode(out));
        put_batches(out, &self.batches);
        put_cursors(out, &self.cursors);
        out.push(u8::from(self.finish.is_some()));
        self.finish.iter().for_each(|finish| finish.encode(out));
        if kind >= COPY_TABLES {
            self.rows.encode(self.table(), out);
        }
        if kind >= COPY_KAFKA {
            Versioned::encode(self.attributes(), out);
        }
        if kind >= COPY_EXPIRING {
            self.table().iter().for_each(|limits| limits.encode_additions(out));
        }
        if kind >= COPY_RETRIES && self.begin.is_some() {
            put_option(out, self.replaces_empty().map(|incarnation| incarnation.0));
        }
    }

    fn decode(entry: &Bytes, kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (name, incarnation) = (input.log_name()?, Incarnation(input.varint()?));
        if !INCARNATIONS.contains(&incarnation.0) {
            return Err(Malformed("the incarnation of a copy is not between 2^52 and 2^53"));
        }
        let mut begin = input.flag()?.then(|| BeginCopy::decode(input)).transpose()?;
        let batches = list(input, |input| CopiedBatch::decode(entry, input))?;
        let cursors = list(input, read_cursor)?;
        let finish = input.flag()?.then(|| FinishCopy::decode(input)).transpose()?;
        let (mut table, rows) =
            if kind == COPY { (None, Rows::default()) } else { Rows::read(entry, input)? };
        let attributes = if kind >= COPY_KAFKA { Versioned::read(input)? } else { None };
        if let Some(limits) = table.as_mut().filter(|_| kind >= COPY_EXPIRING) {
            limits.read_additions(input)?;
        }
        if let Some(begin) = &mut begin {
            (begin.table, begin.attributes) = (table, attributes);
            if kind >= COPY_RETRIES {
                begin.replaces_empty = input.option()?.map(Incarnation);
            }
        }
        let this = Self { name, incarnation, begin, rows, batches, cursors, finish };
        if this.kind() > kind {
            return Err(LATER_FORM);
        }
        Ok(this)
    }
}

answer!(CopyLogs => Copied(batches: Vec<Appended>, replaced: Vec<Incarnation>));

impl Replicated for CopyLogs {
    const KINDS: Kinds = &[
        (COPY, FormatLevel::V0_8),
        (COPY_TABLES, FormatLevel::V0_8),
        (COPY_KAFKA, FormatLevel::V0_8),
        (COPY_EXPIRING, FormatLevel::V0_9),
        (COPY_RETRIES, FormatLevel::V0_10),
        (COPY_OWNERS, FormatLevel::V0_11),
    ];

    fn encode(&self, out: &mut impl Output) {
        let kind = self.logs.iter().map(LogCopy::kind).fold(COPY, Ord::max);
        out.push(kind);
        put_varint(out, self.logs.len() as u64);
        self.logs.iter().for_each(|log| log.encode(kind, out));
        if self.logs.iter().any(LogCopy::has_lineage) {
            self.logs.iter().for_each(|log| log.encode_lineage(out));
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let copy = Bytes::copy_from_slice(std::mem::take(&mut input.0));
        let mut input = Input(&copy);
        let this = Self::decode_in(&copy, kind, &mut input)?;
        input.end().map(|()| this)
    }

    fn decode_in(entry: &Bytes, kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let mut logs = list(input, |input| LogCopy::decode(entry, kind, input))?;
        if kind >= COPY_EXPIRING && !input.0.is_empty() {
            logs.iter_mut().try_for_each(|log| log.read_lineage(input))?;
        }
        if logs.is_empty() { Err(Malformed("a copy of no logs")) } else { Ok(Self { logs }) }
    }

    fn permission(&self) -> Permission<'_> {
        let logs = self.logs.iter().map(|log| Some(log.name.as_str()));
        let schedules = self.logs.iter().filter(|log| log.table().is_some_and(|it| it.schedule));
        let replacing = self.logs.iter().filter(|log| log.replaces_empty().is_some());
        Permission::all(logs.flat_map(|log| Self::ACTIONS.map(|action| (action, log))))
            .and(replacing.map(|log| (Action::Delete, Some(log.name.as_str()))))
            .and(schedules.flat_map(|log| schedule::rules::needs(log.name.as_str())))
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        super::apply::apply(session, context, &self.logs)
    }
}

impl CopyLogs {
    /// What a caller needs on each log.
    pub const ACTIONS: [Action; 4] =
        [Action::Create, Action::Append, Action::Fence, Action::Configure];
}
