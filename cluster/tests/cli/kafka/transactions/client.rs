//! A transactional producer, with the retries that every client has.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use kafka_protocol::{
    ResponseError::{self, *},
    messages::{
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        describe_transactions_response::TransactionState,
        produce_request::{PartitionProduceData, TopicProduceData},
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
        *,
    },
    protocol::Request,
};
use quorate_packing::kafka::{self, Header, TRANSACTIONAL};

use crate::{
    cluster::TIMEOUT,
    kafka::{
        groups::client::{Member, TOPIC, result},
        harness::{Connection, text, topic},
    },
};

/// Longer than any test.
pub const LONG_MS: i32 = 3_600_000;

pub struct Producer {
    pub connection: Connection,
    pub id: TransactionalId,
    pub producer_id: ProducerId,
    pub epoch: i16,
    /// The next one for each log.
    pub sequences: HashMap<String, i32>,
}

/// `log` is `TOPIC` or `TOPIC/PARTITION`.
fn partition_of(log: &str) -> (TopicName, i32) {
    let (name, index) = log.split_once('/').unwrap_or((log, "0"));
    (topic(name), index.parse().unwrap())
}

impl Producer {
    /// Before its InitProducerId.
    pub fn new(connection: Connection, id: &str) -> Self {
        let (id, producer_id) = (text(id).into(), ProducerId(-1));
        Self { connection, id, producer_id, epoch: -1, sequences: HashMap::new() }
    }

    #[track_caller]
    pub fn start(connection: Connection, id: &str) -> Self {
        let mut producer = Self::new(connection, id);
        producer.init(LONG_MS).unwrap();
        producer
    }

    /// The same producer on another connection.
    pub fn on(&self, connection: Connection) -> Self {
        Self { connection, id: self.id.clone(), sequences: self.sequences.clone(), ..*self }
    }

    /// Repeats the request while its error is temporary.
    #[track_caller]
    pub fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ResponseError> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let answer = self.connection.call(version, request);
            let error = match result(code(&answer)) {
                Err(
                    error @ (NotCoordinator
                    | CoordinatorNotAvailable
                    | CoordinatorLoadInProgress
                    | ConcurrentTransactions
                    | RequestTimedOut),
                ) => error,
                other => return other.map(|()| answer),
            };
            assert!(Instant::now() < end, "still {error:?} after {TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn init_request(&self, timeout_ms: i32) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
    }

    /// Presents its id and epoch, if it has them.
    #[track_caller]
    pub fn init(&mut self, timeout_ms: i32) -> Result<(), ResponseError> {
        let answer = self.call(4, &self.init_request(timeout_ms), |answer| answer.error_code)?;
        (self.producer_id, self.epoch) = (answer.producer_id, answer.producer_epoch);
        self.sequences.clear();
        Ok(())
    }

