//! Lanes: all small reads and gets of a client to one node share a stream (`ReadMany`), because a call for
//! each would cost both sides several times as much as the read.
//!
//! Each lane has a task that combines waiting reads into one request. In every other respect the
//! reads are independent: each is routed, retried and cancelled separately. If the stream breaks, all
//! reads on it fail, and the next read opens another stream.
//!
//! A lane also carries [small calls](wire::SmallCall), once its node has announced that it accepts them. Some
//! are writes, so one that was sent becomes a separate call only if the node says that it had no effect.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::StreamExt;
use prost::Message;
use quorate_proto::v1::{
    self as wire, log_service_client::LogServiceClient, read_answer::Result as Answered,
    read_from::From,
};
use tokio::sync::{mpsc, oneshot};
use tonic::codegen::http::HeaderValue;

use super::{
    Answers, Endpoint,
    channel::AuthorizedChannel,
    grpc::{named, outcome},
};
use crate::{
    errors::{Effect, Error, Result},
    runtime::{self, Instant},
    security::Shown,
    slow_line,
};

/// A read is small if it asks for at most this many records or bytes. If its answer is too large
/// for the stream anyway, the node says so, and the read is repeated as a separate call.
const SMALL_RECORDS: u64 = 64;
const SMALL_BYTES: u64 = 64 * 1024;

/// Maximum reads in one request, and its approximate maximum size. Position tokens can make reads large, and
/// nodes limit the size of requests.
const PACK: usize = 256;
const PACK_BYTES: usize = 256 * 1024;

/// With this many unanswered requests, a lane takes no small calls. They may all wait for one group, and
/// a node works on only twice as many at once.
const CROWDED: usize = 512;

/// How many turns the callers get between an answer and the next request, and after how many turns
/// without a new read the request is sent. The same as in `producer::driver`, for the same reason.
const TURNS: usize = 64;
const QUIET_TURNS: usize = 3;

/// A lane without reads is closed after this time. The next read opens another.
const IDLE: Duration = Duration::from_secs(60);

/// How long to wait for the end of the stream then.
const END: Duration = Duration::from_secs(1);

/// The whole answer to a read. `None` if it needs a separate call.
pub(super) type Outcome = Option<Answered>;

struct QueuedRead {
    /// Without its tag and its timeout.
    read: wire::TaggedRead,
    until: Instant,
    reply: oneshot::Sender<Result<Outcome>>,
}

/// A read that was sent and is not answered.
struct SentRead {
    is_write: bool,
    reply: oneshot::Sender<Result<Outcome>>,
}

fn is_write(read: &wire::TaggedRead) -> bool {
    read.call.as_ref().is_some_and(|call| call.is_write())
}

type Queue = mpsc::UnboundedSender<QueuedRead>;

struct Lane {
    queue: Queue,
    /// The token that its stream presented.
    token: Option<HeaderValue>,
    accepts_calls: Arc<AtomicBool>,
}

/// The lanes of a transport: one for each node.
#[derive(Default)]
pub(super) struct Lanes {
    /// Only grows, up to the number of nodes.
    by_node: Mutex<HashMap<Endpoint, Lane>>,
}

impl std::fmt::Debug for Lanes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lanes").finish_non_exhaustive()
    }
}

/// Whether a read is known to be small. Not if the node may have to forward it, for which it needs
/// a call.
pub(super) fn is_small(read: &wire::ReadRequest) -> bool {
    let range = match (read.from.as_ref().and_then(|f| f.from.as_ref()), read.to_offset) {
        (Some(From::Offset(from)), Some(to)) => to.saturating_sub(*from),
        (Some(From::Last(records)), _) => *records,
        _ => u64::MAX,
    };
    let limited = |limit: u64, small| limit != 0 && limit <= small;
    !may_be_forwarded(read.consistency.as_ref())
        && (range <= SMALL_RECORDS
            || limited(read.max_records, SMALL_RECORDS)
            || limited(read.max_bytes, SMALL_BYTES))
}

