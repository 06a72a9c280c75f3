//! `ReadMany`: the reads of many callers on one stream, and their [small calls](small_calls).
//!
//! A gRPC call costs several times as much as a small read. Here a request may contain many reads,
//! and answers that are ready at the same time share a message, especially those that waited for the
//! same round of the quorum. Each read is served as [`super::serve`] does it.
//!
//! All work happens when the connection asks for the next message. While a client does not read its
//! answers, no more are made and no further request is read, and HTTP/2 makes the client wait. So a
//! stream holds at most [`MAX_IN_FLIGHT`] reads, one message of answers, and what HTTP/2 buffers.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context as Waker, Poll},
    time::Duration,
};

use futures::{Stream, StreamExt, stream::FuturesUnordered};
use prost::Message;
use quorate_proto::v1::{
    CallRead, GetKeysRequest, ReadAnswer, ReadManyRequest, ReadManyResponse, ReadRequest,
    TaggedRead, read_answer::Result as Answer,
};
use quorate_state_machine::{limits::MAX_BATCH_BYTES, store::DiskWaits};
use tonic::{Status, Streaming};

use super::{MAX_ANSWER_BYTES, serve, table};
use crate::{
    api::{
        access::Credentials,
        context::{Context, Deadline, LastCall},
        errors::ApiError,
        relay::{self, unmet},
        request_stream::RequestStream,
        small_calls,
    },
    connections::Backlog,
    runtime,
};

/// Maximum number of reads that one stream serves concurrently.
const MAX_IN_FLIGHT: usize = 1024;

/// A message goes out at this size, even if more answers are ready: large enough to be worth a
/// system call, small enough not to delay its first answer.
const MESSAGE_BYTES: usize = 32 * 1024;

pub(in crate::api) type Answers =
    Pin<Box<dyn Stream<Item = Result<ReadManyResponse, Status>> + Send>>;

/// Serves one stream until the client ends it, the connection breaks, or the node stops. Accepted
/// requests are answered in each case.
pub(in crate::api) fn many(
    context: Arc<Context>,
    credentials: Credentials,
    requests: Streaming<ReadManyRequest>,
    backlog: Backlog,
) -> Answers {
    let requests = RequestStream::new(requests, backlog, context.stop.clone());
    let mut reads = Reads { requests, waiting: VecDeque::new(), over: false };
    let mut last_call = LastCall::for_reads(&context);
    let mut in_flight = FuturesUnordered::new();
    let mut has_writes = false;
    // An answer that did not fit into the last message.
    let mut left: Option<ReadAnswer> = None;
    Box::pin(futures::stream::poll_fn(move |waker| {
        let (mut answers, mut bytes) = (Vec::new(), 0);
        if let Some(answer) = left.take() {
            bytes = plain_len(&answer);
            answers.push(answer);
        }
        loop {
            let mut progress = false;
            while in_flight.len() < MAX_IN_FLIGHT
                && let Some(read) = reads.next(waker)
            {
                if !has_writes && read.call.as_ref().is_some_and(|call| call.is_write()) {
                    has_writes = true;
                    last_call = LastCall::for_appends(&context);
                }
                in_flight.push(answer(context.clone(), credentials.clone(), read));
                progress = true;
            }
            let mut collect = || {
                let waits = DiskWaits::count();
                while left.is_none()
                    && bytes < MESSAGE_BYTES
                    && let Poll::Ready(Some(answer)) = in_flight.poll_next_unpin(waker)
                {
                    let more = plain_len(&answer);
                    if bytes > 0 && bytes + more > MAX_ANSWER_BYTES {
                        left = Some(answer);
                    } else {
                        bytes += more;
                        answers.push(answer);
                    }
                    progress = true;
                    if DiskWaits::count() > waits {
                        return !in_flight.is_empty();
                    }
                }
                false
            };
            // After one read has missed the caches, the others probably will. They leave the shared thread together.
            let was_interrupted = collect();
            if was_interrupted {
                runtime::DISK_WAITS.run(collect);
            }
            if left.is_some() || bytes >= MESSAGE_BYTES || !progress {
                break;
            }
        }
        // More requests may be waiting, and they aren't read until the next message is polled.
        if !answers.is_empty() || in_flight.len() == MAX_IN_FLIGHT {
            reads.requests.pause();
        }
        if !answers.is_empty() {
            return Poll::Ready(Some(Ok(ReadManyResponse { answers })));
        }
        if !reads.is_over() {
            return Poll::Pending;
        }
        if in_flight.is_empty() {
            return Poll::Ready(reads.requests.refusal().map(|why| Err(why.into_status())));
        }
        // Reads have no effect, so callers without an answer can ask another node.
        let why = if has_writes { ApiError::stopped_waiting } else { ApiError::shutting_down };
        last_call.poll_over(waker).map(|()| Some(Err(why().into_status())))
    }))
}

