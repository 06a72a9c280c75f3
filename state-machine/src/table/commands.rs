//! The commands that change a table's limits, and that remove rows.

use bytes::Bytes;

use super::{
    Limits, delivery, expiry,
    removal::{self, Removal},
};
use crate::{
    access::{Action, Permission},
    append,
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    codec::{Input, Malformed, Output, put_option, put_sized, put_text, put_varint, sized},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    logs, mirror,
    outcome::{LogDescription, Refused, RemovedRows},
    planted,
    schedule::Refusal,
    types::{Incarnation, LogName, Offset, WriterEpoch},
    view::View,
};

const SET_LIMITS: u8 = 34;
/// [`SET_LIMITS`], followed by the default time to live.
const SET_LIMITS_AND_TTL: u8 = 54;
const EXPIRE_ROWS: u8 = 57;
const DELETE_ROWS: u8 = 58;
const SET_EXPIRY: u8 = 67;

/// Replaces a table's limits. It keeps its rows, also if they exceed the new ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetTableLimits {
    pub name: LogName,
    /// Without a default time to live, the table keeps its own. 0 removes it.
    pub limits: Limits,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetTableLimits => TableLimitsSet(log: LogDescription));

impl Replicated for SetTableLimits {
    const KINDS: Kinds =
        &[(SET_LIMITS, FormatLevel::V0_8), (SET_LIMITS_AND_TTL, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        let ttl_ms = self.limits.default_ttl_ms;
        out.push(if ttl_ms.is_some() { SET_LIMITS_AND_TTL } else { SET_LIMITS });
        put_text(out, self.name.as_str());
        self.limits.encode(out);
        put_option(out, self.incarnation.map(|i| i.0));
        ttl_ms.into_iter().for_each(|ms| put_varint(out, ms));
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let name = input.log_name()?;
        let mut limits = Limits::read(input)?;
        let incarnation = input.option()?.map(Incarnation);
        limits.default_ttl_ms = (kind == SET_LIMITS_AND_TTL).then(|| input.varint()).transpose()?;
        Ok(Self { name, limits, incarnation })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        let Some(table) = &mut log.table else {
            return Ok(Done::refused(Some(&log), Refused::NoTable(self.name.clone())));
        };
        let ttl_ms = self.limits.default_ttl_ms.or(table.limits.default_ttl_ms);
        let default_ttl_ms = ttl_ms.filter(|ms| *ms > 0);
        if table.limits.schedule && default_ttl_ms.is_some() {
            return Ok(Done::refused(Some(&log), Refusal::Setting(self.name.clone()).into()));
        }
        table.set_limits(Limits { default_ttl_ms, ..self.limits });
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), attributes::describe(session, &self.name, &log)?))
    }
}

/// Turns the expiry of a table's rows on or off. They keep their times to live, and go on aging. A restore
/// turns it off before it finishes its copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetExpiry {
    pub name: LogName,
    pub on: bool,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetExpiry => TableLimitsSet(log: LogDescription));

impl Replicated for SetExpiry {
    const KINDS: Kinds = &[(SET_EXPIRY, FormatLevel::V0_10)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_EXPIRY);
        put_text(out, self.name.as_str());
        out.push(u8::from(self.on));
        put_option(out, self.incarnation.map(|incarnation| incarnation.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            on: input.flag()?,
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find_any(session, name, self.incarnation)?);
        let no_table = log.table.is_none().then(|| Refused::NoTable(self.name.clone()));
        if let Some(refused) = log.mirroring.refusal(name).or(no_table) {
            return Ok(Done::refused(Some(&log), refused));
        }
        log.aging.expiry_off = !self.on;
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), attributes::describe(session, &self.name, &log)?))
    }
}

/// Deletes one step's worth of the rows that have expired. The leader proposes this when a table is
/// due. It acknowledges nothing to a writer, so neither a fence nor a link's bound on loss stops it.
/// A schedule's step also appends the records to its target, and is refused wherever that append would be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpireRows {
    pub name: LogName,
}

answer!(ExpireRows => RowsRemoved(removed: RemovedRows));

impl Replicated for ExpireRows {
    const KINDS: Kinds = &[(EXPIRE_ROWS, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        out.push(EXPIRE_ROWS);
        put_text(out, self.name.as_str());
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { name: input.log_name()? })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Append, &self.name).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(match planted::is("copy_delivers") {
            true => logs::find_any(session, name, None)?,
            false => logs::find(session, name, None)?,
        });
        if let Some(refused) = removal::obstacle(name, &log) {
            return Ok(Done::refused(Some(&log), refused));
        }
        if log.is_schedule() {
            return delivery::apply(session, context.at, name, log);
        }
        let table = log.table.as_deref_mut().expect("other logs were refused");
        let removal = expiry::take_expired(session, log.incarnation, table, &log.aging)?;
        let has_more = table.expiry.due().is_some_and(|due| due <= session.now());
        let deletions = removal.write_expired(session, name, &mut log)?;
        session.set_log(name, Some(log.clone()));
        let removed = RemovedRows { deletions, delivered: None, has_more, next_key: None };
        Ok(Done::accepted(Some(&log), removed))
    }
}

/// Deletes one step's worth of the rows whose keys have a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRows {
    pub name: LogName,
    pub prefix: Bytes,
    /// Earlier keys stay.
    pub from_key: Bytes,
    /// Rows from this offset on stay, so that a repetition deletes no later write.
    pub before: Option<Offset>,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
    /// Must equal the log's writer epoch; required once the log is fenced.
    pub writer_epoch: Option<WriterEpoch>,
}

answer!(DeleteRows => RowsRemoved(removed: RemovedRows));

impl Replicated for DeleteRows {
    const KINDS: Kinds = &[(DELETE_ROWS, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        out.push(DELETE_ROWS);
        put_text(out, self.name.as_str());
        put_sized(out, &self.prefix);
        put_sized(out, &self.from_key);
        put_option(out, self.before.map(|offset| offset.0));
        put_option(out, self.incarnation.map(|incarnation| incarnation.0));
        put_option(out, self.writer_epoch.map(|epoch| epoch.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            prefix: Bytes::copy_from_slice(sized(input)?),
            from_key: Bytes::copy_from_slice(sized(input)?),
            before: input.option()?.map(Offset),
            incarnation: input.option()?.map(Incarnation),
            writer_epoch: input.option()?.map(WriterEpoch),
        })
    }

    /// The answer reveals keys.
    fn permission(&self) -> Permission<'_> {
        Permission::all(
            [Action::Append, Action::Read]
                .into_iter()
                .map(|action| (action, Some(self.name.as_str()))),
        )
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        let fenced = || append::fencing(name, &log, self.writer_epoch);
        if let Some(refused) = removal::obstacle(name, &log).or_else(fenced) {
            return Ok(Done::refused(Some(&log), refused));
        }
        let bounds = match mirror::loss::check(session, std::iter::once(name), context.at.term)? {
            Ok(bounds) => bounds,
            Err(refused) => return Ok(Done::refused(Some(&log), refused)),
        };
        let mut removal = Removal::default();
        let next_key = removal.select(session, log.incarnation, self)?;
        let deletions = removal.write(session, &mut log)?;
        if deletions.records() > 0 {
            bounds.appended(session, context.at.index);
            session.set_log(name, Some(log.clone()));
        }
        let has_more = next_key.is_some();
        Ok(Done::accepted(
            Some(&log),
            RemovedRows { deletions, delivered: None, has_more, next_key },
        ))
    }
}
