//! A client without the SDK: it sends one request to one node, and returns the answer as the history
//! records it.
//!
//! The SDK retries automatically, which would hide the individual answers.

mod copies;
mod failure;
mod read;
mod table;
mod tail;
mod work;

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use quorate_jepsen_core::{
    ids::{Epoch, Incarnation, Node, Offset},
    op::{Answer, Append},
    payload,
};
use quorate_proto::v1::{
    Ack, AppendConditions, AppendPart, AppendRequest, CreateLogRequest, DeleteLogRequest,
    ErrorKind, FenceRequest, Producer, Record, TableLimits, TrimLogRequest,
    log_service_client::LogServiceClient,
};
use tonic::{
    Request, Status,
    metadata::MetadataValue,
    transport::{Channel, Endpoint},
};

use crate::world::endpoints::Endpoints;
pub use failure::{Failure, NO_ANSWER, stamp_of};
pub use read::{Asked, Shown};
pub use table::row_of;

/// Connections to all nodes, of which one is used next.
#[derive(Clone, Debug)]
pub struct Direct {
    endpoints: Endpoints,
    /// One for each endpoint.
    channels: Vec<Channel>,
    current: usize,
    deadline: Duration,
    position: Bytes,
    incarnation: Option<Incarnation>,
    /// The number of reads so far.
    reads: u64,
    /// The level of appends.
    ack: Ack,
}

/// Clients wait longer than the deadline that the node gets, so that its refusal arrives.
const LATE: Duration = Duration::from_millis(500);

impl Direct {
    /// Connects at the first use.
    ///
    /// # Errors
    /// An address is not a URL.
    pub fn new(endpoints: &Endpoints, deadline: Duration) -> Result<Self> {
        let channel = |url: &String| -> Result<Channel> {
            let endpoint = Endpoint::from_shared(url.clone())?
                .connect_timeout(Duration::from_secs(1))
                .timeout(deadline + LATE);
            Ok(endpoints.connect(&endpoint))
        };
        let channels = endpoints.urls().iter().map(channel).collect::<Result<_>>()?;
        let endpoints = endpoints.clone();
        Ok(Self {
            channels,
            current: endpoints.nth(0),
            endpoints,
            deadline,
            position: Bytes::new(),
            incarnation: None,
            reads: 0,
            ack: Ack::Unspecified,
        })
    }

    /// Uses the next node for the next request.
    pub fn rotate(&mut self) {
        self.current = self.endpoints.after(self.current);
    }

    /// Uses the `number`-th of the used addresses for the next request, modulo their number.
    pub fn aim(&mut self, number: usize) {
        self.current = self.endpoints.nth(number);
    }

    /// The node that gets the next request.
    #[must_use]
    pub fn aimed(&self) -> Node {
        self.endpoints.node(self.current)
    }

