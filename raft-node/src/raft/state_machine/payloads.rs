//! Reads the payloads of committed entries just before they are applied.
//!
//! openraft reads ahead of apply, and bounds that in entries only: about a thousand, or any number that is committed
//! at once. A replica whose state lags behind its log would hold gigabytes. So the log storage gives openraft empty
//! entries, and their payloads are read here in bounded pieces. They are still in the log, because a committed entry is
//! never truncated, and is purged only when the state has it.

use std::{io, ops::Range, sync::Arc, vec};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};

use crate::{
    log_store::RawEntry,
    raft::{
        log_storage::{MAX_APPEND_BYTES, RaftLog, term_of},
        types::alias::RaftLogId,
    },
};

/// Reads a bounded piece from the start of a range. Hides the type of the log.
pub(super) type ReadPiece =
    Arc<dyn Fn(Range<u64>) -> BoxFuture<'static, io::Result<Vec<RawEntry>>> + Send + Sync>;

pub(super) fn from_log(log: impl RaftLog) -> ReadPiece {
    Arc::new(move |range| {
        let log = log.clone();
        async move { log.read(range.start, range.end, MAX_APPEND_BYTES).await }.boxed()
    })
}

/// The payloads for one call of apply.
pub(super) struct Payloads {
    read: Option<ReadPiece>,
    /// The index after the last entry to apply.
    end: u64,
    piece: vec::IntoIter<RawEntry>,
}

impl Payloads {
    pub(super) fn new(read: Option<ReadPiece>, end: u64) -> Self {
        Self { read, end, piece: vec::IntoIter::default() }
    }

    /// The payload of an entry. To be called in the order of the log.
    pub(super) async fn take(&mut self, id: RaftLogId) -> io::Result<Bytes> {
        let is_wanted = |entry: &RawEntry| entry.index == id.index && entry.term == term_of(&id);
        if let Some(entry) = self.piece.find(is_wanted) {
            return Ok(entry.payload);
        }
        let read = self.read.as_ref().expect("invariant: a core's state machine has the log");
        self.piece = read(id.index..self.end).await?.into_iter();
        let missing = || io::Error::other(format!("the Raft log lacks the committed entry {id}"));
        self.piece.find(is_wanted).map(|entry| entry.payload).ok_or_else(missing)
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use openraft::{EntryPayload, storage::RaftLogReader};

    use super::*;
    use crate::{
        log_store::{LogStore, Options},
        raft::{
            log_storage::{KIND_NORMAL, LogStorage, log_id},
            types::{EntryData, alias::Entry},
        },
    };

    #[tokio::test]
    async fn entries_that_wait_for_apply_take_a_bounded_amount_of_memory() {
        const ENTRIES: u64 = 10;
        const PER_PIECE: usize = 4;
        let dir = tempfile::tempdir().unwrap();
        let options = Options { segment_bytes: 8 << 20, ..Options::default() };
        let (store, _) = LogStore::open(dir.path(), options).unwrap();
        let log = store.group(0);
        let payload = |index| Bytes::from(vec![index as u8; MAX_APPEND_BYTES as usize / PER_PIECE]);
        let entry =
            |index: u64| RawEntry { term: 2, index, kind: KIND_NORMAL, payload: payload(index) };
        let (done, durable) = tokio::sync::oneshot::channel();
        let done = Box::new(move |result| drop(done.send(result)));
        RaftLog::append(&log, (0..ENTRIES).map(entry).collect(), done);
        durable.await.unwrap().unwrap();

        let mut storage = LogStorage::new(log.clone());
        let waiting: Vec<Entry> =
            storage.entries_stream(0..ENTRIES).await.try_collect().await.unwrap();
        assert_eq!(waiting.len() as u64, ENTRIES);
        let mut payloads = Payloads::new(Some(from_log(log)), ENTRIES);
        for entry in waiting {
            assert_eq!(entry.payload, EntryPayload::Normal(EntryData(Bytes::new())));
            assert_eq!(payloads.take(entry.log_id).await.unwrap(), payload(entry.log_id.index));
            assert!(payloads.piece.len() < PER_PIECE);
        }
        assert!(payloads.take(log_id(3, 0)).await.is_err(), "the entry of another term");
        assert!(payloads.take(log_id(2, ENTRIES)).await.is_err(), "an entry past the end");
    }
}
