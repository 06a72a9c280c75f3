//! The memory and the threads for decoding, shared by all connections.
//!
//! A batch's size is known only when it is decoded. So a batch first takes one of a few decoders, and keeps it until
//! it has its share of the bytes in flight. That can't deadlock: a batch that has its share needs nothing more, and
//! returns it at the latest when its request has timed out.
//!
//! A batch that unpacks to more than a decoder's buffer is *oversized*. Such batches are decoded one at a time, and
//! have their own budget, so that the others never wait for them.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use quorate_client::{Batch, MAX_BATCH_BYTES};
use quorate_packing::kafka::{Header, UNCOMPRESSED};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    codec::{self, Rules},
    refusal::Refusal,
};

/// Decoded batches that are not answered yet. Nodes read at most 8 MiB ahead on a stream, so more would only wait.
const IN_FLIGHT_BYTES: usize = 32 << 20;

/// What a batch costs in addition to its records: at worst, a lane and its queues.
const OVERHEAD_BYTES: usize = 4 << 10;

/// Each needs `MAX_BATCH_BYTES` for the decompressed records, and usually as much for the result.
const DECODERS: usize = 4;

/// The largest batch after decompression.
const MAX_UNPACKED_BYTES: usize = 32 << 20;

/// Oversized batches that are not answered yet. Tiny records can take more when they are stored, and such a batch then
/// has this budget to itself.
const OVERSIZED_BYTES: usize = 2 * MAX_UNPACKED_BYTES;

/// Up to this size, decoding takes well under a millisecond, and isn't worth a switch of threads.
pub(super) const INLINE_BYTES: usize = 256 << 10;

/// A compressed batch of up to this size is tried without a switch of threads too. If it grows beyond the second
/// limit, that work is wasted, so the ratio of the two is more than usual data reaches.
const INLINE_COMPRESSED_BYTES: usize = 64 << 10;
const INLINE_DECOMPRESSED_BYTES: usize = 1 << 20;

const _: () = assert!(INLINE_DECOMPRESSED_BYTES <= MAX_BATCH_BYTES);
const _: () = assert!(MAX_BATCH_BYTES + OVERHEAD_BYTES <= IN_FLIGHT_BYTES);

pub(super) struct Budget {
    bytes: Arc<Semaphore>,
    decoders: Arc<Semaphore>,
    /// The buffers of decoders that are not in use.
    scratch: Mutex<Vec<Vec<u8>>>,
    oversized_bytes: Arc<Semaphore>,
    oversized_decoder: Arc<Semaphore>,
}

/// A batch that may be in flight.
pub(super) struct Admitted {
    pub pieces: Vec<Batch>,
    pub share: OwnedSemaphorePermit,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(IN_FLIGHT_BYTES)),
            decoders: Arc::new(Semaphore::new(DECODERS)),
            scratch: Mutex::default(),
            oversized_bytes: Arc::new(Semaphore::new(OVERSIZED_BYTES)),
            oversized_decoder: Arc::new(Semaphore::new(1)),
        }
    }
}

impl Budget {
    /// Decodes a batch, and waits until it may be in flight.
    pub async fn admit(&self, batch: Bytes, rules: Rules) -> Result<Admitted, Refusal> {
        let decoder = acquire(&self.decoders, 1).await;
        match self.decode(batch.clone(), rules).await {
            Ok(pieces) => {
                let share = acquire(&self.bytes, cost(&pieces).min(IN_FLIGHT_BYTES)).await;
                Ok(Admitted { pieces, share })
            }
            Err(refusal) if is_too_large(&refusal) => {
                drop(decoder);
                Box::pin(self.admit_oversized(batch, rules)).await
            }
            Err(refusal) => Err(refusal),
        }
    }

    async fn admit_oversized(&self, batch: Bytes, rules: Rules) -> Result<Admitted, Refusal> {
        let decoder = acquire(&self.oversized_decoder, 1).await;
        // The thread has the permit, because it goes on even if this future is dropped.
        let decode =
            move || (codec::decode(&batch, rules, &mut vec![0; MAX_UNPACKED_BYTES]), decoder);
        let (pieces, _decoder) = on_another_thread(decode).await?;
        let pieces = pieces?;
        let share = acquire(&self.oversized_bytes, cost(&pieces).min(OVERSIZED_BYTES)).await;
        Ok(Admitted { pieces, share })
    }

    /// Waits until a batch of this size may be in flight.
    pub async fn share(&self, bytes: usize) -> OwnedSemaphorePermit {
        acquire(&self.bytes, bytes + OVERHEAD_BYTES).await
    }

    /// Waits until no batch is in flight.
    pub async fn unused(&self) {
        drop(acquire(&self.bytes, IN_FLIGHT_BYTES).await);
        drop(acquire(&self.oversized_bytes, OVERSIZED_BYTES).await);
    }

    async fn decode(&self, batch: Bytes, rules: Rules) -> Result<Vec<Batch>, Refusal> {
        let spare = self.scratch.lock().pop();
        let mut scratch = spare.unwrap_or_else(|| vec![0; MAX_BATCH_BYTES]);
        let inline_bytes = match Header::of(&batch) {
            Ok(header) if rules.recompresses(&header) => 0,
            Ok(header) if header.codec() != UNCOMPRESSED => INLINE_COMPRESSED_BYTES,
            _ => INLINE_BYTES,
        };
        let inline = (batch.len() <= inline_bytes)
            .then(|| codec::decode(&batch, rules, &mut scratch[..INLINE_DECOMPRESSED_BYTES]))
            .filter(|decoded| !decoded.as_ref().is_err_and(is_too_large));
        let (decoded, scratch) = match inline {
            Some(decoded) => (decoded, scratch),
            None => {
                let decode = move || (codec::decode(&batch, rules, &mut scratch), scratch);
                on_another_thread(decode).await?
            }
        };
        self.scratch.lock().push(scratch);
        decoded
    }
}

fn is_too_large(refusal: &Refusal) -> bool {
    refusal.error == ResponseError::MessageTooLarge
}

fn cost(pieces: &[Batch]) -> usize {
    pieces.iter().map(|piece| piece.bytes().len() + OVERHEAD_BYTES).sum()
}

async fn on_another_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Refusal> {
    let stopping = |_| Refusal::new(ResponseError::RequestTimedOut, "the gateway is stopping");
    tokio::task::spawn_blocking(work).await.map_err(stopping)
}

async fn acquire(semaphore: &Arc<Semaphore>, permits: usize) -> OwnedSemaphorePermit {
    // Waiting counts against the task's turn even if it ends at once, and a yield would divide a request. This
    // overtakes nobody, because released permits go to the waiting callers first.
    if let Ok(permit) = semaphore.clone().try_acquire_many_owned(permits as u32) {
        return permit;
    }
    semaphore.clone().acquire_many_owned(permits as u32).await.expect("it is never closed")
}
