//! The commands about a log as a whole.

use bytes::Bytes;

use super::{
    find, find_any,
    inherited::{Inherited, InheritedCursor},
    remove,
};
use crate::{
    access::{self, Action, OWNER_ATTRIBUTE, Permission, PrincipalName, decided},
    apply::{Applied, Context, Done, Session, or_refuse},
    archive,
    attributes::{self, Attributes, Versioned},
    codec::{Input, Malformed, Output, put_option, put_read_level, put_text},
    command::{Kinds, Replicated, answer},
    copy::commands::{put_retention, read_retention},
    cursor::{self, lock},
    keys,
    level::FormatLevel,
    limits::{MAX_ENTRY_COMMANDS, MAX_LOGS_PER_GROUP, MAX_MIN_EPOCH},
    mirror,
    outcome::{LogDescription, Refused},
    planted,
    retention::{self, Retention},
    schedule,
    table::{Limits, Table, compaction},
    types::{Incarnation, LogName, Offset, ReadLevel, WriterEpoch},
    values::LogMeta,
    view::{View, ViewError},
};

const CREATE: u8 = 2;
const DELETE: u8 = 3;
const TRIM: u8 = 4;
const FENCE: u8 = 5;
const SET_READ_LEVEL: u8 = 7;
/// [`CREATE`], followed by retention.
const CREATE_RETAINED: u8 = 12;
/// [`CREATE_RETAINED`], with retention that trims acknowledged records.
const CREATE_QUEUE: u8 = 24;
/// [`CREATE`], followed by optional retention and the limits of a table.
const CREATE_TABLE: u8 = 37;
/// [`CREATE`], followed by optional retention, optional limits of a table, and attributes.
const CREATE_WITH_ATTRIBUTES: u8 = 38;
/// [`CREATE_TABLE`], followed by the additional limits and optional attributes.
const CREATE_EXPIRING: u8 = 53;
/// [`CREATE_EXPIRING`] for a schedule.
const CREATE_SCHEDULE: u8 = 76;
/// [`Inherited`], followed by one of the other kinds of creation.
const CREATE_PARTITION: u8 = 90;

/// Option bits of [`CreateLog`]. The other bits are unused.
const IF_ABSENT: u8 = 1;
const HAS_READ_LEVEL: u8 = 2;

/// Low bits of an incarnation: the position of the creating command in its entry.
const POSITION_BITS: u32 = 16;

const _: () = assert!(MAX_ENTRY_COMMANDS < 1 << POSITION_BITS, "no two logs get one incarnation");

/// Creates a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateLog {
    pub name: LogName,
    /// Return an existing log instead of refusing.
    pub if_absent: bool,
    /// The level of reads that don't ask for one; `None` for the cluster's default.
    pub read_level: Option<ReadLevel>,
    /// `None` keeps all records.
    pub retention: Option<Retention>,
    /// `None` for an ordinary log.
    pub table: Option<Limits>,
    /// An existing log keeps its own.
    pub attributes: Option<Attributes>,
    pub inherited: Inherited,
}

answer!(CreateLog => Created(log: LogDescription, created: bool));

impl CreateLog {
    fn is_schedule(&self) -> bool {
        self.table.is_some_and(|limits| limits.schedule)
    }
}

impl Replicated for CreateLog {
    const KINDS: Kinds = &[
        (CREATE, FormatLevel::FIRST),
        (CREATE_RETAINED, FormatLevel::V0_7),
        (CREATE_QUEUE, FormatLevel::V0_8),
        (CREATE_TABLE, FormatLevel::V0_8),
        (CREATE_WITH_ATTRIBUTES, FormatLevel::V0_8),
        (CREATE_EXPIRING, FormatLevel::V0_9),
        (CREATE_SCHEDULE, FormatLevel::V0_10),
        (CREATE_PARTITION, FormatLevel::V0_11),
    ];

