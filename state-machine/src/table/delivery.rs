//! Moves the due rows of a [schedule](crate::schedule) to its target.
//!
//! One command appends the records and deletes their rows, so each is delivered exactly once, and a
//! conditional deletion comes either before both or after both. A deadline is a date: unlike an
//! age, it is not postponed by an outage.

use bytes::Bytes;

use super::{
    append::Changes,
    compaction::backlog,
    removal::{self, Removal},
    store,
};
use crate::{
    access::storage::{Charges, Quota},
    apply::{Applied, Done, Session},
    clock::Stamp,
    codec::owned,
    command::ExpireRows,
    keys::{self, ROW_BY_DEADLINE},
    limits::{DELIVERY_BYTES, MAX_BATCH_BYTES, REMOVAL_KEYS},
    mirror::loss::{self, Bounds},
    outcome::{Appended, Refused, RemovedRows},
    planted,
    schedule::{
        record,
        rules::{self, Target},
    },
    types::{LogPoint, Offset, Term, TimestampMs},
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
}

/// The bytes that a log's owner may still store.
fn quota_left<V: View>(session: &mut Session<'_, V>, log: &LogMeta) -> Result<u64, ViewError> {
    let Some(owner) = &log.owner else { return Ok(u64::MAX) };
    let quotas = session.storage_quotas(owner.as_str())?;
    Ok(quotas.iter().map(Quota::left).min().unwrap_or(u64::MAX))
}

/// Why the target can't take a batch of this size.
fn lack_of_space<V: View>(
    session: &mut Session<'_, V>,
    Target { name, log }: &Target<'_>,
    quota_left: u64,
    records: u64,
    bytes: u64,
) -> Result<Option<Refused>, ViewError> {
    if let Some(limit) = log.retained.and_then(|kept| kept.retention.refuses(log, records, bytes)) {
        return Ok(Some(Refused::LogFull { log: owned(name), limit, oldest_job: None }));
    }
    if log.next_offset.0.max(log.total_bytes).checked_add(bytes).is_none() {
        return Ok(Some(Refused::Overflow {
            log: owned(name),
            what: "the next offset or the size",
        }));
    }
    match &log.owner {
        Some(owner) if bytes > quota_left => Charges::default().add(session, owner, bytes),
        _ => Ok(None),
    }
}

/// Selects up to `max_rows` of the rows that are due in an entry of `term`, as far as the target can
/// take them. It changes nothing.
fn plan<'a, V: View>(
    session: &mut Session<'_, V>,
    name: &'a str,
    log: &LogMeta,
    term: Term,
    max_rows: usize,
) -> Result<Result<Step<'a>, Refused>, ViewError> {
    let of = log.incarnation;
    let now = session.now();
    let table = log.table.as_deref().expect("a schedule is a table");
    let mut step = Step { next_deadline: table.expiry.first_deadline, ..Step::default() };
    let Some(first) = step.next_deadline.filter(|_| !log.aging.expiry_off) else {
        return Ok(Ok(step));
    };
    let from = keys::row_by_deadline(of, first, Offset(0));
    let to = keys::after_incarnation(ROW_BY_DEADLINE, of);
    let listed = store::first_stored(session, of, from..to, max_rows + 1, usize::MAX)?;
    let mut quota = u64::MAX;
    for (taken, (key, _)) in listed.iter().enumerate() {
        let (deadline, offset) = keys::parse_row_by_deadline(key)
            .map_err(ViewError::damaged("a table's list of deadlines"))?;
        step.next_deadline = Some(deadline);
        if deadline > now || taken == max_rows || step.removal.is_full() {
            return Ok(Ok(step));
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
            quota = quota_left(session, &found.log)?;
            step.target = Some(found);
        }
        let target = step.target.as_ref().expect("it was just looked up");
        let head = store::head_at(session, (of, table), offset)?.filter(|head| !head.deleted);
        let head = head.ok_or_else(|| store::missing(offset))?;
        let delivered = record::delivered(&store::with_record(session, of, &head)?);
        let bytes = step.batch.len() + delivered.len();
        if taken > 0 && bytes > DELIVERY_BYTES {
            return Ok(Ok(step));
        }
        match lack_of_space(session, target, quota, taken as u64 + 1, bytes as u64)? {
            None => step.batch.extend_from_slice(&delivered),
            Some(_) if planted::is("full_target_drops_rows") => {}
            Some(refused) if taken == 0 => return Ok(Err(refused)),
            Some(_) => return Ok(Ok(step)),
        }
        step.removal.count(head.record_bytes as usize);
        step.removal.add(head);
    }
    Ok(Ok(Step { next_deadline: None, ..step }))
}

/// Why a schedule's first row can't be delivered in an entry with this stamp, although it is due.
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
    let now = session.now();
    let mut step = match plan(session, name, &log, at.term, REMOVAL_KEYS)? {
        Ok(step) => step,
        Err(refused) => return Ok(Done::refused(Some(&log), refused)),
    };
    let expiry = &mut log.table.as_deref_mut().expect("a schedule is a table").expiry;
    let mut has_more = !log.aging.expiry_off && step.next_deadline.is_some_and(|next| next <= now);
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
