//! Applies a source's changes to copies: checks every log first, and then changes all of them or none.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    CopyOf, Fork, Link, Role, holds,
    link::{decode_numbers, encode_numbers},
    notes, recovery,
    reshape::{self, Cut},
};
use crate::{
    apply::{Applied, Context, Done, Session},
    attributes,
    command::{CopiedBatch, LogUpdate, MirrorLogs, SourceLog},
    copy::{self, INCARNATIONS},
    cursor, keys,
    level::FormatLevel,
    limits::MAX_LOGS_PER_GROUP,
    logs,
    outcome::{Mirrored, Refused},
    retention::{self, Retained},
    table::{
        Table,
        compaction::{self, backlog, rewind},
    },
    topic,
    types::{Incarnation, LogIndex, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

/// The steps of a log that may be taken.
struct Checked<'a> {
    update: &'a LogUpdate,
    /// The log of this name, if the update continues it.
    kept: Option<LogMeta>,
    /// The log of this name, if it is deleted or replaced.
    removed: Option<LogMeta>,
    /// Those that the log lacks.
    batches: &'a [CopiedBatch],
    cut: Option<Cut>,
}

pub(super) fn apply<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    command: &MirrorLogs,
) -> Applied<MirrorLogs> {
    let refuse = |why: &str| {
        let (link, why) = (command.link.clone(), why.to_owned());
        Ok(Done::refused(None, Refused::LinkState { link, why }))
    };
    let mut links = session.links()?.to_vec();
    let Some(link) = links.iter_mut().find(|link| link.key.name == command.link) else {
        return refuse("there is no such link here");
    };
    if link.role != Role::Copy || link.run != command.run || link.run == 0 {
        return refuse("this runner was replaced by another, or this site is the source now");
    }
    if let Some(refused) = super::runner::refusal(session, context, link)? {
        return Ok(Done::refused(None, refused));
    }
    // Copies keep their owners, and are never refused for lack of quota.
    if let Some(name) = context.principal
        && !session.storage_quotas(name)?.is_empty()
    {
        return refuse("a principal with a limit on stored bytes can't run a mirror");
    }
    // Deleting the copies is a way out.
    if command.logs.iter().any(|update| update.source.is_some())
        && session.row(&recovery::diverged_key(link.key.id))?.is_some()
    {
        return refuse("its source has gone back in time; `quorate mirror status` says what to do");
    }
    let lane = keys::lane(link.key.id, command.lane.into());
    let last = session.row(&lane)?.as_deref().map(decode_numbers).transpose();
    let last = match last.map_err(ViewError::damaged("the row of a lane"))? {
        Some([run, sequence]) if run == link.run => sequence,
        _ => 0,
    };
    if command.sequence <= last {
        return Ok(Done::accepted(None, Mirrored::default()));
    }
    if command.sequence != last + 1 {
        return refuse("an earlier request of this runner has not taken effect");
    }
    let (mut names, mut all) = (BTreeSet::new(), Vec::new());
    for update in &command.logs {
        if !names.insert(&update.name) {
            return Ok(Done::refused(None, Refused::DuplicateLog(update.name.clone())));
        }
        // A source of an earlier release still exports these logs.
        if super::site_local::is_site_local(session.group.level, update.name.as_str()) {
            continue;
        }
        match check(session, link, update)? {
            Ok(checked) => all.push(checked),
            Err(refused) => return Ok(Done::refused(None, refused)),
        }
    }
    let created = all.iter().filter(|c| c.kept.is_none() && c.update.source.is_some()).count();
    let removed = all.iter().filter(|checked| checked.removed.is_some()).count();
    if session.group.logs + created as u64 > MAX_LOGS_PER_GROUP + removed as u64 {
        return Ok(Done::refused(None, Refused::TooManyLogs { limit: MAX_LOGS_PER_GROUP }));
    }
    session.set_row(lane, Some(encode_numbers([command.run, command.sequence]).into()));
    session.group.epoch_floor = session.group.epoch_floor.max(command.epoch_floor.0);
    if let Some(point) = command.history {
        recovery::note_history(session, link, command.lane, point);
    }
    let mut done = Mirrored::default();
    for checked in all {
        write(session, context, link, checked, &mut done)?;
    }
    session.set_links(links)?;
    Ok(Done::accepted(None, done))
}

