//! From a Produce request to the jobs of lanes, and from their outcomes to the answer.

use std::{iter, mem, pin::pin, task::Poll, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join},
    poll, stream,
};
use kafka_protocol::{
    ResponseError,
    messages::{
        ProduceRequest, ProduceResponse, TopicName,
        produce_response::{
            BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
        },
    },
    protocol::StrBytes,
};
use quorate_client::Batch;
use quorate_packing::kafka::TRANSACTIONAL;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use uuid::Uuid;

use super::{
    beginning::Beginning,
    budget::{Admitted, INLINE_BYTES},
    ids::{self, Sequence},
    lane::{Key, Lanes},
    outcome::{self, Outcome, Stored, timed_out},
    transactional_id,
    window::{Destination, Failed, GAP_TIMEOUT, Job},
};
use crate::{
    call::Call,
    codec::{Header, Rules},
    refusal::Refusal,
    topics::{self, Partition},
    transactions::{Open, Prediction},
};

/// Bounds on a request's timeout. Kafka ignores it unless `acks=all`, so some clients send 0.
const MIN_TIMEOUT: Duration = GAP_TIMEOUT.saturating_mul(2);
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// Partitions of a request that are looked up at once. Only the first lookup of each asks the cluster.
const LOOKUPS: usize = 32;

/// Failed partitions of a request that get a message. Messages are much larger than what they answer.
const MAX_MESSAGES: usize = 256;

/// Invalid records that one answer lists. Each takes about 70 bytes while the answer is being built.
const MAX_RECORD_ERRORS: usize = 10_000;

/// The first version that names topics by their ids.
const IDS_SINCE: i16 = 13;

/// The Produce requests of one connection.
#[derive(Default)]
pub(crate) struct Pipeline {
    lanes: Lanes,
    intake: Intake,
    /// Requests that had arrived when this row was read share it.
    open: Option<Open>,
}

/// Turns batches into jobs.
#[derive(Default)]
struct Intake {
    /// Bytes decoded since other tasks had their turn.
    decoded: usize,
}

/// A partition of a request.
enum Pending {
    Refused(Refusal),
    /// A batch with a prediction goes to a staging log.
    Queued {
        pieces: Vec<Outcome>,
        log_append_time: bool,
        prediction: Option<Prediction>,
    },
}

/// A topic of a request.
struct PendingTopic {
    /// Empty if the request has an id that the gateway doesn't know.
    name: TopicName,
    id: Uuid,
    partitions: Vec<(i32, Pending)>,
}

/// A partition as a request names it.
#[derive(Clone, Copy)]
struct Place<'a> {
    topic: &'a str,
    topic_id: Uuid,
    index: i32,
}

/// A batch that has passed all checks of the gateway.
struct Accepted {
    admitted: Admitted,
    destination: Destination,
    prediction: Option<Prediction>,
}

/// A batch that is ready for its lane.
struct Prepared {
    key: Key,
    /// One for each piece.
    jobs: Vec<Job>,
    pending: Pending,
}

impl Pipeline {
    /// Has to precede a request that may have arrived after the previous one was submitted.
    pub fn forget_transaction(&mut self) {
        self.open = None;
    }

    /// Queues the request's batches after those of earlier requests, and returns the answer to come.
    pub async fn submit(
        &mut self,
        call: Call,
        request: ProduceRequest,
    ) -> BoxFuture<'static, ProduceResponse> {
        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        let deadline = Instant::now() + timeout.clamp(MIN_TIMEOUT, MAX_TIMEOUT);
        // Boxed, so that the future of every other request stays small.
        let open = match transactional_id(request.transactional_id.as_ref()) {
            Some(id) if self.open.as_ref().is_some_and(|open| open.id() == id) => {
                self.open.take().map(Ok)
            }
            Some(id) => Some(Box::pin(Open::read(&call, id)).await),
            None => None,
        };
        let mut found = look_up(&call, &request, deadline).await.into_iter();
        let mut topics = Vec::with_capacity(request.topic_data.len());
        let mut jobs = Vec::new();
        for topic in request.topic_data {
            let name = match call.version >= IDS_SINCE {
                true => call.gateway.topics.name_behind(topic.topic_id).unwrap_or_default(),
                // A copy, so that the frame is freed.
                false => TopicName(StrBytes::from_string(topic.name.to_string())),
            };
            let mut partitions = Vec::with_capacity(topic.partition_data.len());
            for (data, found) in topic.partition_data.into_iter().zip(&mut found) {
                let place =
                    Place { topic: name.as_str(), topic_id: topic.topic_id, index: data.index };
                let batch = data.records.unwrap_or_default();
                let mut preparing =
                    pin!(self.intake.prepare(&call, place, found, batch, open.as_ref(), deadline));
                let prepared = match poll!(&mut preparing) {
                    Poll::Ready(prepared) => prepared,
                    Poll::Pending => {
                        // It may be waiting for the shares of the budget that the earlier batches hold.
                        self.lanes.submit(&call, mem::take(&mut jobs));
                        preparing.await
                    }
                };
                let pending = prepared.map(|Prepared { key, jobs: pieces, pending }| {
                    jobs.extend(iter::repeat_n(key, pieces.len()).zip(pieces));
                    pending
                });
                partitions.push((data.index, pending.unwrap_or_else(Pending::Refused)));
            }
            topics.push(PendingTopic { name, id: topic.topic_id, partitions });
        }
        self.lanes.submit(&call, jobs);
        self.open = open.and_then(Result::ok);
        let throttle = self.lanes.throttle.clone();
        let answer = answer(call, topics, deadline);
        answer.map(move |answer| answer.with_throttle_time_ms(throttle.take_ms())).boxed()
    }
}