    fn client(&self) -> LogServiceClient<Channel> {
        LogServiceClient::new(self.channels[self.current].clone())
            .max_decoding_message_size(64 << 20)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.deadline);
        // The history attributes each answer to the node that was asked.
        request.metadata_mut().insert(quorate_proto::REDIRECT, MetadataValue::from_static("true"));
        request
    }

    /// Follows the leader hint of a failure, or moves on to the next node.
    fn failed(&mut self, status: &Status) -> Failure {
        self.learn(Failure::of(status))
    }

    fn learn(&mut self, failure: Failure) -> Failure {
        let hint = failure.detail.as_ref().and_then(|detail| detail.leader.as_ref());
        let hinted = hint
            .and_then(|hint| self.endpoints.urls().iter().position(|url| *url == hint.address))
            .filter(|hinted| *hinted != self.current);
        match hinted {
            Some(hinted) => self.current = hinted,
            None if failure.detail.is_none()
                || matches!(
                    failure.kind,
                    ErrorKind::NotLeader
                        | ErrorKind::ShuttingDown
                        | ErrorKind::Unavailable
                        | ErrorKind::Deadline
                ) =>
            {
                self.rotate();
            }
            None => {}
        }
        failure
    }

    /// Creates a log if it is absent.
    ///
    /// # Errors
    /// The failure; a retry is safe.
    pub async fn create(&mut self, log: &str) -> Result<Answer, Failure> {
        self.create_as(log, None).await
    }

    /// As [`Direct::create`]; with limits, the log is a table.
    ///
    /// # Errors
    /// The failure; a retry is safe.
    pub async fn create_as(
        &mut self,
        log: &str,
        table: Option<TableLimits>,
    ) -> Result<Answer, Failure> {
        let message = CreateLogRequest {
            name: log.to_owned(),
            if_absent: true,
            table,
            ..CreateLogRequest::default()
        };
        match self.client().create_log(self.request(message)).await {
            Ok(answer) => {
                let answer = answer.into_inner();
                let info = answer.log.unwrap_or_default();
                self.incarnation = Some(Incarnation(info.incarnation));
                Ok(Answer::Created {
                    created: answer.created,
                    next_offset: Offset(info.next_offset),
                    stamp: answer.stamp.map(stamp_of),
                })
            }
            Err(status) => Err(self.failed(&status)),
        }
    }

    /// Deletes a log: this incarnation, or any that has the name.
    ///
    /// # Errors
    /// The failure.
    pub async fn delete(
        &mut self,
        log: &str,
        only: Option<Incarnation>,
    ) -> Result<Answer, Failure> {
        let incarnation = only.map(|only| only.0);
        let message = DeleteLogRequest { name: log.to_owned(), incarnation, single_log: false };
        match self.client().delete_log(self.request(message)).await {
            Ok(answer) => Ok(Answer::Deleted { stamp: answer.into_inner().stamp.map(stamp_of) }),
            Err(status) => Err(self.failed(&status)),
        }
    }

    /// Makes one attempt to append. `producer` is the producer id with the sequence.
    ///
    /// # Errors
    /// The failure.
    pub async fn append(
        &mut self,
        append: &Append,
        producer: Option<(uuid::Uuid, u64)>,
        record_bytes: usize,
    ) -> Result<Answer, Failure> {
        self.append_to(append, producer, record_bytes, None).await
    }

    /// As [`Direct::append`], but to this incarnation of the log only.
    ///
    /// # Errors
    /// The failure.
    pub async fn append_to(
        &mut self,
        append: &Append,
        producer: Option<(uuid::Uuid, u64)>,
        record_bytes: usize,
        only: Option<Incarnation>,
    ) -> Result<Answer, Failure> {
        let part = part_of(append, producer, record_bytes, only);
        let message =
            AppendRequest { part: Some(part), ack: self.ack.into(), ..AppendRequest::default() };
        match self.client().append(self.request(message)).await {
            Ok(answer) => {
                let answer = answer.into_inner();
                let part = answer.part.unwrap_or_default();
                self.position = answer.position;
                self.incarnation = Some(Incarnation(part.incarnation));
                Ok(Answer::Appended {
                    first_offset: Offset(part.first_offset),
                    next_offset: Offset(part.next_offset),
                    deduplicated: part.deduplicated,
                    stamp: answer.stamp.map(stamp_of),
                })
            }
            Err(status) => Err(self.failed(&status)),
        }
    }

    /// Raises the writer epoch.
    ///
    /// # Errors
    /// The failure.
    pub async fn fence(&mut self, log: &str) -> Result<Answer, Failure> {
        let message = FenceRequest { log: log.to_owned(), ..FenceRequest::default() };
        match self.client().fence(self.request(message)).await {
            Ok(answer) => {
                let answer = answer.into_inner();
                Ok(Answer::Fenced {
                    epoch: Epoch(answer.writer_epoch),
                    next_offset: Offset(answer.next_offset),
                    stamp: answer.stamp.map(stamp_of),
                })
            }
            Err(status) => Err(self.failed(&status)),
        }
    }

    /// Trims a log before an offset.
    ///
    /// # Errors
    /// The failure.
    pub async fn trim(&mut self, log: &str, before: Offset) -> Result<Answer, Failure> {
        let message = TrimLogRequest {
            name: log.to_owned(),
            before_offset: before.0,
            ..TrimLogRequest::default()
        };
        match self.client().trim_log(self.request(message)).await {
            Ok(answer) => {
                let answer = answer.into_inner();
                let (start, stamp) = (Offset(answer.start_offset), answer.stamp.map(stamp_of));
                Ok(Answer::Trimmed { start, stamp })
            }
            Err(status) => Err(self.failed(&status)),
        }
    }

    /// The position of the last acknowledged append, or of the last claim.
    #[must_use]
    pub fn position(&self) -> &Bytes {
        &self.position
    }

    /// The incarnation in the last answer to a creation or an append.
    #[must_use]
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation
    }
}

fn part_of(
    append: &Append,
    producer: Option<(uuid::Uuid, u64)>,
    record_bytes: usize,
    only: Option<Incarnation>,
) -> AppendPart {
    let values = payload::encode_batch(&append.records, record_bytes);
    let records =
        values.into_iter().map(|value| Record { value: value.into(), ..Record::default() });
    let mut records: Vec<_> = records.collect();
    let keys = append.keyed.as_ref().map(|keyed| table::add_keys(&mut records, keyed));
    let conditions = AppendConditions {
        expected_offset: append.expected_offset.map(|offset| offset.0),
        writer_epoch: append.writer_epoch.map(|epoch| epoch.0),
        producer: producer.map(|(id, sequence)| Producer {
            id: id.as_bytes().to_vec().into(),
            sequence,
            counts_records: None,
        }),
        incarnation: only.map(|only| only.0),
        keys: keys.unwrap_or_default(),
        ..AppendConditions::default()
    };
    AppendPart {
        log: append.log.clone(),
        records,
        conditions: Some(conditions),
        ..AppendPart::default()
    }
}
