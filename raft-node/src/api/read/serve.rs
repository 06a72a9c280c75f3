//! `Read`: the records that a log has now.

use std::{pin::pin, sync::Arc, task::Poll};

use quorate_proto::v1::{CallRead, ReadHeader, ReadRequest, ReadResponse};
use quorate_state_machine::{
    outcome::LogDescription,
    store::ReadView,
    types::{GroupId, LogName, Offset},
};
use tonic::Status;

use super::{
    Answers, Found, LogQuery, Packings,
    archive::{self, Start},
    beginning::Beginning,
    cursor::{Cursor, or_unlimited, size_of_batches},
    find, header,
    source::{COMPLETE, Source},
};
use crate::{
    api::{
        access::Credentials,
        answers::{self, Allowance, Held},
        context::{Context, Deadline, LastCall},
        errors::ApiError,
        kept_views::{RENEW_VIEW, may_keep_view, view_revoked},
        relay::unmet,
    },
    read::consistency::{ConsistentView, Provenance},
    replicas::Replica,
    runtime,
};

/// Serves a read. Fails before the stream starts if it can't be served as requested.
pub(in crate::api) async fn read(
    context: Arc<Context>,
    credentials: &Credentials,
    request: &ReadRequest,
    deadline: Deadline,
) -> Result<Answers, Status> {
    let (name, group) = context.locate(&request.log)?;
    let allowance = Allowance::of(&context, credentials);
    let size = |begun: &Begun| match begun {
        Begun::Local(first, _) => size_of_batches(&first.batches),
        Begun::Archived(..) => 0,
    };
    let begun = allowance.make(|| begin(&context, group, name.clone(), request, deadline), size);
    let error = match begun.await {
        Ok((Begun::Local(first, rest), held)) => {
            return Ok(send(context, group, allowance, (first, held), rest)?);
        }
        Ok((Begun::Archived(log, start), _)) => {
            let at = (group, *log, start);
            // Boxed, so that the futures of other reads don't grow.
            match Box::pin(archive::read(&context, credentials, request, at, deadline)).await {
                Ok(answers) => return Ok(answers),
                Err(error) => error,
            }
        }
        Err(error) => error,
    };
    if !unmet::applies(request.consistency.as_ref(), &error) {
        return Err(error.into());
    }
    Box::pin(unmet::read(&context, credentials, request.clone(), deadline, error)).await
}

/// The stream of a read of local records.
fn send(
    context: Arc<Context>,
    group: GroupId,
    allowance: Allowance,
    (first, mut held): (ReadResponse, Held),
    rest: Option<Rest>,
) -> Result<Answers, ApiError> {
    let header = first.header.clone().expect("the first message has a header");
    let (sender, receiver) = answers::channel();
    let Some(Rest { view, log, mut cursor }) = rest else {
        assert!(sender.try_send((Ok(first), held)).is_ok(), "a new channel has capacity");
        return Ok((Box::pin(receiver), header));
    };
    let replica = context.replicas.get(group)?;
    runtime::spawn(async move {
        let (mut state, mut taken) = (view.state, runtime::now());
        let mut last_call = LastCall::for_reads(&context);
        let mut message = Ok(first);
        let why = loop {
            if taken.elapsed() >= RENEW_VIEW {
                if let Some(current) = view_with(&replica, &log, cursor.next) {
                    state = current;
                } else if let Err(why) = may_keep_view(&context, &replica, cursor.next) {
                    break why;
                }
                taken = runtime::now();
            }
            let Ok(slot) = runtime::timeout(RENEW_VIEW, sender.reserve()).await else { continue };
            let (Ok(slot), last) = (slot, message.is_err() || cursor.done()) else { return };
            slot.send((message, std::mem::take(&mut held)));
            if last {
                return;
            }
            let source = Source::memory(&context, &replica, &log).with_state(&state, &log);
            let is_among_rows = cursor.is_among_rows(log.start_offset);
            let batches = match futures::poll!(pin!(last_call.over())) {
                Poll::Ready(()) => Err(ApiError::shutting_down()),
                Poll::Pending => {
                    let revoked = view_revoked(&context, &replica, cursor.next);
                    tokio::select! {
                        biased;
                        stepped = cursor.step_within(&allowance, source) => stepped,
                        why = revoked => Err(why),
                    }
                }
            };
            (message, held) = match batches.map(|batches| batches.expect(COMPLETE)) {
                Ok((batches, held)) => {
                    let filtered_to = is_among_rows.then_some(cursor.next.0);
                    (Ok(ReadResponse { batches, filtered_to, ..Default::default() }), held)
                }
                Err(error) => (Err(error.into_status()), Held::default()),
            };
        };
        // The caller may take any time to accept the last messages.
        drop((state, replica));
        let is_last = message.is_err() || cursor.done();
        if sender.send((message, held)).await.is_ok() && !is_last {
            // The caller may have gone.
            let _ = sender.send((Err(why.into_status()), Held::default())).await;
        }
    });
    Ok((Box::pin(receiver), header))
}

