//! Claims, producers and ages on the wire, and what the callers of earlier releases would drop.

use quorate_proto::{
    copy::v1 as wire,
    v1::{ErrorKind, LogInfo},
};
use quorate_state_machine::{
    Malformed,
    clock::{Aging, Inherited},
    cursor::{CursorName, Leases},
    level::FormatLevel,
    mirror::Handover,
    producers::{ProducerCopy, Remembered},
    types::{Offset, ProducerId, Sequence, TimestampMs},
};

use crate::api::errors::ApiError;

/// So many producers take less than 1 MiB.
pub(super) const PRODUCERS_PER_CHANGE: usize = 256;

pub(super) fn producer_to_wire(producer: &ProducerCopy) -> wire::ProducerState {
    let appends = producer.appends.iter().map(|append| wire::RememberedAppend {
        first_offset: append.first_offset.0,
        count: append.count,
        timestamp_ms: append.timestamp.0,
        batch_crc32c: append.crc32c,
    });
    wire::ProducerState {
        id: producer.id.0.to_vec().into(),
        epoch: producer.epoch,
        sequence: producer.sequence.0,
        appends: appends.collect(),
    }
}

fn producer(wire: &wire::ProducerState) -> Result<ProducerCopy, Malformed> {
    let id = <[u8; 16]>::try_from(&wire.id[..]);
    let appends = wire.appends.iter().map(|append| Remembered {
        first_offset: Offset(append.first_offset),
        count: append.count,
        timestamp: TimestampMs(append.timestamp_ms),
        crc32c: append.batch_crc32c,
    });
    ProducerCopy {
        id: ProducerId(id.map_err(|_| Malformed("a producer whose id doesn't have 16 bytes"))?),
        epoch: wire.epoch,
        sequence: Sequence(wire.sequence),
        appends: appends.collect(),
    }
    .checked()
}

/// What a group at `level` takes from an update. A mirror that is not upgraded yet keeps copying.
pub(super) fn of(update: &wire::LogUpdate, level: FormatLevel) -> Result<Handover, ApiError> {
    let mut handover = Handover::default();
    let Some(state) = update.state.as_ref().filter(|_| level >= FormatLevel::SAFEGUARDS) else {
        return Ok(handover);
    };
    let invalid = |why: Malformed| ApiError::invalid(format!("log {:?} has {why}", update.name));
    handover.archive_reads = state.info.as_ref().is_some_and(|info| info.archive_reads);
    for cursor in update.cursors.iter().filter(|cursor| !cursor.leases.is_empty()) {
        let leases = Leases::decode(&cursor.leases).map_err(invalid)?;
        handover.leases.insert(CursorName::in_copy(&cursor.name)?, leases);
        handover.lease_clock_ms = state.lease_clock_ms;
    }
    for wire in &update.producers {
        handover.producers.push(producer(wire).map_err(invalid)?);
    }
    Ok(handover)
}

/// How the source's log ages, as far as a group at `level` can store that.
pub(super) fn aging(state: &wire::LogState, level: FormatLevel) -> Result<Aging, ApiError> {
    if level < FormatLevel::SERVICE {
        return Ok(Aging::default());
    }
    let inherited = (!state.skips.is_empty()).then(|| Inherited::decode(&state.skips)).transpose();
    let invalid = |why| ApiError::invalid(format!("the skips of a log have {why}"));
    let table = state.info.as_ref().and_then(|info| info.table);
    Ok(Aging {
        inherited: inherited.map_err(invalid)?,
        expiry_off: table.is_some_and(|table| table.expiry_off),
    })
}

/// Refuses to send a released caller a table that would act differently in its copy.
pub(super) fn check_caller(
    open: &wire::Open,
    response: &wire::ExportResponse,
) -> Result<(), ApiError> {
    if open.format_level >= FormatLevel::SERVICE.0 {
        return Ok(());
    }
    let program = if open.link.is_some() { "mirror's runner" } else { "archiver" };
    let mut logs =
        response.changes.iter().filter_map(|change| change.state.as_ref()?.info.as_ref());
    if let Some(schedule) = logs.find(|log| log.schedule_target().is_some()) {
        let why = format!(
            "schedule {:?} is not exported, because this {program} would lose its scheduled \
             records. Upgrade it to release 0.10.0",
            schedule.name
        );
        return Err(ApiError::of(ErrorKind::Unsupported, why));
    }
    if open.format_level >= FormatLevel::SAFEGUARDS.0 {
        return Ok(());
    }
    for change in &response.changes {
        let info = change.state.as_ref().and_then(|state| state.info.as_ref());
        // Batches are passed on as they are, but limits and rows are decoded.
        let rows = change.rows.iter().flat_map(|rows| &rows.rows);
        if info.and_then(LogInfo::default_ttl_ms).is_some()
            || rows.flat_map(|row| &row.record).any(|record| record.ttl_ms.is_some())
        {
            let why = format!(
                "table {:?} is not exported, because this {program} would drop the times to live \
                 of its keys. Upgrade it to release 0.9.0",
                change.name
            );
            return Err(ApiError::of(ErrorKind::Unsupported, why));
        }
        // The cursors are reset once in each export.
        if change.reset_cursors && info.is_some_and(|info| !info.lineage.is_empty()) {
            tracing::warn!(
                log = change.name.as_str(),
                "this log's {program} drops its lineage, so its copy loses the history before a \
                 promotion or restore; upgrade that program to release 0.9.0"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::{Record, Row};

    use super::*;

    #[test]
    fn only_a_caller_that_would_drop_a_time_to_live_is_refused() {
        let passes = |format_level, ttl_ms| {
            let row =
                Row { record: Some(Record { ttl_ms, ..Record::default() }), ..Row::default() };
            let rows = Some(wire::Rows { rows: vec![row], ..Default::default() });
            let changes = vec![wire::LogChange { rows, ..Default::default() }];
            let response = wire::ExportResponse { changes, ..Default::default() };
            check_caller(&wire::Open { format_level, ..Default::default() }, &response).is_ok()
        };
        assert!(passes(0, None) && passes(14, Some(5)));
        assert!(!passes(0, Some(5)));
    }
}
