//! Produce requests, their batches and their answers.

use anyhow::{Context as _, Result};
use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    indexmap::IndexMap,
    messages::{
        ProduceRequest, ProduceResponse, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    records::{
        Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE,
        Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    },
};

use super::connection::accepted;

pub const VERSION: i16 = 9;

const ACKS_ALL: i16 = -1;

/// The default of Kafka's clients.
const TIMEOUT_MS: i32 = 30_000;

/// The producer of a batch that is part of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct Transactional {
    pub producer_id: i64,
    pub epoch: i16,
    /// That of the batch's first record.
    pub sequence: i32,
}

#[must_use]
pub fn topic_name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
}

/// An uncompressed batch with one record for each value.
pub fn batch(values: &[Bytes], producer: Option<Transactional>) -> Result<Bytes> {
    let timestamp = jiff::Timestamp::now().as_millisecond();
    let first_sequence = producer.map_or(NO_SEQUENCE, |producer| producer.sequence);
    let record = |(number, value): (i32, &Bytes)| Record {
        transactional: producer.is_some(),
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: producer.map_or(NO_PRODUCER_ID, |producer| producer.producer_id),
        producer_epoch: producer.map_or(NO_PRODUCER_EPOCH, |producer| producer.epoch),
        timestamp_type: TimestampType::Creation,
        offset: number.into(),
        // The encoder begins another batch unless the sequences rise with the offsets.
        sequence: first_sequence + number,
        timestamp,
        key: None,
        value: Some(value.clone()),
        headers: IndexMap::new(),
    };
    let records: Vec<_> = (0..).zip(values).map(record).collect();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, &records, &options)?;
    Ok(batch.freeze())
}

/// A request that appends the same batch to each of these partitions, with `acks=all`.
#[must_use]
pub fn request(topic: &str, partitions: &[i32], batch: &Bytes) -> ProduceRequest {
    let partitions = partitions.iter().map(|partition| {
        PartitionProduceData::default().with_index(*partition).with_records(Some(batch.clone()))
    });
    let topic = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(partitions.collect());
    ProduceRequest::default()
        .with_acks(ACKS_ALL)
        .with_timeout_ms(TIMEOUT_MS)
        .with_topic_data(vec![topic])
}

/// The offset of the first partition's batch. It is an error if any batch was refused.
pub fn offset(answer: &ProduceResponse) -> Result<u64> {
    let partitions = || answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    for partition in partitions() {
        let message = partition.error_message.as_deref().unwrap_or("refused");
        accepted(partition.error_code)
            .with_context(|| format!("partition {}: {message}", partition.index))?;
    }
    let first = partitions().next().context("the answer has no partition")?;
    Ok(u64::try_from(first.base_offset)?)
}
