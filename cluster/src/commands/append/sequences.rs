//! The producer of `quorate topic produce`. A resumed run sends its first batch as the failed run did, so a partition
//! that has its part recognises it.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::future::join_all;
use quorate_client::{AppendOptions, Appended, Batch, Client, Error, ErrorKind, ProducerId};

/// A pipe may stay open for months, and a partition forgets a producer after a quiet day.
const LIFETIME: Duration = Duration::from_secs(60 * 60);
/// A producer that is not ended in this time expires.
const END_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Sequences {
    pub id: ProducerId,
    /// For each partition that has acknowledged a part: its log, and the next sequence.
    next: BTreeMap<u32, (String, u64)>,
    began: Instant,
    /// A partition has forgotten the id.
    pub is_forgotten: bool,
}

impl Default for Sequences {
    fn default() -> Self {
        Self {
            id: ProducerId::random(),
            next: BTreeMap::new(),
            began: Instant::now(),
            is_forgotten: false,
        }
    }
}

impl Sequences {
    pub fn next_in(&self, partition: u32) -> u64 {
        self.next.get(&partition).map_or(0, |(_, sequence)| *sequence)
    }

    pub fn acknowledged(&mut self, partition: u32, log: String) {
        self.next.entry(partition).or_insert((log, 0)).1 += 1;
    }

    /// Takes a new id if that is due. All parts so far must be acknowledged.
    pub async fn renew(&mut self, client: &Client) {
        if self.is_forgotten || self.began.elapsed() > LIFETIME {
            std::mem::take(self).end(client).await;
        }
    }

    /// Makes the partitions forget the id. All parts must be acknowledged.
    pub async fn end(&self, client: &Client) {
        let client = client.with_timeout(END_TIMEOUT);
        // A partition that misses this forgets it after a day.
        join_all(self.next.values().map(|(log, _)| client.end_producer(log, self.id, None))).await;
    }
}

/// Appends a part with its producer and sequence. Also returns whether the log has recognised the producer: if it has
/// forgotten it, the part is appended as a new one.
pub(super) async fn append(
    client: &Client,
    log: &str,
    part: Batch,
    producer: (ProducerId, u64),
    writer_epoch: Option<u64>,
) -> Result<(Appended, bool), Error> {
    let options =
        AppendOptions { producer: Some(producer), writer_epoch, ..AppendOptions::default() };
    match client.append_with(log, part.clone(), &options).await {
        Err(error)
            if matches!(error.kind(), ErrorKind::ProducerUnknown | ErrorKind::SequenceGap) =>
        {
            let options = AppendOptions { producer: None, ..options };
            Ok((client.append_once(log, part, &options).await?, false))
        }
        appended => Ok((appended?, true)),
    }
}
