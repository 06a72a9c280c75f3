//! A stream's part of the budget, for the messages that it prepares ahead of its caller.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context as Waker, Poll, ready},
};

use futures::Stream;
use quorate_budget::{Account, Share};
use quorate_state_machine::limits::MAX_BATCH_BYTES;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};
use tonic::{Response, Status};

use crate::api::{access::Credentials, context::Context, errors::ApiError};

/// A message of up to this size never waits, so readers that keep up are not delayed by those that replay.
const SMALL_BYTES: usize = 16 << 10;

/// Messages prepared ahead of a slow reader.
const AHEAD: usize = 2;

/// Clones belong to the same stream.
#[derive(Clone)]
pub(in crate::api) struct Allowance {
    account: Account,
    /// While memory is scarce, a stream has only one message. So a stalled one holds little.
    turn: Arc<Mutex<()>>,
}

/// The memory of one message. The default is that of an error.
#[derive(Default)]
pub(in crate::api) struct Held {
    share: Option<Share>,
    _turn: Option<OwnedMutexGuard<()>>,
}

impl Held {
    /// Keeps the memory of a call's only answer until its frame counts instead.
    pub(in crate::api) fn until_encoded<T>(self, mut answer: Response<T>) -> Response<T> {
        answer.extensions_mut().insert(Arc::new(self));
        answer
    }
}

impl Allowance {
    pub(in crate::api) fn of(context: &Context, credentials: &Credentials) -> Self {
        let tenant = context.access.tenant_of(context, credentials);
        Self::new(context.answers.budget.account(tenant))
    }

    fn new(account: Account) -> Self {
        Self { account, turn: Arc::default() }
    }

    /// Counts a message that exists already.
    pub(in crate::api) fn hold(&self, bytes: usize) -> Held {
        let mut share = self.account.share();
        share.set(bytes);
        Held { share: Some(share), _turn: None }
    }

    /// Makes a message within the budget. Its size is known only afterwards, so one that doesn't fit is dropped, and
    /// made again when its memory is free.
    pub(in crate::api) async fn make<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        mut make: impl FnMut() -> F,
        size: impl Fn(&T) -> usize,
    ) -> Result<(T, Held), ApiError> {
        let mut granted: Option<Held> = None;
        loop {
            let bytes = {
                let made = make().await?;
                let bytes = size(&made);
                if let Some(held) = self.hold_if_free(granted.take(), bytes) {
                    return Ok((made, held));
                }
                bytes
            };
            granted = Some(Box::pin(self.wait(bytes)).await);
        }
    }

    /// Counts a message in the memory that [`Self::wait`] has `granted`, or else in memory that is free now.
    pub(in crate::api) fn hold_if_free(&self, granted: Option<Held>, bytes: usize) -> Option<Held> {
        let mut held = granted.or_else(|| self.try_hold(bytes))?;
        held.share.iter_mut().for_each(|share| share.set(bytes));
        Some(held)
    }

    fn try_hold(&self, bytes: usize) -> Option<Held> {
        let share = self.account.try_take(if bytes <= SMALL_BYTES { 0 } else { bytes })?;
        Some(Held { share: Some(share), _turn: None })
    }

    /// Lasts at least until the caller has taken the last message that had to wait.
    pub(in crate::api) async fn wait(&self, bytes: usize) -> Held {
        let turn = self.turn.clone().lock_owned().await;
        // A few dozen of the largest messages would exhaust the budget, which closes even connections that are read.
        let share = match bytes > MAX_BATCH_BYTES {
            true => self.account.take_patiently(bytes).await,
            false => self.account.take(bytes).await,
        };
        Held { share: Some(share), _turn: Some(turn) }
    }
}

pub(in crate::api) type Sender<T> = mpsc::Sender<(Result<T, Status>, Held)>;

/// A place in a stream's queue.
pub(in crate::api) type Slot<T> = mpsc::OwnedPermit<(Result<T, Status>, Held)>;

/// The messages of a stream. Each counts until the next one is asked for.
pub(in crate::api) struct Receiver<T> {
    queue: mpsc::Receiver<(Result<T, Status>, Held)>,
    last: Held,
}

pub(in crate::api) fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let (sender, queue) = mpsc::channel(AHEAD);
    (sender, Receiver { queue, last: Held::default() })
}

impl<T> Stream for Receiver<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, waker: &mut Waker<'_>) -> Poll<Option<Self::Item>> {
        self.last = Held::default();
        let Some((message, held)) = ready!(self.queue.poll_recv(waker)) else {
            return Poll::Ready(None);
        };
        self.last = held;
        Poll::Ready(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use std::{future::ready, pin::pin};

    use futures::{FutureExt, poll};
    use quorate_budget::Budget;

    use super::*;

    const MIB: usize = 1 << 20;

    async fn message(stream: &Allowance, bytes: usize) -> Held {
        stream.make(|| ready(Ok(bytes)), |bytes| *bytes).await.unwrap().1
    }

    #[tokio::test]
    async fn large_messages_wait_for_their_tenant_and_each_stream_then_gets_one() {
        let budget = Budget::new(8 * MIB);
        let stream = |tenant| Allowance::new(budget.account(tenant));
        let stalled = message(&stream("a"), 7 * MIB).await;
        let _overdraft = message(&stream("a"), MIB).await;
        let waiting = stream("a");
        let mut first = pin!(message(&waiting, MIB));
        let mut second = pin!(message(&waiting, MIB));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        assert!(message(&waiting, SMALL_BYTES).now_or_never().is_some());
        assert!(message(&stream("b"), MIB / 2).now_or_never().is_some());
        drop(stalled);
        let first = first.await;
        assert!(poll!(&mut second).is_pending());
        drop(first);
        second.await;
    }
}
