//! One partition of a session: what the client wants from it, and what it was told.

use std::sync::Arc;

use kafka_protocol::{ResponseError, messages::fetch_request::FetchPartition};
use tokio::time::Instant;

use super::{
    chunk::Chunk,
    log::{Log, signed, until},
    memory::{MIB, Share},
    news::{IDS_SINCE, News, PartitionName},
    response::Watermarks,
    watch::{Subscription, Watch},
};
use crate::{
    call::Call,
    refusal::Refusal,
    topics::{NO_EPOCH, unknown_id},
};

/// The most that one partition contributes to an answer, unless its first batch is larger.
const MAX_PARTITION_BYTES: usize = 4 * MIB;

/// How fresh a request's knowledge of its logs has to be.
#[derive(Clone, Copy)]
pub(super) struct Freshness {
    /// When the request began.
    pub began: Instant,
    /// The logs' ends must be current even by the strictest standard.
    pub must_ask: bool,
}

/// What a request has found out about a partition.
pub(super) enum Source {
    Watched(Log, Arc<Watch>),
    /// The gateway with this id is in the consumer's zone, and has its records.
    Redirected {
        replica: i32,
        watermarks: Watermarks,
    },
    Refused(Refusal),
}

pub(super) struct Slot {
    pub name: PartitionName,
    /// Its place in the request that added it.
    pub position: usize,
    /// Partitions with lower turns get their records first.
    pub turn: u64,
    /// The leader epoch that the client takes for the current one.
    assumed_epoch: i32,
    /// A negative offset is out of range, like this one.
    pub offset: u64,
    limit: usize,
    /// The records from `offset` up to here have been counted towards `min_bytes`.
    pub next: u64,
    /// `None` if the log has to be looked up.
    pub source: Option<Source>,
    /// When a request last began to look it up.
    pub looked_up: Option<Instant>,
    pub chunk: Option<(Chunk, Share)>,
    /// What the last answer with this partition has reported.
    pub reported: Option<Watermarks>,
    subscription: Option<Subscription>,
}

impl Slot {
    pub fn new(name: PartitionName, position: usize, turn: u64) -> Self {
        Self {
            name,
            position,
            turn,
            assumed_epoch: NO_EPOCH,
            offset: 0,
            limit: 1,
            next: 0,
            source: None,
            looked_up: None,
            chunk: None,
            reported: None,
            subscription: None,
        }
    }

    pub fn update(&mut self, wanted: &FetchPartition) {
        let limit = usize::try_from(wanted.partition_max_bytes).unwrap_or(0);
        self.limit = limit.clamp(1, MAX_PARTITION_BYTES);
        self.offset = u64::try_from(wanted.fetch_offset).unwrap_or(u64::MAX);
        self.next = self.offset;
        self.assumed_epoch = wanted.current_leader_epoch;
    }

    /// The partition's limit in a request with this limit for the whole answer.
    pub fn limit_within(&self, max_bytes: usize) -> usize {
        self.limit.min(max_bytes).max(1)
    }

    /// Whether the client gets no records here.
    pub fn is_turned_away(&self) -> bool {
        matches!(self.source, Some(Source::Redirected { .. } | Source::Refused(_)))
    }

    /// Whether its Raft group has no majority.
    pub fn is_down(&self) -> bool {
        matches!(&self.source, Some(Source::Refused(refusal)) if refusal.is_group_missing)
    }

    /// Whether the client has to learn at once that it is turned away. If the partition is down, the
    /// client would only ask again, in a busy loop.
    pub fn is_urgent(&self) -> bool {
        self.is_turned_away() && !self.is_down()
    }

    pub fn watched(&self) -> Option<(&Log, &Arc<Watch>)> {
        match self.source.as_ref()? {
            Source::Watched(log, watch) => Some((log, watch)),
            Source::Redirected { .. } | Source::Refused(_) => None,
        }
    }

    /// Has the partition added to `news` as soon as it needs attention.
    pub fn subscribe(&mut self, news: &Arc<News>) {
        self.subscription = None;
        let Some((_, watch)) = self.watched() else { return news.add(self.name.clone()) };
        self.subscription = watch.subscribe(self.next, news, self.name.clone());
    }

    pub fn needs_check(&self, freshness: Freshness) -> bool {
        match &self.source {
            None => true,
            Some(Source::Watched(log, watch)) => !self.can_rely_on(log, watch, freshness),
            Some(Source::Redirected { .. } | Source::Refused(_)) => false,
        }
    }

    fn can_rely_on(&self, log: &Log, watch: &Watch, freshness: Freshness) -> bool {
        // If the epochs differ, the cache may be the one that is behind.
        let agrees = log.partition.epochs.check(self.assumed_epoch).is_ok();
        !freshness.must_ask && agrees && watch.vouches_for(self.offset, freshness.began)
    }

    /// Finds the partition's log and its end, for a consumer in `rack`.
    pub async fn check(
        &mut self,
        call: &Call,
        rack: &str,
        freshness: Freshness,
        deadline: Instant,
    ) {
        let found = until(deadline, self.find(call, rack, freshness)).await;
        self.source = Some(found.unwrap_or_else(Source::Refused));
    }

    async fn find(&self, call: &Call, rack: &str, freshness: Freshness) -> Result<Source, Refusal> {
        let watches = &call.gateway.fetcher.watches;
        let PartitionName { topic: key, index } = &self.name;
        let resolved = match call.version >= IDS_SINCE {
            true => Some(call.gateway.topics.resolve(call, key.id()).await?),
            false => None,
        };
        let topic = resolved.as_ref().map_or(key.name(), |topic| topic.name.as_str());
        // Another topic may take the name at any moment.
        let is_wanted = |log: &Log| resolved.is_none() || log.partition.topic_id == key.id();
        let log = Log::of(call, topic, *index).await?;
        let redirection =
            call.gateway.brokers.redirection(&call.listener, &log.partition.log, rack);
        if redirection.is_none()
            && let Some(watch) = watches.get(&log)
            && is_wanted(&log)
            && self.can_rely_on(&log, &watch, freshness)
        {
            return Ok(Source::Watched(log, watch));
        }
        // Only a linearizable read may declare an offset out of range, because consumers then skip or repeat records.
        let (log, bounds) = Box::pin(Log::locate(call, topic, *index)).await?;
        if !is_wanted(&log) {
            return Err(unknown_id(key.id()));
        }
        log.partition.epochs.check(self.assumed_epoch)?;
        if self.offset > bounds.end && log.may_lag() {
            let message = format!("the copy has only reached offset {}", bounds.end);
            return Err(Refusal::new(ResponseError::RequestTimedOut, message));
        }
        if self.offset > bounds.end {
            let message = format!("the log ends at offset {}", bounds.end);
            return Err(Refusal::new(ResponseError::OffsetOutOfRange, message));
        }
        // Clients return to the leader when a replica finds their offset out of range. So the leader
        // keeps the offsets below the log's start, which only an archive may still have.
        let start = log.earliest(bounds);
        if let Some(replica) = redirection.filter(|_| self.offset >= start) {
            let watermarks = Watermarks { start: signed(start), end: signed(bounds.end) };
            return Ok(Source::Redirected { replica, watermarks });
        }
        let watch = watches.start(&log, bounds);
        Ok(Source::Watched(log, watch))
    }
}
