//! One connection. Answers leave in the order of the requests. Consecutive Produce requests run concurrently. So do
//! consecutive ListOffsets requests, because librdkafka sends one for each partition. Any other request runs alone.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use quorate_budget::{Budget, Share};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    sync::{mpsc, oneshot, watch},
    time,
};

use crate::{
    call::{Call, Caller, Gateway},
    dispatch::{self, Answer},
    listeners::Listener,
    metrics::Arrival,
    produce::Pipeline,
    security::{self, Authenticated, Login},
    transactions,
    wire::{self, Closed, Frame, Lookahead, MAX_FRAME_BYTES, Outgoing, Request},
};

/// Requests that are read and not answered yet.
const MAX_UNANSWERED: usize = 64;

/// Kafka's default for `connections.max.idle.ms`. Clients close idle connections a little earlier.
const MAX_IDLE: Duration = Duration::from_secs(600);

/// A SaslHandshake request has only the client's id and the name of a mechanism.
const MAX_HANDSHAKE_BYTES: usize = 16 << 10;

/// How long a connection that the gateway ends waits for the client to close its side.
const LINGER: Duration = Duration::from_millis(500);

/// What all connections share.
pub(crate) struct Shared {
    pub gateway: Arc<Gateway>,
    pub budget: Budget,
    /// Becomes true when the gateway stops. Each connection holds a receiver.
    pub stopping: watch::Sender<bool>,
}

/// The other end.
pub(crate) struct Peer {
    pub address: SocketAddr,
    pub listener: Arc<Listener>,
    pub encrypted: bool,
    /// Its certificate, if it has presented one.
    pub certified: Option<security::Certified>,
}

struct Unanswered {
    arrival: Arrival,
    answer: Answer,
    /// Memory that is released after the answer is written.
    held: Arc<Mutex<Vec<Share>>>,
    /// Dropped after the answer is written.
    written: oneshot::Sender<()>,
}

/// Serves a connection until it ends.
pub(crate) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: &Peer,
    shared: &Shared,
) -> Result<(), Closed> {
    let mut stopping = shared.stopping.subscribe();
    let (input, mut output) = tokio::io::split(stream);
    let mut input = BufReader::new(Lookahead::new(input));
    let served = async {
        let mut authenticated = tokio::select! {
            done = security::authenticate(&mut input, &mut output, peer, shared) => done?,
            _ = stopping.wait_for(|stopping| *stopping) => return Ok(()),
        };
        while let Some(handshake) =
            serve_session(&mut input, &mut output, authenticated, peer, shared).await?
        {
            authenticated = tokio::select! {
                done = security::log_in_with_sasl(&mut input, &mut output, &handshake, peer, shared) => done?,
                _ = stopping.wait_for(|stopping| *stopping) => return Ok(()),
            };
        }
        Ok::<(), Closed>(())
    };
    let served = served.await;
    // Closing a socket with unread input resets it, which can destroy answers that the client hasn't read yet.
    let closing = async {
        output.shutdown().await?;
        tokio::io::copy(&mut input.take(MAX_FRAME_BYTES as u64), &mut tokio::io::sink()).await
    };
    // It fails if the client has gone, which is just as good.
    let _ = time::timeout(LINGER, closing).await;
    served
}

/// Serves the requests of one login. Returns the SaslHandshake request with which the client begins its next one. By
/// then all answers are sent, and the next session starts like a new connection, so no request ever changes its caller.
async fn serve_session(
    input: &mut BufReader<Lookahead<impl AsyncRead + Unpin>>,
    output: &mut (impl AsyncWrite + Unpin),
    Authenticated { login, session_end, first }: Authenticated,
    peer: &Peer,
    shared: &Shared,
) -> Result<Option<Request>, Closed> {
    let (queue, unanswered) = mpsc::channel(MAX_UNANSWERED);
    let requests = Requests { caller: &login.caller, peer, shared, queue };
    let mut writing = pin!(write_answers(output, unanswered, &shared.gateway, &login));
    let read = tokio::select! {
        read = requests.read(input, first, session_end) => read,
        failed = &mut writing => return failed.map(|()| None),
        revoked = login.revoked() => return Err(revoked),
    };
    // Requests that were accepted get their answers, also if the next one was malformed.
    writing.await.and(read)
}

struct Requests<'a> {
    caller: &'a Arc<Caller>,
    peer: &'a Peer,
    shared: &'a Shared,
    queue: mpsc::Sender<Unanswered>,
}