/// The size of an answer once the client has unpacked it.
fn plain_len(answer: &ReadAnswer) -> usize {
    let saved: usize = match &answer.result {
        Some(Answer::Ok(read)) => read.batches.iter().map(|batch| batch.saved_bytes()).sum(),
        _ => 0,
    };
    answer.encoded_len() + saved
}

/// The reads of a stream, one by one.
struct Reads {
    requests: RequestStream<ReadManyRequest>,
    /// The rest of the last request.
    waiting: VecDeque<TaggedRead>,
    /// There are no more requests.
    over: bool,
}

impl Reads {
    /// `None`: there is none at the moment.
    fn next(&mut self, waker: &mut Waker<'_>) -> Option<TaggedRead> {
        while self.waiting.is_empty() && !self.over {
            match self.requests.poll_next(waker) {
                Poll::Ready(Some(request)) => self.waiting = request.reads.into(),
                Poll::Ready(None) => self.over = true,
                Poll::Pending => return None,
            }
        }
        self.waiting.pop_front()
    }

    fn is_over(&self) -> bool {
        self.over && self.waiting.is_empty()
    }
}

async fn answer(context: Arc<Context>, credentials: Credentials, read: TaggedRead) -> ReadAnswer {
    let TaggedRead { tag, read, timeout_ms, get, call } = read;
    let deadline = match timeout_ms {
        0 => Deadline::default_for_streams(),
        ms => Deadline::within(Duration::from_millis(ms)),
    };
    let result = match (read, get, call) {
        (Some(read), None, None) => read_one(&context, &credentials, read, deadline).await,
        (None, Some(get), None) => get_one(&context, &credentials, get, deadline).await,
        (None, None, Some(call)) => {
            Box::pin(small_calls::answer(&context, &credentials, *call, deadline)).await
        }
        _ => Err(ApiError::invalid("a tagged read needs either `read` or `get` or `call`")),
    };
    let result = match result {
        Ok(answer) if has_large_record(&answer) => Answer::CallRead(CallRead::Large.into()),
        Ok(answer) => answer,
        Err(error) => Answer::Error(*error.0),
    };
    ReadAnswer { tag, result: Some(result) }
}

/// Whether an answer is larger than any batch of several records. It then needs a call of its own, which can wait for
/// the node's budget without holding up the stream's other reads.
fn has_large_record(answer: &Answer) -> bool {
    match answer {
        Answer::Ok(read) => read.batches.iter().any(|stored| stored.batch.len() > MAX_BATCH_BYTES),
        Answer::Rows(found) => found.rows.len() == 1 && found.encoded_len() > MAX_BATCH_BYTES,
        _ => false,
    }
}

async fn read_one(
    context: &Context,
    credentials: &Credentials,
    request: ReadRequest,
    deadline: Deadline,
) -> Result<Answer, ApiError> {
    context.access.admit(context, credentials, &request, deadline).await?;
    if relay::reads::elsewhere(context, &request).is_some() {
        return Ok(Answer::CallRead(CallRead::Forward.into()));
    }
    Ok(match serve::read_at_once(context, &request, deadline).await? {
        Ok(whole) => Answer::Ok(whole),
        Err(instead) => Answer::CallRead(instead.into()),
    })
}

async fn get_one(
    context: &Context,
    credentials: &Credentials,
    request: GetKeysRequest,
    deadline: Deadline,
) -> Result<Answer, ApiError> {
    context.access.admit(context, credentials, &request, deadline).await?;
    if relay::reads::elsewhere(context, &request).is_some() {
        return Ok(Answer::CallRead(CallRead::Forward.into()));
    }
    match table::get(context, &request, deadline).await {
        Err(error) if unmet::applies(request.consistency.as_ref(), &error) => {
            Ok(Answer::CallRead(CallRead::Forward.into()))
        }
        answer => answer.map(Answer::Rows),
    }
}