/// A current view, if it still has the records of `log` from `next` on. Records never change, so a read can continue
/// there.
fn view_with(replica: &Replica, log: &LogDescription, next: Offset) -> Option<ReadView> {
    replica.check_present().ok()?;
    let view = replica.group().view().ok()?;
    let now = view.log(&log.name).ok()??;
    (now.incarnation == log.incarnation && now.start_offset <= next).then_some(view)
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
        Ok(Begun::Local(whole, None)) => Ok(Ok(whole)),
        Ok(Begun::Local(_, Some(_)) | Begun::Archived(..)) => Ok(Err(CallRead::Large)),
        Err(error) if unmet::applies(request.consistency.as_ref(), &error) => {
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

#[expect(clippy::large_enum_variant, reason = "matched at once, never stored")]
enum Begun {
    /// The first message, which has the header, and what remains after it.
    Local(ReadResponse, Option<Rest>),
    /// The read starts before the local records of this log.
    Archived(Box<LogDescription>, Start),
}

async fn begin(
    context: &Context,
    group: GroupId,
    name: LogName,
    request: &ReadRequest,
    deadline: Deadline,
) -> Result<Begun, ApiError> {
    let consistency = request.consistency.clone();
    let query = LogQuery { group, name, consistency, incarnation: request.incarnation };
    let replica = context.replicas.get(group)?;
    let beginning = Beginning::of_read(request);
    // The first message and the cursor after it. `None`: the source lacks something.
    let first = |source: Source<'_>, shown: &Provenance, log: &LogDescription| {
        let from = beginning.offset(log, source);
        let refused = |error: ApiError| error.decided_by(header(context, group, shown, Some(log)));
        let Some(from) = from.map_err(refused)? else { return Ok(None) };
        let Some(skips_compacted) = beginning.skips_compacted(log, from, source)? else {
            return Ok(None);
        };
        // A read that ends among the compacted records is empty, and its header says why.
        let to = request.to_offset.map(|to| if skips_compacted { to.max(from.0) } else { to });
        let mut cursor = cursor_of(request, log, from, to)?;
        let is_among_rows = cursor.is_among_rows(log.start_offset);
        // Only a view can serve further messages.
        let batches =
            if source.has_state() { cursor.step(source) } else { cursor.last_step(source) };
        let Some(batches) = batches? else { return Ok(None) };
        // Made after the records were read, because it states the age as of now.
        let header =
            Some(ReadHeader { skips_compacted, ..header(context, group, shown, Some(log)) });
        let filtered_to = is_among_rows.then_some(cursor.next.0);
        Ok::<_, ApiError>(Some((
            ReadResponse { header, batches, filtered_to, ..ReadResponse::default() },
            cursor,
        )))
    };
    // Most reads of new records are one message from memory. Errors are left to the view.
    let from_memory = |shown: &Provenance, log: &LogDescription| {
        let (whole, _) = first(Source::memory(context, &replica, log), shown, log).ok()??;
        Some(whole)
    };
    let (view, log) = match find(context, query, deadline, from_memory).await? {
        Found::Answer(whole) => return Ok(Begun::Local(whole, None)),
        Found::View(view, log) => (view, log),
    };
    let source = Source::memory(context, &replica, &log).with_state(&view.state, &log);
    if let Some(start) = beginning.in_archive(&log, source)? {
        return Ok(Begun::Archived(Box::new(log), start));
    }
    beginning.count_missed(&context.metrics, &log);
    let (first, cursor) = first(source, &view.provenance, &log)?.expect(COMPLETE);
    Ok(Begun::Local(first, (!cursor.done()).then(|| Rest { view, log, cursor })))
}

/// The records that a read covers.
pub(super) fn cursor_of(
    request: &ReadRequest,
    log: &LogDescription,
    from: Offset,
    to_offset: Option<u64>,
) -> Result<Cursor, ApiError> {
    let end = match to_offset {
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
        packings: Packings::of(&request.packings),
        compacted: request.compacted,
    })
}
