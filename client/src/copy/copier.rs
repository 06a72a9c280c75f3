//! Writes copies of logs, with several requests in flight.

use std::{collections::VecDeque, fmt, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use prost::Message;
use quorate_proto::{copy::v1::CopyResponse, v1::StoredBatch};
use tokio::sync::mpsc;

use super::{CopyRequest, MAX_REQUEST_BYTES, export::answer};
use crate::{
    call::Call,
    client::Client,
    errors::{Effect, Error, Result},
    retry::Safety,
    transport::{Answers, Endpoint, Transport},
};

/// Unanswered bytes and requests: enough to keep a leader busy.
const WINDOW_BYTES: usize = 8 * 1024 * 1024;
const WINDOW_REQUESTS: usize = 16;

/// A leader that takes longer for an answer may have been replaced.
const SILENCE: Duration = Duration::from_secs(5);

/// Writes copies of the logs of one group, from [`Client::copier`]. Requests take effect in order. After an error,
/// use a new one: some of the earlier requests may not have taken effect, and all may be repeated.
///
/// Packed batches are passed on as they are.
pub struct Copier {
    client: Client,
    stream: Option<Stream>,
    /// Unanswered requests with their sizes, oldest first. All were sent on `stream`, if there is one.
    pending: VecDeque<(CopyRequest, usize)>,
    /// The first log that was sent. The group's leader is remembered under its name.
    route: Option<String>,
    log_index: u64,
}

struct Stream {
    to: Endpoint,
    requests: mpsc::UnboundedSender<CopyRequest>,
    /// Only for `Sync`: it is never locked.
    answers: tokio::sync::Mutex<Answers<CopyResponse>>,
}

impl Stream {
    /// Opens a stream with its `first` request, and returns the log index of the answer.
    async fn open(
        transport: &dyn Transport,
        to: Endpoint,
        first: CopyRequest,
        timeout: Duration,
    ) -> Result<(Self, u64)> {
        let (requests, receiver) = mpsc::unbounded_channel();
        requests.send(first).expect("the receiver is here");
        let mut answers = transport.duplex(&to, receiver, timeout).await?;
        let CopyResponse { log_index, .. } =
            answer(transport, &mut answers, &to, timeout, Effect::Unknown).await?;
        Ok((Self { to, requests, answers: answers.into() }, log_index))
    }

    fn send(&self, request: &CopyRequest) {
        // If the stream has ended, the next answer says why.
        let _ended = self.requests.send(request.clone());
    }
}

/// The batches of a request that may be packed.
fn batches(request: &CopyRequest) -> impl Iterator<Item = &StoredBatch> {
    let mirrored = request.mirror.iter().flat_map(|mirror| &mirror.logs);
    request.logs.iter().flat_map(|log| &log.batches).chain(mirrored.flat_map(|log| &log.batches))
}

impl Client {
    /// A writer of copies for the logs of one group.
    #[must_use]
    pub fn copier(&self) -> Copier {
        let (client, pending) = (self.clone(), VecDeque::new());
        Copier { client, stream: None, pending, route: None, log_index: 0 }
    }
}

impl Copier {
    /// Sends a request, and waits while too many are unanswered.
    ///
    /// # Errors
    /// This request or an earlier one was refused, or the group had no leader for the client's timeout.
    pub async fn send(&mut self, request: CopyRequest) -> Result<()> {
        let saved: usize = batches(&request).map(StoredBatch::saved_bytes).sum();
        let bytes = request.encoded_len() + saved;
        let mirrored = request.mirror.iter().flat_map(|mirror| &mirror.logs).map(|log| &log.name);
        let Some(first) = request.logs.iter().map(|log| &log.name).chain(mirrored).next() else {
            return Err(Error::invalid("the request has no log"));
        };
        self.route.get_or_insert_with(|| first.clone());
        if bytes > MAX_REQUEST_BYTES {
            let why = format!("the request has {bytes} bytes, and at most {MAX_REQUEST_BYTES}");
            return Err(Error::over_limit("copy_bytes", MAX_REQUEST_BYTES as u64, why));
        }
        if let Some(stream) = &self.stream {
            stream.send(&request);
        }
        self.pending.push_back((request, bytes));
        while self.stream.is_none()
            || self.pending.len() > WINDOW_REQUESTS
            || self.pending.iter().map(|(_, bytes)| bytes).sum::<usize>() > WINDOW_BYTES
        {
            self.settle_oldest().await?;
        }
        Ok(())
    }

    /// Waits until everything that was sent has taken effect.
    ///
    /// # Errors
    /// The same as [`Self::send`].
    pub async fn flush(&mut self) -> Result<()> {
        while !self.pending.is_empty() {
            self.settle_oldest().await?;
        }
        // An idle stream would count against a node that wants to stop.
        self.stream = None;
        Ok(())
    }

    /// Every request that was answered has taken effect at or before this entry of the group. 0 if none was.
    #[must_use]
    pub fn log_index(&self) -> u64 {
        self.log_index
    }

    /// Gets the answer to the oldest request, on a new stream if necessary.
    fn settle_oldest(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if let Some(mut stream) = self.stream.take() {
                let transport = &*self.client.shared.transport;
                let answers = stream.answers.get_mut();
                match answer(transport, answers, &stream.to, SILENCE, Effect::Unknown).await {
                    Ok(CopyResponse { log_index, .. }) => {
                        self.log_index = self.log_index.max(log_index);
                        self.pending.pop_front();
                        self.stream = Some(stream);
                        return Ok(());
                    }
                    Err(error) if !error.is_retryable() => return Err(error),
                    Err(error) => tracing::debug!(%error, "a stream of copies broke"),
                }
            }
            let (oldest, _) = self.pending.front().expect("a request is unanswered");
            let attempt = |transport: Arc<dyn Transport>, to: Endpoint, timeout| {
                let oldest = oldest.clone();
                async move { Stream::open(&*transport, to, oldest, timeout).await }
            };
            let route = self.route.as_deref().expect("a request was sent");
            let call = Call::write("Copy", route, Safety::Repeatable);
            let ((stream, log_index), _) = self.client.call(call, attempt).await?;
            self.log_index = self.log_index.max(log_index);
            self.pending.pop_front();
            for (request, _) in &self.pending {
                stream.send(request);
            }
            self.stream = Some(stream);
            Ok(())
        })
    }
}

impl fmt::Debug for Copier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Copier").field("unanswered", &self.pending.len()).finish_non_exhaustive()
    }
}
