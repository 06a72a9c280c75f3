//! `Append` and `AppendMulti`: validation and answers.

pub(super) mod copies;

use quorate_proto::v1::{
    Ack, AppendMultiRequest, AppendMultiResponse, AppendPart as WirePart, AppendRequest,
    AppendResponse, AppendedPart, Effect, Producer,
};
use quorate_state_machine::{
    command::{Append, AppendPart},
    limits,
    outcome::{Appended, Outcome},
    planted,
    producers::{Counting, SEQUENCES},
    topic,
    types::{Batch, GroupId, Incarnation, LogName, Offset, ProducerId, Sequence, WriterEpoch},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    cursors,
    errors::ApiError,
    intake::{self, Intake, Sent},
    receipts, tables,
};
use crate::runtime;

/// Checks the only part of an append. The caller waits for nothing but the floor before it submits it,
/// because an unpacked batch counts against no limit in between.
pub(super) fn part(context: &Context, wire: WirePart) -> Result<(GroupId, AppendPart), ApiError> {
    let _reserved = intake::reserve(context, &wire.packed)?;
    any_part(context, wire, false)
}

/// Checks one part of an append. The caller has reserved the memory for unpacking it.
fn any_part(
    context: &Context,
    mut wire: WirePart,
    is_guard: bool,
) -> Result<(GroupId, AppendPart), ApiError> {
    let (log, group) = context.locate(&wire.log)?;
    let conditions = wire.conditions.take().unwrap_or_default();
    let (producer, counting) = conditions.producer.map(producer).transpose()?.unzip();
    let counting = counting.flatten();
    let (batch, has_key) = match is_guard {
        true => (Batch::empty(), false),
        false => {
            let intake = Intake { context, group };
            let for_table = conditions.table || !conditions.keys.is_empty();
            intake.check(Sent::appended(wire)?, || !for_table && intake.may_pack(&log))?
        }
    };
    let needs_partition =
        conditions.means_topic && (has_key || conditions.expected_offset.is_some());
    let sole_partition =
        conditions.sole_partition || needs_partition && topic::is_name(log.as_str());
    let keys = tables::conditions(conditions.table, conditions.keys)?;
    let part = AppendPart {
        log,
        expected_offset: conditions.expected_offset.map(Offset),
        writer_epoch: conditions.writer_epoch.map(WriterEpoch),
        producer,
        counting,
        incarnation: conditions.incarnation.map(Incarnation),
        keys,
        sole_partition,
        batch,
    };
    if planted::is("key_condition_outside_apply") {
        tables::conditions_by_leader(context, group, &part)?;
    }
    Ok((group, part))
}

/// The id and the sequence, and whether that counts records.
pub(super) fn producer(
    wire: Producer,
) -> Result<((ProducerId, Sequence), Option<Counting>), ApiError> {
    let counting =
        wire.counts_records.map(|c| Counting { epoch: c.epoch, may_resume: c.may_resume });
    if counting.is_some() {
        cursors::at_most("a sequence that counts records", wire.sequence, SEQUENCES - 1)?;
    }
    Ok(((producer_id(&wire.id)?, Sequence(wire.sequence)), counting))
}

pub(super) fn producer_id(bytes: &[u8]) -> Result<ProducerId, ApiError> {
    let wrong =
        |_| ApiError::invalid(format!("a producer id must have 16 bytes, not {}", bytes.len()));
    bytes.try_into().map(ProducerId).map_err(wrong)
}

fn appended(a: &Appended) -> AppendedPart {
    AppendedPart {
        first_offset: a.first_offset.0,
        next_offset: a.next_offset.0,
        timestamp_ms: a.timestamp.0,
        deduplicated: a.deduplicated,
        incarnation: a.shown.unwrap_or(a.incarnation).0,
    }
}

/// Counts an answered append in the metrics.
pub(super) fn count(
    context: &Context,
    result: Result<&Vec<Appended>, &ApiError>,
    bytes: usize,
    started: runtime::Instant,
) {
    let (outcome, records) = match result {
        Ok(parts) if parts.iter().all(|p| p.deduplicated) => ("repeated", 0),
        Ok(parts) => {
            let records = parts.iter().map(|p| p.next_offset.0 - p.first_offset.0).sum();
            ("appended", records)
        }
        Err(error) if error.0.effect() == Effect::Unknown => ("unknown", 0),
        Err(_) => ("refused", 0),
    };
    let bytes = if outcome == "appended" { bytes as u64 } else { 0 };
    context.metrics.append_done(outcome, records, bytes, started.elapsed());
}

/// How the caller wants an append to be acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acknowledge {
    pub ack: Ack,
    pub receipt: bool,
}

