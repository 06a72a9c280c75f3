//! Copy: checks the steps of every log first, and then takes all of them or none.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::leap;
use crate::{
    access::{PrincipalName, storage::Charges},
    append,
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    batch::Body,
    command::{CopiedBatch, CopyLogs, FinishCopy, LogCopy},
    cursor, keys,
    limits::MAX_LOGS_PER_GROUP,
    logs, mirror,
    outcome::{Appended, Refused},
    producers::{self, Remembered},
    retention, schedule,
    table::{
        Table,
        append::{Changes, last_records},
        compaction::{self, backlog},
    },
    types::{LogName, Offset, WriterEpoch},
    values::LogMeta,
    view::{View, ViewError},
};

/// The steps of a log that may be taken.
struct Checked<'a> {
    copy: &'a LogCopy,
    /// Before the steps.
    log: LogMeta,
    is_new: bool,
    /// The empty log that has the name.
    replaced: Option<LogMeta>,
    /// Those that the log lacks.
    batches: &'a [CopiedBatch],
}

pub(super) fn apply<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    copies: &[LogCopy],
) -> Applied<CopyLogs> {
    // Anyone but an administrator owns its copies, so that it can't evade its storage quota.
    let owner = match context.principal {
        Some(name) if session.principal(name)?.is_some_and(|p| !p.is_administrator()) => {
            Some(PrincipalName::new(name).expect("decoding checks names"))
        }
        _ => None,
    };
    let owner = owner.as_ref();
    let (mut names, mut incarnations, mut all) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for copy in copies {
        if !names.insert(&copy.name) || !incarnations.insert(copy.incarnation) {
            return Ok(Done::refused(None, Refused::DuplicateLog(copy.name.clone())));
        }
        all.extend(or_refuse!(check(session, copy, owner)?));
    }
    let new_logs = all.iter().filter(|checked| checked.is_new).count() as u64;
    let replaced: Vec<_> =
        all.iter().flat_map(|c| &c.replaced).map(|log| log.incarnation).collect();
    if session.group.logs + new_logs > MAX_LOGS_PER_GROUP + replaced.len() as u64 {
        return Ok(Done::refused(None, Refused::TooManyLogs { limit: MAX_LOGS_PER_GROUP }));
    }
    if let Some(owner) = owner {
        let bytes: u64 = all.iter().flat_map(|c| c.batches).map(CopiedBatch::bytes).sum();
        let bytes = bytes + all.iter().map(|checked| checked.copy.rows.bytes()).sum::<u64>();
        if let Some(refused) = Charges::default().add(session, owner, bytes)? {
            return Ok(Done::refused(None, refused));
        }
    }
    session.group.logs += new_logs;
    let mut appended = Vec::new();
    for checked in all {
        write(session, checked, &mut appended)?;
    }
    Ok(Done::accepted(None, (appended, replaced)))
}

