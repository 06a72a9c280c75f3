//! The calling side of a lane: one connection with one bidirectional stream, shared by many
//! callers.
//!
//! Each frame gets a sequence number, by which its reply finds the caller. When the stream breaks,
//! all callers get the error at once. The next one opens a new stream, after a pause that grows
//! with each consecutive failure.
//!
//! The queue of frames has no bound of its own. Callers limit what they send: on the append lane by
//! permits ([`Waiter::Stream`]), on the control lane by the number of requests in flight.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming, transport::Channel};

use super::{channel::Target, options::PeerOptions, stats::PeerStats, transport::TransportError};
use crate::{
    backoff::Backoff,
    runtime::{self, Instant},
};

/// What differs between lanes.
pub(super) trait LaneKind: Send + Sync + 'static {
    /// What is sent.
    type Frame: Send + 'static;
    /// What comes back.
    type Reply: Send + 'static;
    /// For the log.
    const NAME: &'static str;
    /// Sets the sequence number of a frame.
    fn number(frame: &mut Self::Frame, seq: u64);
    /// The sequence number of a reply.
    fn seq(reply: &Self::Reply) -> u64;
    /// Opens the stream.
    fn open(
        channel: Channel,
        frames: UnboundedReceiverStream<Self::Frame>,
    ) -> BoxFuture<'static, Result<Streaming<Self::Reply>, Status>>;
}

/// A reply, or why there is none.
pub(super) type Answer<R> = Result<R, TransportError>;

/// The receiver of the reply to a frame.
pub(super) enum Waiter<R> {
    /// Of a single request.
    One(oneshot::Sender<Answer<R>>),
    /// Of a stream of requests; the permit is the frame's share of the window, returned with the
    /// reply.
    Stream(mpsc::UnboundedSender<Answer<R>>, OwnedSemaphorePermit),
}

impl<R> Waiter<R> {
    /// It is not an error if the caller has stopped waiting.
    fn answer(self, answer: Answer<R>) {
        match self {
            Self::One(caller) => drop(caller.send(answer)),
            Self::Stream(caller, permit) => {
                drop(permit);
                drop(caller.send(answer));
            }
        }
    }
}

/// A lane to one peer. Dropping it closes the connection.
pub(super) struct Lane<K: LaneKind> {
    shared: Arc<Shared<K>>,
    closed: CancellationToken,
}

struct Shared<K: LaneKind> {
    target: Target,
    options: PeerOptions,
    stats: Arc<PeerStats>,
    link: Mutex<Link<K>>,
}

/// The state of the connection. Changed by callers that find it down, and by its task when it
/// breaks.
struct Link<K: LaneKind> {
    state: State<K>,
    /// Never reset, so that a reply on an earlier connection matches no caller on a later one.
    next_seq: u64,
    /// Attempts since the last reply.
    failures: u32,
}

enum State<K: LaneKind> {
    /// No connection, and no attempt before `retry_at`.
    Down { retry_at: Option<Instant>, error: String },
    /// Connected, or connecting while frames queue up.
    Open { frames: mpsc::UnboundedSender<K::Frame>, waiters: HashMap<u64, Waiter<K::Reply>> },
}

impl<K: LaneKind> Lane<K> {
    pub(super) fn new(target: Target, options: PeerOptions, stats: Arc<PeerStats>) -> Self {
        let state = State::Down { retry_at: None, error: String::new() };
        let link = Mutex::new(Link { state, next_seq: 1, failures: 0 });
        let shared = Arc::new(Shared { target, options, stats, link });
        Self { shared, closed: CancellationToken::new() }
    }