fn check<'a, V: View>(
    session: &mut Session<'_, V>,
    link: &Link,
    update: &'a LogUpdate,
) -> Result<Result<Checked<'a>, Refused>, ViewError> {
    let invalid = |why| Ok(Err(Refused::BadCopy { log: update.name.clone(), why }));
    let is_named = link.key.covers(update.name.as_str());
    let is_selected_by_target = (update.is_schedule() || update.source.is_none())
        && link.key.may_include(update.name.as_str(), session.group.level);
    if !is_named && !is_selected_by_target {
        return invalid("it matches none of the link's patterns");
    }
    let found = session.log(update.name.as_str())?.cloned();
    let is_foreign = |log: &LogMeta| {
        !is_named && log.mirroring.copy.as_ref().is_none_or(|copy| copy.link != link.key.name)
    };
    if found.as_ref().is_some_and(is_foreign) && update.source.is_some() {
        return invalid(
            "the mirror's site has another log under this schedule's name, and a mirror overwrites \
             nothing. Save its records, and delete it there",
        );
    }
    let found = found.filter(|log| !is_foreign(log));
    // A topic's pattern also covers names under which this site may have logs of its own.
    let is_own =
        found.as_ref().is_some_and(|log| log.mirroring.copy.is_none() && log.copying.is_none())
            && link.key.topics().any(|name| topic::includes(name, update.name.as_str()));
    if is_own && update.source.is_some() {
        return invalid(
            "the mirror's site has a log of its own under this partition's name, and a mirror \
             overwrites nothing. Save its records, and delete it there",
        );
    }
    let found = found.filter(|_| !is_own);
    let Some(source) = &update.source else {
        return Ok(Ok(Checked { update, kept: None, removed: found, batches: &[], cut: None }));
    };
    let is_continued = |log: &LogMeta| {
        log.mirroring.copy.is_some()
            && (log.shown() == source.incarnation || Some(log.shown()) == update.continues)
    };
    let (kept, removed) = match found {
        Some(log) if is_continued(&log) => (Some(log), None),
        other => (None, other),
    };
    // The log as it will be after its cut and its trim.
    let mut log = kept.clone().unwrap_or_else(|| empty(Incarnation(0), source));
    let mut cut = None;
    if let Some(at) = update.reshape.cut_at.filter(|at| kept.is_some() && *at < log.next_offset) {
        if log.shown() == source.incarnation {
            return invalid("only a fork cuts a copy");
        }
        cut = Cut::plan(session, update.name.as_str(), &log, at, source.start)?;
        let Some(cut) = cut else { return invalid("its fork is within a batch") };
        cut.move_end(&mut log);
    }
    if log.is_schedule() != update.is_schedule() {
        return invalid("only one of it and its source is a schedule");
    }
    let own = log.table.as_ref().map(|table| table.limits);
    if own.into_iter().chain(source.table).any(|limits| limits.cleanup.is_some()) {
        log.table = source.table.map(|limits| Table::new(limits, source.start));
    }
    if log.table.is_some() != source.table.is_some() {
        return invalid("only one of it and its source is a table");
    }
    log.start_offset = log.start_offset.max(source.start);
    log.next_offset = log.next_offset.max(source.start);
    if let Some(why) = update.rows.obstacle(&log) {
        return invalid(why);
    }
    let (batches, next) = match copy::apply::new_batches(&update.name, &log, &update.batches) {
        Ok(new) => new,
        Err(refused) => return Ok(Err(refused)),
    };
    let is_past_end =
        update.reshape.earlier.first().is_some_and(|batch| batch.next_offset() > next);
    if is_past_end || !update.reshape.reaches(log.start_offset, source.start) {
        return invalid("its earlier batches don't lead up to its start");
    }
    if update.cursors.iter().any(|(_, cursor)| cursor.next() > next) {
        return invalid("a cursor is past its end");
    }
    if !source.handover.producers.iter().all(|producer| producer.ends_by(next)) {
        return invalid("a producer is past its end");
    }
    if let Some(refused) = cursor::mirror::check(session, log.incarnation, update)? {
        return Ok(Err(refused));
    }
    Ok(Ok(Checked { update, kept, removed, batches, cut }))
}

