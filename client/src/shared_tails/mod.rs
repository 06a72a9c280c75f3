//! The [shared](crate::Tail::shared) tails of a client at one node travel on one stream (`TailMany`).
//!
//! In every other respect they are independent: each is routed and resumed by its own `Feed`. The
//! stream's task (`driver`) receives all messages at once. A tail returns credit for those that its
//! owner has taken, so the node pauses a tail that isn't read, and its queue here is bounded.

mod driver;
mod renewal;

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, Mutex, OnceLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{Stream, StreamExt};
use prost::Message;
use quorate_proto::{
    TAIL_CREDIT_BYTES,
    v1::{self as wire, ReadResponse},
};
use tokio::sync::mpsc;

use self::driver::{Command, Received};
pub use self::renewal::Renewal;
use crate::{
    errors::{Effect, Error, ErrorKind, Result},
    runtime::{self, Instant, Moment},
    transport::{Endpoint, Transport},
};

/// A node that has refused the stream is asked again after this time, because the reason may have passed.
const ASK_AGAIN: Duration = Duration::from_secs(60);

/// A larger request gets a call of its own, so that it can't make the node end the stream.
const MAX_REQUEST_BYTES: usize = 64 * 1024;

/// Credit is returned in steps of this size, so that few messages cause a request.
const CREDIT_STEP_BYTES: u32 = TAIL_CREDIT_BYTES / 4;

/// The streams of a client.
#[derive(Default)]
pub(crate) struct SharedTails {
    /// Only grows, up to the number of nodes.
    by_node: Mutex<BTreeMap<Endpoint, NodeStream>>,
}

struct NodeStream {
    commands: mpsc::UnboundedSender<Command>,
    last_tag: u64,
    /// When the node refused the stream as a whole.
    refused: Arc<OnceLock<Instant>>,
}

impl SharedTails {
    /// Opens a tail and returns it with its first message. `None` if it needs a call of its own.
    pub(crate) async fn open(
        &self,
        transport: &Arc<dyn Transport>,
        to: &Endpoint,
        request: &wire::TailRequest,
    ) -> Result<Option<(SharedTail, ReadResponse)>> {
        if request.encoded_len() > MAX_REQUEST_BYTES {
            return Ok(None);
        }
        while let Some(mut tail) = self.add(transport, to, request) {
            match tail.next().await.unwrap_or_else(|| Err(ended(to))) {
                Ok(first) => return Ok(Some((tail, first))),
                // The stream was about to end, and nothing has failed.
                Err(error) if error.is_behind() => {}
                Err(error) if error.kind() == ErrorKind::Unsupported => break,
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// `None` if the node has refused the stream recently.
    fn add(
        &self,
        transport: &Arc<dyn Transport>,
        to: &Endpoint,
        request: &wire::TailRequest,
    ) -> Option<SharedTail> {
        let mut by_node = self.by_node.lock().expect("nothing panics while holding it");
        if let Some(stream) = by_node.get_mut(to) {
            if stream.refused.get().is_some_and(|at| at.elapsed() < ASK_AGAIN) {
                return None;
            }
            if let Some(tail) = stream.add(request) {
                return Some(tail);
            }
        }
        let (commands, queued) = mpsc::unbounded_channel();
        let mut stream = NodeStream { commands, last_tag: 0, refused: Arc::default() };
        let tail = stream.add(request);
        runtime::spawn(driver::run(transport.clone(), to.clone(), queued, stream.refused.clone()));
        by_node.insert(to.clone(), stream);
        tail
    }
}

impl NodeStream {
    /// `None` if the stream has ended.
    fn add(&mut self, request: &wire::TailRequest) -> Option<SharedTail> {
        self.last_tag += 1;
        let tag = self.last_tag;
        let came_after = Moment::now();
        let (inbox, received) = mpsc::unbounded_channel();
        let tail = Box::new(wire::TaggedTail { tag, tail: Some(request.clone()) });
        self.commands.send(Command::Open(tail, inbox)).ok()?;
        let commands = self.commands.clone();
        Some(SharedTail { tag, commands, received, taken_bytes: 0, came_after, renewal: None })
    }
}

fn ended(to: &Endpoint) -> Error {
    Error::broken(Effect::None, "the stream of shared tails has ended").at(to.as_str())
}

/// The messages of one tail. Dropping it ends the tail.
pub(crate) struct SharedTail {
    tag: u64,
    commands: mpsc::UnboundedSender<Command>,
    received: mpsc::UnboundedReceiver<Result<Box<Received>>>,
    /// The cost of the messages for which no credit has been returned.
    taken_bytes: u32,
    came_after: Moment,
    /// That of the last header that was taken.
    renewal: Option<Renewal>,
}

impl SharedTail {
    /// The last message that was taken arrived after this moment.
    pub(crate) fn came_after(&self) -> Moment {
        self.came_after
    }

    pub(crate) fn renewal(&self) -> Option<&Renewal> {
        self.renewal.as_ref()
    }

    /// The next item, or `None` if neither one nor a proof has come for `limit`. Cancel safe.
    pub(crate) async fn next_within(
        &mut self,
        limit: Duration,
    ) -> Option<Option<Result<ReadResponse>>> {
        let mut left = limit;
        loop {
            if let Some(item) = runtime::timeout(left, self.next()).await {
                return Some(item);
            }
            left = limit.saturating_sub(self.renewal()?.received()?.elapsed());
            if left.is_zero() {
                return None;
            }
        }
    }

    fn accept(&mut self, received: Received) -> ReadResponse {
        self.came_after = received.came_after;
        if received.message.header.is_some() {
            self.renewal = received.renewal;
        }
        self.taken_bytes = self.taken_bytes.saturating_add(received.cost_bytes);
        if self.taken_bytes >= CREDIT_STEP_BYTES {
            let bytes = std::mem::take(&mut self.taken_bytes);
            // If the stream has ended, its error is in the queue.
            let _ = self.commands.send(Command::Credit(wire::TailCredit { tag: self.tag, bytes }));
        }
        received.message
    }
}

impl Stream for SharedTail {
    type Item = Result<ReadResponse>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.received.poll_recv(cx));
        Poll::Ready(next.map(|received| Ok(self.accept(*received?))))
    }
}

impl Drop for SharedTail {
    fn drop(&mut self) {
        // If the stream has ended, so has the tail.
        let _ = self.commands.send(Command::Close(self.tag));
    }
}
