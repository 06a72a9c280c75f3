//! Reads frames within one memory budget for all connections. Only bytes that have arrived count, so a length that a
//! client merely claims takes nothing from the others.

use std::time::Duration;

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::ApiKey;
use quorate_budget::{Account, Budget, Share};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::{self, Instant},
};

use super::Closed;
use crate::security::Pace;

/// Kafka's default for `socket.request.max.bytes`, which clients rely on.
pub(crate) const MAX_FRAME_BYTES: usize = 100 << 20;

const BUDGET_BYTES: usize = 28 << 20;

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
pub(crate) fn budget() -> Budget {
    Budget::new(BUDGET_BYTES)
}

/// One request's memory.
#[derive(Debug)]
pub(crate) struct Memory {
    share: Share,
    /// A large Produce request's part of its tenant's pace.
    paced: Option<Share>,
}

impl Memory {
    /// Waits until the request may take `bytes` more.
    pub async fn grow(&mut self, bytes: usize) {
        if bytes > FREE_BYTES {
            self.share.grow(bytes).await;
        }
    }

    pub fn into_shares(self) -> Vec<Share> {
        [self.share].into_iter().chain(self.paced).collect()
    }
}

#[derive(Debug)]
pub(crate) struct Frame {
    pub bytes: Bytes,
    pub memory: Memory,
}

impl Frame {
    /// Reads a frame of at most `limit` bytes, which has to begin within `idle`. A tenant with a `pace` waits
    /// before a Produce request is read, so that its backlog stays in its own process.
    pub async fn read(
        input: &mut (impl AsyncRead + Unpin),
        account: &Account,
        pace: impl FnOnce() -> Option<Pace>,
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
        let mut buffer = Vec::new();
        let mut memory = Memory { share: account.share(), paced: None };
        if length > FREE_BYTES
            && let Some(pace) = pace()
        {
            let key = time::timeout(FRAME_WITHIN, input.read_i16()).await.map_err(slow)??;
            buffer.put_i16(key);
            if key == ApiKey::Produce as i16 {
                memory.paced = Some(pace.requests.take(length).await);
            }
        }
        let mut deadline = Instant::now() + FRAME_WITHIN;
        for start in (0..length).step_by(STEP_BYTES) {
            let end = length.min(start + STEP_BYTES);
            // The first step is charged after it has arrived, the others before.
            if start > 0 {
                let began = Instant::now();
                memory.grow(end - start).await;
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
        memory.grow(length.min(STEP_BYTES)).await;
        Ok(Self { bytes: buffer.into(), memory })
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
        Frame::read(
            &mut input,
            &budget.account(""),
            || None,
            MAX_FRAME_BYTES,
            Duration::from_secs(600),
        )
        .await
    }

    #[tokio::test]
    async fn frames_end_exactly_where_their_length_says() {
        let lengths = [0, 1, STEP_BYTES, STEP_BYTES + 1, 3 * FIRST_BYTES];
        let sent = lengths.map(framed).concat();
        let budget = budget();
        let mut input = &sent[..];
        for length in lengths {
            assert_eq!(read(&mut input, &budget).await.unwrap().bytes, framed(length)[4..]);
        }
        assert!(matches!(read(&framed(9)[..8], &budget).await, Err(Closed::Gone)));
        assert_eq!(budget.used_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_claimed_length_takes_nothing_from_the_budget_and_times_out() {
        let (budget, (mut client, server)) = (budget(), tokio::io::duplex(64));
        client.write_u32(MAX_FRAME_BYTES as u32).await.unwrap();
        let meanwhile = async {
            time::sleep(FRAME_WITHIN / 2).await;
            assert_eq!(budget.used_bytes(), 0);
        };
        let (frame, ()) = tokio::join!(read(server, &budget), meanwhile);
        assert!(frame.unwrap_err().to_string().contains("to arrive"));
        let huge = read(&[0x7f, 0xff, 0xff, 0xff][..], &budget).await.unwrap_err();
        assert!(huge.to_string().contains("the limit is 104857600"), "{huge}");
    }

    #[tokio::test(start_paused = true)]
    async fn only_one_frame_exceeds_the_budget_and_small_ones_still_pass() {
        let large = framed(BUDGET_BYTES + (1 << 20));
        let budget = budget();
        let first = read(&large[..], &budget).await.unwrap();
        let mut second = std::pin::pin!(read(&large[..], &budget));
        assert!(time::timeout(FRAME_WITHIN * 2, &mut second).await.is_err());
        read(&framed(FREE_BYTES)[..], &budget).await.unwrap();
        drop(first);
        assert_eq!(second.await.unwrap().bytes.len(), large.len() - 4);
    }
}
