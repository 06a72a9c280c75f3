//! Reading for a consumer's next request while it works on the last answer. Clients have one fetch in flight for each
//! partition, so without this the consumer and the cluster would take turns at being idle.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until},
};

use super::{
    chunk::{self, Chunk, Shape, Wanted},
    log::{Log, STEP_TIMEOUT, until},
    memory::{Memory, Share, settle},
    watch::Watch,
};
use crate::refusal::Refusal;

/// How long records wait for the request that they were read for.
const KEPT_FOR: Duration = Duration::from_secs(2);

/// What is known about the next reads of one log by one caller.
#[derive(Default)]
pub(super) struct Ahead {
    /// By offset and limit.
    chunks: Mutex<HashMap<(u64, usize), oneshot::Receiver<(Chunk, Share)>>>,
    /// From the last read.
    shape: Mutex<Shape>,
}

impl Watch {
    /// How large a read with this limit will probably be, at most.
    pub fn estimate(&self, limit: usize) -> usize {
        limit.max(self.ahead.shape.lock().batch_bytes)
    }

    /// The records from an offset that is below the log's end.
    pub async fn read(&self, log: &Log, from: u64, limit: usize) -> Result<Chunk, Refusal> {
        let ahead = self.ahead.chunks.lock().remove(&(from, limit));
        if let Some(ahead) = ahead {
            // The caller may have lost its permission since, and the records may have been deleted.
            let (bounds, ahead) = tokio::join!(log.bounds(), ahead);
            let bounds = bounds?;
            self.observe(bounds);
            if let Ok((chunk, _share)) = ahead
                && from >= log.earliest(bounds)
                // A consumer that has just begun must get no value whose tombstone was trimmed earlier.
                && (from >= bounds.start || chunk.bounds.start == bounds.start)
            {
                return Ok(chunk);
            }
        }
        Box::pin(self.read_now(log, from, limit)).await
    }

    /// Prepares the same [`Self::read`], if there is memory to spare.
    pub fn read_ahead(self: &Arc<Self>, log: &Log, from: u64, limit: usize, memory: &Memory) {
        if self.arrival(from).is_some() {
            return;
        }
        let mut chunks = self.ahead.chunks.lock();
        if chunks.contains_key(&(from, limit)) || from < log.earliest(self.bounds()) {
            return;
        }
        let Some(share) = memory.try_spare(self.estimate(limit)) else { return };
        let (sender, receiver) = oneshot::channel();
        chunks.insert((from, limit), receiver);
        let (watch, log, started) = (self.clone(), log.clone(), Instant::now());
        tokio::spawn(async move {
            let read = until(started + STEP_TIMEOUT, Box::pin(watch.read_now(&log, from, limit)));
            // Without a chunk, the request reads for itself, and gets the error if it lasts.
            let chunk = read.await.ok().and_then(|chunk| {
                let share = settle(share, chunk.bytes())?;
                Some((chunk, share))
            });
            if chunk.map(move |chunk| sender.send(chunk).is_ok()) == Some(true) {
                sleep_until(started + KEPT_FOR).await;
            }
            watch.ahead.chunks.lock().remove(&(from, limit));
        });
    }

    async fn read_now(&self, log: &Log, from: u64, limit: usize) -> Result<Chunk, Refusal> {
        let mut shape = *self.ahead.shape.lock();
        let chunk = chunk::read(log, Wanted { from, limit }, self.bounds(), &mut shape).await?;
        *self.ahead.shape.lock() = shape;
        self.observe(chunk.bounds);
        Ok(chunk)
    }
}
