//! What creating a schedule, appending to it and deleting its target require.

use bytes::Bytes;

use super::{name_for, record, space::Space, target_of};
use crate::{
    access::{Action, PrincipalName},
    apply::Session,
    attributes::Attributes,
    batch,
    codec::owned,
    level::FormatLevel,
    logs,
    outcome::Refused,
    planted, topic,
    types::LogName,
    values::LogMeta,
    view::{View, ViewError},
};

/// Why a command that concerns a schedule was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The name determines no target.
    #[error(
        "log {0:?} can't be a schedule. The schedule of jobs is named {{jobs}}-later, and that of \
         {{7}}/jobs is named {{7}}/jobs-later"
    )]
    Name(LogName),
    /// Each would delete rows without delivering them, or send them to an ordinary table.
    #[error(
        "schedule {0:?} can't have a default time to live or a cleanup policy, or be part of a topic"
    )]
    Setting(LogName),
    /// A table refuses records for their keys, and one such record would hold up all others.
    #[error(
        "log {0:?} is a table or a compacted topic, so it gets no scheduled records. Schedule them \
         for an ordinary log"
    )]
    TableTarget(LogName),
    /// A schedule has no writer epoch.
    #[error(
        "log {0:?} is fenced, so it gets no scheduled records. Schedule them for a log without a \
         writer epoch"
    )]
    FencedTarget(LogName),
    /// A record of the batch is not a valid row.
    #[error("record {record} of the batch for schedule {log:?} {why}")]
    Record { log: LogName, record: usize, why: &'static str },
    /// The records would be appended to the next log of this name.
    #[error(
        "log {log:?} was not deleted, because scheduled records wait for it ({records}). To discard \
         them, first delete its schedule, the log {schedule:?}"
    )]
    Waiting { log: LogName, schedule: LogName, records: u64 },
    /// A fenced log could never take the records.
    #[error(
        "log {log:?} was not fenced, because scheduled records wait for it ({records}), and could \
         never arrive. Cancel them, or delete its schedule, the log {schedule:?}"
    )]
    Stranded { log: LogName, schedule: LogName, records: u64 },
    /// The group's clock has reached a deadline, but the agreed time has not, or there is none.
    #[error("the nodes' clocks don't agree that its time has come")]
    ClocksInDoubt,
    /// A deadline counts from the group's clock, so the record would be late by this much.
    #[error(
        "nothing was scheduled, because the dates of this log are {ahead_s} s ahead after a wrong \
         clock, and the record would be late. They are right again in twice that time"
    )]
    ClockAhead { ahead_s: u64 },
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self::Schedule(refusal)
    }
}

/// A new record is refused if it could be later than this, milliseconds.
const MAX_CLOCK_LEAD_MS: u64 = 60_000;

/// What the creator of a schedule needs on the target below level 16.
pub(crate) fn needs(schedule: &str) -> impl Iterator<Item = (Action, Option<&str>)> {
    let on = |target| [Action::Append, Action::Configure].map(|action| (action, Some(target)));
    target_of(schedule).into_iter().flat_map(on)
}

/// A log that can get scheduled records.
pub(crate) struct Target<'a> {
    pub name: &'a str,
    pub log: LogMeta,
}

/// The target of the schedule with this name. It may be a topic that has become compacted since
/// the records were scheduled, and then treats them like its older ones.
pub(crate) fn target<'a, V: View>(
    session: &mut Session<'_, V>,
    schedule: &'a str,
) -> Result<Result<Target<'a>, Refused>, ViewError> {
    let Some(name) = target_of(schedule) else {
        return Ok(Err(Refusal::Name(owned(schedule)).into()));
    };
    let found = match planted::is("copy_delivers") {
        true => logs::find_any::<_, ()>(session, name, None)?,
        false => logs::find(session, name, None)?,
    };
    let log = match found {
        Ok(log) => log,
        Err(done) => return Ok(Err(done.result.expect_err("a log that is not found is refused"))),
    };
    if log.writer_epoch.is_some() {
        return Ok(Err(Refusal::FencedTarget(owned(name)).into()));
    }
    if log.table.as_ref().is_some_and(|table| table.limits.cleanup.is_none()) {
        return Ok(Err(Refusal::TableTarget(owned(name)).into()));
    }
    Ok(Ok(Target { name, log }))
}

