//! The memory and the threads for decoding, shared by all connections.
//!
//! A batch's size is known only when it is decoded. So a batch first takes one of a few decoders, and keeps it until
//! it has its share of the bytes in flight. That can't deadlock: a batch that has its share needs nothing more, and
//! returns it at the latest when its request has timed out.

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

/// Each needs up to twice `MAX_BATCH_BYTES`: for the decompressed records, and for the result.
const DECODERS: usize = 4;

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
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(IN_FLIGHT_BYTES)),
            decoders: Arc::new(Semaphore::new(DECODERS)),
            scratch: Mutex::default(),
        }
    }
}

impl Budget {
    /// Decodes a batch, and waits until it may be in flight.
    pub async fn admit(
        &self,
        batch: Bytes,
        rules: Rules,
    ) -> Result<(Batch, OwnedSemaphorePermit), Refusal> {
        let _decoder = acquire(&self.decoders, 1).await;
        let batch = self.decode(batch, rules).await?;
        let share = self.share(batch.bytes().len()).await;
        Ok((batch, share))
    }

    /// Waits until a batch of this size may be in flight.
    pub async fn share(&self, bytes: usize) -> OwnedSemaphorePermit {
        acquire(&self.bytes, bytes + OVERHEAD_BYTES).await
    }

    /// Waits until no batch is in flight.
    pub async fn unused(&self) {
        drop(acquire(&self.bytes, IN_FLIGHT_BYTES).await);
    }

    async fn decode(&self, batch: Bytes, rules: Rules) -> Result<Batch, Refusal> {
        let spare = self.scratch.lock().pop();
        let mut scratch = spare.unwrap_or_else(|| vec![0; MAX_BATCH_BYTES]);
        let too_large = |refusal: &Refusal| refusal.error == ResponseError::MessageTooLarge;
        let is_compressed = Header::of(&batch).is_ok_and(|header| header.codec() != UNCOMPRESSED);
        let inline_bytes = if is_compressed { INLINE_COMPRESSED_BYTES } else { INLINE_BYTES };
        let inline = (batch.len() <= inline_bytes)
            .then(|| codec::decode(&batch, rules, &mut scratch[..INLINE_DECOMPRESSED_BYTES]))
            .filter(|decoded| !decoded.as_ref().is_err_and(too_large));
        let (decoded, scratch) = match inline {
            Some(decoded) => (decoded, scratch),
            None => {
                let decode = move || (codec::decode(&batch, rules, &mut scratch), scratch);
                tokio::task::spawn_blocking(decode).await.map_err(|_| {
                    Refusal::new(ResponseError::RequestTimedOut, "the gateway is stopping")
                })?
            }
        };
        self.scratch.lock().push(scratch);
        decoded
    }
}

async fn acquire(semaphore: &Arc<Semaphore>, permits: usize) -> OwnedSemaphorePermit {
    // Waiting counts against the task's turn even if it ends at once, and a yield would divide a request. This
    // overtakes nobody, because released permits go to the waiting callers first.
    if let Ok(permit) = semaphore.clone().try_acquire_many_owned(permits as u32) {
        return permit;
    }
    semaphore.clone().acquire_many_owned(permits as u32).await.expect("it is never closed")
}
