//! Receives the messages of a stream as soon as they arrive, whether or not they are being read.
//!
//! Unread messages of an HTTP/2 stream harm all other streams of the connection: they use up the
//! common window, and the library closes a connection with too many small unread messages
//! (`too_many_data_frames`). So each stream has a task that moves its messages into a queue of
//! limited size. If the queue is full, the stream ends, and the reader continues with a new one
//! ([`Error::is_behind`]). A few streams of large messages may be held back by their own window
//! instead, so that the messages need not be sent twice.

use std::sync::Arc;

use futures::{Stream, StreamExt};
use quorate_proto::rpc::AnyAnswer;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{
    Answers, Endpoint,
    connections::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES},
};
use crate::{
    errors::{Error, Result},
    runtime,
};

/// Size of one queue. A larger message takes all of it.
const QUEUE_BYTES: usize = 8 * 1024 * 1024;

/// Cost of a message in addition to its bytes.
const OVERHEAD_BYTES: usize = 256;

/// Maximum number of streams of a connection that may be held back at the same time.
pub(super) const HELD_BACK: usize = 2;

const _: () = assert!(
    HELD_BACK * STREAM_WINDOW_BYTES as usize <= CONNECTION_WINDOW_BYTES as usize / 2,
    "the others keep at least half of the connection's window"
);

/// Moves `answers` through a queue. `may_hold_back`: for streams of large messages.
pub(super) fn queued<S>(
    to: &Endpoint,
    mut answers: S,
    may_hold_back: Option<Arc<Semaphore>>,
) -> Answers<AnyAnswer>
where
    S: Stream<Item = Result<AnyAnswer>> + Send + Unpin + 'static,
{
    // The answers are in boxes, because even an empty queue has space for 32 of them.
    let (queue, taken) =
        mpsc::unbounded_channel::<(Result<Box<AnyAnswer>>, Option<OwnedSemaphorePermit>)>();
    let capacity = Arc::new(Semaphore::new(QUEUE_BYTES));
    let to = to.clone();
    runtime::spawn(async move {
        loop {
            let answer = tokio::select! {
                answer = answers.next() => answer,
                () = queue.closed() => return,
            };
            let Some(answer) = answer else { return };
            let bytes = answer.as_ref().map_or(0, AnyAnswer::encoded_len) + OVERHEAD_BYTES;
            let answer = answer.map(Box::new);
            let bytes = u32::try_from(bytes.min(QUEUE_BYTES)).expect("the bound is below 4 GiB");
            if let Ok(permit) = capacity.clone().try_acquire_many_owned(bytes) {
                if queue.send((answer, Some(permit))).is_err() {
                    return;
                }
                continue;
            }
            let held = may_hold_back.clone().and_then(|held| held.try_acquire_owned().ok());
            if held.is_none() {
                // This message exceeds the limit, but it is here already.
                let _ = queue.send((answer, None));
                let _ = queue.send((Err(Error::behind().at(to.as_str())), None));
                return;
            }
            let permit = tokio::select! {
                permit = capacity.clone().acquire_many_owned(bytes) => permit,
                () = queue.closed() => return,
            };
            let permit = permit.expect("the semaphore is never closed");
            if queue.send((answer, Some(permit))).is_err() {
                return;
            }
        }
    });
    Box::pin(futures::stream::unfold(taken, |mut taken| async {
        let (answer, _room) = taken.recv().await?;
        Some((answer.map(|answer| *answer), taken))
    }))
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::ReadResponse;

    use super::*;

    fn messages(count: usize, bytes: usize) -> impl Stream<Item = Result<AnyAnswer>> + Unpin {
        let message = ReadResponse { position: vec![7; bytes].into(), ..Default::default() };
        futures::stream::iter((0..count).map(move |_| Ok(message.clone().into())))
    }

    async fn count(mut answers: Answers<AnyAnswer>) -> (usize, Option<Error>) {
        let mut count = 0;
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(_) => count += 1,
                Err(error) => return (count, Some(error)),
            }
        }
        (count, None)
    }

    /// Lets the task receive what it can.
    async fn settle() {
        for _ in 0..10 {
            runtime::yield_now().await;
        }
    }

    #[tokio::test]
    async fn unread_messages_are_limited() {
        let to = Endpoint::new("127.0.0.1:1").unwrap();
        let small = queued(&to, messages(1_000_000, 10), None);
        settle().await;
        let (read, end) = count(small).await;
        assert!((20_000..=QUEUE_BYTES / OVERHEAD_BYTES + 1).contains(&read), "{read}");
        assert!(end.unwrap().is_behind());
        // A stream that fits, or that is read in time, is complete.
        let (read, end) = count(queued(&to, messages(20_000, 10), None)).await;
        assert!(end.is_none() && read == 20_000, "{read} {end:?}");
    }

    #[tokio::test]
    async fn a_few_streams_are_held_back_instead() {
        const MIB: usize = 1024 * 1024;
        let to = Endpoint::new("127.0.0.1:1").unwrap();
        let held = Arc::new(Semaphore::new(HELD_BACK));
        let all: Vec<_> = (0..HELD_BACK + 1)
            .map(|_| queued(&to, messages(40, MIB), Some(held.clone())))
            .collect();
        settle().await;
        let mut whole = 0;
        for answers in all {
            let (read, end) = count(answers).await;
            whole += usize::from(read == 40 && end.is_none());
            assert!(end.is_none_or(|end| end.is_behind()));
        }
        assert_eq!((whole, held.available_permits()), (HELD_BACK, HELD_BACK));
    }
}