    /// Queues a frame and returns its sequence number. Connects first if necessary. Fails at once
    /// during the pause after a failed connection.
    pub(super) fn send(
        &self,
        mut frame: K::Frame,
        waiter: Waiter<K::Reply>,
    ) -> Result<u64, TransportError> {
        let mut link = self.shared.link();
        if let State::Down { retry_at, error } = &link.state {
            if retry_at.is_some_and(|at| runtime::now() < at) {
                return Err(TransportError::Unreachable(error.clone()));
            }
            let (frames, queue) = mpsc::unbounded_channel();
            link.state = State::Open { frames, waiters: HashMap::new() };
            let (shared, closed) = (self.shared.clone(), self.closed.clone());
            runtime::spawn(async move {
                tokio::select! {
                    () = closed.cancelled() => shared.down("the lane was closed".to_owned(), false),
                    error = shared.connect_and_read(queue) => shared.down(error, true),
                }
            });
        }
        let seq = link.next_seq;
        link.next_seq += 1;
        let State::Open { frames, waiters } = &mut link.state else {
            unreachable!("invariant: the link was opened above");
        };
        K::number(&mut frame, seq);
        if frames.send(frame).is_err() {
            // The sending half of the stream has ended; its task is about to report why.
            return Err(TransportError::Unreachable("the connection is closing".to_owned()));
        }
        waiters.insert(seq, waiter);
        Ok(seq)
    }

    /// To be called when the caller no longer waits for this reply.
    pub(super) fn forget(&self, seq: u64) {
        if let State::Open { waiters, .. } = &mut self.shared.link().state {
            waiters.remove(&seq);
        }
    }

    /// The time since a slow transfer last advanced.
    pub(super) fn progress_age(&self) -> Option<Duration> {
        self.shared.target.progress.age()
    }

    /// Frames without a reply.
    pub(super) fn in_flight(&self) -> usize {
        match &self.shared.link().state {
            State::Open { waiters, .. } => waiters.len(),
            State::Down { .. } => 0,
        }
    }
}

impl<K: LaneKind> Drop for Lane<K> {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

impl<K: LaneKind> Shared<K> {
    fn link(&self) -> MutexGuard<'_, Link<K>> {
        self.link.lock()
    }

    /// Connects and passes on replies. Returns why the connection ended.
    async fn connect_and_read(&self, queue: mpsc::UnboundedReceiver<K::Frame>) -> String {
        let opening = async {
            let channel = self.target.connect().await.map_err(|e| describe(&e))?;
            let frames = UnboundedReceiverStream::new(queue);
            K::open(channel, frames).await.map_err(|status| status.to_string())
        };
        let timeout = self.options.connect_timeout;
        let mut replies = match runtime::timeout(timeout, opening).await {
            Ok(Ok(replies)) => replies,
            Ok(Err(error)) => return error,
            Err(_) => return format!("could not connect within {timeout:?}"),
        };
        PeerStats::count(&self.stats.connected);
        tracing::debug!(lane = K::NAME, peer = %self.target.uri(), "connected");
        loop {
            match replies.next().await {
                Some(Ok(reply)) => self.deliver(reply),
                Some(Err(status)) => return status.to_string(),
                None => return "the peer closed the connection".to_owned(),
            }
        }
    }

    fn deliver(&self, reply: K::Reply) {
        let waiter = {
            let mut link = self.link();
            link.failures = 0;
            match &mut link.state {
                State::Open { waiters, .. } => waiters.remove(&K::seq(&reply)),
                State::Down { .. } => None,
            }
        };
        if let Some(waiter) = waiter {
            waiter.answer(Ok(reply));
        }
    }

    /// Marks the link as down, and passes the error to all callers.
    fn down(&self, error: String, pause: bool) {
        let waiters = {
            let mut link = self.link();
            let retry_at = pause.then(|| runtime::now() + self.pause(link.failures));
            link.failures = link.failures.saturating_add(1);
            match std::mem::replace(&mut link.state, State::Down { retry_at, error: error.clone() })
            {
                State::Open { waiters, .. } => waiters,
                State::Down { .. } => HashMap::new(),
            }
        };
        PeerStats::count(&self.stats.broken);
        tracing::debug!(lane = K::NAME, peer = %self.target.uri(), waiting = waiters.len(),
            "connection lost: {error}");
        for waiter in waiters.into_values() {
            waiter.answer(Err(TransportError::Unreachable(error.clone())));
        }
    }

    fn pause(&self, failures: u32) -> Duration {
        let (first, longest) = self.options.reconnect_backoff;
        Backoff::new(first, longest).doubled(failures)
    }
}

/// The error with its causes, without repetitions: tonic's "transport error" alone explains
/// nothing.
pub(super) fn describe(error: &dyn std::error::Error) -> String {
    let mut parts = vec![error.to_string()];
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if parts.last() != Some(&cause_text) {
            parts.push(cause_text);
        }
        source = cause.source();
    }
    parts.join(": ")
}
