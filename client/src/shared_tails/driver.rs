//! The task behind a stream of shared tails. It runs for as long as the stream has a tail.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use prost::Message;
use quorate_proto::{
    MAX_TAILS_PER_REQUEST,
    v1::{self as wire, ReadResponse, tail_answer::Result as Answer},
};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use super::{
    MAX_REQUEST_BYTES, ended,
    renewal::{Renewal, Renewals},
};
use crate::{
    arrival::{self, Arrival},
    errors::{Error, Result},
    runtime::{self, Instant, Moment},
    transport::{Answers, Endpoint, Transport},
};

/// How long the node may take to accept the stream. Each tail also has its own timeout.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to wait for the end of a stream without tails. Dropping it earlier would reset it.
const END: Duration = Duration::from_secs(1);

/// Each tail has its own limit for silence. This one only ends a stream whose tails nobody reads.
const MAX_SILENCE: Duration = Duration::from_secs(24 * 3600);

/// A smaller answer is copied. As a slice of the stream's buffer, it would keep the records of all
/// other tails in memory for as long as its own tail isn't read.
const COPIED_BYTES: u32 = 256 * 1024;

/// The messages are boxed because a channel allocates space for 32 of them, also for a quiet tail.
type Inbox = UnboundedSender<Result<Box<Received>>>;

pub(super) enum Command {
    Open(Box<wire::TaggedTail>, Inbox),
    Credit(wire::TailCredit),
    Close(u64),
}

/// A message for one tail.
pub(super) struct Received {
    pub message: ReadResponse,
    pub cost_bytes: u32,
    pub came_after: Moment,
    /// Set if the tail is quiet after this message.
    pub renewal: Option<Renewal>,
}

/// The messages of the stream, each with a moment before its arrival.
type Arrivals = BoxStream<'static, (Result<wire::TailManyResponse>, Moment)>;

/// Serves one stream. `commands` already holds its first tail.
pub(super) async fn run(
    transport: Arc<dyn Transport>,
    to: Endpoint,
    commands: UnboundedReceiver<Command>,
    refused: Arc<OnceLock<Instant>>,
) {
    let (requests, unsent) = mpsc::unbounded_channel();
    let mut driver =
        Driver { to, commands, requests, inboxes: BTreeMap::new(), renewals: Renewals::default() };
    match driver.serve(&*transport, unsent).await {
        Ok(rest) => {
            driver.end(Error::behind()).await;
            // How it ends does not matter.
            let _ = runtime::timeout(END, rest.count()).await;
        }
        Err(error) if error.is_retryable() => driver.end(error).await,
        // A call of its own either serves each tail, or gives it the true reason.
        Err(error) => {
            tracing::debug!(%error, "tails at this node get calls of their own");
            refused.get_or_init(runtime::now);
            driver.end(Error::behind()).await;
        }
    }
}

struct Driver {
    to: Endpoint,
    commands: UnboundedReceiver<Command>,
    requests: UnboundedSender<wire::TailManyRequest>,
    inboxes: BTreeMap<u64, Inbox>,
    renewals: Renewals,
}

impl Driver {
    /// Returns the rest of the stream when it has no more tails.
    async fn serve(
        &mut self,
        transport: &dyn Transport,
        unsent: UnboundedReceiver<wire::TailManyRequest>,
    ) -> Result<Arrivals> {
        let arrival = Arrival::new(Moment::now());
        // The first tails need not wait until the stream is open.
        self.send(None);
        let answers = transport.duplex(&self.to, unsent, OPEN_TIMEOUT).await?;
        let mut arrivals = arrivals(answers, arrival);
        while !self.inboxes.is_empty() || !self.commands.is_empty() {
            tokio::select! {
                biased;
                Some(command) = self.commands.recv() => self.send(Some(command)),
                next = arrivals.next() => {
                    let (message, came_after) = next.ok_or_else(|| ended(&self.to))?;
                    for answer in message?.answers {
                        self.deliver(answer, came_after);
                    }
                }
            }
        }
        Ok(arrivals)
    }

    /// Sends one request, with `first` and as many waiting commands as fit.
    fn send(&mut self, mut first: Option<Command>) {
        let mut request = wire::TailManyRequest::default();
        let mut bytes = 0;
        for _ in 0..MAX_TAILS_PER_REQUEST {
            match first.take().or_else(|| self.commands.try_recv().ok()) {
                Some(Command::Open(tail, inbox)) => {
                    bytes += tail.encoded_len();
                    self.inboxes.insert(tail.tag, inbox);
                    request.open.push(*tail);
                }
                Some(Command::Credit(credit)) => request.credits.push(credit),
                Some(Command::Close(tag)) => {
                    self.inboxes.remove(&tag);
                    self.renewals.end(tag);
                    request.close.push(tag);
                }
                None => break,
            }
            if bytes >= MAX_REQUEST_BYTES {
                break;
            }
        }
        // If the stream has ended, its answers give the reason.
        let _ = self.requests.send(request);
    }

    fn deliver(&mut self, answer: wire::TailAnswer, came_after: Moment) {
        let wire::TailAnswer { tag, result, cost_bytes } = answer;
        let mut quiet_in = None;
        let message = match result {
            Some(Answer::Proof(proof)) => return self.renewals.accept(&proof, came_after),
            Some(Answer::Quiet(message)) => {
                quiet_in = message.header.as_ref().map(|header| header.group);
                Ok(copy(&message))
            }
            Some(Answer::Ok(message)) if cost_bytes < COPIED_BYTES => Ok(copy(&message)),
            Some(Answer::Ok(message)) => Ok(message),
            Some(Answer::Error(detail)) => Err(Error::from_detail(detail).at(self.to.as_str())),
            None => Err(Error::corrupt("a tail's answer has no result").at(self.to.as_str())),
        };
        // The answer may have crossed the request that closed its tail.
        let Some(inbox) = self.inboxes.get(&tag) else { return };
        self.renewals.end(tag);
        let renewal = quiet_in.map(|group| self.renewals.begin(tag, group));
        let received =
            message.map(|message| Box::new(Received { message, cost_bytes, came_after, renewal }));
        // The tail may just have been dropped.
        let _ = inbox.send(received);
    }

    /// Gives `error` to all tails, including those that are being added. After [`Error::behind`],
    /// they start again at the same node.
    async fn end(mut self, error: Error) {
        self.commands.close();
        while let Some(command) = self.commands.recv().await {
            if let Command::Open(tail, inbox) = command {
                self.inboxes.insert(tail.tag, inbox);
            }
        }
        for inbox in self.inboxes.values() {
            // The tail may have been dropped.
            let _ = inbox.send(Err(error.clone()));
        }
    }
}

/// Watches the stream once for all its tails.
fn arrivals(answers: Answers<wire::TailManyResponse>, arrival: Arrival) -> Arrivals {
    let arrivals = stream::unfold((answers, arrival), |(mut answers, mut arrival)| async move {
        let next = arrival::next(&mut answers, &mut arrival, MAX_SILENCE).await.flatten()?;
        let arrived = (next, arrival.since());
        // Taking a message that is ready uses none of the task's budget.
        runtime::cooperate().await;
        Some((arrived, (answers, arrival)))
    });
    arrivals.boxed()
}

/// The same message in a buffer of its own.
fn copy(message: &ReadResponse) -> ReadResponse {
    ReadResponse::decode(Bytes::from(message.encode_to_vec())).expect("it was just encoded")
}
