//! Claims, producers and ages on the wire.

use quorate_proto::copy::v1 as wire;
use quorate_state_machine::{
    Malformed,
    clock::{Aging, Inherited},
    cursor::{CursorName, Leases},
    mirror::Handover,
    producers::{ProducerCopy, Remembered},
    types::{Offset, ProducerId, Sequence, TimestampMs},
};

use crate::api::errors::ApiError;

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

/// What an update has for the time after a promotion.
pub(super) fn of(update: &wire::LogUpdate) -> Result<Handover, ApiError> {
    let mut handover = Handover::default();
    let Some(state) = &update.state else {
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

/// How the source's log ages.
pub(super) fn aging(state: &wire::LogState) -> Result<Aging, ApiError> {
    let inherited = (!state.skips.is_empty()).then(|| Inherited::decode(&state.skips)).transpose();
    let invalid = |why| ApiError::invalid(format!("the skips of a log have {why}"));
    let table = state.info.as_ref().and_then(|info| info.table);
    Ok(Aging {
        inherited: inherited.map_err(invalid)?,
        expiry_off: table.is_some_and(|table| table.expiry_off),
    })
}
