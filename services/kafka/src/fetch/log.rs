//! A partition's log as one caller sees it, and the errors that consumers understand.

use std::{sync::Arc, time::Duration};

use kafka_protocol::ResponseError;
use quorate_client::{Consistency, Error, ErrorKind, Level, Read, ReadHeader, Tail, table::Scan};
use tokio::time::{Instant, timeout_at};

use crate::{
    call::{Call, Caller},
    refusal::Refusal,
    topics::{self, Partition},
};

/// How long one step of a request waits for the cluster. It covers an election, and two steps are still shorter than
/// the ten seconds that the least patient clients allow.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(4);

/// The first version of Fetch whose answers may have zstd (KIP-110).
const ZSTD_FROM_VERSION: i16 = 10;

/// The first offset that a log holds, and the offset of its next record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    pub start: u64,
    pub end: u64,
    /// Where the compacted records before `start` begin, if the node has reported a table.
    pub rows_from: Option<u64>,
}

impl From<&ReadHeader> for Bounds {
    fn from(header: &ReadHeader) -> Self {
        Self { start: header.start_offset, end: header.next_offset, rows_from: header.rows_from }
    }
}

#[derive(Clone)]
pub(super) struct Log {
    pub caller: Arc<Caller>,
    pub partition: Partition,
    pub level: Level,
    /// In a fetch: whether the client can decompress zstd.
    pub takes_zstd: bool,
}

impl Log {
    /// The log of a partition, according to the gateway's cache of topics.
    pub async fn of(call: &Call, topic: &str, index: i32) -> Result<Self, Refusal> {
        let partition = call.gateway.topics.partition(call, topic, index).await?;
        let level = topics::level_of(call, partition.is_copy);
        let takes_zstd = call.version >= ZSTD_FROM_VERSION;
        Ok(Self { caller: call.caller.clone(), partition, level, takes_zstd })
    }

    /// The log of a partition and its current bounds, even if the topic was just created anew.
    pub async fn locate(call: &Call, topic: &str, index: i32) -> Result<(Self, Bounds), Refusal> {
        let mut is_cached = true;
        loop {
            let log = Self::of(call, topic, index).await?;
            match call.gateway.fetcher.stalls.bounds(&log).await {
                Err(gone) if gone.error == ResponseError::UnknownTopicOrPartition && is_cached => {
                    call.gateway.topics.forget(topic);
                    is_cached = false;
                }
                bounds => return Ok((log, bounds?)),
            }
        }
    }

    /// The offset at which a consumer begins.
    pub fn earliest(&self, bounds: Bounds) -> u64 {
        bounds.rows_from.unwrap_or(bounds.start)
    }

    /// Whether the log may have records past the end that a read reports.
    pub fn may_lag(&self) -> bool {
        self.level != Level::Linearizable
    }

    /// Whether this offset is served from the table's rows.
    pub fn is_compacted(&self, bounds: Bounds, offset: u64) -> bool {
        (self.earliest(bounds)..bounds.start).contains(&offset)
    }

    /// Asks with an empty read, which needs the same permission as the records.
    pub async fn bounds(&self) -> Result<Bounds, Refusal> {
        Ok(self.read().last(0).open().await.map_err(refusal)?.header().into())
    }

    pub fn read(&self) -> Read {
        let read = self.caller.client.read(&self.partition.log).uncompacted();
        read.incarnation(self.partition.incarnation).consistency(Consistency::new(self.level))
    }

    pub fn tail(&self) -> Tail {
        let tail = self.caller.client.tail(&self.partition.log).uncompacted();
        tail.incarnation(self.partition.incarnation).consistency(Consistency::new(self.level))
    }

    pub fn scan(&self) -> Scan {
        let table = self.caller.client.table(&self.partition.log);
        let scan = table.incarnation(self.partition.incarnation).scan();
        scan.consistency(Consistency::new(self.level))
    }
}

/// The meaning of a failed read.
pub(super) fn refusal(error: Error) -> Refusal {
    match error.kind() {
        // Nothing is read past an end that was seen before, so this comes from a lagging replica at which a broken read
        // was resumed. It must not reset the consumer.
        ErrorKind::OutOfRange => Refusal::new(ResponseError::RequestTimedOut, error.message()),
        _ => error.into(),
    }
}

/// Ends `work` at the deadline.
pub(super) async fn until<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let late = "the cluster did not answer in time. Check that it has a quorum: quorate status";
    let late = |_| Err(Refusal::new(ResponseError::RequestTimedOut, late));
    timeout_at(deadline, work).await.unwrap_or_else(late)
}

/// The error code for a partition. These answers have no field for a message, so the operator gets the message of any
/// error that the code doesn't explain.
pub(super) fn report(call: &Call, topic: &str, refusal: &Refusal) -> i16 {
    use ResponseError::{NotLeaderOrFollower, UnknownServerError, UnknownTopicOrPartition};
    let error = for_consumers(refusal.error);
    if matches!(error, NotLeaderOrFollower | UnknownServerError) {
        let problem = format!("can't read topic {topic:.249}: {}", refusal.message);
        call.gateway.service.remind(&problem);
    }
    if error == UnknownTopicOrPartition {
        call.gateway.topics.forget(topic);
    }
    error.code()
}

/// Consumers expect only a few codes. On any other, even a timeout, Java's consumer throws an exception and librdkafka
/// reports an error to the application. All clients retry after NOT_LEADER_OR_FOLLOWER.
fn for_consumers(error: ResponseError) -> ResponseError {
    use ResponseError as Kafka;
    match error {
        Kafka::OffsetOutOfRange
        | Kafka::FencedLeaderEpoch
        | Kafka::UnknownLeaderEpoch
        | Kafka::UnknownTopicOrPartition
        | Kafka::UnknownTopicId
        | Kafka::TopicAuthorizationFailed => error,
        Kafka::InvalidTopicException => Kafka::UnknownTopicOrPartition,
        Kafka::CorruptMessage => Kafka::UnknownServerError,
        _ if error.is_retriable() => Kafka::NotLeaderOrFollower,
        _ => Kafka::UnknownServerError,
    }
}

/// An offset or a time as Kafka's signed number. Neither gets anywhere near the limit.
pub(super) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use ResponseError as Kafka;

    use super::*;

    #[test]
    fn consumers_get_only_codes_that_they_expect() {
        let expected = [
            Kafka::OffsetOutOfRange,
            Kafka::UnknownTopicOrPartition,
            Kafka::UnknownTopicId,
            Kafka::TopicAuthorizationFailed,
            Kafka::FencedLeaderEpoch,
            Kafka::UnknownLeaderEpoch,
            Kafka::NotLeaderOrFollower,
            Kafka::UnknownServerError,
        ];
        for error in (-1..150).filter_map(Kafka::try_from_code) {
            let sent = for_consumers(error);
            assert!(expected.contains(&sent), "{error:?}");
            assert_eq!(sent == Kafka::OffsetOutOfRange, error == Kafka::OffsetOutOfRange);
        }
        assert_eq!(for_consumers(Kafka::RequestTimedOut), Kafka::NotLeaderOrFollower);
    }
}
