//! Administrative requests about one topic, and the logs as the SDK sees them.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    ResponseError,
    messages::{
        create_partitions_request::CreatePartitionsTopic,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        describe_configs_request::DescribeConfigsResource,
        metadata_request::MetadataRequestTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
        *,
    },
    records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType},
};
use quorate_client::{Attributes, Client, Consistency, LogInfo, attributes_of};
use tokio::runtime::Runtime;

use crate::{
    cluster::{Cluster, TIMEOUT},
    kafka::harness::{Connection, text, topic},
};

pub type Answer<T = ()> = Result<T, ResponseError>;

pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;

pub fn answer(code: i16) -> Answer {
    ResponseError::try_from_code(code).map_or(Ok(()), Err)
}

pub fn creation(name: &str, partitions: i32, settings: &[(&str, &str)]) -> CreateTopicsRequest {
    let setting = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let wanted = CreatableTopic::default()
        .with_name(topic(name))
        .with_num_partitions(partitions)
        .with_replication_factor(3)
        .with_configs(settings.iter().map(setting).collect());
    CreateTopicsRequest::default().with_topics(vec![wanted])
}

pub fn lookup(name: &str, create: bool) -> MetadataRequest {
    let topics = vec![MetadataRequestTopic::default().with_name(Some(topic(name)))];
    MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(create)
}

pub fn description(kind: i8, name: &str) -> DescribeConfigsRequest {
    let resource =
        DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)])
}

pub fn edit(name: &str, edits: &[(&str, i8, &str)]) -> IncrementalAlterConfigsRequest {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let edit = |(name, operation, value): &(&str, i8, &str)| {
        let config = AlterableConfig::default().with_name(text(name));
        config.with_config_operation(*operation).with_value(Some(text(value)))
    };
    let resource =
        AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text(name));
    IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource.with_configs(edits.iter().map(edit).collect())])
}

pub fn growth(name: &str, count: i32) -> CreatePartitionsRequest {
    let wanted = CreatePartitionsTopic::default().with_name(topic(name)).with_count(count);
    CreatePartitionsRequest::default().with_topics(vec![wanted.with_assignments(None)])
}

pub struct Admin(pub Connection);

impl Admin {
    pub fn create(&mut self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> Answer {
        answer(self.0.call(6, &creation(name, partitions, settings)).topics[0].error_code)
    }

    pub fn grow(&mut self, name: &str, count: i32) -> Answer {
        answer(self.0.call(3, &growth(name, count)).results[0].error_code)
    }

    pub fn delete(&mut self, name: &str) -> Answer {
        let request = DeleteTopicsRequest::default().with_topic_names(vec![topic(name)]);
        answer(self.0.call(5, &request).responses[0].error_code)
    }

    /// The number of partitions.
    pub fn count(&mut self, name: &str, create: bool) -> Answer<usize> {
        let topic = self.0.call(9, &lookup(name, create)).topics.remove(0);
        answer(topic.error_code).map(|()| topic.partitions.len())
    }

    pub fn names(&mut self) -> Vec<String> {
        let topics = self.0.call(9, &MetadataRequest::default().with_topics(None)).topics;
        topics.into_iter().map(|topic| topic.name.unwrap().to_string()).collect()
    }

    pub fn alter(&mut self, name: &str, edits: &[(&str, i8, &str)]) -> Answer {
        answer(self.0.call(1, &edit(name, edits)).responses[0].error_code)
    }

    /// Changes the settings of all brokers. An error comes with its message.
    pub fn alter_defaults(
        &mut self,
        edits: &[(&str, i8, &str)],
    ) -> Result<(), (ResponseError, String)> {
        let mut request = edit("", edits);
        request.resources[0].resource_type = BROKER;
        let response = self.0.call(1, &request).responses.remove(0);
        let message = response.error_message.unwrap_or_default().to_string();
        answer(response.error_code).map_err(|error| (error, message))
    }

    /// The value of one of a topic's settings, and Kafka's number for its source.
    #[track_caller]
    pub fn setting(&mut self, name: &str, setting: &str) -> (String, i8) {
        let entries = self.0.call(4, &description(TOPIC, name)).results.remove(0).configs;
        let entry = entries.into_iter().find(|entry| entry.name.as_str() == setting).unwrap();
        (entry.value.unwrap().to_string(), entry.config_source)
    }

    pub fn replace(&mut self, name: &str, setting: &str, value: &str) -> Answer {
        use alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let config =
            AlterableConfig::default().with_name(text(setting)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(name));
        let request = AlterConfigsRequest::default()
            .with_resources(vec![resource.with_configs(vec![config])]);
        answer(self.0.call(2, &request).responses[0].error_code)
    }

    /// The settings that were declared, as `name=value name=value`.
    #[track_caller]
    pub fn settings(&mut self, name: &str) -> String {
        let result = self.0.call(4, &description(TOPIC, name)).results.remove(0);
        assert_eq!(answer(result.error_code), Ok(()));
        let own = result.configs.into_iter().filter(|entry| entry.config_source == 1);
        own.map(|entry| format!("{}={}", entry.name, entry.value.unwrap()))
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// The first offset that is left.
    pub fn trim(&mut self, name: &str, index: i32, offset: i64) -> Answer<i64> {
        let partition =
            DeleteRecordsPartition::default().with_partition_index(index).with_offset(offset);
        let wanted =
            DeleteRecordsTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
        let trimmed = self.0.call(2, &DeleteRecordsRequest::default().with_topics(vec![wanted]));
        let partition = &trimmed.topics[0].partitions[0];
        answer(partition.error_code).map(|()| partition.low_watermark)
    }

    /// The offset of one record with a key and 100 bytes.
    pub fn produce(&mut self, name: &str, index: i32) -> Answer<i64> {
        let record = Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: TimestampType::Creation,
            offset: 0,
            sequence: -1,
            timestamp: 1,
            key: Some("key".into()),
            value: Some(Bytes::from_static(&[b'x'; 100])),
            headers: Default::default(),
        };
        let mut batch = BytesMut::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut batch, [&record], &options).unwrap();
        let data =
            PartitionProduceData::default().with_index(index).with_records(Some(batch.freeze()));
        let data =
            TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
        let produced = self.0.call(9, &request.with_topic_data(vec![data]));
        let partition = &produced.responses[0].partition_responses[0];
        answer(partition.error_code).map(|()| partition.base_offset)
    }
}

