//! Reads frames within one memory budget for all connections. Only bytes that have arrived count, so a length that a
//! client merely claims takes nothing from the others.

use std::{sync::Arc, time::Duration};

use bytes::{BufMut, Bytes};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{self, Instant},
};

use super::Closed;

/// Kafka's default for `socket.request.max.bytes`, which clients rely on.
pub(crate) const MAX_FRAME_BYTES: usize = 100 << 20;

const BUDGET_BYTES: usize = 24 << 20;

/// Each request may take this much outside the budget, so heartbeats never wait for bulk data.
const FREE_BYTES: usize = 16 << 10;

/// A frame is charged in steps of this size.
const STEP_BYTES: usize = 64 << 10;

/// The buffer of a frame begins with at most this size, which holds a usual batch.
const FIRST_BYTES: usize = 1100 << 10;

/// How long a client may take to send one frame, not counting waits for the budget.
const FRAME_WITHIN: Duration = Duration::from_secs(30);

/// The first bytes of a TLS handshake.
const TLS_RECORD: [u8; 2] = [0x16, 0x03];

/// The memory for requests.
pub(crate) struct Budget {
    bytes: Arc<Semaphore>,
    /// One request at a time may exceed the budget. Otherwise partly read frames could wait for each other.
    overdraft: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Self {
        let (bytes, overdraft) = (Semaphore::new(BUDGET_BYTES), Semaphore::new(1));
        Self { bytes: Arc::new(bytes), overdraft: Arc::new(overdraft) }
    }
}

/// One request's share of the budget.
#[derive(Debug, Default)]
pub(crate) struct Share {
    pub permits: Vec<OwnedSemaphorePermit>,
    overdrawn: bool,
}

impl Share {
    /// Waits until the request may take `bytes` more.
    pub async fn grow(&mut self, budget: &Budget, bytes: usize) {
        if self.overdrawn || bytes <= FREE_BYTES {
            return;
        }
        // More than the whole budget is never granted, and leaves the overdraft.
        let wanted = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = tokio::select! {
            biased;
            permit = budget.bytes.clone().acquire_many_owned(wanted), if bytes <= BUDGET_BYTES => permit,
            permit = budget.overdraft.clone().acquire_owned() => {
                self.overdrawn = true;
                permit
            }
        };
        self.permits.push(permit.expect("the budget is never closed"));
    }
}

#[derive(Debug)]
pub(crate) struct Frame {
    pub bytes: Bytes,
    pub share: Share,
}

impl Frame {
    /// Reads a frame of at most `limit` bytes, which has to begin within `idle`.
    pub async fn read(
        input: &mut (impl AsyncRead + Unpin),
        budget: &Budget,
        limit: usize,
        idle: Duration,
    ) -> Result<Self, Closed> {
        let length = time::timeout(idle, input.read_u32()).await.map_err(|_| Closed::Gone)??;
        if length.to_be_bytes().starts_with(&TLS_RECORD) {
            let why = "it speaks TLS, and this gateway has no --kafka-certificate";
            return Err(Closed::Because(why.to_owned()));
        }
        let length = length as usize;
        if length > limit {
            let why = format!("it announced a request of {length} bytes; the limit is {limit}");
            return Err(Closed::Because(why));
        }
        let slow =
            |_| Closed::Because(format!("a request took more than {FRAME_WITHIN:?} to arrive"));
        let mut deadline = Instant::now() + FRAME_WITHIN;
        let (mut buffer, mut share) = (Vec::new(), Share::default());
        while buffer.len() < length {
            let step = STEP_BYTES.min(length - buffer.len());
            let (end, began) = (buffer.len() + step, Instant::now());
            // The first step is charged after it has arrived, the others before.
            if !buffer.is_empty() {
                share.grow(budget, step).await;
                deadline += began.elapsed();
            }
            if buffer.capacity() < end {
                buffer.reserve_exact(FIRST_BYTES.max(buffer.len()).min(length - buffer.len()));
            }
            while buffer.len() < end {
                let missing = end - buffer.len();
                let mut room = (&mut buffer).limit(missing);
                let read = time::timeout_at(deadline, input.read_buf(&mut room)).await;
                if read.map_err(slow)?? == 0 {
                    return Err(Closed::Gone);
                }
            }
        }
        share.grow(budget, length.min(STEP_BYTES)).await;
        Ok(Self { bytes: buffer.into(), share })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    fn framed(length: usize) -> Vec<u8> {
        let content = (0..length).map(|at| at as u8);
        (length as u32).to_be_bytes().into_iter().chain(content).collect()
    }

    async fn read(mut input: impl AsyncRead + Unpin, budget: &Budget) -> Result<Frame, Closed> {
        Frame::read(&mut input, budget, MAX_FRAME_BYTES, Duration::from_secs(600)).await
    }

    #[tokio::test]
    async fn frames_end_exactly_where_their_length_says() {
        let lengths = [0, 1, STEP_BYTES, STEP_BYTES + 1, 3 * FIRST_BYTES];
        let (sent, budget) = (lengths.map(framed).concat(), Budget::default());
        let mut input = &sent[..];
        for length in lengths {
            assert_eq!(read(&mut input, &budget).await.unwrap().bytes, framed(length)[4..]);
        }
        assert!(matches!(read(&framed(9)[..8], &budget).await, Err(Closed::Gone)));
        assert_eq!(budget.bytes.available_permits(), BUDGET_BYTES);
    }

    #[tokio::test(start_paused = true)]
    async fn a_claimed_length_takes_nothing_from_the_budget_and_times_out() {
        let (budget, (mut client, server)) = (Budget::default(), tokio::io::duplex(64));
        client.write_u32(MAX_FRAME_BYTES as u32).await.unwrap();
        let meanwhile = async {
            time::sleep(FRAME_WITHIN / 2).await;
            assert_eq!(budget.bytes.available_permits(), BUDGET_BYTES);
            assert_eq!(budget.overdraft.available_permits(), 1);
        };
        let (frame, ()) = tokio::join!(read(server, &budget), meanwhile);
        assert!(frame.unwrap_err().to_string().contains("to arrive"));
        let huge = read(&[0x7f, 0xff, 0xff, 0xff][..], &budget).await.unwrap_err();
        assert!(huge.to_string().contains("the limit is 104857600"), "{huge}");
    }

    #[tokio::test(start_paused = true)]
    async fn only_one_frame_exceeds_the_budget_and_small_ones_still_pass() {
        let (large, budget) = (framed(BUDGET_BYTES + (1 << 20)), Budget::default());
        let first = read(&large[..], &budget).await.unwrap();
        let mut second = std::pin::pin!(read(&large[..], &budget));
        assert!(time::timeout(FRAME_WITHIN * 2, &mut second).await.is_err());
        read(&framed(FREE_BYTES)[..], &budget).await.unwrap();
        drop(first);
        assert_eq!(second.await.unwrap().bytes.len(), large.len() - 4);
    }
}
