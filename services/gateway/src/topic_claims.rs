//! The workers of a topic. An SDK asks for the `assignments` of each partition, and claims them
//! itself. Other programs ask for the topic's `claims`, and get one page of one partition at a time.
//!
//! The gateway keeps no state. The worker's `member` is also the attempt of its claims, and a tag in
//! its name shows which claims it holds.

use std::time::Duration;

use axum::response::Response;
use futures::{StreamExt as _, stream::FuturesUnordered};
use quorate_client::{
    Acknowledgement, ClaimOptions, Client, CursorPlace, Error, ErrorKind, ProducerId,
    topic::{Candidate, Topic, TopicError},
};
use quorate_kit::output::units;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::time::{self, Instant};

use super::{
    answers,
    body::{self, CursorTarget},
    claims::{self, DeadLetters},
    operations::{Input, Operation},
    problem::Problem,
};

pub const OPERATIONS: &[Operation] = &[
    Operation::new("POST", "/v1/logs/{name}/cursors/{cursor}/assignments", |i| Box::pin(assign(i))),
    Operation::new("POST", "/v1/topics/{name}/cursors/{cursor}/claims", |i| Box::pin(claim(i))),
];

/// How often a request that waits checks the partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// If no further partition answers for this long, the remaining ones count as unavailable.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster remembers a worker for no longer than this.
const MAX_TTL: Duration = Duration::from_secs(600);

/// With its tag, a worker's name has the 64 bytes that the cluster allows.
const MAX_WORKER_BYTES: usize = 51;
const TAG_BYTES: usize = 6;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Registration {
    member: String,
    partition: u32,
    #[serde(default)]
    ttl_ms: u64,
    #[serde(default)]
    leave: bool,
}

/// A member has the form of a producer's id.
fn member(text: &str) -> Result<[u8; 16], Problem> {
    let id = text.parse::<ProducerId>();
    id.map(|id| id.0).map_err(|_| Problem::invalid("member must be 32 hexadecimal digits"))
}

/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn assign(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let request: Registration = body::read(upload, "a worker's registration").await?;
    let candidate = Candidate {
        log: call.log.clone(),
        partition: request.partition,
        cursor: call.cursor.clone(),
        member: member(&request.member)?,
    };
    let answer = match request.leave {
        true => client.leave_partition(&candidate).await?,
        false => client.assign_partition(&candidate, Duration::from_millis(request.ttl_ms)).await?,
    };
    Ok(answers::json(&json!({ "assigned": answer.assigned, "workers": answer.workers })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    member: String,
    #[serde(default)]
    worker: String,
    lease_ms: Option<u64>,
    max_records: Option<u32>,
    #[serde(default)]
    wait_ms: u64,
    #[serde(default)]
    start: CursorTarget,
    dead_letter: Option<DeadLetters>,
    #[serde(default)]
    leave: bool,
}

impl Request {
    /// The same request for one partition.
    fn for_partition(mut self) -> Result<claims::Request, Problem> {
        if self.worker.len() > MAX_WORKER_BYTES {
            return Err(Problem::invalid(format!(
                "worker is longer than {MAX_WORKER_BYTES} bytes"
            )));
        }
        let tag = units::hex(&Sha256::digest(member(&self.member)?)[..TAG_BYTES]);
        if let Some(dead) = &mut self.dead_letter {
            dead.any_group = true;
        }
        Ok(claims::Request {
            attempt: Some(self.member),
            worker: format!("{}#{tag}", self.worker),
            lease_ms: self.lease_ms,
            max_records: self.max_records,
            wait_ms: self.wait_ms,
            create: None,
            dead_letter: self.dead_letter,
            compacted: true,
        })
    }
}

/// A worker, during one request.
struct Worker<'a> {
    client: &'a Client,
    topic: Topic,
    cursor: &'a str,
    options: ClaimOptions,
    leaves: bool,
}

/// What a partition has for a worker.
struct Inspected {
    index: u32,
    assigned: bool,
    /// The time of its oldest waiting record, if the worker can claim any.
    waiting_since_ms: Option<u64>,
}

#[derive(Serialize)]
struct Share {
    assigned: Vec<u32>,
    unavailable: Vec<u32>,
    /// The partitions with work, beginning with the one whose records have waited longest.
    #[serde(skip)]
    due: Vec<u32>,
}

#[derive(Serialize)]
struct Answer<'a, Page> {
    #[serde(flatten)]
    share: &'a Share,
    partition: u32,
    log: String,
    page: Page,
}

