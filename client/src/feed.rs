//! A stream of read responses that is opened again, at another node, when it breaks. The owner (a
//! reader or a tailer) decides what to request then; this module decides when to stop retrying.

use std::{
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use futures::{Stream, StreamExt, future::BoxFuture};
use quorate_proto::v1::{self as wire, ReadResponse};

use crate::{
    arrival::{self, Arrival},
    call::{self, Call, Load},
    client::Client,
    consistency::Consistency,
    errors::{Error, ErrorKind, Result},
    logs::present,
    retry::Hints,
    runtime::{self, Moment},
    shared_tails::{Renewal, SharedTail},
    slow_line,
    transport::{Answers, Endpoint},
    waiting::FailedAttempts,
};

/// How long to wait for the end of a stream after its last message. Nodes send both together.
const END: Duration = Duration::from_millis(100);

/// The request that opens a stream.
#[derive(Clone, Debug)]
pub(crate) enum StreamRequest {
    Read(wire::ReadRequest),
    Tail { request: wire::TailRequest, shared: bool },
}

impl StreamRequest {
    fn rpc(&self) -> &'static str {
        match self {
            Self::Read(_) => "Read",
            Self::Tail { .. } => "Tail",
        }
    }
}

/// Where the messages come from.
enum Source {
    /// A call of its own. Only its owner polls it, and the lock is never taken. With the lock, whatever contains the
    /// stream can be shared, and programs can spawn tasks that work with it.
    Call(Mutex<Answers<ReadResponse>>, Arrival),
    Shared(SharedTail),
}

impl Stream for Source {
    type Item = Result<ReadResponse>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match self.get_mut() {
            Self::Call(stream, _) => unlocked(stream).poll_next_unpin(cx),
            Self::Shared(tail) => tail.poll_next_unpin(cx),
        }
    }
}

impl Source {
    /// The next item, or `None` after `limit`. Cancel safe.
    async fn next_within(&mut self, limit: Duration) -> Option<Option<Result<ReadResponse>>> {
        match self {
            Self::Call(stream, arrival) => arrival::next(unlocked(stream), arrival, limit).await,
            Self::Shared(tail) => tail.next_within(limit).await,
        }
    }

    /// The last message arrived after this moment.
    fn came_after(&self) -> Moment {
        match self {
            Self::Call(_, arrival) => arrival.since(),
            Self::Shared(tail) => tail.came_after(),
        }
    }
}

fn unlocked(stream: &mut Mutex<Answers<ReadResponse>>) -> &mut Answers<ReadResponse> {
    stream.get_mut().unwrap_or_else(PoisonError::into_inner)
}

/// An open stream, or everything that is needed to open it again.
pub(crate) struct Feed {
    client: Client,
    rpc: &'static str,
    log: String,
    endpoint: Endpoint,
    stream: Option<Source>,
    /// The last message arrived after this moment.
    came_after: Moment,
    /// Counts as a read in flight at the endpoint.
    load: Option<Load>,
    /// A stream that is silent for longer counts as broken.
    idle: Duration,
    requested: Consistency,
    /// How long to try to open it again. `None`: without a limit.
    resume_timeout: Option<Duration>,
    /// Why the stream is not open. Taken when the next attempt begins.
    failure: Option<Error>,
    failed_attempts: FailedAttempts,
    attempt: u32,
    hints: Hints,
}

