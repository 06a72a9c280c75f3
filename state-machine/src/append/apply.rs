//! Append: checks every part first, and then appends all of them or none.
//!
//! The checks of a part, in order: the log exists; it is the expected incarnation; the (producer,
//! sequence) is not a repetition, nor of a fenced epoch; the log is no mirror's copy; it is the sole partition; the
//! writer epoch; the expected offset; the sequence; a table's conditions and limits.
//!
//! Repetitions come before the conditions on purpose. A retry asks what happened to the first
//! attempt, and that answer never changes. A writer may have been fenced, or another may have
//! appended, after the first attempt was acknowledged: the retry must still report that it *was*
//! appended. It appends nothing new.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::guard;
use crate::{
    access::PrincipalName,
    access::decided::{self, Limits},
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    codec::owned,
    command::{Append, CursorId, PartView},
    cursor::{self, Ack, apply::Acknowledged},
    digest,
    entry::PartHeader,
    keys::BatchKey,
    level::FormatLevel,
    mirror,
    outcome::{Appended, Refused},
    planted,
    producers::{
        self, Head, Order, Remembered,
        apply::{First, Writer, lookup, remember},
        limited,
    },
    record_times,
    retention::{self, savings},
    schedule,
    table::{self, append::Changes},
    types::{Incarnation, Offset, Sequence, TimestampMs, WriterEpoch},
    values::LogMeta,
    view::{View, ViewError},
};

/// The result of checking a part.
enum Verdict {
    /// It may be appended.
    New {
        /// The log before the append.
        log: LogMeta,
        producer: Option<Writer>,
        rows: Changes,
    },
    /// It was appended before.
    Repetition { log: LogMeta, original: Remembered },
    /// It has no records. It is checked last, and only if the append is no repetition.
    Guard,
    /// It may not be appended.
    Refused(Option<LogMeta>, Refused),
}

/// Appends, and acknowledges in the same step.
pub(crate) fn apply<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    parts: &[PartView<'_>],
    acks: &[(CursorId, Ack)],
) -> Applied<Append> {
    assert!(!parts.is_empty(), "a decoded append has at least one part");
    let limits = Limits::of(session, context.principal, decided::is_step(parts, acks))?;
    let mut verdicts = Vec::with_capacity(parts.len());
    for (n, part) in parts.iter().enumerate() {
        if parts[..n].iter().any(|earlier| earlier.log == part.log) {
            let log = session.log(part.log)?.cloned();
            let refused = Refused::DuplicateLog(owned(part.log));
            return Ok(Done::refused(log.as_ref(), refused));
        }
        match check(session, part, limits)? {
            Verdict::Refused(log, refused) => return Ok(Done::refused(log.as_ref(), refused)),
            verdict => verdicts.push(verdict),
        }
    }
    let repeated = |v: &Verdict| matches!(v, Verdict::Repetition { .. });
    // Appends are remembered log by log, but a multi-append is atomic. If only some of its parts
    // were appended before, they belonged to another append.
    if verdicts.iter().any(repeated)
        && verdicts.iter().any(|verdict| matches!(verdict, Verdict::New { .. }))
        && let Some(at) = verdicts.iter().position(repeated)
        && let (Verdict::Repetition { log, .. }, Some((_, got))) =
            (&verdicts[at], parts[at].header.producer)
    {
        let refused = Refused::SequenceReused { log: owned(parts[at].log), got };
        return Ok(Done::refused(Some(log), refused));
    }
    if limits == Limits::Apply
        && let Some(done) = over_quota(session, parts, &verdicts)?
    {
        return Ok(done);
    }
    let is_repetition = verdicts.iter().any(repeated);
    let new_parts = if is_repetition { &[] } else { parts };
    for part in new_parts.iter().filter(|part| part.is_guard()) {
        if let Some(refused) = guard::check(session, part)? {
            return Ok(refused);
        }
    }
    let changed = new_parts.iter().filter(|part| !part.is_guard()).map(|part| part.log);
    let bounds = match mirror::loss::check(session, changed, context.at.term)? {
        Ok(bounds) => bounds,
        Err(refused) => return Ok(Done::refused(session.log(parts[0].log)?, refused)),
    };
    let mut cursors: Vec<Acknowledged<'_>> = Vec::with_capacity(acks.len());
    // A repetition was acknowledged by the first attempt.
    if !is_repetition {
        for (id, ack) in acks {
            if cursors.iter().any(|(other, ..)| other.log == id.log && other.name == id.name) {
                let (cursor, why) = (id.name.clone(), "it appears twice in one call".to_owned());
                return Ok(Done::refused(None, Refused::CursorUse { cursor, why }));
            }
            let checked = cursor::apply::acknowledge(session, context.principal, id, ack, true)?;
            cursors.push(or_refuse!(checked));
        }
        for (id, incarnation, cursor) in &mut cursors {
            cursor::apply::store_worked(session, *incarnation, id.name.as_str(), cursor)?;
        }
    }
    bounds.appended(session, context.at.index);
    let mut appended = Vec::with_capacity(parts.len());
    let mut first_log = None;
    for (part, verdict) in parts.iter().zip(verdicts) {
        let log = match verdict {
            Verdict::New { log, producer, rows } => {
                let (log, done) = write_part(session, context, part, (log, rows), producer)?;
                appended.push(done);
                log
            }
            Verdict::Repetition { log, original } => {
                appended.push(Appended {
                    first_offset: original.first_offset,
                    next_offset: Offset(original.first_offset.0 + u64::from(original.count)),
                    timestamp: original.timestamp,
                    deduplicated: true,
                    incarnation: log.incarnation,
                    shown: log.mirroring.shown,
                });
                log
            }
            Verdict::Guard => {
                appended.push(guard::answer(session, part, is_repetition)?);
                continue;
            }
            Verdict::Refused(..) => unreachable!("refusals returned above"),
        };
        first_log.get_or_insert(log);
    }
    assert_eq!(appended.len(), parts.len(), "each part has one answer");
    assert!(
        appended.iter().all(|part| part.deduplicated == appended[0].deduplicated),
        "an append is atomic: either all parts are new or none is"
    );
    // After the parts, which store their logs as they were when they were checked.
    for (id, _, cursor) in cursors {
        retention::apply::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
    }
    Ok(Done::accepted(first_log.as_ref(), appended))
}