/// Returns a page of one of the worker's partitions, or waits for one.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn claim(
    Input { client, call, upload, stopping, .. }: Input<'_>,
) -> Result<Response, Problem> {
    let request: Request = body::read(upload, "a claim").await?;
    let leaves = request.leave;
    let start = request.start.0;
    let request = request.for_partition()?;
    let options = request.options()?;
    let deadline = Instant::now() + Duration::from_millis(request.wait_ms);
    let cursor = &call.cursor;
    let topics = client.topics();
    let topic = topics.find_available(&call.log).await.map_err(TopicError::into_error)?;
    if let Some(dead) = &request.dead_letter {
        dead.check(client, call).await?;
    }
    topics.start_cursor(&topic, cursor, start).await.map_err(TopicError::into_error)?;
    let worker = Worker { client, topic, cursor, options, leaves };
    loop {
        let share = &worker.share().await?;
        for index in &share.due {
            let log = worker.topic.log_name(*index);
            let (claimed, notes) = request.send(client, &log, cursor, &worker.options).await?;
            let found = match claims::fetch(client, &log, cursor, &request, &claimed).await {
                // A dead-letter log that is unavailable must not stop the other partitions.
                Err(problem) if problem.is_retryable() && share.due.last() != Some(index) => {
                    continue;
                }
                found => found?,
            };
            if found.has_news() {
                let page = claims::document(&worker.options, &claimed, notes, &found);
                return Ok(answers::json(&Answer { share, partition: *index, log, page }));
            }
        }
        if leaves || Instant::now() >= deadline || *stopping.borrow() {
            return Ok(answers::json(share));
        }
        time::sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
    }
}

impl Worker<'_> {
    /// Inspects all partitions. It fails if none of them answers.
    async fn share(&self) -> Result<Share, Error> {
        let all = 0..self.topic.partitions;
        let mut inspections: FuturesUnordered<_> =
            all.clone().map(|index| self.inspect(index)).collect();
        let mut answered = Vec::new();
        while !inspections.is_empty() {
            match time::timeout(STRAGGLER_TIMEOUT, inspections.next()).await {
                Ok(Some(Ok(inspected))) => answered.push(inspected),
                Ok(Some(Err(error)))
                    if !stops_one_partition(&error)
                        || answered.is_empty() && inspections.is_empty() =>
                {
                    return Err(error.into());
                }
                Err(_) if !answered.is_empty() => break,
                _ => {}
            }
        }
        answered.sort_by_key(|partition| partition.index);
        let is_missing = |index: &u32| {
            answered.binary_search_by_key(index, |partition| partition.index).is_err()
        };
        let unavailable = all.filter(is_missing).collect();
        answered.retain(|partition| partition.assigned);
        let assigned = answered.iter().map(|partition| partition.index).collect();
        answered.retain(|partition| partition.waiting_since_ms.is_some());
        answered.sort_by_key(|partition| partition.waiting_since_ms);
        let due = answered.iter().map(|partition| partition.index).collect();
        Ok(Share { assigned, unavailable, due })
    }

    /// Registers the worker, and releases its claim if the partition belongs to another one. The
    /// worker has finished its last page, or it would not ask again.
    async fn inspect(&self, index: u32) -> Result<Inspected, TopicError> {
        let Self { client, cursor, options, .. } = self;
        let log = client.topics().partition(&self.topic, index).await?;
        let candidate = Candidate {
            log: log.name.clone(),
            partition: index,
            cursor: (*cursor).to_owned(),
            member: options.attempt,
        };
        let assigned = match self.leaves {
            true => client.leave_partition(&candidate).await?.assigned,
            false => {
                client.assign_partition(&candidate, options.lease.min(MAX_TTL)).await?.assigned
            }
        };
        let found = client.ensure_ordered_cursor(&log.name, cursor, CursorPlace::Oldest).await?;
        let tag = options.worker.rsplit('#').next();
        let own = found.claims.iter().find(|claim| claim.worker.rsplit('#').next() == tag);
        if let Some(own) = own.filter(|_| !assigned) {
            let claim = claims::renewal(&log.name, cursor, own.claim, log.incarnation);
            match client
                .acknowledge_untried(&Acknowledgement { release: true, ..claim }, Some(0))
                .await
            {
                Err(error) if error.kind() != ErrorKind::ClaimLost => return Err(error.into()),
                _ => {}
            }
        }
        let is_free = own.is_some() || found.claims.iter().all(|claim| claim.lease_left_ms == 0);
        let waiting_since_ms =
            (is_free && found.behind_records > 0).then(|| found.oldest_ms.unwrap_or_default());
        Ok(Inspected { index, assigned, waiting_since_ms })
    }
}

fn stops_one_partition(error: &TopicError) -> bool {
    error.is_outage()
        || matches!(
            error,
            TopicError::Lost { .. } | TopicError::NotReady(_) | TopicError::Blocked(_)
        )
}
