//! `AppendStream`: pipelined appends on one stream.
//!
//! Requests reach the proposers in the order in which they arrive, and answers leave in the same
//! order. A stream may have [`WINDOW_BYTES`] unanswered. Beyond that it is not read, and HTTP/2
//! flow control makes the client wait. The limit of the whole node refuses instead
//! (RESOURCE_EXHAUSTED, effect NONE).
//!
//! Appends that are forwarded keep their order too. When those of a group begin to go to another node, the stream waits
//! until all earlier ones are answered.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
    time::Duration,
};

use futures::{Stream, poll};
use quorate_proto::v1::{
    AppendStreamRequest, AppendStreamResponse, append_stream_response::Result as Answer,
};
use quorate_state_machine::{command::Append, outcome::Appended, types::GroupId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::{Status, Streaming};

use super::{
    access::{Credentials, GroupRules},
    append::{self, Acknowledge, copies},
    context::{Context, Deadline, LastCall},
    errors::ApiError,
    relay::{
        Errand,
        appends::{Forwarded, LeaderStreams},
        writes,
    },
    request_stream::RequestStream,
    submitted::Submitted,
};
use crate::{connections::Backlog, member::NodeId, runtime};

/// Unanswered bytes of one stream. Batches count with their plain size, as in admission.
const WINDOW_BYTES: usize = 8 * 1024 * 1024;

/// What each request costs in the window in addition to its payload: this limits the number of
/// small requests.
const OVERHEAD_BYTES: usize = 1024;

pub(super) type ResponseStream =
    Pin<Box<dyn Stream<Item = Result<AppendStreamResponse, Status>> + Send>>;

enum Pending {
    /// Refused before it was submitted.
    Refused(Box<ApiError>),
    /// Waiting for its outcome.
    Waiting(Waiting),
    /// Waiting for the leader's answer.
    Forwarded(Box<Forwarded>),
}

/// Where the appends of one stream go.
struct Routes {
    window: Arc<Semaphore>,
    leaders: LeaderStreams,
    /// The node that has got the last append of each group.
    last: BTreeMap<GroupId, NodeId>,
}

impl Routes {
    /// Waits until an append to `node` can't overtake an earlier one of its group. `held` is the append's own part of
    /// the window.
    async fn turn_to(&mut self, group: GroupId, node: NodeId, held: u32) {
        if self.last.insert(group, node).is_some_and(|last| last != node) {
            let others = self.window.acquire_many(WINDOW_BYTES as u32 - held).await;
            drop(others.expect("the window is never closed"));
        }
    }
}

struct Waiting {
    submitted: Submitted<Vec<Appended>>,
    rules: GroupRules,
    deadline: Deadline,
    bytes: usize,
    started: runtime::Instant,
    acknowledge: Acknowledge,
}

enum InFlight {
    Request {
        tag: u64,
        pending: Pending,
        _window: OwnedSemaphorePermit,
    },
    /// No further request is accepted: why the stream ends.
    End(Box<ApiError>),
}

/// Serves one stream until the client ends it, the connection breaks, or the node stops. Accepted
/// requests are answered in each case.
pub(super) fn serve(
    context: Arc<Context>,
    credentials: Credentials,
    requests: Streaming<AppendStreamRequest>,
    backlog: Backlog,
) -> ResponseStream {
    // Bounded by the window: each request in it holds a part of that.
    let (sender, receiver) = mpsc::unbounded_channel();
    let requests = RequestStream::new(requests, backlog, context.stop.clone());
    runtime::spawn(accept(context.clone(), credentials, requests, sender));
    let state = (LastCall::for_appends(&context), context, receiver);
    Box::pin(futures::stream::unfold(state, |(mut last_call, context, mut receiver)| async move {
        let next = match receiver.recv().await? {
            InFlight::Request { tag, pending, _window } => {
                let result = match answer(&context, pending, &mut last_call).await {
                    Ok(response) => Answer::Ok(response),
                    Err(error) => Answer::Error(*error.0),
                };
                Ok(AppendStreamResponse { tag, result: Some(result) })
            }
            InFlight::End(why) => Err(why.into_status()),
        };
        Some((next, (last_call, context, receiver)))
    }))
}

/// Reads, validates and submits requests in order, until the client is done or gone.
async fn accept(
    context: Arc<Context>,
    credentials: Credentials,
    mut requests: RequestStream<AppendStreamRequest>,
    answers: mpsc::UnboundedSender<InFlight>,
) {
    let window = Arc::new(Semaphore::new(WINDOW_BYTES));
    let mut routes =
        Routes { window: window.clone(), leaders: LeaderStreams::default(), last: BTreeMap::new() };
    while let Some(request) = poll_fn(|waker| requests.poll_next(waker)).await {
        let tag = request.tag;
        let part = request.append.as_ref().and_then(|append| append.part.as_ref());
        let saved = part.map_or(0, |part| part.saved_bytes());
        let cost =
            (prost::Message::encoded_len(&request) + saved + OVERHEAD_BYTES).min(WINDOW_BYTES);
        let cost = u32::try_from(cost).expect("the window is below 4 GiB");
        let permit = match window.clone().try_acquire_many_owned(cost) {
            Ok(permit) => permit,
            Err(_) => {
                requests.pause();
                let permit = window.clone().acquire_many_owned(cost).await;
                permit.expect("the window is never closed")
            }
        };
        let mut submitting = pin!(submit(&context, &credentials, &mut routes, request, cost));
        let submitted = match poll!(submitting.as_mut()) {
            Poll::Ready(submitted) => submitted,
            Poll::Pending => {
                requests.pause();
                submitting.await
            }
        };
        let pending = submitted.unwrap_or_else(|error| Pending::Refused(Box::new(error)));
        if answers.send(InFlight::Request { tag, pending, _window: permit }).is_err() {
            return;
        }
    }
    if let Some(why) = requests.refusal() {
        requests.pause();
        // The client may be gone.
        let _ = answers.send(InFlight::End(Box::new(why)));
        // HTTP/2 discards what still arrives until the stream has ended.
        answers.closed().await;
    }
}

async fn submit(
    context: &Context,
    credentials: &Credentials,
    routes: &mut Routes,
    request: AppendStreamRequest,
    cost: u32,
) -> Result<Pending, ApiError> {
    let longest = Deadline::default_for_streams();
    let mut caller = context.access.admit(context, credentials, &request, longest).await?;
    caller.wants_redirects |= request.redirect;
    let deadline = match request.append.as_ref().map_or(0, |append| append.timeout_ms) {
        0 => longest,
        ms => Deadline::after_progress(Duration::from_millis(ms).min(longest.left())),
    };
    if let Some(to) = writes::destination(context, &caller, &request) {
        routes.turn_to(to.group, to.leader.id, cost).await;
        let forwarded =
            routes.leaders.send(Errand::new(context, &caller, deadline), to, request)?;
        return Ok(Pending::Forwarded(Box::new(forwarded)));
    }
    let append = request.append.ok_or_else(|| ApiError::invalid("the request has no `append`"))?;
    let acknowledge = Acknowledge { ack: copies::level(append.ack)?, receipt: append.receipt };
    let wire = append.part.ok_or_else(|| ApiError::invalid("the append has no part"))?;
    let group = GroupId(context.replicas.layout().group_of(&wire.log));
    routes.turn_to(group, context.node_id, cost).await;
    let (group, part) = append::part(context, wire)?;
    context.await_writable(group, deadline).await?;
    let (bytes, started) = (part.batch.body.plain_len(), runtime::now());
    let rules = GroupRules::of(context, group);
    let submitted = context.submit(group, caller.asks(Append::one(part)))?;
    Ok(Pending::Waiting(Waiting { submitted, rules, deadline, bytes, started, acknowledge }))
}

async fn answer(
    context: &Context,
    pending: Pending,
    last_call: &mut LastCall,
) -> Result<quorate_proto::v1::AppendResponse, ApiError> {
    match pending {
        Pending::Refused(error) => Err(*error),
        Pending::Forwarded(forwarded) => tokio::select! {
            biased;
            answer = forwarded.answer() => answer,
            () = last_call.over() => Err(ApiError::stopped_waiting()),
        },
        Pending::Waiting(waiting) => {
            let Waiting { submitted, rules, mut deadline, bytes, started, acknowledge } = waiting;
            let group = submitted.group;
            let done = submitted.outcome(context, &mut deadline);
            let done = tokio::select! {
                biased;
                done = done => done,
                () = last_call.over() => Err(ApiError::stopped_waiting()),
            };
            append::count(context, done.as_ref().map(|(_, accepted)| accepted), bytes, started);
            let done = done.map_err(|error| rules.review(error))?;
            let durable_on = acknowledge.reached(context, group, &done.0, deadline).await?;
            Ok(append::response(context, group, &done, durable_on))
        }
    }
}
