//! A transactional producer inside the runner. It repeats no request, so its caller sees every error.

use std::{collections::BTreeMap, slice, time::Duration};

use anyhow::Result;
use bytes::Bytes;
use kafka_protocol::{
    ResponseError,
    messages::{
        AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, TransactionalId,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    },
};

use super::{
    connection::{Connection, accepted},
    produce::{self, Transactional},
};

const INIT_VERSION: i16 = 4;
const ADD_PARTITIONS_VERSION: i16 = 3;
const END_VERSION: i16 = 3;

/// What a producer is started with.
#[derive(Clone, Copy, Debug)]
pub struct ProducerSettings<'a> {
    pub id: &'a str,
    /// The only topic that it writes to.
    pub topic: &'a str,
    pub transaction_timeout: Duration,
}

/// One epoch of a transactional id, on one connection. A refusal is a [`ResponseError`]. After any
/// other error, the producer must be dropped.
#[derive(Debug)]
pub struct TransactionalProducer {
    connection: Connection,
    id: TransactionalId,
    topic: String,
    producer_id: i64,
    epoch: i16,
    /// The next one of each partition that it has written to.
    sequences: BTreeMap<i32, i32>,
}

impl TransactionalProducer {
    /// Begins a new epoch, which aborts the open transaction of the previous one.
    pub async fn start(mut connection: Connection, settings: ProducerSettings<'_>) -> Result<Self> {
        let id = TransactionalId(settings.id.to_owned().into());
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(settings.transaction_timeout.as_millis().try_into()?);
        let answer = connection.call(INIT_VERSION, &request).await?;
        accepted(answer.error_code)?;
        Ok(Self {
            connection,
            id,
            topic: settings.topic.to_owned(),
            producer_id: answer.producer_id.0,
            epoch: answer.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    /// Opens a transaction, unless one is open.
    pub async fn add_partitions(&mut self, partitions: &[i32]) -> Result<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(produce::topic_name(&self.topic))
            .with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer_id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let answer = self.connection.call(ADD_PARTITIONS_VERSION, &request).await?;
        let topics = answer.results_by_topic_v3_and_below.iter();
        let results = topics.flat_map(|topic| &topic.results_by_partition);
        let errors = results.filter_map(|result| accepted(result.partition_error_code).err());
        // The partitions that are not to blame get this error.
        let cause = errors.min_by_key(|error| *error == ResponseError::OperationNotAttempted);
        cause.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Sends a batch of one record. After a refusal, the next call has the same sequence.
    pub async fn stage(&mut self, partition: i32, value: &Bytes) -> Result<()> {
        let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
        let producer = Transactional { producer_id: self.producer_id, epoch: self.epoch, sequence };
        let batch = produce::batch(slice::from_ref(value), Some(producer))?;
        let request = produce::request(&self.topic, &[partition], &batch)
            .with_transactional_id(Some(self.id.clone()));
        produce::offset(&self.connection.call(produce::VERSION, &request).await?)?;
        self.sequences.insert(partition, sequence + 1);
        Ok(())
    }

    pub async fn commit(&mut self) -> Result<()> {
        let request = self.commit_request();
        Ok(accepted(self.connection.call(END_VERSION, &request).await?.error_code)?)
    }

    /// Asks for the commit without waiting for the answer. The gateway may ignore the request if the
    /// returned connection is dropped before the decision.
    pub async fn request_commit(mut self) -> Result<Connection> {
        let request = self.commit_request();
        self.connection.send(END_VERSION, &request).await?;
        Ok(self.connection)
    }

    fn commit_request(&self) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(true)
    }
}