/// `None`: the copy is finished already.
fn check<'a, V: View, T>(
    session: &mut Session<'_, V>,
    copy: &'a LogCopy,
    owner: Option<&PrincipalName>,
) -> Result<Result<Option<Checked<'a>>, Done<T>>, ViewError> {
    let name = || copy.name.clone();
    let invalid = |why| Refused::BadCopy { log: name(), why };
    let mut found = session.log(copy.name.as_str())?.cloned();
    let replaced = found.take_if(|log| may_replace(copy, log));
    if let Some(log) = &replaced
        && let Err(refused) = schedule::rules::deleted_with(session, copy.name.as_str())?
    {
        return Ok(Err(Done::refused(Some(log), refused)));
    }
    let is_new = found.is_none();
    let log = match (found, &copy.begin) {
        (Some(log), _) if log.incarnation == copy.incarnation => log,
        (Some(log), Some(_)) => {
            let refused = Refused::LogExists(Box::new(log.describe(name())));
            return Ok(Err(Done::refused(Some(&log), refused)));
        }
        (Some(log), None) => {
            let (asked, actual) = (copy.incarnation, log.incarnation);
            let refused = Refused::LogRecreated { name: name(), asked, actual };
            return Ok(Err(Done::refused(Some(&log), refused)));
        }
        (None, None) => return Ok(Err(Done::refused(None, Refused::LogNotFound(name())))),
        (None, Some(_)) if session.row(&keys::copied(copy.incarnation))?.is_some() => {
            let why = "its incarnation was used before, so it was probably deleted meanwhile. Delete \
                       the other unfinished logs too, and start again";
            return Ok(Err(Done::refused(None, invalid(why))));
        }
        (None, Some(begin)) => LogMeta {
            start_offset: begin.start,
            next_offset: begin.start,
            // A log that continues no other never had earlier records, so no archive lacks them.
            trimmed_on_request: begin.trimmed_on_request.unwrap_or(begin.start).min(begin.start),
            read_level: begin.read_level,
            owner: owner.or(begin.owner.as_ref()).cloned(),
            copying: Some(begin.label.clone()),
            table: begin.table.map(|limits| Table::new(limits, begin.start)),
            ..LogMeta::new(copy.incarnation, begin.created)
        },
    };
    if log.copying.is_none() {
        return Ok(Ok(None));
    }
    let refuse = |refused| Ok(Err(Done::refused(Some(&log), refused)));
    if owner.is_some_and(|owner| log.owner.as_ref() != Some(owner)) {
        return refuse(invalid("another principal has begun it"));
    }
    let attributes = match &copy.begin {
        Some(begin) if is_new => begin.attributes.as_ref().map(|given| given.attributes.clone()),
        _ => crate::attributes::describe(session, &copy.name, &log)?.attributes,
    };
    if let Some(refused) = mirror::reserved(session, copy.name.as_str(), attributes.as_ref())? {
        return refuse(refused);
    }
    let (batches, next) = match new_batches(&copy.name, &log, &copy.batches) {
        Ok(new) => new,
        Err(refused) => return refuse(refused),
    };
    if let Some(finish) = copy.finish.as_ref().filter(|finish| finish.next != next) {
        return refuse(Refused::OffsetMismatch {
            log: name(),
            expected: finish.next,
            actual: next,
        });
    }
    if let Some(why) = copy.rows.obstacle(&log) {
        return refuse(invalid(why));
    }
    let is_incomplete = |table: &Table| table.incomplete || is_new && copy.rows.reset;
    if copy.finish.is_some()
        && !copy.rows.complete
        && log.table.as_deref().is_some_and(is_incomplete)
    {
        return refuse(invalid("its table is incomplete"));
    }
    if copy.cursors.iter().any(|(_, cursor)| cursor.next() > next) {
        return refuse(invalid("a cursor is past its end"));
    }
    if let Some(refused) = cursor::copy::check(session, copy)? {
        return refuse(refused);
    }
    Ok(Ok(Some(Checked { copy, log, is_new, replaced, batches })))
}

/// Whether the copy asks for the name of this log, and no record or row would be lost with it.
fn may_replace(copy: &LogCopy, log: &LogMeta) -> bool {
    let Some(asked) = copy.replaces_empty() else { return false };
    let is_ordinary = log.copying.is_none() && log.mirroring.copy.is_none();
    let is_empty = log.records() == 0 && log.table.as_ref().is_none_or(|table| table.keys == 0);
    let is_asked = log.describe(copy.name.clone()).shown() == asked;
    is_asked && log.incarnation != copy.incarnation && is_ordinary && is_empty
}

/// Those of `batches` that the log lacks, and its end after them.
pub(crate) fn new_batches<'a>(
    name: &LogName,
    log: &LogMeta,
    batches: &'a [CopiedBatch],
) -> Result<(&'a [CopiedBatch], Offset), Refused> {
    let known = batches.iter().take_while(|batch| batch.next_offset() <= log.next_offset);
    let batches = &batches[known.count()..];
    let (mut next, mut time, log_name) = (log.next_offset, log.last_timestamp, || name.clone());
    for batch in batches {
        let holds_start = next == log.start_offset && batch.first_offset < next;
        if batch.first_offset != next && !holds_start {
            let expected = batch.first_offset;
            return Err(Refused::OffsetMismatch { log: log_name(), expected, actual: next });
        }
        if batch.timestamp < time {
            let why = "the timestamps of its batches fall";
            return Err(Refused::BadCopy { log: log_name(), why });
        }
        let sequence = batch.header.producer.map_or(0, |(_, sequence)| sequence.0);
        if batch.next_offset().0 == u64::MAX || sequence == u64::MAX {
            return Err(Refused::Overflow { log: log_name(), what: "an offset or a sequence" });
        }
        if let Some(table) = &log.table {
            let Body::Plain(records) = batch.body() else {
                return Err(Refused::PackedForTable(log_name()));
            };
            let at = (batch.first_offset, batch.header.count);
            // A topic may have got this batch under another policy.
            if table.limits.cleanup.is_none() && last_records(&records, at).is_err() {
                let why = "a record has no key that a table accepts";
                return Err(Refused::BadCopy { log: log_name(), why });
            }
        }
        (next, time) = (batch.next_offset(), batch.timestamp);
    }
    Ok((batches, next))
}

