//! Where a replay begins in a log whose expired records are served from the archive.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_client::{Consistency, Error, ErrorKind, Read};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    log::{Bounds, Log, refusal},
    memory::MIB,
    offsets::Found,
};
use crate::{
    call::Call,
    codec::{Time, stored_records},
    refusal::Refusal,
};

/// Consumers reset their offset right after the refusal.
const GAP_KEPT_FOR: Duration = Duration::from_secs(10);
const MAX_GAPS: usize = 20_000;
/// How far a producer's clock may be ahead of the cluster's for a search to find its records.
const CLOCK_MARGIN_MS: u64 = 60_000;

/// A consumer of a log. It may use several connections.
#[derive(PartialEq, Eq, Hash)]
struct Consumer {
    caller: u64,
    host: IpAddr,
    client_id_hash: u64,
    log: Arc<str>,
}

impl Consumer {
    fn of(call: &Call, log: &Log) -> Self {
        Self {
            caller: call.caller.id,
            host: call.peer.ip(),
            client_id_hash: xxh3_64(call.client_id.as_bytes()),
            log: log.partition.log.clone(),
        }
    }
}

/// The offsets at which consumers were just told that records are missing. A consumer that then
/// resets to the earliest offset has to continue after the gap, or it would loop endlessly.
#[derive(Default)]
pub(super) struct Gaps(Mutex<HashMap<Consumer, (u64, Instant)>>);

impl Gaps {
    pub fn note(&self, call: &Call, log: &Log, offset: u64) {
        let mut gaps = self.0.lock();
        if gaps.len() >= MAX_GAPS {
            gaps.clear();
        }
        gaps.insert(Consumer::of(call, log), (offset, Instant::now()));
    }

    /// Any reset uses the entry up, so that it doesn't affect the host's next consumer.
    pub fn take(&self, call: &Call, log: &Log) -> Option<u64> {
        let (offset, noted) = self.0.lock().remove(&Consumer::of(call, log))?;
        (noted.elapsed() < GAP_KEPT_FOR).then_some(offset)
    }
}

/// Whether the archive serves records before the log's start. A table has its rows instead.
pub(super) async fn has_history(log: &Log, bounds: Bounds) -> Result<bool, Refusal> {
    if bounds.start == 0 || log.partition.table || bounds.rows_from.is_some() {
        return Ok(false);
    }
    let consistency = Consistency::new(log.level);
    let (info, _) = log.caller.client.describe_log(&log.partition.log, &consistency).await?;
    Ok(info.archive_reads)
}

/// Where the records continue, if the error reports missing ones.
fn after_gap(error: Error) -> Result<u64, Refusal> {
    let next = error.start_offset().filter(|_| error.kind() == ErrorKind::Trimmed);
    next.ok_or_else(|| refusal(error))
}

/// The offset of the read's first record that exists, or else the log's end.
async fn first_offset(read: Read) -> Result<u64, Refusal> {
    let first = async {
        let mut reader = read.max_records(1).open().await?;
        let end = reader.header().next_offset;
        Ok::<_, Error>(reader.next_batch().await?.map_or(end, |batch| batch.offsets().start))
    };
    first.await.or_else(after_gap)
}

/// The first readable offset from `from` on.
pub(super) async fn earliest(call: &Call, log: &Log, from: u64) -> Result<u64, Refusal> {
    let _share = call.gateway.fetcher.memory.of(&call.caller.tenant).reserve(4 * MIB).await;
    first_offset(log.read().from_offset(from)).await
}

/// The first archived record whose own time is `wanted_ms` or later. The archive is indexed by the
/// time of the append, so this reads on from shortly before that time, until the request times out.
pub(super) async fn search(
    call: &Call,
    log: &Log,
    bounds: Bounds,
    wanted_ms: i64,
) -> Result<Option<Found>, Refusal> {
    let _share = call.gateway.fetcher.memory.of(&call.caller.tenant).reserve(4 * MIB).await;
    let margin_ms = if log.partition.rules.log_append_time { 0 } else { CLOCK_MARGIN_MS };
    let since_ms = wanted_ms.unsigned_abs().saturating_sub(margin_ms);
    let mut next = first_offset(log.read().from_timestamp_ms(since_ms)).await?;
    while next < bounds.start {
        let mut batches = Vec::new();
        let read = async {
            let mut reader = log.read().from_offset(next).max_bytes(MIB as u64).open().await?;
            while let Some(batch) = reader.next_batch().await? {
                batches.push(batch);
            }
            Ok::<_, Error>(())
        };
        let resumed = read.await.err().map(after_gap).transpose()?;
        for batch in &batches {
            for (offset, record) in (batch.first_offset()..).zip(stored_records(batch.bytes())) {
                let time_ms = Time::of(record?.timestamp_ms, batch.timestamp_ms()).ms();
                if offset >= next && time_ms >= wanted_ms {
                    return Ok(Some(Found { offset, time_ms }));
                }
            }
            next = batch.offsets().end;
        }
        next = resumed.unwrap_or(next);
    }
    Ok(None)
}
