//! The commands that set and enforce retention.

use super::{
    Retention, Slack,
    apply::{apply_to, decide, due, schedule, set_due},
    lock,
};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    archive, attributes,
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{DeleteLog, Kinds, Replicated, Request, answer},
    level::FormatLevel,
    logs, mirror,
    outcome::{Accepted, LogDescription},
    planted,
    schedule::rules::deleted_with,
    table::compaction::{self, backlog},
    types::{Incarnation, LogName, TimestampMs},
    view::View,
};

const SET_RETENTION: u8 = 13;
pub(crate) const RETAIN: u8 = 14;
/// [`SET_RETENTION`], with retention that trims acknowledged records.
const SET_QUEUE_RETENTION: u8 = 25;

/// Time until the next check of a log whose records a cursor or a backlog holds.
pub(crate) const HELD_MS: u64 = 10_000;

/// Sets a log's retention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetRetention {
    pub name: LogName,
    /// `None` keeps all records.
    pub retention: Option<Retention>,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetRetention => RetentionSet(log: LogDescription));

impl Replicated for SetRetention {
    const KINDS: Kinds =
        &[(SET_RETENTION, FormatLevel::V0_7), (SET_QUEUE_RETENTION, FormatLevel::V0_8)];

    fn encode(&self, out: &mut impl Output) {
        let is_queue = self.retention.is_some_and(|retention| retention.trim_acknowledged);
        out.push(if is_queue { SET_QUEUE_RETENTION } else { SET_RETENTION });
        put_text(out, self.name.as_str());
        out.push(u8::from(self.retention.is_some()));
        if let Some(retention) = self.retention {
            retention.encode_to(out);
        }
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            retention: match (input.flag()?, kind == SET_QUEUE_RETENTION) {
                (true, is_queue) => Some(Retention::read(input, is_queue)?),
                (false, false) => None,
                (false, true) => return Err(Malformed("a queue without retention")),
            },
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        if log.retained.map(|retained| retained.retention) != self.retention {
            let had_retention = lock::has_chosen_retention(session, name, &log);
            apply_to(session, name, &mut log, self.retention)?;
            if !had_retention {
                archive::standing::hold_existing_log(session, &self.name, &log)?;
            }
            session.set_log(name, Some(log.clone()));
        }
        Ok(Done::accepted(Some(&log), attributes::describe(session, &self.name, &log)?))
    }
}

/// Trims the records that have expired, or deletes an idle log. The leader proposes this when a log is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retain {
    pub name: LogName,
    /// The incarnation that is due.
    pub incarnation: Incarnation,
}

/// The answer is `Retained`, `Deleted` for an idle log, or `Trimmed` for a log without retention.
impl Request for Retain {
    type Answer = Accepted;

    fn accepted(answer: Accepted) -> Accepted {
        answer
    }

    fn answer(accepted: Accepted) -> Option<Accepted> {
        Some(accepted)
    }
}

impl Replicated for Retain {
    const KINDS: Kinds = &[(RETAIN, FormatLevel::V0_7)];

    fn encode(&self, out: &mut impl Output) {
        out.push(RETAIN);
        put_text(out, self.name.as_str());
        out.extend_from_slice(&self.incarnation.0.to_le_bytes());
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { name: input.log_name()?, incarnation: Incarnation(input.u64()?) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Trim, &self.name).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let (name, incarnation) = (self.name.as_str(), self.incarnation);
        if let Some(accepted) = mirror::holds::retain(session, name)? {
            return Ok(Done::accepted(session.log(name)?, accepted));
        }
        // Nodes name the log by the number in its keys.
        let stored = session.log(name)?.filter(|log| log.incarnation == incarnation);
        let shown = stored.map_or(incarnation, |log| log.shown());
        let mut log = or_refuse!(logs::find(session, name, Some(shown))?);
        let incarnation = log.incarnation;
        let Some(retained) = log.retained else {
            let accepted = Accepted::Trimmed(incarnation, log.start_offset);
            return Ok(Done::accepted(Some(&log), accepted));
        };
        let now = match planted::is("age_by_wall_clock") {
            true => session.wall,
            false => session.now(),
        };
        lock::extend_use(session, name, &mut log)?;
        let idle = || due(session, &log, None, Slack::None);
        if log.records() == 0 && idle().is_some_and(|due| due <= now) {
            if deleted_with(session, name)?.is_ok() {
                let delete = DeleteLog { name: self.name.clone(), incarnation: Some(shown) };
                return Ok(delete.apply(session, context)?.map(DeleteLog::accepted));
            }
            // A log is in use while scheduled records wait for it.
            log.retained.iter_mut().for_each(|retained| retained.since = now);
        }
        compaction::adopt(session, &mut log)?;
        let (mut trim, mut held) = decide(session, name, &log, &retained.retention, now)?;
        let allowed = backlog::allowed_start(&log, trim.start);
        if allowed < trim.start {
            trim = session.trim_to(name, &log, allowed)?;
            held = true;
        }
        let (old_start, old_bytes) = (log.start_offset, log.stored_bytes());
        session.remove_batches(name, &mut log, &trim)?;
        schedule(session, &mut log, trim.first.as_ref());
        if held {
            set_due(session, &mut log, Some(TimestampMs(now.0.saturating_add(HELD_MS))));
        }
        session.set_log(name, Some(log.clone()));
        let start = log.start_offset;
        let (records, bytes) =
            (start.0 - old_start.0, old_bytes.saturating_sub(log.stored_bytes()));
        Ok(Done::accepted(Some(&log), Accepted::Retained { incarnation, start, records, bytes }))
    }
}