    fn encode(&self, out: &mut impl Output) {
        if self.inherited != Inherited::NOTHING {
            out.push(CREATE_PARTITION);
            self.inherited.encode(out);
        }
        let expiring = self.table.filter(|limits| limits.level() >= FormatLevel::V0_9);
        out.push(match self.retention {
            _ if self.is_schedule() => CREATE_SCHEDULE,
            _ if expiring.is_some() => CREATE_EXPIRING,
            _ if self.attributes.is_some() => CREATE_WITH_ATTRIBUTES,
            _ if self.table.is_some() => CREATE_TABLE,
            Some(retention) if retention.trim_acknowledged => CREATE_QUEUE,
            Some(_) => CREATE_RETAINED,
            None => CREATE,
        });
        put_text(out, self.name.as_str());
        let absent = if self.if_absent { IF_ABSENT } else { 0 };
        out.push(absent | self.read_level.map_or(0, |_| HAS_READ_LEVEL));
        if self.read_level.is_some() {
            put_read_level(out, self.read_level);
        }
        if let Some(limits) = expiring {
            put_retention(out, self.retention);
            limits.encode(out);
            limits.encode_additions(out);
            out.push(u8::from(self.attributes.is_some()));
            self.attributes.iter().for_each(|attributes| attributes.encode(out));
        } else if let Some(attributes) = &self.attributes {
            put_retention(out, self.retention);
            out.push(u8::from(self.table.is_some()));
            self.table.iter().for_each(|limits| limits.encode(out));
            attributes.encode(out);
        } else if let Some(limits) = self.table {
            put_retention(out, self.retention);
            limits.encode(out);
        } else if let Some(retention) = self.retention {
            retention.encode_to(out);
        }
    }

    fn decode(mut kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let mut inherited = Inherited::NOTHING;
        if kind == CREATE_PARTITION {
            inherited = Inherited::read(input)?;
            kind = input.u8()?;
            if kind == CREATE_PARTITION || Self::KINDS.iter().all(|(known, _)| *known != kind) {
                return Err(Malformed("inherited settings without a creation"));
            }
        }
        let name = input.log_name()?;
        let options = input.u8()?;
        if options & !(IF_ABSENT | HAS_READ_LEVEL) != 0 {
            return Err(Malformed("a creation option this build does not know"));
        }
        let read_level = match options & HAS_READ_LEVEL {
            0 => None,
            // The option says that there is one: each command has only one encoding.
            _ => Some(input.read_level()?.ok_or(Malformed("no read level"))?),
        };
        let if_absent = options & IF_ABSENT != 0;
        let is_schedule = kind == CREATE_SCHEDULE;
        let kind = if is_schedule { CREATE_EXPIRING } else { kind };
        let retention = match kind {
            CREATE => None,
            CREATE_TABLE | CREATE_WITH_ATTRIBUTES | CREATE_EXPIRING => read_retention(input)?,
            _ => Some(Retention::read(input, kind == CREATE_QUEUE)?),
        };
        let mut has_attributes = kind == CREATE_WITH_ATTRIBUTES;
        let is_table = if has_attributes {
            input.flag()?
        } else {
            matches!(kind, CREATE_TABLE | CREATE_EXPIRING)
        };
        let mut table = is_table.then(|| Limits::read(input)).transpose()?;
        if let Some(limits) = table.as_mut().filter(|_| kind == CREATE_EXPIRING) {
            limits.read_additions(input)?;
            if limits.schedule != is_schedule {
                return Err(Malformed(
                    "a creation whose kind and limits disagree about a schedule",
                ));
            }
            has_attributes = input.flag()?;
        }
        let attributes = has_attributes.then(|| Attributes::read(input)).transpose()?;
        Ok(Self { name, if_absent, read_level, retention, table, attributes, inherited })
    }

