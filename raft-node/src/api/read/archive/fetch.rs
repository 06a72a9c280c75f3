//! Finds records in the archive, in a few tasks at a time.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_proto::v1 as wire;
use quorate_state_machine::{
    outcome::LogDescription,
    types::{Offset, TimestampMs},
};
use tokio::sync::{Semaphore, oneshot};

use super::{Start, floor};
use crate::{api::errors::ApiError, runtime};

/// Fetches that run at once. They share the processor and the network with appends.
const SLOTS: usize = 8;

/// A store that stops answering frees its slot after this time.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Records from the archive.
#[derive(Debug, Default)]
pub struct Batches {
    pub batches: Vec<wire::StoredBatch>,
    /// The name under which they were archived, if the log was restored under another one.
    pub original: Option<String>,
}

/// The seam to the cluster's archive. All methods concern only the records of `log`, including those
/// that it has inherited, and return `None` if the archive has none. If they can't tell, they fail.
#[async_trait]
pub trait Archive: Send + Sync {
    /// Consecutive batches, about one message of them. The first one holds `offset`.
    async fn batches(
        &self,
        log: &LogDescription,
        offset: Offset,
    ) -> Result<Option<Batches>, ApiError>;

    /// The first archived record with this offset or a higher one.
    async fn first_from(
        &self,
        log: &LogDescription,
        offset: Offset,
    ) -> Result<Option<Offset>, ApiError>;

    /// The first archived record of this time or later.
    async fn first_since(
        &self,
        log: &LogDescription,
        time: TimestampMs,
    ) -> Result<Option<Offset>, ApiError>;
}

/// The first records that can be read, at or after the start that was asked for.
#[derive(Debug)]
pub(super) struct Fetched {
    pub from: Offset,
    /// Empty if `from` is the local start offset.
    pub batches: Vec<wire::StoredBatch>,
    /// As in [`Batches`].
    pub original: Option<String>,
}

/// A node's access to the archive.
pub struct ArchiveReads {
    archive: Option<Arc<dyn Archive>>,
    slots: Arc<Semaphore>,
}

impl ArchiveReads {
    /// `None`: no archive is configured.
    #[must_use]
    pub fn new(archive: Option<Arc<dyn Archive>>) -> Self {
        Self { archive, slots: Arc::new(Semaphore::new(SLOTS)) }
    }

    /// Starts a fetch. It has a task of its own, so it frees its slot however slow the reader is. Once it has a slot,
    /// it also outlives a caller that gives up, whose retry then finds the records in the cache.
    pub(super) fn fetch(
        &self,
        log: &LogDescription,
        start: Start,
    ) -> Result<oneshot::Receiver<Result<Fetched, ApiError>>, ApiError> {
        let Some(archive) = self.archive.clone() else {
            return Err(ApiError::no_archive(log.name.as_str(), log.start_offset.0));
        };
        let (slots, log) = (self.slots.clone(), log.clone());
        let (mut sender, receiver) = oneshot::channel();
        runtime::spawn(async move {
            let _slot = tokio::select! {
                slot = slots.acquire() => slot.expect("the semaphore is never closed"),
                () = sender.closed() => return,
            };
            let found = runtime::timeout(FETCH_TIMEOUT, find(&*archive, &log, start)).await;
            // The caller may have gone.
            let _ =
                sender.send(found.unwrap_or_else(|_| Err(ApiError::archive_slow(FETCH_TIMEOUT))));
        });
        Ok(receiver)
    }
}

async fn find(
    archive: &dyn Archive,
    log: &LogDescription,
    start: Start,
) -> Result<Fetched, ApiError> {
    let local = log.start_offset;
    let wanted = match start {
        Start::Offset(offset) => offset,
        Start::Time(time) => archive.first_since(log, time).await?.unwrap_or(local),
    };
    let mut from = wanted.max(floor(log));
    // After a gap the records are fetched too, which proves that a reader can continue there.
    while from < local {
        if let Some(Batches { batches, original }) = archive.batches(log, from).await? {
            return match are_consecutive(&batches, from) {
                true => Ok(Fetched { from, batches, original }),
                false => Err(ApiError::archive_damaged(&format!(
                    "its batches at offset {from} are out of order"
                ))),
            };
        }
        from = archive.first_from(log, Offset(from.0 + 1)).await?.unwrap_or(local);
    }
    Ok(Fetched { from: local, batches: Vec::new(), original: None })
}