    /// Returns the result for each log.
    #[track_caller]
    pub fn add_each(&mut self, logs: &[&str]) -> Vec<Result<(), ResponseError>> {
        let topics = logs.iter().map(|log| {
            let (name, index) = partition_of(log);
            AddPartitionsToTxnTopic::default().with_name(name).with_partitions(vec![index])
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer_id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(topics.collect());
        let codes = |answer: &AddPartitionsToTxnResponse| -> Vec<i16> {
            let topics = answer.results_by_topic_v3_and_below.iter();
            topics.map(|topic| topic.results_by_partition[0].partition_error_code).collect()
        };
        let temporary = [CoordinatorNotAvailable.code(), ConcurrentTransactions.code()];
        let if_temporary = |answer: &AddPartitionsToTxnResponse| {
            codes(answer).into_iter().find(|code| temporary.contains(code)).unwrap_or(0)
        };
        let answer = self.call(3, &request, if_temporary).unwrap();
        codes(&answer).into_iter().map(result).collect()
    }

    #[track_caller]
    pub fn add(&mut self, logs: &[&str]) -> Result<(), ResponseError> {
        self.add_each(logs).into_iter().collect()
    }

    /// The next batch for the log. It is compressed, and its records have no keys.
    pub fn produce_request(&mut self, log: &str, values: &[&str]) -> ProduceRequest {
        let values: Vec<&[u8]> = values.iter().map(|value| value.as_bytes()).collect();
        let mut batch = kafka::sample(&values, 1000).bytes.to_vec();
        let plain = Header::of(&batch).unwrap();
        let sequence = self.sequences.entry(log.to_owned()).or_default();
        let header = Header {
            attributes: plain.attributes | TRANSACTIONAL,
            producer_id: self.producer_id.0,
            producer_epoch: self.epoch,
            base_sequence: *sequence,
            ..plain
        };
        header.seal(&mut batch);
        *sequence += header.records;
        let (name, index) = partition_of(log);
        let data =
            PartitionProduceData::default().with_index(index).with_records(Some(batch.into()));
        let data = TopicProduceData::default().with_name(name).with_partition_data(vec![data]);
        ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![data])
    }

    /// Returns the offset in the answer.
    #[track_caller]
    pub fn send(&mut self, request: &ProduceRequest) -> Result<i64, ResponseError> {
        let code = |answer: &ProduceResponse| answer.responses[0].partition_responses[0].error_code;
        Ok(self.call(9, request, code)?.responses[0].partition_responses[0].base_offset)
    }

    #[track_caller]
    pub fn produce(&mut self, log: &str, values: &[&str]) -> Result<i64, ResponseError> {
        let request = self.produce_request(log, values);
        self.send(&request)
    }

    /// Adds each log to the transaction, and sends it the value.
    #[track_caller]
    pub fn write(&mut self, logs: &[&str], value: &str) {
        self.add(logs).unwrap();
        for log in logs {
            self.produce(log, &[value]).unwrap();
        }
    }

    /// For a partition of [`TOPIC`].
    pub fn offset_request(
        &self,
        member: &Member,
        index: i32,
        offset: i64,
    ) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("in a transaction")));
        let wanted = TxnOffsetCommitRequestTopic::default().with_name(topic(TOPIC));
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_group_id(member.group.clone())
            .with_member_id(member.id.clone())
            .with_generation_id(member.generation)
            .with_topics(vec![wanted.with_partitions(vec![partition])])
    }

    #[track_caller]
    pub fn add_group(&mut self, member: &Member) -> Result<(), ResponseError> {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_group_id(member.group.clone());
        self.call(3, &request, |answer| answer.error_code).map(drop)
    }

    /// Its connection must be to the group's coordinator.
    #[track_caller]
    pub fn send_offset(
        &mut self,
        member: &Member,
        index: i32,
        offset: i64,
    ) -> Result<(), ResponseError> {
        self.add_group(member)?;
        let request = self.offset_request(member, index, offset);
        self.call(3, &request, |answer| answer.topics[0].partitions[0].error_code).map(drop)
    }

    pub fn end_request(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit)
    }

    #[track_caller]
    pub fn commit(&mut self) -> Result<(), ResponseError> {
        self.call(3, &self.end_request(true), |answer| answer.error_code).map(drop)
    }

    #[track_caller]
    pub fn abort(&mut self) -> Result<(), ResponseError> {
        self.call(3, &self.end_request(false), |answer| answer.error_code).map(drop)
    }

    #[track_caller]
    pub fn describe(&mut self) -> Result<TransactionState, ResponseError> {
        let request =
            DescribeTransactionsRequest::default().with_transactional_ids(vec![self.id.clone()]);
        let code = |answer: &DescribeTransactionsResponse| answer.transaction_states[0].error_code;
        Ok(self.call(0, &request, code)?.transaction_states.remove(0))
    }

    #[track_caller]
    pub fn state(&mut self) -> String {
        self.describe().unwrap().transaction_state.to_string()
    }
}