impl Feed {
    /// Opens the stream and waits for its first message, which has a header.
    pub(crate) fn open<'a>(
        client: &'a Client,
        log: &'a str,
        requested: &'a Consistency,
        request: &'a StreamRequest,
        idle: Duration,
        resume_timeout: Option<Duration>,
    ) -> BoxFuture<'a, Result<(Self, wire::ReadHeader, ReadResponse)>> {
        Box::pin(async move {
            let call = Call::read(request.rpc(), log, requested);
            let (Began { stream, header, first, requested_at: since }, endpoint) = client
                .call_unboxed(call, |transport, to, timeout| {
                    let request = request.clone();
                    async move { begin(client, &transport, &to, request, timeout).await }
                })
                .await?;
            let feed = Self {
                load: Some(Load::at(client, &endpoint)),
                client: client.clone(),
                rpc: request.rpc(),
                log: log.to_owned(),
                endpoint,
                stream: Some(stream),
                came_after: since,
                idle,
                requested: client.routed(log, requested).into_owned(),
                resume_timeout,
                failure: None,
                failed_attempts: FailedAttempts::default(),
                attempt: 0,
                hints: Hints::default(),
            };
            feed.client.learn(log, &feed.endpoint, &header);
            feed.client.learn_level(log, requested, &header);
            Ok((feed, header, first))
        })
    }

    /// The node that the stream comes from, or came from last.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The last message arrived after this moment.
    pub(crate) fn came_after(&self) -> Moment {
        self.came_after
    }

    /// That of the last header, while its stream is open.
    pub(crate) fn renewal(&self) -> Option<&Renewal> {
        match self.stream.as_ref()? {
            Source::Shared(tail) => tail.renewal(),
            Source::Call(..) => None,
        }
    }

    /// Whether it is open, on a stream of shared tails.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.stream, Some(Source::Shared(_)))
    }

    /// The next message, or `None` if the stream ended without an error. If the stream is broken,
    /// opens another one with the request `request()`. Cancel safe.
    pub(crate) async fn next(
        &mut self,
        request: impl Fn() -> StreamRequest,
    ) -> Result<Option<ReadResponse>> {
        loop {
            let Some(stream) = &mut self.stream else {
                match self.reopen(request()).await {
                    Ok(message) => return Ok(Some(message)),
                    Err(error) => self.broke(error)?,
                }
                continue;
            };
            let mut next = stream.next_within(self.idle).await;
            if next.is_none() {
                let since_progress = || {
                    self.client.shared.transport_to(&self.endpoint).since_progress(&self.endpoint)
                };
                next = slow_line::overtime(self.idle, since_progress, stream.next()).await;
            }
            match next {
                Some(Some(Ok(message))) => {
                    self.came_after = stream.came_after();
                    // A later header shows that the stream works, as a record does. The first
                    // message of a reopened stream (see `reopen`) does not show that much.
                    if let Some(header) = &message.header {
                        self.client.learn(&self.log, &self.endpoint, header);
                        self.progressed();
                        let call = Call::read(self.rpc, &self.log, &self.requested);
                        if self.client.has_left(&call, &self.endpoint) {
                            self.stream = None;
                            self.load = None;
                        } else {
                            self.move_to_better_node(header);
                        }
                    }
                    return Ok(Some(message));
                }
                // Nothing failed: continue at the same offset, on the same node.
                Some(Some(Err(error))) if error.is_behind() => {
                    (self.stream, self.load) = (None, None)
                }
                Some(Some(Err(error))) => self.broke(error)?,
                Some(None) => return Ok(None),
                None => {
                    let silence = format!("nothing came for {} ms", self.idle.as_millis());
                    let error = Error::broken(crate::Effect::None, silence);
                    self.broke(error.at(self.endpoint.as_str()))?;
                }
            }
        }
    }

    /// Leaves a drained node if there is another one, and a distant node if there is a nearer one.
    /// Only tails have later headers, so a read is finished where it began.
    fn move_to_better_node(&mut self, header: &wire::ReadHeader) {
        let Self { client, endpoint, log, requested, .. } = &*self;
        let is_relay = !header.replicas.is_empty();
        let better = match header.drained {
            true => client.instead_of(endpoint, log, requested),
            false => client.nearer_than(endpoint, is_relay, log, requested),
        };
        if let Some(other) = better {
            (self.stream, self.load, self.endpoint) = (None, None, other);
        }
    }

    /// Waits for the end of a stream when the owner needs nothing more from it. Dropping it earlier
    /// would reset it, and the HTTP/2 library closes a connection after about a thousand resets
    /// that cross with a message from the other side.
    pub(crate) async fn finish(&mut self) {
        self.load = None;
        if let Some(mut stream) = self.stream.take() {
            // How it ends does not matter.
            let _ = runtime::timeout(END, stream.next()).await;
        }
    }

    /// The owner has made progress, so the next failure is a new one.
    pub(crate) fn progressed(&mut self) {
        self.attempt = 0;
        self.failed_attempts.clear();
    }

    /// Remembers a failure, or returns it if it is final.
    pub(crate) fn broke(&mut self, error: Error) -> Result<()> {
        (self.stream, self.load) = (None, None);
        // Resuming beyond the end of the log means that this replica is behind the previous one.
        let behind = error.kind() == ErrorKind::OutOfRange;
        let in_time = self.resume_timeout.is_none_or(|limit| self.failed_attempts.since() < limit);
        let repairable = error.is_retryable() && !call::is_final(&self.requested, &error) || behind;
        if self.client.pinned().is_some() || !in_time || !repairable {
            return Err(self.failed_attempts.explain(error));
        }
        tracing::debug!(log = self.log, endpoint = %self.endpoint, %error, "a read stream broke");
        self.failed_attempts.note(&error, self.client.shared.routing_of(&self.endpoint).nodes());
        let since = self.failed_attempts.since();
        self.client.notify_waiting((self.rpc, &self.log), &self.endpoint, since, Some(&error));
        self.client.blame(&self.endpoint, &self.requested, &error, self.idle);
        self.failure = Some(error);
        Ok(())
    }

    fn reopen(&mut self, request: StreamRequest) -> BoxFuture<'_, Result<ReadResponse>> {
        Box::pin(async move {
            if let Some(error) = self.failure.clone() {
                let pause =
                    self.client.pause(self.attempt, self.hints.is_new_leader(&error), &error);
                runtime::sleep(pause).await;
                // Only after the pause: if the caller drops this future during the pause, the next one
                // has to find the failure again.
                let failed = &self.endpoint;
                self.endpoint = self.client.next_reader(&self.log, &self.requested, failed, &error);
                self.failure = None;
                self.attempt += 1;
            }
            let call = Call::read(self.rpc, &self.log, &self.requested);
            self.client.steer(&call, &mut self.endpoint)?;
            let transport = self.client.shared.transport_to(&self.endpoint).clone();
            let timeout = self.client.timeout().min(self.idle);
            let began = begin(&self.client, &transport, &self.endpoint, request, timeout).await?;
            let Began { stream, header, first, requested_at } = began;
            self.came_after = requested_at;
            tracing::debug!(log = self.log, endpoint = %self.endpoint, "a read stream is resumed");
            self.client.learn(&self.log, &self.endpoint, &header);
            self.stream = Some(stream);
            self.load = Some(Load::at(&self.client, &self.endpoint));
            Ok(first)
        })
    }
}