/// Adds checked batches to a log, and remembers their producers. The caller stores the log.
pub(crate) fn write_batches<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    batches: &[CopiedBatch],
    appended: &mut Vec<Appended>,
) -> Result<(), ViewError> {
    for batch in batches {
        let (first_offset, next_offset) = (batch.first_offset, batch.next_offset());
        let (timestamp, header) = (batch.timestamp, batch.header);
        let before = log.next_offset;
        append::store_batch(session, log, next_offset, timestamp, &header, &batch.stored)?;
        if let Some(table) = &log.table {
            let Body::Plain(records) = batch.body() else {
                unreachable!("`new_batches` refuses a packed batch for a table")
            };
            let rows = backlog::rows_of(&records, first_offset, timestamp);
            // The first batch may begin with trimmed records, whose rows are copied separately.
            let rows = rows.into_iter().filter(|row| row.offset >= before);
            Changes::of(session, (log.incarnation, table), rows)?.write(session, log, timestamp)?;
        }
        if let Some(producer) = header.producer {
            let (count, crc32c) = (header.count, header.crc32c);
            let append = Remembered { first_offset, count, timestamp, crc32c };
            producers::apply::remember_copied(session, log, producer, header.counting, append)?;
        }
        let (deduplicated, incarnation, shown) = (false, log.incarnation, log.mirroring.shown);
        appended.push(Appended {
            first_offset,
            next_offset,
            timestamp,
            deduplicated,
            incarnation,
            shown,
        });
    }
    Ok(())
}

fn write<V: View>(
    session: &mut Session<'_, V>,
    Checked { copy, mut log, is_new, replaced, batches }: Checked<'_>,
    appended: &mut Vec<Appended>,
) -> Result<(), ViewError> {
    assert!(log.copying.is_some(), "only an unfinished copy is written to");
    let (name, incarnation) = (copy.name.as_str(), log.incarnation);
    if let Some(replaced) = &replaced {
        logs::remove(session, name, replaced)?;
    }
    if is_new {
        session.set_row(keys::name(incarnation), Some(Bytes::copy_from_slice(name.as_bytes())));
        session.set_row(keys::copied(incarnation), Some(Bytes::new()));
        let attributes = copy.begin.as_ref().and_then(|begin| begin.attributes.as_ref());
        attributes::store(session, &mut log, attributes)?;
    }
    compaction::adopt(session, &mut log)?;
    copy.rows.write(session, &mut log, is_new && copy.rows.reset)?;
    write_batches(session, &mut log, batches, appended)?;
    copy.rows.end(&mut log);
    cursor::copy::store(session, copy)?;
    if let Some(finish) = &copy.finish {
        open(session, name, &mut log, finish)?;
    }
    session.set_log(name, Some(log));
    Ok(())
}

/// Makes a copy an ordinary log, on which no epoch of its original is valid, now or after a later fence.
fn open<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    log: &mut LogMeta,
    finish: &FinishCopy,
) -> Result<(), ViewError> {
    assert_eq!(log.next_offset, finish.next, "a finished copy is complete");
    let floor = session.group.epoch_floor.max(leap(finish.epoch_floor.0));
    session.group.epoch_floor = floor;
    log.writer_epoch = finish.fenced.then_some(WriterEpoch(floor.saturating_add(1)));
    log.copying = None;
    log.lineage = finish.lineage.until(log.next_offset).dated(session.now());
    retention::apply::apply_to(session, name, log, finish.retention)
}
