//! The command that changes a table's limits.

use super::Limits;
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    logs,
    outcome::{LogDescription, Refused},
    types::{Incarnation, LogName},
    view::View,
};

const SET_LIMITS: u8 = 34;

/// Replaces a table's limits. It keeps its rows, also if they exceed the new ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetTableLimits {
    pub name: LogName,
    pub limits: Limits,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetTableLimits => TableLimitsSet(log: LogDescription));

impl Replicated for SetTableLimits {
    const KINDS: Kinds = &[(SET_LIMITS, FormatLevel::TABLES)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_LIMITS);
        put_text(out, self.name.as_str());
        self.limits.encode(out);
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (name, limits) = (input.log_name()?, Limits::read(input)?);
        Ok(Self { name, limits, incarnation: input.option()?.map(Incarnation) })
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
        table.limits = self.limits;
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), attributes::describe(session, &self.name, &log)?))
    }
}
