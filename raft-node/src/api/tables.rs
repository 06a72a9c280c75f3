//! Tables on the wire, and the calls that change their limits and delete rows. Their reads are in `read`.

use std::collections::BTreeSet;

use prost::Message;
use quorate_client::topic::settings::DELETE_RETENTION_MS;
use quorate_proto::v1::{self as wire, LimitKind};
use quorate_state_machine::{
    command::{
        AppendPart, ChangeRetention, ChangeTableLimits, DeleteRows, NewCleanup, SetCleanup,
        SetExpiry, SetTableLimits,
    },
    limits,
    table::{KeyCondition, Limits, Row, Table},
    types::{GroupId, Incarnation, Offset, TimestampMs, WriterEpoch},
};

use super::{
    access::Caller,
    append::{Acknowledge, copies},
    cleanup,
    context::{Context, Deadline},
    errors::ApiError,
    limit_edits::{self, Unset},
    logs,
    relay::Errand,
    retention,
    topics::Whole,
};

/// Whether a part has only conditions.
pub(super) fn is_guard(part: &wire::AppendPart) -> bool {
    let has_conditions = part.conditions.as_ref().is_some_and(|all| !all.keys.is_empty());
    has_conditions && part.batch.is_empty() && part.packed.is_none() && part.records.is_empty()
}

pub(super) fn limits_of(wire: wire::TableLimits) -> Result<Limits, ApiError> {
    if wire.max_bytes == Some(0) {
        return Err(ApiError::invalid(
            "a table's max_bytes can't be 0; to have no limit, unset it",
        ));
    }
    let keep_deletions_ms = wire.keep_deletions_ms.unwrap_or(Limits::default().keep_deletions_ms);
    let default_ttl_ms = wire.default_ttl_ms.filter(|ms| *ms > 0);
    let cleanup = wire.cleanup.map(cleanup::from_wire).transpose()?;
    let schedule = wire.schedule;
    if schedule && (default_ttl_ms.is_some() || cleanup.is_some()) {
        return Err(ApiError::invalid(
            "a schedule can't have a default time to live or a cleanup policy",
        ));
    }
    Ok(Limits { max_bytes: wire.max_bytes, keep_deletions_ms, default_ttl_ms, cleanup, schedule })
}