/// The same for a get.
pub(super) fn is_small_get(get: &wire::GetKeysRequest) -> bool {
    !may_be_forwarded(get.consistency.as_ref()) && get.keys.len() as u64 <= SMALL_RECORDS
}

fn may_be_forwarded(consistency: Option<&wire::Consistency>) -> bool {
    consistency.is_some_and(|consistency| consistency.on_unmet() == wire::OnUnmet::Forward)
}

impl Lanes {
    /// Sends a read on the node's lane. If there is no lane, opens one with `stub`.
    pub(super) async fn read(
        &self,
        (to, shown): (&Endpoint, &Shown),
        stub: impl FnOnce() -> Result<LogServiceClient<AuthorizedChannel>>,
        read: wire::TaggedRead,
        timeout: Duration,
        since_progress: impl Fn() -> Option<Duration>,
    ) -> Result<Outcome> {
        let (reply, answer) = oneshot::channel();
        let effect = if is_write(&read) { Effect::Unknown } else { Effect::None };
        let queued = QueuedRead { read, until: runtime::now() + timeout, reply };
        if !self.put((to, shown), stub, queued)? {
            return Ok(None);
        }
        match slow_line::timeout(timeout, since_progress, answer).await {
            Some(Ok(outcome)) => outcome,
            Some(Err(_)) => Err(broken(to).with_effect(effect)),
            None => {
                let message = format!("no answer within {} ms", timeout.as_millis());
                Err(Error::deadline(effect, message).at(to.as_str()))
            }
        }
    }

    /// Returns `false` if the read needs a separate call.
    fn put(
        &self,
        (to, shown): (&Endpoint, &Shown),
        stub: impl FnOnce() -> Result<LogServiceClient<AuthorizedChannel>>,
        mut queued: QueuedRead,
    ) -> Result<bool> {
        let mut lanes = self.by_node.lock().expect("nothing panics while holding it");
        let is_call = queued.read.call.is_some();
        // A lane with an older token ends when it has no more reads.
        if let Some(lane) = lanes.get(to)
            && lane.token == shown.header
            && !lane.queue.is_closed()
        {
            if is_call && !lane.accepts_calls.load(Relaxed) {
                return Ok(false);
            }
            match lane.queue.send(queued) {
                Ok(()) => return Ok(true),
                Err(mpsc::error::SendError(back)) => queued = back,
            }
        }
        let stub = stub()?;
        let (queue, taken) = mpsc::unbounded_channel();
        if !is_call {
            let sent = queue.send(queued);
            debug_assert!(sent.is_ok(), "the receiver exists");
        }
        let driver = Driver::new(to.clone(), taken);
        let accepts_calls = driver.accepts_calls.clone();
        lanes.insert(to.clone(), Lane { queue, token: shown.header.clone(), accepts_calls });
        runtime::spawn(driver.run(stub));
        Ok(!is_call)
    }
}

fn broken(to: &Endpoint) -> Error {
    let message = "the stream ended before the answer to this request";
    Error::broken(Effect::None, message).at(to.as_str())
}

pub(super) fn without_result(to: &Endpoint) -> Error {
    Error::broken(Effect::Unknown, "an answer without a result").at(to.as_str())
}

/// The task behind a lane.
struct Driver {
    to: Endpoint,
    queue: mpsc::UnboundedReceiver<QueuedRead>,
    /// Reads to send with the next request.
    packed: Vec<QueuedRead>,
    under_way: HashMap<u64, SentRead>,
    accepts_calls: Arc<AtomicBool>,
    next_tag: u64,
    /// Number of reads taken from the queue and of reads answered, since the lane was opened.
    taken: u64,
    answered: u64,
}

/// Why a lane ends.
enum End {
    /// There were no reads for a while, or there is no client any more.
    Idle,
    /// The node ended the stream, or it broke.
    Broken(Error),
}