impl Requests<'_> {
    async fn read(
        self,
        input: &mut BufReader<Lookahead<impl AsyncRead + Unpin>>,
        mut first: Option<Frame>,
        session_end: Option<time::Instant>,
    ) -> Result<Option<Request>, Closed> {
        let mut expired = pin!(async {
            match session_end {
                Some(end) => time::sleep_until(end).await,
                None => std::future::pending().await,
            }
        });
        let mut pipeline = Pipeline::default();
        let tenant = &self.caller.tenant;
        let account = tenant.account(&self.shared.budget);
        let mut stopping = self.shared.stopping.subscribe();
        let mut previous_written: Option<oneshot::Receiver<()>> = None;
        let mut previous_key = ApiKey::Produce;
        let connection = Arc::new(transactions::Connection::default());
        loop {
            let slot = self.queue.reserve().await.map_err(|_| Closed::Gone)?;
            let buffered_bytes = input.buffer().len();
            let Frame { bytes, mut memory } = match first.take() {
                Some(frame) => frame,
                None => tokio::select! {
                    biased;
                    _ = stopping.wait_for(|stopping| *stopping) => return Ok(None),
                    () = &mut expired => return Ok(None),
                    frame = Frame::read(input, &account, || tenant.pace(), MAX_FRAME_BYTES, MAX_IDLE) => frame?,
                },
            };
            let frame_bytes = size_of::<u32>() + bytes.len();
            let request = Request::check(bytes)?;
            // A larger frame must not outlive its share of the budget.
            let is_small = frame_bytes <= MAX_HANDSHAKE_BYTES;
            if request.key == ApiKey::SaslHandshake && session_end.is_some() && is_small {
                return Ok(Some(request));
            }
            let arrival = self.shared.gateway.traffic.count_request(request.key, frame_bytes);
            memory.grow(request.decoded_bytes).await;
            let held = Arc::new(Mutex::new(memory.into_shares()));
            let call = Call {
                gateway: self.shared.gateway.clone(),
                caller: self.caller.clone(),
                version: request.version,
                client_id: String::new(),
                peer: self.peer.address,
                listener: self.peer.listener.clone(),
                connection: connection.clone(),
                held: held.clone(),
            };
            let key = request.key;
            if key != previous_key
                && let Some(is_written) = previous_written.take()
            {
                is_written.await.unwrap_or_default();
            }
            // The buffer is refilled only when it is empty, so a frame in it has arrived with its predecessor.
            if key != ApiKey::Produce || frame_bytes > buffered_bytes {
                pipeline.forget_transaction();
            }
            previous_key = key;
            let answer: Answer = match key {
                ApiKey::Produce => dispatch::produce(&mut pipeline, call, request).await?,
                ApiKey::ListOffsets => start(dispatch::other(call, request)?),
                ApiKey::ApiVersions => {
                    let answer = wire::api_versions(&request);
                    Box::pin(std::future::ready(answer.map(Outgoing::from)))
                }
                _ => dispatch::other(call, request)?,
            };
            let (written, is_written) = oneshot::channel();
            slot.send(Unanswered { arrival, answer, held, written });
            match key {
                ApiKey::Produce | ApiKey::ListOffsets => previous_written = Some(is_written),
                // These must not take effect in a later transaction if their client has given up on them.
                ApiKey::AddPartitionsToTxn
                | ApiKey::AddOffsetsToTxn
                | ApiKey::TxnOffsetCommit
                | ApiKey::EndTxn => {
                    let watching = async {
                        input.get_mut().closed().await;
                        connection.note_closed();
                        std::future::pending().await
                    };
                    tokio::select! {
                        written = is_written => written.unwrap_or_default(),
                        () = watching => {}
                    }
                }
                _ => is_written.await.unwrap_or_default(),
            }
        }
    }
}

/// Works on an answer before its turn to be written.
fn start(answer: Answer) -> Answer {
    let task = tokio::spawn(answer);
    Box::pin(async move {
        task.await.unwrap_or_else(|why| Err(Closed::Because(format!("a request failed: {why}"))))
    })
}

async fn write_answers(
    output: &mut (impl AsyncWrite + Unpin),
    mut unanswered: mpsc::Receiver<Unanswered>,
    gateway: &Gateway,
    login: &Login,
) -> Result<(), Closed> {
    while let Some(Unanswered { arrival, answer, held, written }) = unanswered.recv().await {
        let answer = answer.await?;
        login.confirm().await?;
        let bytes = answer.pieces.iter().map(Bytes::len).sum();
        answer.send(output, || gateway.fetcher.is_short_of_memory(&login.caller.tenant)).await?;
        gateway.traffic.count_answer(arrival, bytes);
        drop((held, written));
    }
    Ok(())
}

/// Sends one frame.
pub(crate) async fn write(
    output: &mut (impl AsyncWrite + Unpin),
    frame: &[u8],
) -> Result<(), Closed> {
    Outgoing::from(Bytes::copy_from_slice(frame)).send(output, || false).await
}