pub(super) fn info(table: &Table, expiry_off: bool) -> wire::TableInfo {
    let Table { keys, bytes, incomplete, limits, .. } = *table;
    let (max_bytes, keep_deletions_ms) = (limits.max_bytes, Some(limits.keep_deletions_ms));
    let limits = Some(wire::TableLimits {
        max_bytes,
        keep_deletions_ms,
        default_ttl_ms: limits.default_ttl_ms,
        cleanup: limits.cleanup.map(cleanup::to_wire),
        schedule: limits.schedule,
    });
    wire::TableInfo {
        keys,
        bytes,
        limits,
        incomplete,
        keys_with_ttl: table.expiry.keys_with_ttl,
        expiry_off,
        replaced_bytes: table.replaced_bytes(),
    }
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
    let given = wire::TableLimits { schedule: false, ..request.limits.unwrap_or_default() };
    // In this command, 0 differs from none.
    let limits =
        Limits { default_ttl_ms: given.default_ttl_ms, cleanup: None, ..limits_of(given)? };
    if request.unset.is_some() && (request.expiry.is_some() || request.cleanup.is_some()) {
        return Err(ApiError::invalid("`unset` can't be combined with `expiry` or `cleanup`"));
    }
    let incarnation = request.incarnation.map(Incarnation);
    let asked = request.clone();
    let topic = (!asked.single_log).then_some(asked.name.as_str());
    let whole = Whole::begin(Errand::new(context, &caller, deadline), topic, &asked).await?;
    let (outcome, log) = if let Some(on) = request.expiry {
        if request.cleanup.is_some() {
            return Err(ApiError::invalid("`expiry` and `cleanup` need a request each"));
        }
        context.execute(group, caller.asks(SetExpiry { name, on, incarnation }), deadline).await?
    } else if let Some(change) = request.cleanup {
        let policy = cleanup::from_wire(change.cleanup.unwrap_or_default())?.policy;
        let retention = retention::from_wire(change.retention)?;
        let keep_deletions_ms = limits.keep_deletions_ms;
        let command = match change.unset {
            Some(unset) => caller.asks(ChangeRetention {
                name,
                edits: retention::edits(retention, Some(unset))?,
                is_whole: false,
                cleanup: Some(NewCleanup { policy, keep_deletions_ms }),
                incarnation,
            }),
            None => {
                caller.asks(SetCleanup { name, policy, retention, keep_deletions_ms, incarnation })
            }
        };
        context.execute(group, command, deadline).await?
    } else if request.unset.is_some() || limit_edits::are_merged(context, group)? {
        let known = [LimitKind::MaxBytes, LimitKind::KeepDeletions, LimitKind::DefaultTtl];
        let is_whole = request.unset.is_none();
        let unset = Unset::new(request.unset, "a table", &known)?;
        let command = ChangeTableLimits {
            name,
            max_bytes: unset.edit(LimitKind::MaxBytes, given.max_bytes)?,
            keep_deletions_ms: unset.edit(LimitKind::KeepDeletions, given.keep_deletions_ms)?,
            default_ttl_ms: unset.edit(LimitKind::DefaultTtl, given.default_ttl_ms)?,
            is_whole,
            revive: request.revive,
            incarnation,
        };
        let (outcome, (log, _)) = context.execute(group, caller.asks(command), deadline).await?;
        (outcome, log)
    } else {
        let command = SetTableLimits { name, limits, incarnation };
        context.execute(group, caller.asks(command), deadline).await?
    };
    let is_unset =
        |unset: &wire::UnsetLimits| unset.limits().any(|it| it == LimitKind::KeepDeletions);
    let names_deletions = asked
        .unset
        .as_ref()
        .is_some_and(|unset| is_unset(unset) || given.keep_deletions_ms.is_some());
    let template = asked.clone();
    let for_log = move |log: wire::LogInfo| wire::SetTableLimitsRequest {
        name: log.name,
        incarnation: Some(log.incarnation),
        ..template.clone()
    };
    whole.spread(Vec::from_iter(names_deletions.then_some(DELETE_RETENTION_MS)), for_log).await?;
    let (position, stamp) = context.receipt(group, &outcome, log.incarnation);
    Ok(wire::SetTableLimitsResponse { position, stamp, log: Some(logs::info(group, &log)) })
}

pub(super) async fn delete_rows(
    context: &Context,
    caller: Caller,
    request: wire::DeleteRowsRequest,
    deadline: Deadline,
) -> Result<wire::DeleteRowsResponse, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    let acknowledge = Acknowledge { ack: copies::level(request.ack)?, receipt: false };
    limits::check_table_key(&request.prefix)?;
    // The successor of a key is one byte longer.
    limits::check_table_key(request.from_key.get(1..).unwrap_or_default())?;
    let command = DeleteRows {
        name,
        prefix: request.prefix,
        from_key: request.from_key,
        before: request.before_offset.map(Offset),
        incarnation: request.incarnation.map(Incarnation),
        writer_epoch: request.writer_epoch.map(WriterEpoch),
    };
    let (outcome, removed) = context.execute(group, caller.asks(command), deadline).await?;
    acknowledge.reached(context, group, &outcome, deadline).await?;
    let deletions = removed.deletions;
    let (position, stamp) = context.receipt(group, &outcome, deletions.incarnation);
    Ok(wire::DeleteRowsResponse {
        deleted: deletions.records(),
        next_key: removed.next_key,
        next_offset: deletions.next_offset.0,
        incarnation: deletions.shown.unwrap_or(deletions.incarnation).0,
        position,
        stamp,
    })
}
