//! The cursors of a copy on the wire.

use quorate_proto::{
    copy::v1::{CursorState, DeliveredSpan},
    v1::{CursorHold, CursorMode},
};
use quorate_state_machine::{
    access::PrincipalName,
    cursor::{Cursor, CursorCopy, CursorName, Delivered, Hold, Mode},
    types::{LogName, Offset},
};

use crate::api::{cursors::mode, errors::ApiError};

pub(super) fn to_wire((name, cursor): (CursorName, CursorCopy)) -> CursorState {
    let mode = match cursor.mode {
        Mode::Ordered => CursorMode::Ordered,
        Mode::Shared => CursorMode::Shared,
    };
    let delivered = cursor.delivered.iter().map(|span| DeliveredSpan {
        to_offset: span.to.0,
        acknowledged: span.acknowledged,
        deliveries: span.deliveries,
    });
    let hold = CursorHold { max_bytes: cursor.hold.bytes, max_age_ms: cursor.hold.age_ms };
    let (dead_letters, dead_letter_log) =
        cursor.dead_letters.map(|(count, log)| (count, log.to_string())).unwrap_or_default();
    CursorState {
        name: name.to_string(),
        mode: mode.into(),
        offset: cursor.position.0,
        delivered: delivered.collect(),
        deliveries: cursor.deliveries,
        state: cursor.state,
        hold: cursor.hold.is_some().then_some(hold),
        next_claim: cursor.next_claim,
        missed_records: cursor.missed_records,
        dead_letters,
        dead_letter_log,
        committed_offset: cursor.committed.map(|offset| offset.0),
        owner: cursor.owner.map(String::from).unwrap_or_default(),
        leases: bytes::Bytes::new(),
    }
}

pub(super) fn from_wire(wire: CursorState) -> Result<(CursorName, Cursor), ApiError> {
    let name = CursorName::in_copy(&wire.name)?;
    let delivered = wire.delivered.iter().map(|span| Delivered {
        to: Offset(span.to_offset),
        acknowledged: span.acknowledged,
        deliveries: span.deliveries,
    });
    let hold = wire.hold.unwrap_or_default();
    let dead_letters = match wire.dead_letter_log.as_str() {
        "" => None,
        log => Some((wire.dead_letters, LogName::new(log)?)),
    };
    let owner = Some(wire.owner.as_str()).filter(|owner| !owner.is_empty());
    let cursor = Cursor::from_copy(CursorCopy {
        mode: mode(wire.mode)?,
        position: Offset(wire.offset),
        delivered: delivered.collect(),
        deliveries: wire.deliveries,
        state: wire.state,
        hold: Hold { bytes: hold.max_bytes, age_ms: hold.max_age_ms },
        next_claim: wire.next_claim,
        missed_records: wire.missed_records,
        dead_letters,
        committed: wire.committed_offset.map(Offset),
        owner: owner.map(PrincipalName::new).transpose()?,
    });
    match cursor {
        Ok(cursor) => Ok((name, cursor)),
        Err(why) => Err(ApiError::invalid(format!("cursor {:?}: {why}", name.as_str()))),
    }
}
