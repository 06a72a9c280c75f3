//! Tables on the wire, and the call that changes their limits. Their reads are in `read`.

use std::collections::BTreeSet;

use prost::Message;
use quorate_proto::v1 as wire;
use quorate_state_machine::{
    command::{AppendPart, SetTableLimits},
    level::FormatLevel,
    limits,
    table::{KeyCondition, Limits, Row, Table},
    types::{GroupId, Incarnation, Offset, TimestampMs},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    levels, logs,
};

pub(super) async fn needs_level(context: &Context, group: GroupId) -> Result<(), ApiError> {
    levels::needs(context, group, FormatLevel::TABLES, "a table").await
}

pub(super) fn limits_of(wire: wire::TableLimits) -> Result<Limits, ApiError> {
    if wire.max_bytes == Some(0) {
        return Err(ApiError::invalid("a table's max_bytes can't be 0; leave it out for no limit"));
    }
    let keep_deletions_ms = wire.keep_deletions_ms.unwrap_or(Limits::default().keep_deletions_ms);
    Ok(Limits { max_bytes: wire.max_bytes, keep_deletions_ms })
}

pub(super) fn info(table: &Table) -> wire::TableInfo {
    let Table { keys, bytes, incomplete, limits, .. } = *table;
    let (max_bytes, keep_deletions_ms) = (limits.max_bytes, Some(limits.keep_deletions_ms));
    let limits = Some(wire::TableLimits { max_bytes, keep_deletions_ms, ..Default::default() });
    wire::TableInfo { keys, bytes, limits, incomplete }
}

pub(super) fn wire_row(row: Row) -> Result<wire::Row, ApiError> {
    let damaged = |why| ApiError::corrupt(format!("row {} is damaged: {why}", row.offset));
    let record = Some(wire::Record::decode(row.record).map_err(damaged)?);
    Ok(wire::Row { record, offset: row.offset.0, timestamp_ms: row.timestamp.0 })
}

/// A row that another cluster has exported.
pub(super) fn copied_row(wire: wire::Row) -> Result<Row, ApiError> {
    let record = wire.record.unwrap_or_default().encode_to_vec().into();
    let row = Row::new(Offset(wire.offset), TimestampMs(wire.timestamp_ms), record);
    row.map_err(|why| ApiError::invalid(format!("row {}: {why}", wire.offset)))
}

/// What a part requires of a table. `None`: nothing, not even that its log is one.
pub(super) fn conditions(
    table: bool,
    wire: Vec<wire::KeyCondition>,
) -> Result<Option<Vec<KeyCondition>>, ApiError> {
    if !table && wire.is_empty() {
        return Ok(None);
    }
    limits::check_key_conditions(wire.len())?;
    let mut keys = BTreeSet::new();
    let conditions = wire.into_iter().map(|wire::KeyCondition { key, offset }| {
        limits::check_table_key(&key)?;
        match keys.insert(key.clone()) {
            true => Ok(KeyCondition { key, offset: offset.map(Offset) }),
            false => Err(ApiError::invalid("a key has two conditions in one part; give it one")),
        }
    });
    conditions.collect::<Result<_, _>>().map(Some)
}

/// More than a part's key conditions take in an entry.
pub(super) fn condition_bytes(part: &AppendPart) -> usize {
    let of = |keys: &Vec<KeyCondition>| 2 + keys.iter().map(|c| c.key.len() + 16).sum::<usize>();
    part.keys.as_ref().map_or(0, of)
}

/// A planted fault: the leader checks the key conditions before it proposes the append.
pub(super) fn conditions_by_leader(
    context: &Context,
    group: GroupId,
    part: &AppendPart,
) -> Result<(), ApiError> {
    let view = context.replicas.get(group)?.group().view()?;
    let Some(log) = view.log(&part.log)? else { return Ok(()) };
    for KeyCondition { key, offset } in part.keys.iter().flatten() {
        let actual = view.row(&log, key)?.filter(|row| !row.deleted).map(|row| row.offset);
        if actual != *offset {
            let error = ApiError::of(wire::ErrorKind::KeyMismatch, "not the expected row");
            return Err(error.about_key(key, actual));
        }
    }
    Ok(())
}

pub(super) async fn set_limits(
    context: &Context,
    caller: Caller,
    request: wire::SetTableLimitsRequest,
    deadline: Deadline,
) -> Result<wire::SetTableLimitsResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let limits = limits_of(request.limits.unwrap_or_default())?;
    needs_level(context, group).await?;
    let command =
        SetTableLimits { name, limits, incarnation: request.incarnation.map(Incarnation) };
    let (outcome, log) = context.execute(group, caller.asks(command), deadline).await?;
    let (position, stamp) = context.receipt(group, &outcome, log.incarnation);
    Ok(wire::SetTableLimitsResponse { position, stamp, log: Some(logs::info(group, &log)) })
}
