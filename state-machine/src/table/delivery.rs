//! Moves the due rows of a [schedule](crate::schedule) to its target.
//!
//! One command appends the records and deletes their rows, so each is delivered exactly once, and a
//! conditional deletion comes either before both or after both. A deadline is a date: unlike an
//! age, it is not postponed by an outage.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    append::Changes,
    compaction::backlog,
    removal::{self, Removal},
    store,
};
use crate::{
    apply::{Applied, Done, Session},
    clock::Stamp,
    command::ExpireRows,
    keys::{self, Key, ROW_BY_DEADLINE},
    level::FormatLevel,
    limits::{DELIVERY_BYTES, MAX_BATCH_BYTES, MAX_OVERSIZED_SCHEDULED, REMOVAL_KEYS},
    mirror::loss::{self, Bounds},
    outcome::{Appended, Refused, RemovedRows},
    planted,
    schedule::{
        record,
        rules::{self, Target},
        space::Space,
    },
    types::{Incarnation, LogPoint, Offset, Term, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

const _: () = assert!(DELIVERY_BYTES <= MAX_BATCH_BYTES, "a step fits into one batch");

/// What one command delivers. The records are in the order of their deadlines, and then of their offsets.
#[derive(Default)]
struct Step<'a> {
    /// `None` if no row is due.
    target: Option<Target<'a>>,
    bounds: Option<Bounds>,
    batch: Vec<u8>,
    removal: Removal,
    /// The first deadline among the rows that stay.
    next_deadline: Option<TimestampMs>,
    /// A row is due that the next step may deliver.
    has_more: bool,
}

impl Step<'_> {
    /// Notes a row that stays. Rows are examined in the order of their deadlines.
    fn keep(&mut self, deadline: TimestampMs) {
        self.next_deadline.get_or_insert(deadline);
    }
}

/// The deadlines and offsets of a schedule's first rows from `from` on.
fn listed_rows<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    from: Key,
    limit: usize,
) -> Result<VecDeque<(TimestampMs, Offset)>, ViewError> {
    let to = keys::after_incarnation(ROW_BY_DEADLINE, of);
    let listed = store::first_stored(session, of, from..to, limit, usize::MAX)?;
    let parsed = listed.iter().map(|(key, _)| keys::parse_row_by_deadline(key));
    parsed.collect::<Result<_, _>>().map_err(ViewError::damaged("a table's list of deadlines"))
}

/// The latest deadline that has passed. The group's clock stays ahead for a while after a wrong time, so the agreed
/// time has to confirm it.
fn due_by<V: View>(session: &Session<'_, V>) -> TimestampMs {
    match session.has(FormatLevel::V0_11) {
        true => session.agreed.unwrap_or_default().min(session.now()),
        false => session.now(),
    }
}