impl Driver {
    fn new(to: Endpoint, queue: mpsc::UnboundedReceiver<QueuedRead>) -> Self {
        let under_way = HashMap::new();
        Self {
            to,
            queue,
            packed: Vec::new(),
            under_way,
            accepts_calls: Arc::default(),
            next_tag: 0,
            taken: 0,
            answered: 0,
        }
    }

    async fn run(mut self, mut stub: LogServiceClient<AuthorizedChannel>) {
        let (requests, taken) = mpsc::unbounded_channel();
        // The reads need not wait until the stream is open.
        self.take_all();
        let sent = requests.send(self.pack());
        debug_assert!(sent.is_ok(), "the receiver exists");
        let taken = tokio_stream::wrappers::UnboundedReceiverStream::new(taken);
        let ended = runtime::timeout(IDLE, stub.read_many(taken)).await;
        if let Some(Ok(response)) = &ended {
            let accepts_calls = response.metadata().contains_key(quorate_proto::ACCEPTS_CALLS);
            self.accepts_calls.store(accepts_calls, Relaxed);
        }
        let opened = outcome(&self.to, IDLE, false, ended);
        let end = match opened {
            Ok(answers) => {
                let mut answers = named(&self.to, false, answers);
                match self.serve(&requests, &mut answers).await {
                    End::Idle => self.finish(requests, &mut answers).await,
                    broken => broken,
                }
            }
            Err(error) => End::Broken(error),
        };
        self.close(&end);
    }

    async fn serve(
        &mut self,
        requests: &mpsc::UnboundedSender<wire::ReadManyRequest>,
        answers: &mut Answers<wire::ReadManyResponse>,
    ) -> End {
        loop {
            tokio::select! {
                answer = answers.next() => {
                    let (taken, answered) = (self.taken, self.answered);
                    if let Err(error) = self.on_answer(answer) {
                        return End::Broken(error);
                    }
                    if let Err(error) = self.gather(answers, taken, answered).await {
                        return End::Broken(error);
                    }
                }
                queued = self.queue.recv() => match queued {
                    Some(queued) => {
                        self.take(queued);
                        self.take_all();
                    }
                    // The last client was dropped, or uses another lane.
                    None => return End::Idle,
                },
                () = runtime::sleep(IDLE), if self.under_way.is_empty() => return End::Idle,
            }
            while !self.packed.is_empty() {
                if requests.send(self.pack()).is_err() {
                    return End::Broken(broken(&self.to));
                }
            }
        }
    }

    /// Closes the lane. Reads that came at the same moment are still answered. Then waits for the
    /// end of the stream, because dropping it earlier would reset it.
    async fn finish(
        &mut self,
        requests: mpsc::UnboundedSender<wire::ReadManyRequest>,
        answers: &mut Answers<wire::ReadManyResponse>,
    ) -> End {
        self.queue.close();
        while let Ok(queued) = self.queue.try_recv() {
            self.take(queued);
        }
        while !self.packed.is_empty() {
            if requests.send(self.pack()).is_err() {
                return End::Broken(broken(&self.to));
            }
        }
        drop(requests);
        while !self.under_way.is_empty() {
            let answer = answers.next().await;
            if let Err(error) = self.on_answer(answer) {
                return End::Broken(error);
            }
        }
        // How it ends does not matter.
        let _ = runtime::timeout(END, answers.next()).await;
        End::Idle
    }

    /// Gives the callers that were just answered the chance to read again, so that their reads
    /// share the next request.
    async fn gather(
        &mut self,
        answers: &mut Answers<wire::ReadManyResponse>,
        taken: u64,
        answered: u64,
    ) -> Result<()> {
        let mut quiet = 0;
        for _ in 0..TURNS {
            let before = (self.taken, self.answered);
            while let Some(answer) = runtime::at_once(answers.next()) {
                self.on_answer(answer)?;
            }
            self.take_all();
            let back = self.taken - taken >= self.answered - answered;
            if back || self.packed.len() >= PACK {
                break;
            }
            quiet = if before == (self.taken, self.answered) { quiet + 1 } else { 0 };
            if quiet > QUIET_TURNS {
                break;
            }
            runtime::yield_now().await;
        }
        Ok(())
    }

