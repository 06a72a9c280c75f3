//! Changes the named limits of a table, and keeps the others.

use super::{Limits, commands::SetTableLimits};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Session, or_refuse},
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    edit::Edit,
    level::FormatLevel,
    logs,
    outcome::LogDescription,
    types::{Incarnation, LogName},
    view::View,
};

const CHANGE_TABLE_LIMITS: u8 = 82;

/// Changes the named limits of a table. It keeps its rows, also if they exceed the new size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeTableLimits {
    pub name: LogName,
    pub max_bytes: Edit,
    pub keep_deletions_ms: Edit,
    pub default_ttl_ms: Edit,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(ChangeTableLimits => TableLimitsSet(log: LogDescription));

impl Replicated for ChangeTableLimits {
    const KINDS: Kinds = &[(CHANGE_TABLE_LIMITS, FormatLevel::V0_11)];

    fn encode(&self, out: &mut impl Output) {
        out.push(CHANGE_TABLE_LIMITS);
        put_text(out, self.name.as_str());
        for edit in [self.max_bytes, self.keep_deletions_ms, self.default_ttl_ms] {
            edit.encode(out);
        }
        put_option(out, self.incarnation.map(|incarnation| incarnation.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            max_bytes: Edit::read(input)?,
            keep_deletions_ms: Edit::read(input)?,
            default_ttl_ms: Edit::read(input)?,
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let log = or_refuse!(logs::find(session, self.name.as_str(), self.incarnation)?);
        // `SetTableLimits` refuses a log that is not a table.
        let old = log.table.as_ref().map(|table| table.limits).unwrap_or_default();
        let keep_deletions_ms = self.keep_deletions_ms.applied_to(Some(old.keep_deletions_ms));
        let limits = Limits {
            max_bytes: self.max_bytes.applied_to(old.max_bytes),
            keep_deletions_ms: keep_deletions_ms.unwrap_or(Limits::default().keep_deletions_ms),
            // In that command, 0 removes the time to live.
            default_ttl_ms: self.default_ttl_ms.applied_to(old.default_ttl_ms).or(Some(0)),
            ..old
        };
        let set = SetTableLimits { name: self.name.clone(), limits, incarnation: self.incarnation };
        set.apply(session, context)
    }
}
