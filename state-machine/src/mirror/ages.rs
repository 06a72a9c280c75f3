//! Carries the ages of records and rows from one writing site to the next, so that a change of site
//! expires nothing that the old site would have kept.

use crate::{
    apply::Session,
    clock::{GRANT_MS, Inherited},
    level::FormatLevel,
    retention,
    types::TimestampMs,
    values::LogMeta,
    view::{View, ViewError},
};

/// Records how far a log has aged, just before it becomes a copy.
pub(super) fn freeze<V: View>(session: &Session<'_, V>, log: &mut LogMeta) {
    if session.has(FormatLevel::V0_10) {
        log.aging.inherited = Inherited::from_log(&session.group, log);
    }
}

/// Lets a copy that becomes writable age on from where its source was.
pub(super) fn resume<V: View>(
    session: &Session<'_, V>,
    name: &str,
    log: &mut LogMeta,
) -> Result<(), ViewError> {
    let reported = log.aging.inherited.take();
    let has_limits = log.retained.is_some() || log.table.is_some();
    if !session.has(FormatLevel::V0_10) || !has_limits {
        return Ok(());
    }
    let mut inherited = match reported {
        Some(reported) => reported,
        None => Inherited::without_skips(aged_until(session, name, log)?),
    };
    inherited.continue_at(session.now());
    log.aging.inherited = Some(inherited);
    Ok(())
}

/// Up to which time a copy counts as aged if its source, or its runner, is too old to report skips.
///
/// The source's clock has reached the newest record's date, although it may be days late. If it has
/// kept records that were past their limit by then, it has skipped an unknown time, and all ages
/// start again. So they do in a table, where only a scan could find such rows.
fn aged_until<V: View>(
    session: &Session<'_, V>,
    name: &str,
    log: &LogMeta,
) -> Result<TimestampMs, ViewError> {
    let Some(retained) = log.retained.filter(|_| log.table.is_none()) else {
        return Ok(TimestampMs(0));
    };
    let Some(max_age_ms) = retained.retention.max_age_ms.filter(|_| log.records() > 0) else {
        return Ok(log.last_timestamp);
    };
    let oldest = session.batch(name, log, log.start_offset)?.timestamp;
    let span_ms = log.last_timestamp.0.saturating_sub(oldest.0);
    let has_skipped = span_ms.saturating_sub(GRANT_MS) > retention::checked_at_age(max_age_ms);
    Ok(if has_skipped { TimestampMs(0) } else { log.last_timestamp })
}