/// Refuses an append that would exceed the storage quota of a log's owner.
fn over_quota<V: View>(
    session: &mut Session<'_, V>,
    parts: &[PartView<'_>],
    verdicts: &[Verdict],
) -> Result<Option<Done<Vec<Appended>>>, ViewError> {
    let mut wanted: BTreeMap<&PrincipalName, (u64, &LogMeta)> = BTreeMap::new();
    for (part, verdict) in parts.iter().zip(verdicts) {
        if let Verdict::New { log, rows, producer } = verdict
            && let Some(owner) = &log.owner
        {
            let level = session.group.level;
            let mut charge = rows.charge(log, part.plain_len() as u64, level);
            // A deletion that is free stays so, whoever sends it.
            if charge > 0 && producer.as_ref().is_some_and(|writer| writer.first == First::Unknown)
            {
                charge += producers::charge(level);
            }
            wanted.entry(owner).or_insert((0, log)).0 += charge;
        }
    }
    let mut charges = crate::access::storage::Charges::default();
    for (owner, (bytes, log)) in wanted {
        if let Some(refused) = charges.add(session, owner, bytes)? {
            return Ok(Some(Done::refused(Some(log), refused)));
        }
    }
    Ok(None)
}

fn check<V: View>(
    session: &mut Session<'_, V>,
    part: &PartView<'_>,
    limits: Limits,
) -> Result<Verdict, ViewError> {
    if part.is_guard() {
        return Ok(Verdict::Guard);
    }
    let h = &part.header;
    let name = || owned(part.log);
    let Some(log) = session.log(part.log)?.cloned() else {
        return Ok(Verdict::Refused(None, mirror::absent(session, part.log)?));
    };
    let incarnation = log.incarnation;
    if let Some(asked) = h.incarnation
        && asked != log.shown()
    {
        let recreated = Refused::LogRecreated { name: name(), asked, actual: log.shown() };
        let refused = partitioned(session, part, &log)?.unwrap_or(recreated);
        return Ok(Verdict::Refused(Some(log), refused));
    }
    if log.copying.is_some() {
        return Ok(Verdict::Refused(Some(log), Refused::ReadOnly(name())));
    }
    let head = match h.producer {
        Some((id, _)) => lookup(session, &log, id)?,
        None => (Head::default(), First::Unknown),
    };
    let order = order(session, incarnation, h, &head)?;
    let got = h.producer.map(|(_, got)| got).unwrap_or_default();
    let refused = match order {
        Order::Repetition(original) => return Ok(Verdict::Repetition { log, original }),
        Order::Reused => Some(Refused::SequenceReused { log: name(), got }),
        Order::Stale => {
            Some(Refused::SequenceStale { log: name(), got, expected: Sequence(head.0.next) })
        }
        Order::Fenced { current } => Some(Refused::ProducerFenced { log: name(), current }),
        Order::Next | Order::Gap { .. } => conditions(session, part, &log, order, head.1, limits)?,
    };
    if let Some(refused) = refused {
        return Ok(Verdict::Refused(Some(log), refused));
    }
    let rows = match table::append::check(session, &log, part, limits)? {
        Ok(rows) => rows,
        Err(refused) => return Ok(Verdict::Refused(Some(log), refused)),
    };
    if log.is_schedule()
        && let Some(batch) = part.body().as_plain()
        && let Some(refused) = schedule::rules::refuses_batch(session, part.log, batch)?
    {
        return Ok(Verdict::Refused(Some(log), refused));
    }
    let counted = h.counting.map(|counting| (counting.epoch, got));
    let producer = h.producer.map(|(id, _)| Writer { id, head: head.0, first: head.1, counted });
    Ok(Verdict::New { log, producer, rows })
}

/// How a part relates to the earlier appends of its producer.
fn order<V: View>(
    session: &Session<'_, V>,
    incarnation: Incarnation,
    h: &PartHeader,
    (head, first): &(Head, First),
) -> Result<Order, ViewError> {
    let Some((id, got)) = h.producer else { return Ok(Order::Next) };
    let order = match h.counting {
        Some(counting) if *first == First::No => head.order_of(counting.epoch, got, h.count),
        Some(counting) if counting.may_resume => Order::Next,
        None if head.counted.is_some() => Order::Reused,
        _ if got.0 == head.next => Order::Next,
        _ if got.0 > head.next => Order::Gap { expected: Sequence(head.next) },
        _ => match session.remembered(incarnation, id, head, got)? {
            Some(original) if original.crc32c == h.crc32c && original.count == h.count => {
                Order::Repetition(original)
            }
            Some(_) => Order::Reused,
            None => Order::Stale,
        },
    };
    Ok(match order {
        Order::Repetition(_) | Order::Reused | Order::Stale if planted::is("no_dedupe") => {
            Order::Next
        }
        order => order,
    })
}

/// Why a writer with the epoch `asked` may not change the log.
pub(crate) fn fencing(name: &str, log: &LogMeta, asked: Option<WriterEpoch>) -> Option<Refused> {
    match (asked, log.writer_epoch) {
        (asked, current) if asked == current => None,
        (Some(_), Some(_)) if planted::is("ignore_fence") => None,
        (asked, Some(current)) if asked.is_none_or(|asked| asked < current) => {
            Some(Refused::Fenced { log: owned(name), current })
        }
        (asked, current) => {
            let asked = asked.expect("a missing epoch was refused above");
            Some(Refused::EpochNotGranted { log: owned(name), asked, current })
        }
    }
}

/// Refuses a part that is meant for a whole topic. This precedes the other conditions, which may be meant for another
/// partition. It also precedes a gap in the sequence, so all batches of a pipeline get the same answer.
pub(super) fn partitioned<V: View>(
    session: &Session<'_, V>,
    part: &PartView<'_>,
    log: &LogMeta,
) -> Result<Option<Refused>, ViewError> {
    if !part.sole_partition {
        return Ok(None);
    }
    let partitions = attributes::partitions(session, part.log, log)?;
    Ok((partitions > 0).then(|| Refused::Partitioned { log: owned(part.log), partitions }))
}

/// The checks of an append that is not a repetition.
fn conditions<V: View>(
    session: &Session<'_, V>,
    part: &PartView<'_>,
    log: &LogMeta,
    order: Order,
    first: First,
    limits: Limits,
) -> Result<Option<Refused>, ViewError> {
    let h = &part.header;
    let name = || owned(part.log);
    if let Some(refused) = log.mirroring.refusal(part.log) {
        return Ok(Some(refused));
    }
    if let Some(refused) = partitioned(session, part, log)? {
        return Ok(Some(refused));
    }
    if let Some(refused) = fencing(part.log, log, h.writer_epoch) {
        return Ok(Some(refused));
    }
    if let Some(expected) = h.expected_offset
        && expected != log.next_offset
        && !planted::is("expected_offset_by_leader")
    {
        let actual = log.next_offset;
        return Ok(Some(Refused::OffsetMismatch { log: name(), expected, actual }));
    }
    if let Some((_, got)) = h.producer {
        if let Order::Gap { expected } = order {
            return Ok(Some(match first {
                First::No => Refused::SequenceGap { log: name(), got, expected },
                First::Unknown | First::Expired => Refused::ProducerUnknown { log: name(), got },
            }));
        }
        if first == First::Unknown && limited::is_full(session, log)? {
            let limit = limited::MAX_PRODUCERS;
            return Ok(Some(Refused::TooManyProducers { log: name(), limit }));
        }
        if got.0 == u64::MAX {
            return Ok(Some(Refused::Overflow { log: name(), what: "the producer sequence" }));
        }
    }
    if limits == Limits::Apply
        && let Some(retained) = log.retained
        && let Some(limit) =
            retained.retention.refuses(log, h.count.into(), counted_bytes(session, log, part)?)
        && !(session.has(FormatLevel::V0_9)
            && table::append::only_removes_rows(session, log, part)?)
    {
        let mut oldest_job = None;
        if log.trims_acknowledged() {
            let acknowledged = cursor::holds::acknowledged_by_all(session, log, log.start_offset)?;
            oldest_job = acknowledged.or(Some(log.start_offset)).filter(|at| *at < log.next_offset);
        }
        return Ok(Some(Refused::LogFull { log: name(), limit, oldest_job }));
    }
    if log.next_offset.0.checked_add(u64::from(h.count)).is_none() {
        return Ok(Some(Refused::Overflow { log: name(), what: "the next offset" }));
    }
    if log.total_bytes.checked_add(part.plain_len() as u64).is_none() {
        return Ok(Some(Refused::Overflow { log: name(), what: "the number of bytes" }));
    }
    Ok(None)
}

/// What a part adds to the size that its log's retention limits.
fn counted_bytes<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
    part: &PartView<'_>,
) -> Result<u64, ViewError> {
    Ok(match part.header.sent_bytes {
        Some(sent) if savings::are_deducted(session, log)? => u64::from(sent),
        _ => part.plain_len() as u64,
    })
}

