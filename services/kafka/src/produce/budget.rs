//! The memory for decoded batches, shared by all connections.
//!
//! A batch's size is known only when it is decoded. So a batch takes a share for the most that one attempt can yield,
//! and corrects it afterwards. If the batch is larger, it returns that share, and tries again with a higher limit. That
//! can't deadlock: a batch that has its share needs nothing more, and returns it at the latest when its request has
//! timed out.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use quorate_budget::{Budget, Share};
use quorate_client::{Batch, MAX_BATCH_BYTES};
use quorate_packing::kafka::{Header, UNCOMPRESSED};

use crate::{
    codec::{self, Rules},
    refusal::Refusal,
    security::Tenant,
};

/// Batches that are being decoded, or are not answered yet. Nodes read at most 8 MiB ahead on a stream, so more would
/// only wait.
const BUDGET_BYTES: usize = 48 << 20;

/// What a batch costs in addition to its records: at worst, a lane and its queues.
const OVERHEAD_BYTES: usize = 4 << 10;

/// Buffers for decompression that are kept while they are not in use.
const SPARE_BUFFERS: usize = 4;

/// The largest batch after decompression.
const MAX_UNPACKED_BYTES: usize = 32 << 20;

/// Up to this size, decoding takes well under a millisecond, and isn't worth a switch of threads.
pub(super) const INLINE_BYTES: usize = 256 << 10;

/// A compressed batch of up to this size is tried without a switch of threads too. If it grows beyond the second
/// limit, that work is wasted, so the ratio of the two is more than usual data reaches.
const INLINE_COMPRESSED_BYTES: usize = 64 << 10;
const INLINE_DECOMPRESSED_BYTES: usize = 1 << 20;

/// The limits of the attempts to decode a batch. Only a small one begins with the first.
const ATTEMPTS: [usize; 3] = [INLINE_DECOMPRESSED_BYTES, MAX_BATCH_BYTES, MAX_UNPACKED_BYTES];

/// How often a gateway that stops checks for batches in flight.
const CHECK_EVERY: Duration = Duration::from_millis(10);

const _: () = assert!(INLINE_DECOMPRESSED_BYTES <= MAX_BATCH_BYTES);
const _: () = assert!(
    MAX_BATCH_BYTES <= BUDGET_BYTES / 10,
    "it fits next to a tenant that has all it can get"
);

pub(super) struct Batches {
    budget: Budget,
    /// Each has `MAX_BATCH_BYTES`.
    spare: Mutex<Vec<Vec<u8>>>,
}

/// The memory of a batch in flight.
pub(super) struct Memory {
    share: Share,
    /// Its part of its tenant's [`Pace`](crate::security::Tenant::pace).
    paced: Option<Share>,
}

/// A batch that may be in flight.
pub(super) struct Admitted {
    pub pieces: Vec<Batch>,
    pub memory: Memory,
}

impl Default for Batches {
    fn default() -> Self {
        Self { budget: Budget::new(BUDGET_BYTES), spare: Mutex::default() }
    }
}

impl Batches {
    /// Waits until a batch may be in flight, and decodes it.
    pub async fn admit(
        &self,
        tenant: &Tenant,
        batch: Bytes,
        rules: Rules,
    ) -> Result<Admitted, Refusal> {
        let (inline_bytes, may_grow) = match Header::of(&batch) {
            Ok(header) if rules.recompresses(&header) => (0, true),
            Ok(header) if header.codec() != UNCOMPRESSED => (INLINE_COMPRESSED_BYTES, true),
            _ => (INLINE_BYTES, false),
        };
        let paced = pace(tenant, batch.len()).await;
        let account = tenant.account(&self.budget);
        let mut attempt = usize::from(batch.len() > inline_bytes);
        loop {
            let limit = ATTEMPTS[attempt];
            let share =
                account.take(if may_grow { limit } else { batch.len() } + OVERHEAD_BYTES).await;
            let (decoded, share) = self.decode(batch.clone(), rules, limit, share).await?;
            match decoded {
                Ok(pieces) => {
                    let bytes =
                        pieces.iter().map(|piece| piece.bytes().len() + OVERHEAD_BYTES).sum();
                    let mut memory = Memory { share, paced };
                    memory.share.set(bytes);
                    memory.paced.iter_mut().for_each(|paced| paced.set(bytes));
                    return Ok(Admitted { pieces, memory });
                }
                Err(refusal) if is_too_large(&refusal) && limit < MAX_UNPACKED_BYTES => {
                    attempt += 1
                }
                Err(refusal) => return Err(refusal),
            }
        }
    }

    /// Waits until a batch that is refused already may be queued.
    pub async fn admit_refused(&self, tenant: &Tenant) -> Memory {
        let paced = pace(tenant, 0).await;
        Memory { share: tenant.account(&self.budget).take(OVERHEAD_BYTES).await, paced }
    }

    /// Waits until no batch is in flight.
    pub async fn unused(&self) {
        while self.budget.used_bytes() > 0 {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    /// One attempt. The work has the share, because another thread goes on even if this future is dropped.
    async fn decode(
        &self,
        batch: Bytes,
        rules: Rules,
        limit: usize,
        share: Share,
    ) -> Result<(Result<Vec<Batch>, Refusal>, Share), Refusal> {
        let spare = (limit <= MAX_BATCH_BYTES).then(|| self.spare.lock().pop()).flatten();
        let mut buffer = spare.unwrap_or_else(|| vec![0; limit.max(MAX_BATCH_BYTES)]);
        let work = move || (codec::decode(&batch, rules, &mut buffer[..limit]), buffer, share);
        let (decoded, buffer, share) = if limit == INLINE_DECOMPRESSED_BYTES {
            work()
        } else {
            let stopping =
                |_| Refusal::new(ResponseError::RequestTimedOut, "the gateway is stopping");
            tokio::task::spawn_blocking(work).await.map_err(stopping)?
        };
        let mut spare = self.spare.lock();
        if buffer.len() == MAX_BATCH_BYTES && spare.len() < SPARE_BUFFERS {
            spare.push(buffer);
        }
        Ok((decoded, share))
    }
}

async fn pace(tenant: &Tenant, bytes: usize) -> Option<Share> {
    Some(tenant.pace()?.batches.take(bytes + OVERHEAD_BYTES).await)
}

fn is_too_large(refusal: &Refusal) -> bool {
    refusal.error == ResponseError::MessageTooLarge
}
