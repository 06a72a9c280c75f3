//! `Read`: the records that a log has now.

use std::{pin::pin, sync::Arc, task::Poll};

use quorate_proto::v1::{CallRead, ReadRequest, ReadResponse};
use quorate_state_machine::{
    outcome::LogDescription,
    types::{GroupId, LogName, Offset},
};
use tokio::sync::mpsc;
use tonic::Status;

use super::{
    AHEAD, Answers, Found, LogQuery,
    cursor::{Cursor, count_missed, or_unlimited, seek_in, start_of},
    find, header, stream_of,
};
use crate::{
    api::{
        context::{Context, Deadline, LastCall},
        errors::ApiError,
        forward,
    },
    read::consistency::{ConsistentView, Provenance},
    runtime,
};

/// Serves a read. Fails before the stream starts if it can't be served as requested.
pub(in crate::api) async fn read(
    context: Arc<Context>,
    request: ReadRequest,
    deadline: Deadline,
) -> Result<Answers, Status> {
    let (name, group) = context.locate(&request.log)?;
    let (first, rest) = match begin(&context, group, name, &request, deadline).await {
        Ok(begun) => begun,
        Err(error) if forward::applies(request.consistency.as_ref(), &error) => {
            return forward::read(&context, group, request, deadline, error).await;
        }
        Err(error) => return Err(error.into()),
    };
    let header = first.header.clone().expect("the first message has a header");
    let Some(Rest { view, log, mut cursor }) = rest else {
        return Ok((Box::pin(futures::stream::iter([Ok(first)])), header));
    };
    let replica = context.replicas.get(group).map_err(ApiError::from)?;
    let (sender, receiver) = mpsc::channel(AHEAD);
    runtime::spawn(async move {
        let recent = replica.group().recent();
        let mut last_call = LastCall::for_reads(&context);
        let mut message = Ok(first);
        loop {
            let last = message.is_err() || cursor.done();
            if sender.send(message).await.is_err() || last {
                return;
            }
            let batches = match futures::poll!(pin!(last_call.over())) {
                Poll::Ready(()) => Err(ApiError::shutting_down()),
                Poll::Pending => cursor.step(&view, &log, recent, &context.metrics),
            };
            message = batches
                .map(|batches| ReadResponse { batches, ..ReadResponse::default() })
                .map_err(ApiError::into_status);
        }
    });
    Ok((stream_of(receiver), header))
}

/// The answer to a read if it fits into one message of this node's own; else what the caller has to
/// do.
pub(super) async fn read_at_once(
    context: &Context,
    request: &ReadRequest,
    deadline: Deadline,
) -> Result<Result<ReadResponse, CallRead>, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    match begin(context, group, name, request, deadline).await {
        Ok((whole, None)) => Ok(Ok(whole)),
        Ok((_, Some(_))) => Ok(Err(CallRead::Large)),
        Err(error) if forward::applies(request.consistency.as_ref(), &error) => {
            Ok(Err(CallRead::Forward))
        }
        Err(error) => Err(error),
    }
}

/// What remains to be sent after the first message.
struct Rest {
    view: ConsistentView,
    log: LogDescription,
    cursor: Cursor,
}

/// The first message, which has the header, and what remains after it.
async fn begin(
    context: &Context,
    group: GroupId,
    name: LogName,
    request: &ReadRequest,
    deadline: Deadline,
) -> Result<(ReadResponse, Option<Rest>), ApiError> {
    let consistency = request.consistency.clone();
    let query = LogQuery { group, name, consistency, incarnation: request.incarnation };
    let quick =
        |shown: &Provenance, log: &LogDescription| at_once(context, group, request, shown, log);
    let (view, log) = match find(context, query, deadline, quick).await? {
        Found::Answer(whole) => return Ok((whole, None)),
        Found::View(view, log) => (view, log),
    };
    let refused =
        |error: ApiError| error.decided_by(header(context, group, &view.provenance, Some(&log)));
    let from = start_of(&log, request.from, log.start_offset, seek_in(&view.state, &log))
        .inspect_err(|_| count_missed(&context.metrics, &log, request.from))
        .map_err(refused)?;
    let mut cursor = cursor_of(request, &log, from)?;
    let replica = context.replicas.get(group)?;
    let recent = replica.group().recent();
    let batches = match cursor.done() {
        true => Vec::new(),
        false => cursor.step(&view, &log, recent, &context.metrics)?,
    };
    // Made after the first records were read, and sent even if there are none.
    let header = header(context, group, &view.provenance, Some(&log));
    let first = ReadResponse { header: Some(header), batches, ..ReadResponse::default() };
    let rest = (!cursor.done()).then(|| Rest { view, log, cursor });
    Ok((first, rest))
}

/// The whole answer if it is one message and all in memory, which holds for most reads of new
/// records. It needs no access to the storage.
fn at_once(
    context: &Context,
    group: GroupId,
    request: &ReadRequest,
    shown: &Provenance,
    log: &LogDescription,
) -> Option<ReadResponse> {
    // Only the storage can find a time. The error is not shown to anybody.
    let seek = |_| Err(ApiError::internal("not in memory"));
    let from = start_of(log, request.from, log.start_offset, seek).ok()?;
    let mut cursor = cursor_of(request, log, from).ok()?;
    let mut batches = Vec::new();
    if !cursor.done() {
        let replica = context.replicas.get(group).ok()?;
        let recent = replica.group().recent();
        batches = cursor.step_in_memory(log.incarnation, recent, &context.metrics)?;
    }
    if !cursor.done() {
        return None;
    }
    // Made after the data was read, because it states the age as of now.
    let header = header(context, group, shown, Some(log));
    Some(ReadResponse { header: Some(header), batches, ..ReadResponse::default() })
}

/// The records that a read covers.
fn cursor_of(
    request: &ReadRequest,
    log: &LogDescription,
    from: Offset,
) -> Result<Cursor, ApiError> {
    let end = match request.to_offset {
        Some(to) if to < from.0 => {
            let why = format!(
                "to_offset is {to}, which is before the start of the read at offset {from}"
            );
            return Err(ApiError::invalid(why));
        }
        Some(to) => Offset(to.min(log.next_offset.0)),
        None => log.next_offset,
    };
    Ok(Cursor {
        next: from,
        end,
        records_left: or_unlimited(request.max_records),
        bytes_left: or_unlimited(request.max_bytes),
    })
}
