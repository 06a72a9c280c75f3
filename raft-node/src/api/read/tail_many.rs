//! `TailMany`: many tails on one stream.
//!
//! Each tail is the same task as for a `Tail` call ([`super::tail`]), so there is one implementation
//! of permissions, levels, trims and moves, and a tail that waits for a disk or a quorum delays no
//! other. Apply wakes only the tails of the logs that it has changed. They put their answers into
//! one queue ([`super::outlet`]), and this module sends its contents as one message.

use std::{collections::BTreeMap, future::poll_fn, sync::Arc};

use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use quorate_proto::{
    MAX_SHARED_TAILS, MAX_TAILS_PER_REQUEST,
    v1::{
        ErrorKind, TaggedTail, TailAnswer, TailManyRequest, TailManyResponse, TailRequest,
        tail_answer::Result as Answer,
    },
};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::{
    MAX_ANSWER_BYTES,
    cursor::MESSAGE_BYTES,
    outlet::{Outlet, Queue, Queued, SharedOutlet},
    quiet::QuietTails,
    tail::start,
};
use crate::{
    api::{
        access::Credentials,
        answers::Allowance,
        context::{Context, Deadline},
        errors::ApiError,
        relay,
        request_stream::RequestStream,
    },
    connections::{ClientInfo, TailSlots},
    runtime,
};

pub(in crate::api) type TailAnswers = BoxStream<'static, Result<TailManyResponse, Status>>;

/// Serves one stream. Its tails end with it.
pub(in crate::api) fn tail_many(
    context: Arc<Context>,
    credentials: Credentials,
    requests: Streaming<TailManyRequest>,
    connection: ClientInfo,
) -> TailAnswers {
    let (queue, queued) = Queue::open();
    let tails = Tails {
        requests: RequestStream::new(requests, connection.backlog, context.stop.clone()),
        has_requests: true,
        quiet: QuietTails::new(context.clone(), credentials.clone()),
        allowance: Allowance::of(&context, &credentials),
        context,
        credentials,
        slots: connection.tail_slots,
        by_tag: BTreeMap::new(),
        last_tag: None,
        queue,
        queued,
        first: None,
    };
    let messages = stream::try_unfold(tails, |mut tails| async move {
        let answers = tails.next_message().await?;
        // No request is read until the connection asks for another message.
        tails.requests.pause();
        Ok::<_, Status>(answers.map(|answers| (TailManyResponse { answers }, tails)))
    });
    messages.flat_map(releasing).boxed()
}

/// A stream keeps the buffer of its last message, which counts in no budget. So an empty message follows a large one.
fn releasing(
    message: Result<TailManyResponse, Status>,
) -> impl Stream<Item = Result<TailManyResponse, Status>> {
    let answers = message.iter().flat_map(|message| &message.answers);
    let bytes: usize = answers.map(|answer| answer.cost_bytes as usize).sum();
    let empty = (bytes > MAX_ANSWER_BYTES).then_some(Ok(TailManyResponse::default()));
    stream::iter(std::iter::once(message).chain(empty))
}

struct Tails {
    context: Arc<Context>,
    credentials: Credentials,
    requests: RequestStream<TailManyRequest>,
    /// Whether the caller may send further requests.
    has_requests: bool,
    slots: TailSlots,
    allowance: Allowance,
    by_tag: BTreeMap<u64, Arc<SharedOutlet>>,
    quiet: QuietTails,
    /// Tags only grow, so a late answer of a closed tail can't be taken for that of another.
    last_tag: Option<u64>,
    queue: Queue,
    queued: mpsc::UnboundedReceiver<Queued>,
    /// The answer with which the next message begins.
    first: Option<Queued>,
}

impl Tails {
    /// `None`: there are no tails, and none can be opened.
    async fn next_message(&mut self) -> Result<Option<Vec<TailAnswer>>, ApiError> {
        while self.has_requests || !self.by_tag.is_empty() {
            // Requests come first, so that busy tails don't keep the others from their credit.
            let answers = tokio::select! {
                biased;
                request = poll_fn(|waker| self.requests.poll_next(waker)), if self.has_requests => {
                    self.on_request(request)?
                }
                Some(proof) = self.quiet.next_proof() => {
                    let result = Some(Answer::Proof(self.quiet.announce(proof)));
                    vec![TailAnswer { result, ..TailAnswer::default() }]
                }
                () = await_answers(&mut self.first, &mut self.queued) => self.take_answers(),
            };
            if !answers.is_empty() {
                return Ok(Some(answers));
            }
        }
        Ok(None)
    }

