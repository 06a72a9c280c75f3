//! Where the messages of a tail go: to a call of its own, or to a stream that it shares ([`super::tail_many`]).
//!
//! HTTP/2 can only hold back a stream as a whole. So a shared tail needs two things before it reads
//! records: credit from the caller, which bounds what the caller has to keep for this tail, and
//! space in the stream's queue, which bounds what the node keeps for all tails together.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use prost::Message;
use quorate_proto::{
    TAIL_CREDIT_BYTES,
    v1::{ReadResponse, TailAnswer, tail_answer::Result as Answer},
};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use super::{cursor::MESSAGE_BYTES, quiet::Quiet};
use crate::{
    api::{
        answers::{self, Held},
        errors::ApiError,
    },
    runtime::{self, Instant},
};

/// The size of a stream's queue. A single batch that is larger than a message counts as one message.
const QUEUE_BYTES: usize = 8 * MESSAGE_BYTES;

/// The memory that a queued answer takes in addition to its encoding, on either side.
const OVERHEAD_BYTES: usize = 512;

#[derive(Clone)]
pub(super) enum Outlet {
    Own(answers::Sender<ReadResponse>),
    Shared(Arc<SharedOutlet>),
}

/// Space for one message.
#[derive(Default)]
pub(super) struct Space {
    /// In a call of its own, unless the caller is gone.
    slot: Option<answers::Slot<ReadResponse>>,
    in_queue: Option<OwnedSemaphorePermit>,
    /// Its part of the node's budget for answers, once it has records.
    pub held: Held,
}

impl Outlet {
    pub(super) fn is_shared(&self) -> bool {
        matches!(self, Self::Shared(_))
    }

    /// When the header interval of a header that is sent now begins. The intervals of shared tails
    /// begin together, so that their headers share a round of the quorum and a message.
    pub(super) fn interval_start(&self, interval: Duration) -> Instant {
        let now = runtime::now();
        let Self::Shared(shared) = self else { return now };
        let passed_ns = (now - shared.queue.opened).as_nanos() % interval.as_nanos();
        now - Duration::from_nanos(passed_ns as u64)
    }

    pub(super) fn has_credit(&self) -> bool {
        match self {
            Self::Own(_) => true,
            Self::Shared(shared) => shared.credit_bytes.load(Ordering::Acquire) > 0,
        }
    }

    /// Resolves when the credit may have grown.
    pub(super) async fn credited(&self) {
        if let Self::Shared(shared) = self {
            shared.credited.notified().await;
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        match self {
            Self::Own(sender) => sender.is_closed(),
            Self::Shared(shared) => shared.closed.is_cancelled(),
        }
    }

    /// Resolves when the caller has ended the tail, or is gone.
    pub(super) async fn closed(&self) {
        match self {
            Self::Own(sender) => sender.closed().await,
            Self::Shared(shared) => shared.closed.cancelled().await,
        }
    }

    /// Waits for space. Tails get it in the order of their calls, so a busy one starves no other.
    pub(super) async fn reserve(&self) -> Space {
        let shared = match self {
            Self::Own(sender) => {
                let slot = sender.clone().reserve_owned().await.ok();
                return Space { slot, ..Space::default() };
            }
            Self::Shared(shared) => shared,
        };
        let permit = shared.queue.space.clone().acquire_many_owned(MESSAGE_BYTES as u32).await;
        Space { in_queue: Some(permit.expect("the semaphore is never closed")), ..Space::default() }
    }

    /// Returns `false` if the caller is gone.
    pub(super) fn send(&self, space: Space, message: Result<ReadResponse, ApiError>) -> bool {
        match self {
            Self::Own(_) => space.slot.is_some_and(|slot| {
                !slot.send((message.map_err(ApiError::into_status), space.held)).is_closed()
            }),
            Self::Shared(shared) => {
                let result = message.map_or_else(|error| Answer::Error(*error.0), Answer::Ok);
                shared.send(space, result, None)
            }
        }
    }

    /// Tells the caller why the tail has ended. That needs no credit.
    pub(super) async fn fail(&self, error: ApiError) {
        let space = self.reserve().await;
        self.send(space, Err(error));
    }
}

/// The sending side of a stream's queue.
#[derive(Clone)]
pub(super) struct Queue {
    answers: mpsc::UnboundedSender<Queued>,
    space: Arc<Semaphore>,
    opened: Instant,
}

/// An answer, which occupies its space until it is taken out.
pub(super) struct Queued {
    pub answer: TailAnswer,
    /// Set if the tail is quiet after this answer.
    pub quiet: Option<Quiet>,
    _space: Space,
}

impl Queue {
    pub(super) fn open() -> (Self, mpsc::UnboundedReceiver<Queued>) {
        let (answers, receiver) = mpsc::unbounded_channel();
        let space = Arc::new(Semaphore::new(QUEUE_BYTES));
        (Self { answers, space, opened: runtime::now() }, receiver)
    }
}

/// What a shared tail and its stream both use.
pub(super) struct SharedOutlet {
    tag: u64,
    queue: Queue,
    /// Negative after an answer has overdrawn it.
    credit_bytes: AtomicI64,
    credited: Notify,
    closed: CancellationToken,
    /// Counts against the connection's limit until the tail's task has ended.
    _slot: OwnedSemaphorePermit,
}

impl SharedOutlet {
    pub(super) fn new(tag: u64, queue: Queue, slot: OwnedSemaphorePermit) -> Self {
        Self {
            tag,
            queue,
            credit_bytes: AtomicI64::new(TAIL_CREDIT_BYTES.into()),
            credited: Notify::new(),
            closed: CancellationToken::new(),
            _slot: slot,
        }
    }

