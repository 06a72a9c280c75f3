//! Changes the named limits of a log's retention, and keeps the others.

use super::{OnFull, Retention, commands::SetRetention};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output, put_option, put_text, put_varint},
    command::{Kinds, Replicated, SetCleanup, answer},
    edit::Edit,
    level::FormatLevel,
    logs,
    outcome::{LogDescription, Refused},
    table::Policy,
    types::{Incarnation, LogName},
    view::View,
};

const CHANGE_RETENTION: u8 = 81;

/// What a change does to each part of a [`Retention`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionEdits {
    pub max_age_ms: Edit,
    pub max_bytes: Edit,
    pub max_records: Edit,
    pub delete_idle_ms: Edit,
    /// `None` keeps what the log does.
    pub refuse_when_full: Option<bool>,
    /// `None` keeps what the log does.
    pub trim_acknowledged: Option<bool>,
}

impl RetentionEdits {
    /// The retention after the change. A log goes on refusing appends while it has no limit on its
    /// size, so that a later limit doesn't begin to trim.
    #[must_use]
    pub fn applied_to(&self, old: Option<Retention>) -> Option<Retention> {
        let old = old.unwrap_or_default();
        let new = Retention {
            max_age_ms: self.max_age_ms.applied_to(old.max_age_ms),
            max_bytes: self.max_bytes.applied_to(old.max_bytes),
            max_records: self.max_records.applied_to(old.max_records),
            delete_idle_ms: self.delete_idle_ms.applied_to(old.delete_idle_ms),
            on_full: match self.refuse_when_full {
                Some(true) => OnFull::RefuseAppends,
                Some(false) => OnFull::TrimOldest,
                None => old.on_full,
            },
            trim_acknowledged: self.trim_acknowledged.unwrap_or(old.trim_acknowledged),
        };
        (new != Retention::default()).then_some(new)
    }
}

/// The rest of a [`SetCleanup`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewCleanup {
    pub policy: Policy,
    pub keep_deletions_ms: u64,
}

/// Changes the named limits of a log's retention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeRetention {
    pub name: LogName,
    pub edits: RetentionEdits,
    /// The caller has sent a whole retention, and may mean to keep or to remove a limit that it has
    /// left out. So the change is refused if the log has such a limit.
    pub is_whole: bool,
    /// Set in the same step, because the policy decides whether the limits compact records or delete them.
    pub cleanup: Option<NewCleanup>,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

impl ChangeRetention {
    /// The retention after the change, for a log that has `old`.
    ///
    /// # Errors
    /// A whole retention leaves out one of the log's limits.
    pub fn result(&self, old: Option<Retention>) -> Result<Option<Retention>, Refused> {
        let new = self.edits.applied_to(old);
        if self.is_whole && new != self.edits.applied_to(None) {
            return Err(Refused::LimitLeftOut(self.name.clone()));
        }
        Ok(new)
    }
}

answer!(ChangeRetention => RetentionSet(log: LogDescription));

impl Replicated for ChangeRetention {
    const KINDS: Kinds = &[(CHANGE_RETENTION, FormatLevel::V0_11)];

    fn encode(&self, out: &mut impl Output) {
        let edits = &self.edits;
        out.push(CHANGE_RETENTION);
        put_text(out, self.name.as_str());
        for edit in [edits.max_age_ms, edits.max_bytes, edits.max_records, edits.delete_idle_ms] {
            edit.encode(out);
        }
        for switch in [edits.refuse_when_full, edits.trim_acknowledged] {
            out.push(u8::from(switch.is_some()));
            switch.into_iter().for_each(|is_on| out.push(u8::from(is_on)));
        }
        out.push(u8::from(self.is_whole));
        out.push(u8::from(self.cleanup.is_some()));
        if let Some(NewCleanup { policy, keep_deletions_ms }) = self.cleanup {
            policy.encode(out);
            put_varint(out, keep_deletions_ms);
        }
        put_option(out, self.incarnation.map(|incarnation| incarnation.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            edits: RetentionEdits {
                max_age_ms: Edit::read(input)?,
                max_bytes: Edit::read(input)?,
                max_records: Edit::read(input)?,
                delete_idle_ms: Edit::read(input)?,
                refuse_when_full: input.flag()?.then(|| input.flag()).transpose()?,
                trim_acknowledged: input.flag()?.then(|| input.flag()).transpose()?,
            },
            is_whole: input.flag()?,
            cleanup: match input.flag()? {
                true => Some(NewCleanup {
                    policy: Policy::read(input)?,
                    keep_deletions_ms: input.varint()?,
                }),
                false => None,
            },
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let log = or_refuse!(logs::find(session, self.name.as_str(), self.incarnation)?);
        let retention = match self.result(log.retained.map(|retained| retained.retention)) {
            Ok(retention) => retention,
            Err(refused) => return Ok(Done::refused(Some(&log), refused)),
        };
        let name = self.name.clone();
        let incarnation = self.incarnation;
        match self.cleanup {
            Some(NewCleanup { policy, keep_deletions_ms }) => {
                SetCleanup { name, policy, retention, keep_deletions_ms, incarnation }
                    .apply(session, context)
            }
            None => SetRetention { name, retention, incarnation }.apply(session, context),
        }
    }
}