fn write<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    link: &mut Link,
    Checked { update, kept, removed, batches, cut }: Checked<'_>,
    done: &mut Mirrored,
) -> Result<(), ViewError> {
    let name = update.name.as_str();
    if let Some(log) = &removed {
        cursor::mirror::forget_local_marks(session, log.incarnation)?;
        logs::remove(session, name, log)?;
        done.deleted.push(log.incarnation);
    }
    let Some(source) = &update.source else { return Ok(()) };
    let is_new = kept.is_none();
    let mut log = kept.unwrap_or_else(|| {
        let replaced_at = if removed.is_some() { context.at.index } else { LogIndex(0) };
        create(session, name, source, link, replaced_at)
    });
    if let Some(cut) = cut {
        cut.apply(session, name, &mut log)?;
        log.mirroring.copy.as_mut().expect("only copies are cut").replaced_at = context.at.index;
    }
    if cut.is_some() || !update.reshape.earlier.is_empty() {
        done.reshaped.push(log.incarnation);
    }
    // A runner of an earlier release drops the lineage.
    if source.incarnation != log.shown() || !source.lineage.is_empty() {
        log.lineage = source.lineage.clone();
    }
    log.following.relayed = source.relayed;
    log.aging = source.aging.clone();
    if source.incarnation != log.shown() {
        // Mirrors of this copy continue in the same way, instead of losing the log and their own cursors.
        let (incarnation, promoted) = (log.shown(), source.incarnation);
        let fork = Fork { incarnation, next_offset: log.next_offset, promoted };
        session.set_row(keys::fork(name), Some(fork.encode().into()));
    }
    // The update that brings a log's first retention may also bring its first trim.
    if !is_new && log.retained.is_none() && source.retention.is_some() {
        log.retained = retained_like(source);
        crate::archive::standing::hold_existing_log(session, &update.name, &log)?;
    }
    let start_before = log.start_offset;
    log.trimmed_on_request = source.trimmed_on_request;
    compaction::adopt_with(
        session,
        &mut log,
        source.attributes.as_ref().map(|all| &all.attributes),
    );
    backlog::follow_source(session, &mut log, source.table, source.start);
    let skips = source.start > log.next_offset;
    if source.start > log.start_offset {
        let start = match skips || update.rows.reset {
            true => source.start.min(log.next_offset),
            false => holds::allowed_start(session, name, &log, source.start)?,
        };
        let trim = session.trim_to(name, &log, start)?;
        session.remove_batches(name, &mut log, &trim)?;
    }
    if skips {
        notes::skipped(session, link.key.id, source);
        link.skipped_records =
            link.skipped_records.saturating_add(source.start.0 - log.next_offset.0);
        (log.start_offset, log.next_offset) = (source.start, source.start);
    }
    if log.start_offset != start_before || source.incarnation != log.shown() {
        done.changed.push(log.incarnation);
    }
    write_rows(session, &mut log, update, source, skips)?;
    copy::apply::write_batches(session, &mut log, batches, &mut done.batches)?;
    if !update.reshape.earlier.is_empty() {
        reshape::prepend(
            session,
            &mut log,
            &update.reshape.earlier,
            source.start,
            &mut done.batches,
        )?;
    }
    if let Some(table) = log.table.as_deref_mut().filter(|table| table.incomplete) {
        for kept in &update.reshape.kept {
            rewind::remove_others(session, log.incarnation, table, kept)?;
        }
    }
    update.rows.end(&mut log);
    if update.rows.complete {
        log.following.rows_copied = Offset(0);
    }
    log.last_timestamp = log.last_timestamp.max(source.trimmed_timestamp);
    log.mirroring.shown = Some(source.incarnation);
    log.mirroring.copy.as_mut().expect("only copies are updated").partial = update.partial;
    (log.writer_epoch, log.read_level) = (source.writer_epoch, source.read_level);
    log.owner = source.owner.clone();
    retention::apply::unschedule(session, &log);
    log.retained = retained_like(source);
    holds::schedule(session, &mut log, source.start);
    if session.has(FormatLevel::V0_9) {
        log.archive_reads = source.handover.archive_reads;
    }
    for producer in &source.handover.producers {
        producer.store(session, &mut log)?;
    }
    attributes::store(session, &mut log, source.attributes.as_ref())?;
    let replaced = cursor::mirror::conflicting(session, log.incarnation, update)?;
    super::conflicts::note(session, link.key.id, &update.name, replaced)?;
    cursor::mirror::update(session, log.incarnation, update, source.next_claim)?;
    if is_new {
        crate::archive::standing::hold_new_log(session, &update.name, &log)?;
    }
    session.set_log(name, Some(log));
    Ok(())
}

/// A copy has its source's retention, but is never due for it.
fn retained_like(source: &SourceLog) -> Option<Retained> {
    source.retention.map(|retention| Retained { retention, since: source.created, due: None })
}

/// Stores the rows of an update, and how far they have got. `skips`: the copy has skipped records.
fn write_rows<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    update: &LogUpdate,
    source: &SourceLog,
    skips: bool,
) -> Result<(), ViewError> {
    let reset = update.rows.reset || skips && update.reshape.rows_from.is_none();
    if reset {
        log.following.rows_copied = Offset(0);
    } else if let Some(from) = update.reshape.rows_from {
        rewind::begin_refill(log, from, source.table);
    }
    update.rows.write(session, log, reset)?;
    if let Some(last) = update.rows.rows.last()
        && let Some(table) = log.table.as_ref().filter(|table| table.incomplete)
        && session.has(FormatLevel::V0_9)
    {
        // The records that a topic still has may get their rows later.
        let limit = if table.limits.cleanup.is_some() { source.start } else { log.next_offset };
        log.following.rows_copied = Offset(last.offset.0 + 1).min(limit);
    }
    Ok(())
}

fn empty(incarnation: Incarnation, source: &SourceLog) -> LogMeta {
    LogMeta {
        start_offset: source.start,
        next_offset: source.start,
        table: source.table.map(|limits| Table::new(limits, source.start)),
        ..LogMeta::new(incarnation, source.created)
    }
}

/// An empty copy. Its keys get the next number above all incarnations that clients can see.
fn create<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    source: &SourceLog,
    link: &Link,
    replaced_at: LogIndex,
) -> LogMeta {
    let incarnation = Incarnation(INCARNATIONS.end + session.group.copies_made);
    session.group.copies_made += 1;
    session.group.logs += 1;
    session.set_row(keys::name(incarnation), Some(Bytes::copy_from_slice(name.as_bytes())));
    let mut log = empty(incarnation, source);
    let (link, generation) = (link.key.name.clone(), link.generation);
    log.mirroring.shown = Some(source.incarnation);
    log.mirroring.copy = Some(Box::new(CopyOf {
        link,
        generation,
        replaced_at,
        partial: false,
        source_start: None,
    }));
    log
}