fn write_part<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    part: &PartView<'_>,
    (mut log, rows): (LogMeta, Changes),
    producer: Option<Writer>,
) -> Result<(LogMeta, Appended), ViewError> {
    let count = part.header.count;
    assert!(count > 0, "a decoded batch has at least one record");
    let first_offset = log.next_offset;
    let next_offset = Offset(first_offset.0 + u64::from(count));
    let timestamp = log.last_timestamp.max(context.timestamp);
    let key = store_batch(session, &mut log, next_offset, timestamp, &part.header, &part.stored)?;
    rows.write(session, &mut log, timestamp)?;
    retention::apply::appended(session, &mut log, first_offset, &key);
    if let Some(writer) = producer {
        let append = Remembered { first_offset, count, timestamp, crc32c: part.header.crc32c };
        remember(session, &mut log, writer, append)?;
    }
    session.set_log(part.log, Some(log.clone()));
    let appended = Appended {
        first_offset,
        next_offset,
        timestamp,
        deduplicated: false,
        incarnation: log.incarnation,
        shown: log.mirroring.shown,
    };
    Ok((log, appended))
}

/// Adds a batch at the end of a log. `stored` begins with `header`. The caller stores the log.
pub(crate) fn store_batch<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    next_offset: Offset,
    timestamp: TimestampMs,
    header: &PartHeader,
    stored: &Bytes,
) -> Result<BatchKey, ViewError> {
    assert!(next_offset > log.next_offset, "a batch extends its log");
    record_times::add(session, log, header.fields, timestamp);
    let key = BatchKey {
        incarnation: log.incarnation,
        last_offset: Offset(next_offset.0 - 1),
        timestamp,
        bytes_before: log.total_bytes,
        saved_before: log.savings.total_bytes,
    };
    log.digest = digest::of_batch(log.digest, &key, stored);
    (log.next_offset, log.last_timestamp) = (next_offset, timestamp);
    let stored_len = stored.len() - header.encoded_len();
    log.total_bytes += header.plain_len(stored_len) as u64;
    savings::add(session, log, header.saved_bytes(stored_len))?;
    session.put_batch(key, stored.clone());
    Ok(key)
}