/// Selects up to `max_rows` of the rows that are due in an entry of `term`, as far as the target can
/// take them. It changes nothing.
///
/// Oversized rows stay, and later ones pass them. They keep the schedule due, so they raise an alarm
/// and are delivered once the limit is raised.
fn plan<'a, V: View>(
    session: &mut Session<'_, V>,
    name: &'a str,
    log: &LogMeta,
    term: Term,
    max_rows: usize,
) -> Result<Result<Step<'a>, Refused>, ViewError> {
    let of = log.incarnation;
    let now = due_by(session);
    let table = log.table.as_deref().expect("a schedule is a table");
    let first_deadline = table.expiry.first_deadline;
    let Some(first) = first_deadline.filter(|_| !log.aging.expiry_off) else {
        return Ok(Ok(Step { next_deadline: first_deadline, ..Step::default() }));
    };
    // The leader goes by the group's clock, and must not propose steps that deliver nothing.
    if now < first && first <= session.now() {
        return Ok(Err(rules::Refusal::ClocksInDoubt.into()));
    }
    let from = keys::row_by_deadline(of, first, Offset(0));
    let mut listed = listed_rows(session, of, from, max_rows + 1)?;
    let mut step = Step::default();
    let mut space = None;
    let mut taken = 0;
    let mut passed = 0;
    // Why the last row that was due has stayed.
    let mut obstacle = None;
    while let Some((deadline, offset)) = listed.pop_front() {
        if deadline > now || taken == max_rows || step.removal.is_full() {
            step.keep(deadline);
            step.has_more = deadline <= now;
            break;
        }
        if step.target.is_none() {
            let found = match rules::target(session, name)? {
                Ok(found) => found,
                Err(refused) => return Ok(Err(refused)),
            };
            // A source that is cut off stops, because the mirror may be promoted and deliver too.
            match loss::check(session, std::iter::once(name), term)? {
                Ok(bounds) => step.bounds = Some(bounds),
                Err(refused) => return Ok(Err(refused)),
            }
            space = Some(Space::of(session, &found)?);
            step.target = Some(found);
        }
        let (target, space) = step.target.as_ref().zip(space).expect("it was just looked up");
        let head = store::head_at(session, (of, table), offset)?.filter(|head| !head.deleted);
        let head = head.ok_or_else(|| store::missing(offset))?;
        if let Some(refused) = space.oversized(session, target, head.record_bytes)? {
            obstacle = Some(refused);
            step.keep(deadline);
            passed += 1;
            if passed > MAX_OVERSIZED_SCHEDULED {
                break;
            }
            if passed == 1 {
                let next = keys::row_by_deadline(of, deadline, Offset(offset.0 + 1));
                listed = listed_rows(session, of, next, max_rows + MAX_OVERSIZED_SCHEDULED + 1)?;
            }
            continue;
        }
        let delivered = record::delivered(&store::with_record(session, of, &head)?);
        let bytes = step.batch.len() + delivered.len();
        if taken > 0 && bytes > DELIVERY_BYTES {
            step.keep(deadline);
            step.has_more = true;
            break;
        }
        match space.refuses(session, target, taken as u64 + 1, bytes as u64)? {
            None => step.batch.extend_from_slice(&delivered),
            Some(_) if planted::is("full_target_drops_rows") => {}
            Some(refused) => {
                obstacle = Some(refused);
                step.keep(deadline);
                step.has_more = true;
                break;
            }
        }
        taken += 1;
        step.removal.count(head.record_bytes as usize);
        step.removal.add(head);
    }
    Ok(obstacle.filter(|_| taken == 0).map_or(Ok(step), Err))
}

/// Why no row of a schedule can be delivered in an entry with this stamp, although one is due.
/// It moves the session's clocks.
pub(crate) fn obstacle<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    stamp: Stamp,
) -> Result<Option<Refused>, ViewError> {
    let Some(log) = session.log(name)?.filter(|log| log.is_schedule()).cloned() else {
        return Ok(None);
    };
    let term = session.group.clock.term_of(stamp);
    session.advance_clocks(term, stamp);
    Ok(plan(session, name, &log, term, 1)?.err())
}

/// Appends the records to the target, and stores that log.
fn append<V: View>(
    session: &mut Session<'_, V>,
    Target { name, mut log }: Target<'_>,
    batch: &Bytes,
) -> Result<Appended, ViewError> {
    let mut changes = Changes::default();
    if let Some(table) = log.table.as_deref().filter(|table| table.compacts()) {
        let rows = backlog::rows_of(batch, log.next_offset, TimestampMs(0));
        changes = Changes::of(session, (log.incarnation, table), rows)?;
    }
    session.copied_bytes += batch.len();
    let appended = removal::append_own(session, &mut log, batch, changes)?;
    session.set_log(name, Some(log));
    Ok(appended)
}

/// Takes one step for a writable schedule.
pub(super) fn apply<V: View>(
    session: &mut Session<'_, V>,
    at: LogPoint,
    name: &str,
    mut log: LogMeta,
) -> Applied<ExpireRows> {
    let mut step = match plan(session, name, &log, at.term, REMOVAL_KEYS)? {
        Ok(step) => step,
        Err(refused) => return Ok(Done::refused(Some(&log), refused)),
    };
    let expiry = &mut log.table.as_deref_mut().expect("a schedule is a table").expiry;
    let mut has_more = step.has_more;
    if planted::is("delivery_in_second_entry")
        && let Some(target) = &step.target
    {
        has_more = false;
        if expiry.first_deadline > Some(target.log.last_timestamp) {
            step.removal = Removal::default();
            step.next_deadline = expiry.first_deadline;
        } else {
            step.batch.clear();
        }
    }
    expiry.first_deadline = step.next_deadline;
    step.bounds.into_iter().for_each(|bounds| bounds.appended(session, at.index));
    let deletions = step.removal.write(session, &mut log)?;
    session.set_log(name, Some(log.clone()));
    let target = step.target.filter(|_| !step.batch.is_empty());
    let delivered = target.map(|target| append(session, target, &step.batch.into())).transpose()?;
    Ok(Done::accepted(Some(&log), RemovedRows { deletions, delivered, has_more, next_key: None }))
}