impl Intake {
    /// A refused batch of an idempotent producer goes to its lane too, which decides what its successors are told.
    /// New checks therefore belong in [`Self::accept`].
    async fn prepare(
        &mut self,
        call: &Call,
        place: Place<'_>,
        found: Result<Partition, Refusal>,
        batch: Bytes,
        open: Option<&Result<Open, Refusal>>,
        deadline: Instant,
    ) -> Result<Prepared, Refusal> {
        let header = match (Header::of(&batch).map_err(Refusal::from), &found) {
            (Ok(header), _) => header,
            (Err(_), Err(refusal)) => return Err(refusal.clone()),
            (Err(refusal), Ok(_)) => return Err(refusal),
        };
        let producer_id = Some(header.producer_id).filter(|id| *id >= 0);
        let accepted = match &found {
            Ok(partition) => self.accept(call, partition, &header, batch, open).await,
            Err(refusal) if refusal.error.is_retriable() => Err(refusal.clone()),
            // The client won't repeat it, and the name may be too long to be worth remembering.
            Err(refusal) => return Err(refusal.clone()),
        };
        let (contents, memory, prediction): (Vec<_>, _, _) = match accepted {
            Ok(Accepted { admitted, destination, prediction }) => {
                let pieces = admitted.pieces.into_iter();
                let contents = pieces.map(|piece| Ok((piece, destination.clone()))).collect();
                (contents, admitted.memory, prediction)
            }
            Err(refusal) if producer_id.is_none() => return Err(refusal),
            Err(refusal) => {
                let budget = &call.gateway.producers.budget;
                (vec![Err(refusal)], budget.admit_refused(&call.caller.tenant).await, None)
            }
        };
        let Place { topic, topic_id, index } = place;
        let (log, log_append_time) = match found {
            Ok(partition) => (partition.log, partition.rules.log_append_time),
            Err(_) => (topics::log_name(topic, index).into(), false),
        };
        // A batch that waits for its quota must not keep other tenants from the partition.
        let needs_turn = prediction.is_none() && call.caller.tenant.pace().is_none();
        let mut turn = match needs_turn {
            true => call.gateway.producers.turns.take(&log, contents.len()).await,
            false => None,
        };
        let mut memory = Some(memory);
        let key = match producer_id {
            None => Key::Own { log },
            Some(producer_id) if call.version < IDS_SINCE => Key::ByName { producer_id, log },
            Some(producer_id) => Key::ById { producer_id, topic_id, index },
        };
        let mut sequence =
            Sequence { epoch: header.producer_epoch as u32, first: header.base_sequence as u32 };
        let count = contents.len();
        let mut jobs = Vec::with_capacity(count);
        let mut pieces = Vec::with_capacity(count);
        for content in contents {
            let records = match &content {
                Ok((piece, _)) => Batch::record_count(piece),
                Err(_) => header.records as u32,
            };
            let is_continued = jobs.len() + 1 < count;
            let (reply, outcome) = oneshot::channel();
            jobs.push(Job {
                content,
                sequence: producer_id.map(|_| sequence),
                records,
                is_continued,
                deadline,
                reply,
                _memory: memory.take_if(|_| !is_continued),
                _turn: turn.take_if(|_| !is_continued),
            });
            pieces.push(outcome);
            sequence = sequence.after(records);
        }
        let pending = Pending::Queued { pieces, log_append_time, prediction };
        Ok(Prepared { key, jobs, pending })
    }

    /// Makes all checks of a batch, and finds its destination.
    async fn accept(
        &mut self,
        call: &Call,
        partition: &Partition,
        header: &Header,
        batch: Bytes,
        open: Option<&Result<Open, Refusal>>,
    ) -> Result<Accepted, Refusal> {
        let (destination, prediction) = if header.attributes & TRANSACTIONAL == 0 {
            let may_be_forgotten = header.producer_id >= 0 && ids::is_old(header.producer_id);
            let destination = Destination {
                log: partition.log.clone(),
                incarnation: partition.incarnation,
                tag: None,
                beginning: Beginning { recorded: None, may_be_forgotten },
            };
            (destination, None)
        } else {
            let route = Open::route(open, call, header, partition, batch.len())?;
            (route.destination, Some(route.prediction))
        };
        let is_for_table = partition.table && partition.rules.compacted;
        let admitted =
            self.admit(call, Rules { table: is_for_table, ..partition.rules }, batch).await?;
        Ok(Accepted { admitted, destination, prediction })
    }