/// Whether the first batch holds `from`, and each of the others begins where the previous one ends.
fn are_consecutive(batches: &[wire::StoredBatch], from: Offset) -> bool {
    let end = |batch: &wire::StoredBatch| batch.first_offset.checked_add(batch.count.into());
    let follows = |pair: &[wire::StoredBatch]| end(&pair[0]) == Some(pair[1].first_offset);
    batches.first().is_some_and(|first| first.first_offset <= from.0 && end(first) > Some(from.0))
        && batches.iter().all(|batch| end(batch) > Some(batch.first_offset))
        && batches.windows(2).all(follows)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use quorate_proto::v1::ErrorKind;
    use quorate_state_machine::types::{Incarnation, LogName};

    use super::*;

    /// One record in each batch, whose timestamp is its offset.
    #[derive(Default)]
    struct Records {
        offsets: Vec<u64>,
        delay: Duration,
        reads: AtomicUsize,
    }

    #[async_trait]
    impl Archive for Records {
        async fn batches(
            &self,
            _: &LogDescription,
            offset: Offset,
        ) -> Result<Option<Batches>, ApiError> {
            self.reads.fetch_add(1, Ordering::Relaxed);
            runtime::sleep(self.delay).await;
            let batch =
                wire::StoredBatch { first_offset: offset.0, count: 1, ..Default::default() };
            Ok(self
                .offsets
                .contains(&offset.0)
                .then(|| Batches { batches: vec![batch], original: None }))
        }

        async fn first_from(
            &self,
            _: &LogDescription,
            offset: Offset,
        ) -> Result<Option<Offset>, ApiError> {
            Ok(self.offsets.iter().copied().map(Offset).find(|archived| *archived >= offset))
        }

        async fn first_since(
            &self,
            log: &LogDescription,
            time: TimestampMs,
        ) -> Result<Option<Offset>, ApiError> {
            self.first_from(log, Offset(time.0)).await
        }
    }

    /// Its local records begin at offset 10.
    fn log(trimmed_on_request: u64) -> LogDescription {
        LogDescription {
            name: LogName::new("orders").unwrap(),
            incarnation: Incarnation(1),
            start_offset: Offset(10),
            next_offset: Offset(20),
            writer_epoch: None,
            created: TimestampMs(0),
            last_timestamp: TimestampMs(19),
            stored_bytes: 0,
            sent_bytes: None,
            sent_compressed: false,
            producers: 0,
            read_level: None,
            retention: None,
            archive_reads: true,
            trimmed_on_request: Offset(trimmed_on_request),
            copying: None,
            mirroring: Default::default(),
            table: None,
            expiry_off: false,
            attributes_version: 0,
            lineage: Default::default(),
            attributes: None,
            partitions: 0,
        }
    }

    #[tokio::test]
    async fn a_fetch_begins_at_the_first_record_that_can_be_read() {
        let archive = Records { offsets: vec![2, 3, 6, 7, 12], ..Records::default() };
        // Trimmed on request, wanted, found.
        let table = [
            (0, 0, 2),
            (0, 3, 3),
            (0, 4, 6),
            (0, 8, 10),
            (3, 2, 3),
            (4, 2, 6),
            (8, 2, 10),
            (3, 7, 7),
        ];
        for (trimmed, wanted, from) in table {
            for start in [Start::Offset(Offset(wanted)), Start::Time(TimestampMs(wanted))] {
                let found = find(&archive, &log(trimmed), start).await.unwrap();
                let first = found.batches.first().map(|batch| batch.first_offset);
                let expected = (from, (from < 10).then_some(from));
                assert_eq!((found.from.0, first), expected, "{trimmed}, {start:?}");
            }
        }
    }

    #[test]
    fn batches_out_of_order_are_noticed() {
        let table: [(&[(u64, u32)], bool); 7] = [
            (&[(4, 2), (6, 1)], true),
            (&[], false),
            (&[(3, 2)], false),
            (&[(6, 1)], false),
            (&[(5, 1), (7, 1)], false),
            (&[(5, 1), (6, 0)], false),
            (&[(5, 2), (6, 1)], false),
        ];
        for (spans, expected) in table {
            let batch = |&(first_offset, count): &(u64, u32)| wire::StoredBatch {
                first_offset,
                count,
                ..Default::default()
            };
            let batches: Vec<_> = spans.iter().map(batch).collect();
            assert_eq!(are_consecutive(&batches, Offset(5)), expected, "{spans:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn eight_fetches_run_at_once_and_unread_results_hold_no_slot() {
        let delay = Duration::from_secs(2);
        let archive = Arc::new(Records { offsets: vec![0], delay, ..Records::default() });
        let reads = ArchiveReads::new(Some(archive.clone()));
        let fetch = |_| reads.fetch(&log(0), Start::Offset(Offset(0))).unwrap();
        let mut fetches: Vec<_> = (0..20).map(fetch).collect();
        runtime::sleep(delay / 2).await;
        assert_eq!(archive.reads.load(Ordering::Relaxed), 8);
        // The caller of one that waits for a slot goes away.
        drop(fetches.remove(15));
        fetches.pop().unwrap().await.unwrap().unwrap();
        assert_eq!(archive.reads.load(Ordering::Relaxed), 19);
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_never_answers_is_unavailable() {
        let archive = Records { delay: FETCH_TIMEOUT * 2, ..Records::default() };
        let reads = ArchiveReads::new(Some(Arc::new(archive)));
        let fetch = reads.fetch(&log(0), Start::Offset(Offset(0))).unwrap();
        assert_eq!(fetch.await.unwrap().unwrap_err().0.kind(), ErrorKind::Unavailable);
    }
}