/// The logs of a cluster without TLS.
pub struct Logs {
    runtime: Runtime,
    client: Client,
    address: String,
}

impl Logs {
    pub fn of(cluster: &Cluster) -> Self {
        let builder = Client::builder().endpoints([cluster.address(1)]).request_timeout(TIMEOUT);
        Self {
            runtime: Runtime::new().unwrap(),
            client: builder.single_logs(true).build().unwrap(),
            address: cluster.address(1),
        }
    }

    /// The log `name` and those below it, at most 1,000.
    pub fn all(&self, name: &str) -> BTreeMap<String, LogInfo> {
        let consistency = Consistency::linearizable();
        let page =
            self.runtime.block_on(self.client.list_logs(name, 0, None, &consistency)).unwrap();
        let logs = page.logs.into_iter().map(|log| (log.name.clone(), log));
        logs.filter(|(log, _)| log.split('/').next() == Some(name)).collect()
    }

    pub fn names(&self, name: &str) -> Vec<String> {
        self.all(name).into_keys().collect()
    }

    /// The greatest age and size of each.
    pub fn retention(&self, name: &str) -> Vec<(Option<u64>, Option<u64>)> {
        let limits = self.all(name).into_values().map(|log| log.retention.unwrap_or_default());
        limits.map(|limits| (limits.max_age_ms, limits.max_bytes)).collect()
    }

    pub fn delete(&self, log: &str) {
        self.runtime.block_on(self.client.delete_log(log, None)).unwrap();
    }

    pub fn create(&self, log: &str, attributes: &Attributes) {
        self.runtime.block_on(crate::steps::create(&self.address, log, attributes));
    }

    /// Puts a plain log into a missing partition's place, which only a node of an earlier release would create.
    pub fn create_foreign(&self, log: &str) {
        let marks =
            ["kafka.id", "kafka.partition_of"].map(|name| (name.to_owned(), "id".to_owned()));
        self.create(log, &marks.into());
        self.runtime.block_on(crate::steps::set(&self.address, log, &Attributes::new()));
    }

    /// Stores a default without telling any topic, like a gateway of 0.9.0, or one that is killed afterwards.
    pub fn begin_defaults(&self, name: &str, value: &str) {
        let log = "_kafka/brokers";
        let (mut attributes, _) = attributes_of(&self.all("_kafka")[log]);
        attributes.insert(format!("kafka.default.{name}"), value.to_owned());
        self.runtime.block_on(self.client.set_attributes(log, &attributes, None, None)).unwrap();
    }

    /// Takes only the first step of a change, like a gateway of 0.10.0 that is killed after it.
    pub fn begin(&self, name: &str, more: &[(&str, &str)]) {
        let (mut attributes, _) = attributes_of(&self.all(name)[name]);
        attributes
            .extend(more.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        self.runtime.block_on(crate::steps::set(&self.address, name, &attributes));
    }
}
