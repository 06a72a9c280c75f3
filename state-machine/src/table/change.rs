//! Changes the named limits of a table, and keeps the others.

use super::{
    Limits, expiry,
    removal::{self, Removal},
};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    edit::Edit,
    level::FormatLevel,
    logs,
    outcome::{Appended, LogDescription, Refused},
    schedule::Refusal,
    types::{Incarnation, LogName},
    view::View,
};

const CHANGE_TABLE_LIMITS: u8 = 82;

/// Changes the named limits of a table. It keeps its rows, also if they exceed the new size.
///
/// A row that has expired must stay absent, because followers and caches have already left it out. So a longer
/// default time to live first deletes such rows. It is refused if one step of expiry can't delete them all, or if the
/// table's expiry is off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeTableLimits {
    pub name: LogName,
    pub max_bytes: Edit,
    pub keep_deletions_ms: Edit,
    pub default_ttl_ms: Edit,
    /// The caller has sent all limits but the time to live. The change is refused if it leaves out one of the table's.
    pub is_whole: bool,
    /// Expired rows come back instead. That is how an operator saves them after a restore or a wrong clock.
    pub revive: bool,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

impl ChangeTableLimits {
    fn leaves_out_a_limit(&self, old: Limits) -> bool {
        let has_own_period = old.keep_deletions_ms != Limits::default().keep_deletions_ms;
        self.max_bytes.leaves_out(old.max_bytes)
            || self.keep_deletions_ms.leaves_out(has_own_period.then_some(old.keep_deletions_ms))
    }

    fn applied_to(&self, old: Limits) -> Limits {
        let keep_deletions_ms = self.keep_deletions_ms.applied_to(Some(old.keep_deletions_ms));
        Limits {
            max_bytes: self.max_bytes.applied_to(old.max_bytes),
            keep_deletions_ms: keep_deletions_ms.unwrap_or(Limits::default().keep_deletions_ms),
            default_ttl_ms: self.default_ttl_ms.applied_to(old.default_ttl_ms).filter(|ms| *ms > 0),
            ..old
        }
    }
}

answer!(ChangeTableLimits => TableLimitsChanged(log: LogDescription, deletions: Option<Appended>));

impl Replicated for ChangeTableLimits {
    const KINDS: Kinds = &[(CHANGE_TABLE_LIMITS, FormatLevel::V0_11)];

    fn encode(&self, out: &mut impl Output) {
        out.push(CHANGE_TABLE_LIMITS);
        put_text(out, self.name.as_str());
        for edit in [self.max_bytes, self.keep_deletions_ms, self.default_ttl_ms] {
            edit.encode(out);
        }
        out.push(u8::from(self.is_whole));
        out.push(u8::from(self.revive));
        put_option(out, self.incarnation.map(|incarnation| incarnation.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            max_bytes: Edit::read(input)?,
            keep_deletions_ms: Edit::read(input)?,
            default_ttl_ms: Edit::read(input)?,
            is_whole: input.flag()?,
            revive: input.flag()?,
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        let Some(table) = log.table.as_deref() else {
            return Ok(Done::refused(Some(&log), Refused::NoTable(self.name.clone())));
        };
        let limits = self.applied_to(table.limits);
        if self.is_whole && self.leaves_out_a_limit(table.limits) {
            return Ok(Done::refused(Some(&log), Refused::LimitLeftOut(self.name.clone())));
        }
        if limits.schedule && limits.default_ttl_ms.is_some() {
            return Ok(Done::refused(Some(&log), Refusal::Setting(self.name.clone()).into()));
        }
        let lifetime_ms = |limits: Limits| limits.default_ttl_ms.unwrap_or(u64::MAX);
        let mut deletions = None;
        if lifetime_ms(limits) > lifetime_ms(table.limits) && !self.revive {
            if let Some(refused) = removal::obstacle(name, &log) {
                return Ok(Done::refused(Some(&log), refused));
            }
            let expired = expiry::all_by_default(session, log.incarnation, table, &log.aging)?;
            let may_delete = |expired: &Removal| !log.aging.expiry_off || expired.is_empty();
            let Some(expired) = expired.filter(may_delete) else {
                return Ok(Done::refused(Some(&log), Refused::RevivesRows(self.name.clone())));
            };
            deletions = Some(expired.write_expired(session, name, &mut log)?);
        }
        log.table.as_deref_mut().expect("other logs were refused").set_limits(limits);
        session.set_log(name, Some(log.clone()));
        let described = attributes::describe(session, &self.name, &log)?;
        Ok(Done::accepted(Some(&log), (described, deletions)))
    }
}