/// Why a schedule can't have these attributes.
pub(crate) fn refuses_attributes(schedule: &LogName, attributes: &Attributes) -> Option<Refused> {
    topic::is_part(attributes).then(|| Refusal::Setting(schedule.clone()).into())
}

/// Why the schedule with this name can't be created, or take new rows.
pub(crate) fn refuses_rows<V: View>(
    session: &mut Session<'_, V>,
    schedule: &str,
) -> Result<Option<Refused>, ViewError> {
    Ok(target_of_new_rows(session, schedule)?.err())
}

fn target_of_new_rows<'a, V: View>(
    session: &mut Session<'_, V>,
    schedule: &'a str,
) -> Result<Result<Target<'a>, Refused>, ViewError> {
    Ok(match target(session, schedule)? {
        Ok(Target { name, log }) if log.table.as_ref().is_some_and(|table| table.compacts()) => {
            Err(Refusal::TableTarget(owned(name)).into())
        }
        found => found,
    })
}

/// Why a schedule refuses a batch. Records can be cancelled whatever has become of the target.
pub(crate) fn refuses_batch<V: View>(
    session: &mut Session<'_, V>,
    schedule: &str,
    records: &Bytes,
) -> Result<Option<Refused>, ViewError> {
    let mut largest_bytes = 0;
    for (position, view) in batch::records(records).map_while(Result::ok).enumerate() {
        if let Some(why) = record::fault(&view) {
            let refusal = Refusal::Record { log: owned(schedule), record: position, why };
            return Ok(Some(refusal.into()));
        }
        if !view.deleted {
            largest_bytes = largest_bytes.max(view.bytes().len() as u64);
        }
    }
    if batch::only_deletes(records) {
        return Ok(None);
    }
    let lead_ms = session.agreed.map_or(0, |agreed| session.now().0.saturating_sub(agreed.0));
    if lead_ms > MAX_CLOCK_LEAD_MS && session.has(FormatLevel::V0_11) {
        return Ok(Some(Refusal::ClockAhead { ahead_s: lead_ms / 1000 }.into()));
    }
    match target_of_new_rows(session, schedule)? {
        Ok(target) => Space::of(session, &target)?.oversized(session, &target, largest_bytes),
        Err(refused) => Ok(Some(refused)),
    }
}

/// The owner of a schedule's target. Whoever may append may create the schedule, and need not have a quota.
pub(crate) fn owner<V: View>(
    session: &mut Session<'_, V>,
    schedule: &str,
) -> Result<Option<PrincipalName>, ViewError> {
    let Some(target) = target_of(schedule) else { return Ok(None) };
    Ok(session.log(target)?.and_then(|log| log.owner.clone()))
}

/// A log's schedule, and the number of records that wait in it.
fn waiting<V: View>(
    session: &mut Session<'_, V>,
    target: &str,
) -> Result<Option<(LogName, u64)>, ViewError> {
    let Some(name) = name_for(target) else { return Ok(None) };
    let table = session.log(&name)?.and_then(|log| log.table.as_deref());
    Ok(table.filter(|table| table.limits.schedule).map(|table| (owned(&name), table.keys)))
}

/// Why a log can't get its first writer epoch.
pub(crate) fn refuses_fence<V: View>(
    session: &mut Session<'_, V>,
    target: &str,
) -> Result<Option<Refused>, ViewError> {
    let stranded = |(schedule, records): (LogName, u64)| {
        Refused::from(Refusal::Stranded { log: owned(target), schedule, records })
    };
    Ok(waiting(session, target)?.filter(|(_, records)| *records > 0).map(stranded))
}

/// A log's schedule, which is deleted with it, or why the log has to stay.
pub(crate) fn deleted_with<V: View>(
    session: &mut Session<'_, V>,
    target: &str,
) -> Result<Result<Option<(LogName, LogMeta)>, Refused>, ViewError> {
    let Some((schedule, records)) = waiting(session, target)? else { return Ok(Ok(None)) };
    if records > 0 {
        return Ok(Err(Refusal::Waiting { log: owned(target), schedule, records }.into()));
    }
    // An unfinished restore or a mirror may still bring rows.
    Ok(match logs::find::<_, ()>(session, schedule.as_str(), None)? {
        Ok(log) => Ok(Some((schedule, log))),
        Err(done) => done.result.map(|()| None),
    })
}