    /// Takes as many answers as fit into a message, but at least one. Leaves out those of closed tails.
    fn take_answers(&mut self) -> Vec<TailAnswer> {
        let mut answers = Vec::new();
        let mut bytes = 0;
        while let Some(queued) = self.first.take().or_else(|| self.queued.try_recv().ok()) {
            if !self.by_tag.contains_key(&queued.answer.tag) {
                continue;
            }
            bytes += queued.answer.cost_bytes as usize;
            if bytes > MESSAGE_BYTES && !answers.is_empty() {
                self.first = Some(queued);
                break;
            }
            if matches!(queued.answer.result, Some(Answer::Error(_))) {
                self.by_tag.remove(&queued.answer.tag);
            }
            match queued.quiet {
                Some(quiet) => self.quiet.add(queued.answer.tag, quiet),
                None => self.quiet.remove(queued.answer.tag),
            }
            answers.push(queued.answer);
        }
        answers
    }

    /// Returns the answers for the tails that are refused at once. An error ends the stream.
    fn on_request(
        &mut self,
        request: Option<TailManyRequest>,
    ) -> Result<Vec<TailAnswer>, ApiError> {
        let Some(TailManyRequest { open, credits, close }) = request else {
            self.has_requests = false;
            return self.requests.refusal().map_or(Ok(Vec::new()), Err);
        };
        if open.len() > MAX_TAILS_PER_REQUEST {
            return Err(ApiError::invalid(format!(
                "a request opens {} tails, and the limit is {MAX_TAILS_PER_REQUEST}; send several \
                 requests on a new stream",
                open.len()
            )));
        }
        let mut refusals = Vec::new();
        for TaggedTail { tag, tail } in open {
            if let Some(last) = self.last_tag.replace(tag).filter(|last| *last >= tag) {
                return Err(ApiError::invalid(format!(
                    "tag {tag} follows tag {last}; each tail of a stream needs a greater tag than \
                     all earlier ones"
                )));
            }
            if let Err(error) = self.open(tag, tail) {
                let result = Some(Answer::Error(*error.0));
                refusals.push(TailAnswer { tag, result, cost_bytes: 0 });
            }
        }
        for credit in credits {
            if let Some(outlet) = self.by_tag.get(&credit.tag) {
                outlet.add_credit(credit.bytes);
            }
        }
        for outlet in close.iter().filter_map(|tag| self.by_tag.remove(tag)) {
            outlet.close();
        }
        close.into_iter().for_each(|tag| self.quiet.remove(tag));
        Ok(refusals)
    }

    fn open(&mut self, tag: u64, request: Option<TailRequest>) -> Result<(), ApiError> {
        let request = request.ok_or_else(|| ApiError::invalid("a tagged tail needs `tail`"))?;
        let slot = self.slots.take().ok_or_else(too_many_tails)?;
        let shared = Arc::new(SharedOutlet::new(tag, self.queue.clone(), slot));
        self.by_tag.insert(tag, shared.clone());
        let outlet = Outlet::Shared(shared);
        let started = admit(
            self.context.clone(),
            self.credentials.clone(),
            request,
            outlet.clone(),
            self.allowance.clone(),
        );
        runtime::spawn(async move {
            let started = tokio::select! {
                biased;
                () = outlet.closed() => return,
                started = started => started,
            };
            if let Err(error) = started {
                outlet.fail(error).await;
            }
        });
        Ok(())
    }
}

impl Drop for Tails {
    fn drop(&mut self) {
        self.by_tag.values().for_each(|outlet| outlet.close());
    }
}

/// Waits for an answer, and then lets the other tails that the same round has woken add theirs. Cancel safe.
async fn await_answers(first: &mut Option<Queued>, queued: &mut mpsc::UnboundedReceiver<Queued>) {
    if first.is_none() {
        *first = queued.recv().await;
        runtime::gather(|| queued.len()).await;
    }
}

/// Authorizes a tail and starts it.
async fn admit(
    context: Arc<Context>,
    credentials: Credentials,
    request: TailRequest,
    outlet: Outlet,
    allowance: Allowance,
) -> Result<(), ApiError> {
    let deadline = Deadline::default_for_streams();
    context.access.admit(&context, &credentials, &request, deadline).await?;
    // A relayed tail without credit would fill the window of a connection that other callers use too.
    if let Some(group) = relay::reads::elsewhere(&context, &request) {
        return Err(ApiError::unsupported(format!(
            "this node has no replica of group {group}, and TailMany is not relayed; call Tail"
        )));
    }
    start(context, credentials, request, deadline, outlet, allowance).await.map(drop)
}

fn too_many_tails() -> ApiError {
    let limit = MAX_SHARED_TAILS;
    let why =
        format!("this connection carries {limit} shared tails; end some, or use another client");
    ApiError::of(ErrorKind::ResourceExhausted, why).overloaded("shared_tails", limit as u64)
}
