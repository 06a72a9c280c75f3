//! A mirror's requests on the stream of `Copy`.

use quorate_proto::copy::v1 as wire;
use quorate_state_machine::{
    access::PrincipalName,
    command::{LogUpdate, MirrorLogs, SourceLog},
    cursor::CursorName,
    limits::{MAX_LANES, MAX_MIRRORED_LOGS},
    mirror::{Handover, KeptRows, Reshape},
    types::{GroupId, Incarnation, LogName, Offset, TimestampMs, WriterEpoch},
};

use super::{
    cursors, handover,
    import::{batches, one_group, rows},
    past,
};
use crate::api::{
    attributes, context::Context, cursors::at_most, errors::ApiError, intake::Intake, links, read,
    retention, tables,
};

/// Apply refuses epochs and claim numbers that are out of range.
pub(super) fn command(
    context: &Context,
    wire: wire::MirrorLogs,
) -> Result<(GroupId, MirrorLogs), ApiError> {
    at_most("the number of logs", wire.logs.len() as u64, MAX_MIRRORED_LOGS as u64)?;
    at_most("the lane", wire.lane.into(), (MAX_LANES - 1).into())?;
    let group = one_group(context, wire.logs.iter().map(|log| log.name.as_str()))?;
    let command = MirrorLogs {
        link: links::name(&wire.link)?,
        run: wire.run,
        lane: wire.lane,
        sequence: wire.sequence,
        epoch_floor: WriterEpoch(wire.epoch_floor),
        history: wire.history.map(past::point_from_wire),
        logs: wire
            .logs
            .into_iter()
            .map(|log| update(Intake { context, group }, log, &wire.link))
            .collect::<Result<_, _>>()?,
    };
    Ok((group, command))
}

fn update(intake: Intake<'_>, wire: wire::LogUpdate, link: &str) -> Result<LogUpdate, ApiError> {
    let handover = handover::of(&wire)?;
    let deleted = wire.deleted_cursors.iter().map(|name| CursorName::in_copy(name));
    let info = wire.state.as_ref().and_then(|state| state.info.as_ref());
    let may_pack = info.is_some_and(|info| info.table.is_none());
    Ok(LogUpdate {
        name: LogName::new(&wire.name)?,
        source: wire.state.map(|state| source(state, handover, link)).transpose()?,
        continues: wire.continues.map(Incarnation),
        rows: rows(wire.rows)?,
        batches: batches(intake, wire.batches, may_pack)?,
        reset_cursors: wire.reset_cursors,
        cursors: wire.cursors.into_iter().map(cursors::from_wire).collect::<Result<_, _>>()?,
        deleted_cursors: deleted.collect::<Result<_, _>>()?,
        partial: wire.partial,
        reshape: reshape(intake, wire.cut_at, wire.refill.unwrap_or_default(), may_pack)?,
    })
}

fn reshape(
    intake: Intake<'_>,
    cut_at: Option<u64>,
    refill: wire::Refill,
    may_pack: bool,
) -> Result<Reshape, ApiError> {
    let kept = refill.kept.into_iter().map(|kept| KeptRows {
        range: Offset(kept.from_offset)..Offset(kept.to_offset),
        offsets: kept.offsets.into_iter().map(Offset).collect(),
    });
    Ok(Reshape {
        cut_at: cut_at.map(Offset),
        rows_from: refill.rows_from.map(Offset),
        earlier: batches(intake, refill.earlier, may_pack)?,
        kept: kept.collect(),
    })
}

fn source(state: wire::LogState, handover: Handover, link: &str) -> Result<SourceLog, ApiError> {
    let aging = handover::aging(&state)?;
    let info = state.info.ok_or_else(|| ApiError::invalid("a log's state has no `info`"))?;
    let limits = info.table.map(|table| table.limits.unwrap_or_default());
    let is_empty = info.start_offset == info.next_offset;
    let owner = Some(state.owner.as_str()).filter(|owner| !owner.is_empty());
    Ok(SourceLog {
        incarnation: Incarnation(info.incarnation),
        start: Offset(info.start_offset),
        trimmed_on_request: Offset(state.trimmed_on_request),
        created: TimestampMs(info.created_ms),
        trimmed_timestamp: TimestampMs(if is_empty { info.last_timestamp_ms } else { 0 }),
        writer_epoch: info.writer_epoch.map(WriterEpoch),
        handover,
        aging,
        lineage: past::lineage_from_wire(&info.lineage)?,
        // A source that was sealed for a switch is a copy through this same link.
        relayed: !["", link].contains(&info.mirror.as_str()),
        next_claim: state.next_claim,
        read_level: read::read_level(info.read_level)?,
        retention: retention::from_wire(info.retention)?,
        owner: owner.map(PrincipalName::new).transpose()?,
        table: limits.map(tables::limits_of).transpose()?,
        attributes: info.attributes.map(attributes::copied).transpose()?,
    })
}
