//! The task that keeps a watch current. The tails of one caller share a stream to each node.
//!
//! A tail carries records as long as consumers take them from memory. Otherwise it carries only offsets, so that the
//! records of a consumer that lags aren't transferred twice.

use std::time::Duration;

use kafka_protocol::ResponseError;
use quorate_client::{OnTrimmed, TailEvent, Tailer};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

use super::{
    batch,
    compression::{self, compress},
    log::{Bounds, Log, STEP_TIMEOUT, until},
    memory::MIB,
    watch::{LINGER, TRUSTED_FOR, Watch},
};
use crate::refusal::Refusal;

/// Bounds the memory of the tails, here and in the nodes. One connection to a node can carry them all. A
/// log without a tail is polled, which costs several times as much.
const MAX_TAILS: usize = quorate_proto::MAX_SHARED_TAILS;

/// How often a log is checked while it has no tail.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A tail stops carrying records if consumers have taken less than half of this many bytes from memory.
const TRIAL_BYTES: usize = 4 * MIB;

/// It tries again if a consumer reaches the log's end within such a period.
const RETRY_RECORDS_AFTER: Duration = Duration::from_secs(3);

pub(super) struct Tails(Semaphore);

impl Default for Tails {
    fn default() -> Self {
        Self(Semaphore::new(MAX_TAILS))
    }
}

/// Returns when the watch is not wanted, or the log can't be read any more. Errors are left to the requests, which ask
/// the cluster themselves when the watch has ended or is not trusted.
pub(super) async fn follow(log: &Log, watch: &Watch, tails: &Tails) {
    while watch.is_wanted() {
        if let Ok(_permit) = tails.0.try_acquire() {
            match Box::pin(tail(log, watch)).await {
                Ok(()) => return,
                Err(_) => watch.distrust(),
            }
        }
        match Box::pin(until(Instant::now() + STEP_TIMEOUT, log.bounds())).await {
            Ok(bounds) => watch.confirm(bounds, Instant::now() + TRUSTED_FOR),
            Err(refusal) if refusal.error == ResponseError::RequestTimedOut => {}
            Err(_) => return,
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn tail(log: &Log, watch: &Watch) -> Result<(), Refusal> {
    let mut with_records = true;
    while watch.is_wanted() {
        let tail = log
            .tail()
            .shared_with_proofs()
            .timeout(STEP_TIMEOUT)
            .resume_timeout(Some(STEP_TIMEOUT));
        let tail = match with_records {
            true => tail.from_offset(watch.bounds().end).on_trimmed(OnTrimmed::Skip),
            false => tail.offsets_only(),
        };
        let mut tailer = tail.keep_kafka_batches().open().await?;
        match with_records {
            true => receive_records(&mut tailer, log, watch).await?,
            false => receive_offsets(&mut tailer, watch).await?,
        }
        with_records = !with_records;
    }
    Ok(())
}

/// Returns when the records are not wanted.
async fn receive_records(tailer: &mut Tailer, log: &Log, watch: &Watch) -> Result<(), Refusal> {
    let mut received_bytes = 0;
    // A header precedes the records up to its end. A request that learned of that end early would read them itself.
    let mut announced: Option<(Bounds, Instant)> = None;
    loop {
        let Some(event) = next_event(tailer, watch).await? else { return Ok(()) };
        match event {
            TailEvent::Batch(stored) => {
                if received_bytes >= TRIAL_BYTES {
                    if watch.take_demand().bytes_from_memory < TRIAL_BYTES / 2 {
                        return Ok(());
                    }
                    received_bytes = 0;
                }
                let mut out = Vec::with_capacity(batch::expected_bytes(&stored, log));
                batch::write(&mut out, &stored, log)?;
                let out = compress(out, compression::codec(log, tailer.header())).await?;
                received_bytes += out.len();
                watch.keep(stored.offsets(), out.into_boxed_slice().into());
            }
            // After a header is the best moment to end: no message is likely to cross the stream's reset.
            TailEvent::Header(_) if !watch.is_wanted() => return Ok(()),
            TailEvent::Header(header) => {
                let bounds = Bounds::from(&header);
                watch.observe(Bounds { end: bounds.start, ..bounds });
                watch.evict();
                if let Some((overdue, until)) = announced.replace((bounds, trusted_until(tailer))) {
                    watch.confirm(overdue, until);
                }
            }
            _ => {}
        }
        let reached = tailer.next_offset().unwrap_or(0);
        if let Some((bounds, until)) = announced.take_if(|(bounds, _)| bounds.end <= reached) {
            watch.confirm(bounds, until);
            watch.renew_with(tailer.renewal());
        }
    }
}

/// Returns when the records are wanted again, or the watch is not.
async fn receive_offsets(tailer: &mut Tailer, watch: &Watch) -> Result<(), Refusal> {
    let mut period_began = Instant::now();
    loop {
        let Some(event) = next_event(tailer, watch).await? else { return Ok(()) };
        match event {
            TailEvent::Advanced(end) => watch.observe(Bounds { end, ..Bounds::default() }),
            TailEvent::Header(header) => {
                watch.confirm((&header).into(), trusted_until(tailer));
                watch.renew_with(tailer.renewal());
                watch.evict();
                if period_began.elapsed() >= RETRY_RECORDS_AFTER {
                    if watch.take_demand().has_reached_end || !watch.is_wanted() {
                        return Ok(());
                    }
                    period_began = Instant::now();
                }
            }
            _ => {}
        }
    }
}

/// `None`: the tail is quiet, and its watch is not wanted.
async fn next_event(tailer: &mut Tailer, watch: &Watch) -> Result<Option<TailEvent>, Refusal> {
    while tailer.renewal().is_some() {
        if let Ok(event) = timeout(LINGER, tailer.next()).await {
            return Ok(Some(event?));
        }
        watch.evict();
        if !watch.is_wanted() {
            return Ok(None);
        }
    }
    Ok(Some(tailer.next().await?))
}

/// Until when the tail's last header can be relied on.
fn trusted_until(tailer: &Tailer) -> Instant {
    Instant::now() + TRUSTED_FOR.saturating_sub(tailer.age().unwrap_or(TRUSTED_FOR))
}