/// A stream and its first message.
struct Began {
    stream: Source,
    header: wire::ReadHeader,
    first: ReadResponse,
    /// The moment before the request was sent.
    requested_at: Moment,
}

async fn begin(
    client: &Client,
    transport: &Arc<dyn crate::Transport>,
    to: &Endpoint,
    mut request: StreamRequest,
    timeout: Duration,
) -> Result<Began> {
    if let StreamRequest::Tail { request, .. } = &mut request {
        // A tail moves to another site, or back to its zone, only at a header.
        request.accepts_proofs &=
            !client.follows_sites() && !client.shared.routing_of(to).is_outside_zone(to);
    }
    let tails = &client.shared.tails;
    let requested_at = Moment::now();
    let accept = |stream: Source, first: ReadResponse| -> Result<Began> {
        let header = present(first.header.clone(), "header")?;
        Ok(Began { stream, header, first, requested_at })
    };
    let began = async {
        if let StreamRequest::Tail { request, shared: true } = &request
            && let Some((tail, first)) = Box::pin(tails.open(transport, to, request)).await?
        {
            return accept(Source::Shared(tail), first);
        }
        let mut stream = match request {
            StreamRequest::Read(request) => transport.stream(to, request, timeout).await?,
            StreamRequest::Tail { request, .. } => transport.stream(to, request, timeout).await?,
        };
        match stream.next().await {
            Some(Ok(first)) => {
                accept(Source::Call(Mutex::new(stream), Arrival::new(requested_at)), first)
            }
            Some(Err(error)) => Err(error),
            None => {
                let message = "the stream ended before its header";
                Err(Error::broken(crate::Effect::None, message).at(to.as_str()))
            }
        }
    };
    let began = std::pin::pin!(began);
    slow_line::timeout(timeout, || transport.since_progress(to), began).await.unwrap_or_else(|| {
        let message = format!("no answer within {} ms", timeout.as_millis());
        Err(Error::deadline(crate::Effect::None, message).at(to.as_str()))
    })
}
