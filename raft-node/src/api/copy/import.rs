//! `Copy`: validation, and the order of a stream's requests.

use std::{collections::BTreeSet, sync::Arc};

use futures::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use prost::Message;
use quorate_proto::{
    copy::v1::{self as wire, CopyRequest, CopyResponse},
    v1::StoredBatch,
};
use quorate_state_machine::{
    access::PrincipalName,
    command::{BeginCopy, Command, CopiedBatch, CopyLogs, FinishCopy, LogCopy},
    limits::{MAX_COPY_BYTES, MAX_MULTI_BYTES, check_record},
    table::Rows,
    types::{GroupId, Incarnation, LogName, Offset, TimestampMs, WriterEpoch},
};
use tonic::{Status, Streaming};

use super::{cursors, mirror, past, ties};
use crate::{
    api::{
        access::{Authorized, Credentials},
        append, attributes,
        context::{Context, Deadline},
        cursors::at_most,
        errors::ApiError,
        intake::{self, Intake, Sent},
        read, retention,
        submitted::Submitted,
        tables,
    },
    write::admission::Permit,
};

/// Requests of one stream that may be in flight. The node's admission bounds their bytes.
const IN_FLIGHT: usize = 16;

/// One stream of requests.
struct Import {
    context: Arc<Context>,
    credentials: Credentials,
    /// The logs of the previous request that are not tables. That request may not be applied yet.
    packable: Mutex<BTreeSet<u64>>,
}

/// Requests are submitted one after another, and answered in the same order. The first error ends the stream. Later
/// requests may have been submitted by then, which is harmless: apply refuses those that depend on the failed one.
pub(super) fn serve(
    context: Arc<Context>,
    credentials: Credentials,
    requests: Streaming<CopyRequest>,
) -> BoxStream<'static, Result<CopyResponse, Status>> {
    let requests = requests.take_until(context.stop.clone().cancelled_owned());
    let import =
        Arc::new(Import { context: context.clone(), credentials, packable: Mutex::default() });
    let submitted = requests.then(move |request| {
        let import = import.clone();
        async move {
            let request = request.map_err(|status| ApiError::unread(&status))?;
            submit(&import, request).await
        }
    });
    let answers = submitted.map(move |submitted| {
        let context = context.clone();
        async move {
            let mut deadline = Deadline::default_for_streams();
            let (outcome, ()) = submitted?.outcome(&context, &mut deadline).await?;
            Ok(CopyResponse { log_index: outcome.at.index.0, accepts_packed: true })
        }
    });
    answers.buffered(IN_FLIGHT).boxed()
}

async fn submit(import: &Import, request: CopyRequest) -> Result<Submitted<()>, ApiError> {
    let Import { context, credentials, packable } = import;
    let caller = context
        .access
        .admit(context, credentials, &request, Deadline::default_for_streams())
        .await?;
    let saved: usize = batches_in(&request).map(StoredBatch::saved_bytes).sum();
    let plain_bytes = request.encoded_len() + saved;
    check_size(plain_bytes, MAX_COPY_BYTES)?;
    let reserved = intake::reserve(context, batches_in(&request).flat_map(|batch| &batch.packed))?;
    check_rows(&request)?;
    if let Some(wire) = request.mirror {
        if !request.logs.is_empty() {
            return Err(ApiError::invalid("a request has `logs` or `mirror`, not both"));
        }
        let new_ties = ties::missing(context, &wire)?;
        let (group, command) = intake::run_codec(plain_bytes, || mirror::command(context, wire))?;
        let submitted = propose(context, group, caller.asks(command), reserved).await?;
        // They follow the command that may create their logs. Each update of a log repeats its ties,
        // so nothing waits for them.
        for command in new_ties {
            if let Err(error) = context.submit(group, caller.asks(command)) {
                tracing::debug!("a log's ties wait for its next update: {}", error.0.message);
            }
        }
        return Ok(submitted);
    }
    let group = one_group(context, request.logs.iter().map(|log| log.name.as_str()))?;
    let logs = intake::run_codec(plain_bytes, || {
        log_copies(Intake { context, group }, request.logs, &mut packable.lock())
    })?;
    let command = CopyLogs { logs };
    propose(context, group, caller.asks(command), reserved).await
}

/// Holds the rows to the limits of a record.
fn check_rows(request: &CopyRequest) -> Result<(), ApiError> {
    let mirrored = request.mirror.iter().flat_map(|mirror| &mirror.logs).flat_map(|log| &log.rows);
    let pages = request.logs.iter().flat_map(|log| &log.rows).chain(mirrored);
    for record in pages.flat_map(|page| &page.rows).flat_map(|row| &row.record) {
        let key_bytes = record.key.as_ref().map_or(0, |key| key.len());
        let header_bytes = record.headers.iter().map(|it| it.key.len() + it.value.len()).sum();
        let headers = record.headers.len();
        check_record(record.value.len(), key_bytes, headers, header_bytes)?;
    }
    Ok(())
}

fn batches_in(request: &CopyRequest) -> impl Iterator<Item = &StoredBatch> {
    let updates = request.mirror.iter().flat_map(|mirror| &mirror.logs);
    let mirrored = updates
        .flat_map(|log| log.refill.iter().flat_map(|refill| &refill.earlier).chain(&log.batches));
    request.logs.iter().flat_map(|log| &log.batches).chain(mirrored)
}