    /// Checks a batch against the rules of its partition, and converts it.
    async fn admit(
        &mut self,
        call: &Call,
        rules: Rules,
        batch: Bytes,
    ) -> Result<Admitted, Refusal> {
        rules.check_size(&batch)?;
        if self.decoded >= INLINE_BYTES {
            self.decoded = 0;
            tokio::task::yield_now().await;
        }
        let admitted = call.gateway.producers.budget.admit(&call.caller.tenant, batch, rules).await;
        self.decoded +=
            admitted.as_ref().map_or(INLINE_BYTES, |batch| batch.pieces[0].bytes().len());
        admitted
    }
}

/// Returns one result for each partition of the request, in order.
async fn look_up(
    call: &Call,
    request: &ProduceRequest,
    deadline: Instant,
) -> Vec<Result<Partition, Refusal>> {
    let invalid = || Refusal::new(ResponseError::InvalidRequiredAcks, "acks must be 0, 1 or -1");
    let valid = (-1..=1).contains(&request.acks).then_some(()).ok_or_else(invalid);
    let valid = match transactional_id(request.transactional_id.as_ref()) {
        Some(_) => call.gateway.transactions.check_enabled().and(valid),
        None => valid,
    };
    let mut places = Vec::new();
    for (at, topic) in request.topic_data.iter().enumerate() {
        places.extend(topic.partition_data.iter().map(|data| (at, data.index)));
    }
    let valid = &valid;
    let one = |(at, index): (usize, i32)| async move {
        valid.clone()?;
        let topics = &call.gateway.topics;
        let topic = &request.topic_data[at];
        let found = async {
            match call.version >= IDS_SINCE {
                true => topics.partition_by_id(call, topic.topic_id, index).await,
                false => topics.partition(call, &topic.name, index).await,
            }
        };
        timeout_at(deadline, found).await.unwrap_or_else(|_| Err(timed_out()))
    };
    let mut found: Vec<Result<Partition, Refusal>> = Vec::with_capacity(places.len());
    let mut places = places.into_iter();
    // Lookups run concurrently only from the first one that the cache can't answer.
    while let Some(place) = places.next() {
        let mut lookup = pin!(one(place));
        if let Poll::Ready(cached) = poll!(&mut lookup) {
            found.push(cached);
            continue;
        }
        let later = stream::iter(places).map(one).buffered(LOOKUPS).collect::<Vec<_>>();
        let (first, later) = join(lookup, later).await;
        found.push(first);
        found.extend(later);
        break;
    }
    found
}

async fn answer(call: Call, topics: Vec<PendingTopic>, deadline: Instant) -> ProduceResponse {
    let mut responses = Vec::with_capacity(topics.len());
    let mut messages = 0..MAX_MESSAGES;
    let mut record_errors = 0..MAX_RECORD_ERRORS;
    for PendingTopic { name, id, partitions } in topics {
        let mut answers = Vec::with_capacity(partitions.len());
        for (index, pending) in partitions {
            let answer = PartitionProduceResponse::default().with_index(index);
            let failed = match pending {
                Pending::Refused(refusal) => Failed { refusal, forgotten: false },
                Pending::Queued { pieces, log_append_time, prediction } => {
                    match outcome::of_batch(pieces, deadline).await {
                        Ok(Stored { first_offset, timestamp_ms, is_repeated }) => {
                            let predicted =
                                prediction.map(|it| it.first_offset(&call.connection, is_repeated));
                            let first_offset = predicted.or(first_offset);
                            let time_ms = if log_append_time { timestamp_ms as i64 } else { -1 };
                            let offset = first_offset.map_or(-1, u64::cast_signed);
                            let answer = answer.with_base_offset(offset);
                            answers.push(answer.with_log_append_time_ms(time_ms));
                            continue;
                        }
                        Err(failed) => {
                            if failed.refusal.error == ResponseError::UnknownTopicOrPartition {
                                call.gateway.topics.forget(&name);
                            }
                            failed
                        }
                    }
                }
            };
            // After UNKNOWN_PRODUCER_ID, Java's client sends the batch again if the log's start is -1, once the batches
            // before it are answered. Otherwise it starts a new epoch, which would duplicate those that are only late.
            let answer = answer.with_log_start_offset(if failed.forgotten { 0 } else { -1 });
            let message = messages.next().and_then(|_| failed.refusal.text());
            let answer = answer.with_error_code(failed.refusal.code()).with_error_message(message);
            let listed = failed.refusal.invalid_records.iter().zip(&mut record_errors);
            let listed = listed.map(|(number, _)| record_error(*number)).collect();
            answers.push(answer.with_record_errors(listed).with_base_offset(-1));
        }
        // Each version encodes only one of the two.
        let topic = TopicProduceResponse::default().with_name(name).with_topic_id(id);
        responses.push(topic.with_partition_responses(answers));
    }
    ProduceResponse::default().with_responses(responses)
}

/// Without a message of its own, clients report the partition's message for the record.
fn record_error(number: i32) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default().with_batch_index(number)
}