    fn permission(&self) -> Permission<'_> {
        let permission = Permission::on_log(Action::Create, &self.name);
        if self.is_schedule() {
            let target = schedule::target_of(self.name.as_str());
            let permission = permission.and(schedule::rules::needs(self.name.as_str()));
            return permission
                .only_since(target.map(|log| (Action::Append, Some(log))), FormatLevel::V0_11);
        }
        let is_plain = self.read_level.is_none()
            && self.retention.is_none()
            && self.table.is_none()
            && self.attributes.is_none();
        // Unused locks are deleted, so whoever may take one may create it again.
        match is_plain && self.name.as_str().starts_with(lock::LOG_PREFIX) {
            true => permission.or_since(Action::Fence, FormatLevel::V0_10),
            false => permission,
        }
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        if let Some(log) = session.log(name)?.cloned() {
            let description = attributes::describe(session, &self.name, &log)?;
            let is_wanted_kind = (self.table.is_none() || log.table.is_some())
                && (!self.is_schedule() || log.is_schedule());
            return Ok(if self.if_absent && is_wanted_kind {
                retention::lock::note_use(session, name)?;
                Done::accepted(Some(&log), (description, false))
            } else {
                Done::refused(Some(&log), Refused::LogExists(Box::new(description)))
            });
        }
        if let Some(refused) = mirror::reserved(session, name, self.attributes.as_ref())? {
            return Ok(Done::refused(None, refused));
        }
        if self.is_schedule() {
            let attributes = self.attributes.as_ref();
            let refused =
                attributes.and_then(|all| schedule::rules::refuses_attributes(&self.name, all));
            if let Some(refused) = refused.or(schedule::rules::refuses_rows(session, name)?) {
                return Ok(Done::refused(None, refused));
            }
        }
        if session.group.logs >= MAX_LOGS_PER_GROUP {
            return Ok(Done::refused(None, Refused::TooManyLogs { limit: MAX_LOGS_PER_GROUP }));
        }
        let index = context.at.index.0;
        if index.leading_zeros() < POSITION_BITS {
            let refused = Refused::Overflow { log: self.name.clone(), what: "the incarnation" };
            return Ok(Done::refused(None, refused));
        }
        let mut incarnation = Incarnation(context.number());
        if planted::is("identity_by_name") {
            incarnation = Incarnation(
                name.bytes().fold(1, |sum, byte| sum % (1 << 40) * 31 + u64::from(byte)),
            );
        }
        let mut log = LogMeta::new(incarnation, session.now());
        self.inherited.give_to(&mut log);
        log.read_level = self.read_level;
        log.table = self.table.map(|limits| Table::new(limits, Offset(0)));
        compaction::adopt_with(session, &mut log, self.attributes.as_ref());
        log.mirroring = mirror::of_new_log(session, name, incarnation)?;
        if session.has(FormatLevel::V0_7) {
            let named = self.attributes.as_ref().and_then(|all| all.entries().get(OWNER_ATTRIBUTE));
            let owner = match named {
                Some(named) if decided::is_publisher(session, context.principal)? => Some(&**named),
                _ => context.principal,
            };
            log.owner = log.owner.or_else(|| PrincipalName::new(owner?).ok());
        }
        if self.is_schedule() && session.has(FormatLevel::V0_11) {
            log.owner = schedule::rules::owner(session, name)?.or(log.owner);
        }
        retention::apply::apply_to(session, name, &mut log, self.retention)?;
        let first = self.attributes.clone().map(|attributes| Versioned { version: 1, attributes });
        attributes::store(session, &mut log, first.as_ref())?;
        archive::standing::hold_new_log(session, &self.name, &log)?;
        for InheritedCursor { name, mode, hold } in &self.inherited.cursors {
            let place = (*mode, log.start_offset);
            cursor::apply::create_held(session, &self.name, &log, name, place, *hold)?;
        }
        session.group.logs += 1;
        assert!(session.group.logs <= MAX_LOGS_PER_GROUP, "a group stays within its limit of logs");
        session.set_row(keys::name(incarnation), Some(Bytes::copy_from_slice(name.as_bytes())));
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), (attributes::describe(session, &self.name, &log)?, true)))
    }
}

/// Deletes a log, and its schedule if that is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteLog {
    pub name: LogName,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(DeleteLog => Deleted(incarnation: Incarnation, schedule: Option<Incarnation>));

impl Replicated for DeleteLog {
    const KINDS: Kinds = &[(DELETE, FormatLevel::FIRST)];

    fn encode(&self, out: &mut impl Output) {
        out.push(DELETE);
        put_text(out, self.name.as_str());
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { name: input.log_name()?, incarnation: input.option()?.map(Incarnation) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Delete, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let log = or_refuse!(find_any(session, name, self.incarnation)?);
        if let Some(refused) = log.mirroring.refusal(name) {
            return Ok(Done::refused(Some(&log), refused));
        }
        let schedule = match schedule::rules::deleted_with(session, name)? {
            Ok(schedule) => schedule,
            // An unfinished restore is abandoned log by log, and its records still have their source.
            Err(_) if log.copying.is_some() => None,
            Err(refused) => return Ok(Done::refused(Some(&log), refused)),
        };
        remove(session, name, &log)?;
        if let Some((name, schedule)) = &schedule {
            remove(session, name.as_str(), schedule)?;
        }
        let schedule = schedule.map(|(_, schedule)| schedule.incarnation);
        Ok(Done::accepted(None, (log.incarnation, schedule)))
    }
}

/// Makes the records before an offset unreadable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrimLog {
    pub name: LogName,
    /// First offset to keep.
    pub before: Offset,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(TrimLog => Trimmed(incarnation: Incarnation, start: Offset));

impl Replicated for TrimLog {
    const KINDS: Kinds = &[(TRIM, FormatLevel::FIRST)];

