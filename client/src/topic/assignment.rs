//! The single calls with which workers share a topic. [`Client::consume_topic`] uses them for you.

use std::time::Duration;

use quorate_proto::v1 as wire;

use super::{Pending, Topic, Topics};
use crate::{
    Acknowledgement, ClaimOptions, Client, Consistency, CursorInfo, CursorMode, CursorPlace, Error,
    ErrorKind, Result,
};

/// The lease of a claim that only creates a cursor, in case its worker dies before the release.
const CREATION_LEASE: Duration = Duration::from_secs(2);

/// A worker that could work on a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The partition's log.
    pub log: String,
    /// The partition's number.
    pub partition: u32,
    /// The cursor that the workers share.
    pub cursor: String,
    /// The worker's random id, which is the same for all partitions.
    pub member: [u8; 16],
}

/// The answer to [`Client::assign_partition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assignment {
    /// Whether the worker should claim the partition. Otherwise it should release it.
    pub assigned: bool,
    /// How many workers the partition's leader knows.
    pub workers: u32,
}

impl Client {
    /// Registers a worker for `ttl`, and returns whether it should have the partition. Shares are
    /// even if every worker asks about every partition. Only a claim excludes other workers.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) if `ttl` is longer than ten minutes.
    pub async fn assign_partition(
        &self,
        candidate: &Candidate,
        ttl: Duration,
    ) -> Result<Assignment> {
        self.register(candidate, Some(ttl)).await
    }

    /// Ends a worker's registration, so that the others divide its share at once.
    ///
    /// # Errors
    /// The partition's leader does not answer.
    pub async fn leave_partition(&self, candidate: &Candidate) -> Result<Assignment> {
        self.register(candidate, None).await
    }

    async fn register(&self, candidate: &Candidate, ttl: Option<Duration>) -> Result<Assignment> {
        let log = &candidate.log;
        let request = wire::AssignPartitionRequest {
            log: log.clone(),
            cursor: candidate.cursor.clone(),
            member: candidate.member.to_vec().into(),
            partition: candidate.partition,
            ttl_ms: ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            leave: ttl.is_none(),
        };
        let (answer, _) = self.call_leader(log, &request).await?;
        Ok(Assignment { assigned: answer.assigned, workers: answer.workers })
    }

    /// Returns an ordered cursor, and creates it at `start` if there is none. Unlike
    /// [`Self::set_cursor`], it needs only the permission to read.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) if the cursor is shared.
    pub async fn ensure_ordered_cursor(
        &self,
        log: &str,
        cursor: &str,
        start: CursorPlace,
    ) -> Result<CursorInfo> {
        let client = self.single_logs();
        match client.cursor(log, cursor).await {
            Ok(found) if CursorMode::of(&found) == CursorMode::Shared => {
                return Err(Error::invalid(format!(
                    "the cursor {cursor:?} of {log:?} is shared, and keeps no order; choose another name"
                )));
            }
            Err(error) if error.kind() == ErrorKind::CursorNotFound => {}
            found => return found,
        }
        let create = Some((CursorMode::Ordered, start));
        let options = ClaimOptions { create, lease: CREATION_LEASE, ..ClaimOptions::default() };
        let (claimed, _) = client.claim_compacted(log, cursor, &options).await?;
        if let Some(claim) = claimed.claim {
            let release = Acknowledgement {
                log: log.to_owned(),
                cursor: cursor.to_owned(),
                claim,
                incarnation: Some(claimed.incarnation),
                release: true,
                ..Acknowledgement::default()
            };
            match self.acknowledge_untried(&release, Some(0)).await {
                Err(error) if !error.is_lost_claim() => return Err(error),
                _ => {}
            }
        }
        client.cursor(log, cursor).await
    }
}

impl Topics {
    /// Makes a cursor that is new to the topic begin at `start`. Wherever it is missing after that,
    /// workers create it at the oldest record, so they skip nothing in partitions that are added.
    ///
    /// # Errors
    /// `start` is an offset, and the topic has several partitions. A new cursor can begin at the end
    /// only while all partitions are available.
    pub fn start_cursor<'a>(
        &'a self,
        topic: &'a Topic,
        cursor: &'a str,
        start: CursorPlace,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            if matches!(start, CursorPlace::Offset(_)) && topic.partitions > 1 {
                let why =
                    "each partition has its own offsets, so a topic's cursor can't start at one";
                return Err(Error::invalid(why).into());
            }
            if start == CursorPlace::Oldest || self.has_cursor(topic, cursor).await? {
                return Ok(());
            }
            for index in (0..topic.partitions).rev() {
                let log = self.partition(topic, index).await?;
                self.client.ensure_ordered_cursor(&log.name, cursor, start).await?;
            }
            Ok(())
        })
    }

    /// Whether the cursor's start was decided. Partition 0 shows that, so it must get its cursor last.
    ///
    /// # Errors
    /// No replica of partition 0 answers.
    pub fn has_cursor<'a>(&'a self, topic: &'a Topic, cursor: &'a str) -> Pending<'a, bool> {
        Box::pin(async move {
            let found = match self.client.cursor(topic.name(), cursor).await {
                // Without a majority, it is enough that a remaining replica has the cursor.
                Err(error) if error.is_retryable() => {
                    let any = Consistency::eventual();
                    let found =
                        self.client.describe_cursors(topic.name(), cursor, String::new(), &any);
                    found.await.map(drop).or(Err(error))
                }
                found => found.map(drop),
            };
            match found {
                Err(error) if error.kind() == ErrorKind::CursorNotFound => Ok(false),
                found => Ok(found.map(|()| true)?),
            }
        })
    }
}