async fn propose<A>(
    context: &Context,
    group: GroupId,
    command: Authorized<A>,
    reserved: Option<Permit>,
) -> Result<Submitted<()>, ApiError> {
    // Tiny batches take more space in an entry than on the wire.
    let entry_bytes = Command::encoded_len(&command.command);
    check_size(entry_bytes, MAX_MULTI_BYTES)?;
    context.await_writable(group, Deadline::default_for_streams()).await?;
    drop(reserved);
    Ok(context.submit(group, command)?.without_answer())
}

fn check_size(bytes: usize, limit: usize) -> Result<(), ApiError> {
    if bytes <= limit {
        return Ok(());
    }
    let why = format!("the request has {bytes} bytes, and at most {limit}: split it");
    Err(ApiError::invalid(why).limited_by("copy_bytes", limit as u64))
}

/// The group of a request's logs.
pub(super) fn one_group<'a>(
    context: &Context,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<GroupId, ApiError> {
    let first = names.next().ok_or_else(|| ApiError::invalid("the request has no log"))?;
    let (_, group) = context.locate(first)?;
    for name in names {
        let (_, of) = context.locate(name)?;
        if of != group {
            return Err(ApiError::cross_group((first, group), (name, of)));
        }
    }
    Ok(group)
}

/// Apply refuses incarnations, epochs and claim numbers that are out of range.
fn log_copies(
    intake: Intake<'_>,
    logs: Vec<wire::LogCopy>,
    packable: &mut BTreeSet<u64>,
) -> Result<Vec<LogCopy>, ApiError> {
    let earlier = std::mem::take(packable);
    let mut copies = Vec::with_capacity(logs.len());
    for wire in logs {
        let name = LogName::new(&wire.name)?;
        let may_pack = match &wire.begin {
            Some(begin) => begin.table.is_none(),
            None => earlier.contains(&wire.incarnation) || intake.may_pack(&name),
        };
        if may_pack {
            packable.insert(wire.incarnation);
        }
        copies.push(LogCopy {
            name,
            incarnation: Incarnation(wire.incarnation),
            begin: wire.begin.map(begin).transpose()?,
            rows: rows(wire.rows)?,
            batches: batches(intake, wire.batches, may_pack)?,
            cursors: wire.cursors.into_iter().map(cursors::from_wire).collect::<Result<_, _>>()?,
            finish: wire.finish.map(finish).transpose()?,
        });
    }
    Ok(copies)
}

fn begin(wire: wire::BeginCopy) -> Result<BeginCopy, ApiError> {
    at_most("the number of bytes in `label`", wire.label.len() as u64, u8::MAX.into())?;
    let owner = Some(wire.owner.as_str()).filter(|owner| !owner.is_empty());
    Ok(BeginCopy {
        label: wire.label.as_str().into(),
        start: Offset(wire.start_offset),
        created: TimestampMs(wire.created_ms),
        read_level: read::read_level(wire.read_level)?,
        owner: owner.map(PrincipalName::new).transpose()?,
        table: wire.table.map(tables::limits_of).transpose()?,
        attributes: wire.attributes.map(attributes::copied).transpose()?,
        trimmed_on_request: wire.trimmed_on_request.map(Offset),
        replaces_empty: wire.replaces_empty.map(Incarnation),
    })
}

pub(super) fn rows(wire: Option<wire::Rows>) -> Result<Rows, ApiError> {
    let wire::Rows { reset, rows, complete } = wire.unwrap_or_default();
    Ok(Rows {
        reset,
        rows: rows.into_iter().map(tables::copied_row).collect::<Result<_, _>>()?,
        complete,
    })
}

pub(super) fn batches(
    intake: Intake<'_>,
    wire: Vec<StoredBatch>,
    may_pack: bool,
) -> Result<Vec<CopiedBatch>, ApiError> {
    wire.into_iter().map(|stored| batch(intake, stored, may_pack)).collect()
}

fn batch(intake: Intake<'_>, wire: StoredBatch, may_pack: bool) -> Result<CopiedBatch, ApiError> {
    let (batch, _) = intake.check(Sent::copied(&wire)?, || may_pack)?;
    if batch.count != wire.count {
        return Err(ApiError::invalid(format!(
            "the batch at offset {} has {} records, not {} as stated",
            wire.first_offset, batch.count, wire.count
        )));
    }
    let (producer, counting) = wire.producer.map(append::producer).transpose()?.unzip();
    let (writer_epoch, epoch) =
        (wire.writer_epoch.map(WriterEpoch), counting.flatten().map(|c| c.epoch));
    let (first, timestamp) = (Offset(wire.first_offset), TimestampMs(wire.timestamp_ms));
    Ok(CopiedBatch::new(first, timestamp, writer_epoch, producer, epoch, &batch))
}

fn finish(wire: wire::FinishCopy) -> Result<FinishCopy, ApiError> {
    Ok(FinishCopy {
        next: Offset(wire.next_offset),
        epoch_floor: WriterEpoch(wire.epoch_floor),
        fenced: wire.fenced,
        next_claim: wire.next_claim,
        retention: retention::from_wire(wire.retention)?,
        lineage: past::lineage_from_wire(&wire.lineage)?,
    })
}