    fn encode(&self, out: &mut impl Output) {
        out.push(TRIM);
        put_text(out, self.name.as_str());
        out.extend_from_slice(&self.before.0.to_le_bytes());
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            before: Offset(input.u64()?),
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Trim, &self.name).on_audit_log_since(FormatLevel::V0_7)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let (name, before) = (self.name.as_str(), self.before);
        if let Some(refused) = access::check_trim(session, name, before)? {
            return Ok(Done::refused(None, refused));
        }
        let mut log = or_refuse!(find(session, name, self.incarnation)?);
        if before > log.next_offset {
            let refused = Refused::TrimBeyondEnd {
                log: self.name.clone(),
                asked: before,
                next_offset: log.next_offset,
            };
            return Ok(Done::refused(Some(&log), refused));
        }
        match log.table.as_deref_mut() {
            Some(table) if table.deletes() => {
                table.delete_before(before);
                session.set_log(name, Some(log.clone()));
            }
            Some(table) if table.lacks_rows_before(before) => {
                return Ok(Done::refused(Some(&log), Refused::RowsNotReady(self.name.clone())));
            }
            _ => {}
        }
        if session.has(FormatLevel::V0_8) && before > log.trimmed_on_request {
            log.trimmed_on_request = before;
            session.set_log(name, Some(log.clone()));
        }
        // A trim to the first offset, or below it, succeeds and removes nothing.
        if before > log.start_offset {
            raise_start(session, name, &mut log, before)?;
        }
        assert!(log.start_offset >= before, "no record before the trim offset stays readable");
        let accepted = (log.incarnation, log.start_offset);
        Ok(Done::accepted(Some(&log), accepted))
    }
}

/// Removes the records before `start`, and stores the log.
pub(crate) fn raise_start<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    log: &mut LogMeta,
    start: Offset,
) -> Result<(), ViewError> {
    let trim = session.trim_to(name, log, start)?;
    session.remove_batches(name, log, &trim)?;
    retention::apply::schedule(session, log, trim.first.as_ref());
    retention::apply::schedule_acknowledged(session, log);
    session.set_log(name, Some(log.clone()));
    Ok(())
}

/// Raises a log's writer epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    pub name: LogName,
    /// The new epoch is at least this.
    pub min_epoch: Option<WriterEpoch>,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(Fence => Fenced(incarnation: Incarnation, epoch: WriterEpoch));

impl Replicated for Fence {
    const KINDS: Kinds = &[(FENCE, FormatLevel::FIRST)];

    fn encode(&self, out: &mut impl Output) {
        out.push(FENCE);
        put_text(out, self.name.as_str());
        put_option(out, self.min_epoch.map(|e| e.0));
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            min_epoch: input.option()?.map(WriterEpoch),
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Fence, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(find(session, name, self.incarnation)?);
        if session.has(FormatLevel::V0_9) && access::is_restored_audit_log(name, &log) {
            let why = "it is a restored audit log, which can be read or deleted";
            let refused = Refused::Protected { log: self.name.clone(), why };
            return Ok(Done::refused(Some(&log), refused));
        }
        if log.writer_epoch.is_none()
            && session.has(FormatLevel::V0_11)
            && let Some(refused) = schedule::rules::refuses_fence(session, name)?
        {
            return Ok(Done::refused(Some(&log), refused));
        }
        let overflow = || Refused::Overflow { log: self.name.clone(), what: "the writer epoch" };
        let min = self.min_epoch.map_or(0, |e| e.0);
        if min > MAX_MIN_EPOCH {
            return Ok(Done::refused(Some(&log), overflow()));
        }
        let floor = session.group.epoch_floor.max(log.writer_epoch.map_or(0, |e| e.0));
        let floor = floor.max(retention::lock::token_floor(session, name));
        let Some(epoch) = floor.max(min.saturating_sub(1)).checked_add(1) else {
            return Ok(Done::refused(Some(&log), overflow()));
        };
        assert!(
            epoch > floor && epoch >= min,
            "a writer epoch is never granted twice, nor below its minimum"
        );
        log.writer_epoch = Some(WriterEpoch(epoch));
        session.set_log(name, Some(log.clone()));
        let accepted = (log.incarnation, WriterEpoch(epoch));
        Ok(Done::accepted(Some(&log), accepted))
    }
}

/// Sets the level of reads that don't ask for one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetReadLevel {
    pub name: LogName,
    /// `None` for the cluster's default.
    pub read_level: Option<ReadLevel>,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetReadLevel => ReadLevelSet(log: LogDescription));

impl Replicated for SetReadLevel {
    const KINDS: Kinds = &[(SET_READ_LEVEL, FormatLevel::FIRST)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_READ_LEVEL);
        put_text(out, self.name.as_str());
        put_read_level(out, self.read_level);
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            read_level: input.read_level()?,
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(find(session, name, self.incarnation)?);
        if log.read_level != self.read_level {
            log.read_level = self.read_level;
            session.set_log(name, Some(log.clone()));
        }
        let accepted = attributes::describe(session, &self.name, &log)?;
        Ok(Done::accepted(Some(&log), accepted))
    }
}