    pub(super) fn add_credit(&self, bytes: u32) {
        self.credit_bytes.fetch_add(bytes.into(), Ordering::AcqRel);
        self.credited.notify_one();
    }

    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    /// Returns `false` if the caller is gone.
    pub(super) fn send(
        &self,
        Space { in_queue, held, .. }: Space,
        result: Answer,
        quiet: Option<Quiet>,
    ) -> bool {
        let mut answer = TailAnswer { tag: self.tag, result: Some(result), cost_bytes: 0 };
        let cost_bytes = answer.encoded_len() + OVERHEAD_BYTES;
        answer.cost_bytes = u32::try_from(cost_bytes).expect("a message is a few MiB");
        self.credit_bytes.fetch_sub(answer.cost_bytes.into(), Ordering::AcqRel);
        let in_queue = in_queue.and_then(|mut all| all.split(cost_bytes.min(MESSAGE_BYTES)));
        let _space = Space { slot: None, in_queue, held };
        !self.closed.is_cancelled()
            && self.queue.answers.send(Queued { answer, quiet, _space }).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn outlet(queue: &Queue) -> Outlet {
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        Outlet::Shared(Arc::new(SharedOutlet::new(1, queue.clone(), slot)))
    }

    #[tokio::test]
    async fn the_tails_of_an_unread_stream_share_one_limit_in_bytes() {
        let (queue, mut queued) = Queue::open();
        let position = vec![0; MESSAGE_BYTES / 2 - 1024].into();
        let half = ReadResponse { position, ..Default::default() };
        // The last one needs space for a whole message.
        for _ in 0..2 * QUEUE_BYTES / MESSAGE_BYTES - 1 {
            let tail = outlet(&queue);
            let space = tail.reserve().now_or_never().expect("there is space");
            assert!(tail.send(space, Ok(half.clone())));
        }
        assert!(outlet(&queue).reserve().now_or_never().is_none());
        queued.recv().await.unwrap();
        assert!(outlet(&queue).reserve().now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn headers_are_due_together_whenever_their_tails_began() {
        let (queue, _queued) = Queue::open();
        let second = Duration::from_secs(1);
        for (wait_ms, intervals) in [(300, 0), (600, 0), (200, 1), (2_000, 3)] {
            runtime::sleep(Duration::from_millis(wait_ms)).await;
            assert_eq!(outlet(&queue).interval_start(second), queue.opened + second * intervals);
        }
    }
}
