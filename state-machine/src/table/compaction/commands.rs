//! The commands that set a cleanup policy and carry it out.

use std::ops::Range;

use bytes::Bytes;

use super::{Cleanup, Policy, adopt, backlog, moves, schedule, set_cleanup, sweep};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    archive, attributes,
    codec::{Input, Malformed, Output, put_option, put_text, put_varint},
    command::{Kinds, Replicated, answer},
    copy::commands::{put_retention, read_retention},
    level::FormatLevel,
    logs,
    outcome::LogDescription,
    retention::{self, AT_ONCE, Retention},
    schedule::Refusal,
    table::Row,
    types::{Incarnation, LogName, Offset},
    view::View,
};

const SET_CLEANUP: u8 = 59;
const COMPACT: u8 = 60;
const COMPACT_AND_MOVE: u8 = 71;

/// Sets a log's cleanup policy, and makes the log a table if it is none. The policy decides whether
/// retention compacts records or deletes them, so the two change together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetCleanup {
    pub name: LogName,
    pub policy: Policy,
    pub retention: Option<Retention>,
    pub keep_deletions_ms: u64,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetCleanup => TableLimitsSet(log: LogDescription));

impl Replicated for SetCleanup {
    const KINDS: Kinds = &[(SET_CLEANUP, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_CLEANUP);
        put_text(out, self.name.as_str());
        self.policy.encode(out);
        put_retention(out, self.retention);
        put_varint(out, self.keep_deletions_ms);
        put_option(out, self.incarnation.map(|incarnation| incarnation.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            policy: Policy::read(input)?,
            retention: read_retention(input)?,
            keep_deletions_ms: input.varint()?,
            incarnation: input.option()?.map(Incarnation),
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        if log.is_schedule() {
            return Ok(Done::refused(Some(&log), Refusal::Setting(self.name.clone()).into()));
        }
        adopt(session, &mut log)?;
        set_cleanup(session, &mut log, Cleanup { policy: self.policy, first_offset: Offset(0) });
        let table = log.table.as_deref_mut().expect("a log with a policy is a table");
        table.limits.keep_deletions_ms = self.keep_deletions_ms;
        let had_retention = log.retained.is_some();
        retention::apply::apply_to(session, name, &mut log, self.retention)?;
        if !had_retention {
            archive::standing::hold_existing_log(session, &self.name, &log)?;
        }
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), attributes::describe(session, &self.name, &log)?))
    }
}

/// One step of a table's compaction. The leader proposes it when the table is due, also for a
/// mirror. The answer says whether another step can follow at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compact {
    pub name: LogName,
    /// The number in the log's keys.
    pub incarnation: Incarnation,
    /// The part of the backlog that the leader has read. Usually it is empty.
    pub offsets: Range<Offset>,
    /// The leader has left out all records but deletions.
    pub only_deletions: bool,
    /// The rows of those records, sorted by offset.
    pub rows: Vec<Row>,
    /// The step also moves rows to the table's layout, which needs disk space.
    pub moves_rows: bool,
}

answer!(Compact => Compacted(incarnation: Incarnation, has_more: bool));

impl Replicated for Compact {
    const KINDS: Kinds = &[(COMPACT, FormatLevel::V0_9), (COMPACT_AND_MOVE, FormatLevel::V0_10)];

    fn encode(&self, out: &mut impl Output) {
        out.push(if self.moves_rows { COMPACT_AND_MOVE } else { COMPACT });
        put_text(out, self.name.as_str());
        for number in [self.incarnation.0, self.offsets.start.0, self.offsets.end.0] {
            put_varint(out, number);
        }
        out.push(u8::from(self.only_deletions));
        Row::put_all(out, &self.rows);
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let entry = Bytes::copy_from_slice(input.bytes(input.0.len())?);
        let mut input = Input(&entry);
        let this = Self::decode_in(&entry, kind, &mut input)?;
        input.end().map(|()| this)
    }

    fn decode_in(entry: &Bytes, kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: input.log_name()?,
            incarnation: Incarnation(input.varint()?),
            offsets: Offset(input.varint()?)..Offset(input.varint()?),
            only_deletions: input.flag()?,
            rows: Row::read_all(entry, input)?,
            moves_rows: kind == COMPACT_AND_MOVE,
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Trim, &self.name).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find_any(session, name, None)?);
        let state = schedule::adopted_and_complete(&log);
        let Some(state) = state.filter(|_| log.incarnation == self.incarnation) else {
            return Ok(Done::accepted(Some(&log), (self.incarnation, false)));
        };
        let source_start = state.source_start;
        // The backlog may have changed since the leader read it.
        let continues = self.offsets.contains(&state.backlog.start)
            && self.only_deletions == state.lacks_only_deletions;
        if continues {
            backlog::take(session, &mut log, &self.rows, self.offsets.end)?;
            let start = crate::mirror::holds::allowed_start(session, name, &log, source_start)?;
            if start > log.start_offset {
                let trim = session.trim_to(name, &log, start)?;
                session.remove_batches(name, &mut log, &trim)?;
            }
            if log.mirroring.copy.is_none() {
                retention::apply::set_due(session, &mut log, Some(AT_ONCE));
            }
        }
        let is_swept = sweep::step(session, &mut log)?;
        let table = log.table.as_deref_mut().expect("only a table is compacted");
        let is_moving = self.moves_rows && !moves::step(session, self.incarnation, table)?;
        let has_more = !is_swept || is_moving || continues && table.due_backlog().is_some();
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), (self.incarnation, has_more)))
    }
}