    fn take_all(&mut self) {
        while self.packed.len() < PACK
            && let Ok(queued) = self.queue.try_recv()
        {
            self.take(queued);
        }
    }

    fn take(&mut self, queued: QueuedRead) {
        self.taken += 1;
        if queued.read.call.is_some() && self.under_way.len() + self.packed.len() >= CROWDED {
            // The caller may have stopped waiting.
            let _ = queued.reply.send(Ok(None));
            return;
        }
        // Skip cancelled reads.
        if !queued.reply.is_closed() {
            self.packed.push(queued);
        }
    }

    fn pack(&mut self) -> wire::ReadManyRequest {
        let now = runtime::now();
        let mut bytes = 0;
        let fits = |queued: &&QueuedRead| {
            let first = bytes == 0;
            bytes += queued.read.encoded_len();
            first || bytes <= PACK_BYTES
        };
        let count = self.packed.iter().take(PACK).take_while(fits).count();
        let packed = self.packed.drain(..count);
        let reads = packed.map(|QueuedRead { read, until, reply }| {
            let tag = self.next_tag;
            self.next_tag += 1;
            self.under_way.insert(tag, SentRead { is_write: is_write(&read), reply });
            // 0 would mean the node's default.
            let left = until.saturating_duration_since(now).as_millis().max(1);
            let timeout_ms = u64::try_from(left).unwrap_or(u64::MAX);
            wire::TaggedRead { tag, timeout_ms, ..read }
        });
        wire::ReadManyRequest { reads: reads.collect() }
    }

    fn on_answer(&mut self, answer: Option<Result<wire::ReadManyResponse>>) -> Result<()> {
        let answers = answer.unwrap_or_else(|| Err(broken(&self.to)))?.answers;
        for wire::ReadAnswer { tag, result } in answers {
            let Some(SentRead { is_write, reply }) = self.under_way.remove(&tag) else {
                let message = format!("the node answered a read (tag {tag}) that is not in flight");
                return Err(Error::broken(Effect::None, message).at(self.to.as_str()));
            };
            self.answered += 1;
            let outcome = match result {
                Some(whole @ (Answered::Ok(_) | Answered::Rows(_) | Answered::Call(_))) => {
                    Ok(Some(whole))
                }
                Some(Answered::Error(detail)) => {
                    Err(Error::from_detail(detail).at(self.to.as_str()))
                }
                None if is_write => Err(without_result(&self.to)),
                // `None`: a result that a newer release has added.
                Some(Answered::CallRead(_)) | None => Ok(None),
            };
            // The caller may have stopped waiting.
            let _ = reply.send(outcome);
        }
        Ok(())
    }

    /// Answers all waiting reads.
    ///
    /// If the error is final, each read becomes a separate call, because a request may have been
    /// refused for only one of its reads.
    fn close(mut self, end: &End) {
        self.queue.close();
        while let Ok(queued) = self.queue.try_recv() {
            self.packed.push(queued);
        }
        let error = match end {
            End::Broken(error) => error.clone(),
            End::Idle => broken(&self.to),
        };
        let had_no_effect = error.is_from_node() && error.effect() == Effect::None;
        let unsent = self.packed.into_iter().map(|queued| (queued.reply, false));
        let sent = self.under_way.into_values().map(|sent| (sent.reply, sent.is_write));
        for (reply, is_sent_write) in unsent.chain(sent) {
            let outcome = if is_sent_write && !had_no_effect {
                Err(error.clone().with_effect(Effect::Unknown).into_retryable())
            } else if error.is_retryable() {
                Err(error.clone().with_effect(Effect::None))
            } else {
                Ok(None)
            };
            // The caller may have stopped waiting.
            let _ = reply.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests;