impl Acknowledge {
    /// Waits for the copies that the caller wants, and reports which exist.
    pub(super) async fn reached(
        self,
        context: &Context,
        group: GroupId,
        outcome: &Outcome,
        deadline: Deadline,
    ) -> Result<Vec<u64>, ApiError> {
        if !matches!(self.ack, Ack::Unspecified | Ack::Quorum) {
            Box::pin(copies::wait(context, group, outcome.at.index, self.ack, deadline)).await?;
        }
        Ok(match self.receipt {
            true => {
                Box::pin(receipts::durable_on(context, group, outcome.at.index, deadline)).await?
            }
            false => Vec::new(),
        })
    }
}

/// The answer to a single append.
pub(super) fn response(
    context: &Context,
    group: GroupId,
    (outcome, parts): &(Outcome, Vec<Appended>),
    durable_on: Vec<u64>,
) -> AppendResponse {
    let part = parts.first().expect("one answer per part");
    let (position, stamp) = context.receipt(group, outcome, part.incarnation);
    AppendResponse { part: Some(appended(part)), position, stamp, durable_on, accepts_packed: true }
}

/// A planted fault: the leader checks the condition before it proposes the append.
fn expected_offset_by_leader(
    context: &Context,
    group: GroupId,
    part: &AppendPart,
) -> Result<(), ApiError> {
    let view = context.replicas.get(group)?.group().view()?;
    let log = view.log(&part.log)?;
    match (log, part.expected_offset) {
        (Some(log), Some(expected)) if log.next_offset != expected => {
            Err(ApiError::internal("not the expected offset"))
        }
        _ => Ok(()),
    }
}

/// One batch to one log.
pub(super) async fn append(
    context: &Context,
    caller: Caller,
    request: AppendRequest,
    deadline: Deadline,
) -> Result<AppendResponse, ApiError> {
    let acknowledge = Acknowledge { ack: copies::level(request.ack)?, receipt: request.receipt };
    let wire = request.part.ok_or_else(|| ApiError::invalid("the append has no part"))?;
    let (group, part) = part(context, wire)?;
    if planted::is("expected_offset_by_leader") {
        expected_offset_by_leader(context, group, &part)?;
    }
    let (bytes, started) = (part.batch.body.plain_len(), runtime::now());
    #[cfg(feature = "planted")]
    if planted::process::planted() == Some("batch_split_on_retry")
        && let Some(done) =
            super::torn_batch::append(context, &caller, group, &part, deadline).await?
    {
        return Ok(response(context, group, &done, Vec::new()));
    }
    let done = context.execute(group, caller.asks(Append::one(part)), deadline).await;
    count(context, done.as_ref().map(|(_, accepted)| accepted), bytes, started);
    let done = done?;
    let durable_on = acknowledge.reached(context, group, &done.0, deadline).await?;
    Ok(response(context, group, &done, durable_on))
}

/// Several logs of one group, atomically.
pub(super) async fn append_multi(
    context: &Context,
    caller: Caller,
    request: AppendMultiRequest,
    deadline: Deadline,
) -> Result<AppendMultiResponse, ApiError> {
    let acknowledge = Acknowledge { ack: copies::level(request.ack)?, receipt: request.receipt };
    limits::check_multi_parts(request.parts.len())?;
    let mut parts: Vec<AppendPart> = Vec::with_capacity(request.parts.len());
    let mut home: Option<(LogName, GroupId)> = None;
    let mut bytes = 0;
    let has_records = !request.parts.iter().all(tables::is_guard);
    let reserved = intake::reserve(context, request.parts.iter().flat_map(|part| &part.packed))?;
    for wire in request.parts {
        let is_guard = has_records && tables::is_guard(&wire);
        let (group, part) = any_part(context, wire, is_guard)?;
        match &home {
            Some((name, first)) if *first != group => {
                return Err(ApiError::cross_group(
                    (name.as_str(), *first),
                    (part.log.as_str(), group),
                ));
            }
            Some(_) => {}
            None => home = Some((part.log.clone(), group)),
        }
        bytes += part.batch.body.plain_len();
        parts.push(part);
    }
    let entry_bytes = bytes + parts.iter().map(tables::condition_bytes).sum::<usize>();
    limits::check_entry_bytes(entry_bytes)?;
    let (_, group) =
        home.ok_or_else(|| ApiError::invalid("the append has no parts; it needs at least one"))?;
    let acks = cursors::acks(context, group, &parts, request.acknowledgements)?;
    drop(reserved);
    let command = Append { parts, acks };
    let started = runtime::now();
    let done = context.execute(group, caller.asks(command), deadline).await;
    count(context, done.as_ref().map(|(_, accepted)| accepted), bytes, started);
    let (outcome, parts) = done?;
    let (position, stamp) = context.receipt(group, &outcome, Incarnation(0));
    let durable_on = acknowledge.reached(context, group, &outcome, deadline).await?;
    let parts = parts.iter().map(appended).collect();
    Ok(AppendMultiResponse { parts, position, stamp, durable_on, accepts_packed: true })
}
