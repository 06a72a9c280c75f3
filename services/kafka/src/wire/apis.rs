//! The requests and versions that the gateway offers, and their layouts.

use std::ops::RangeInclusive;

use kafka_protocol::{
    ResponseError,
    messages::{ApiKey, ApiVersionsResponse, api_versions_response::ApiVersion},
};

use super::{
    Closed, Request,
    layout::{
        Field::{
            self, Blob, NameOrId, Optional, Preset, Since, Struct, Structs, Tagged, Text, Until,
            Values,
        },
        I8, I16, I32, I64, UUID,
    },
};

pub(super) struct Api {
    pub key: ApiKey,
    pub served: RangeInclusive<i16>,
    pub fields: &'static [Field],
}

/// From this version on, OffsetCommit and OffsetFetch have the ids of topics.
pub(crate) const OFFSETS_BY_ID_SINCE: i16 = 10;

/// A topic in these requests and their answers.
pub(super) const OFFSETS_TOPIC: Field = NameOrId(OFFSETS_BY_ID_SINCE);

/// A leader epoch, which is −1 if the client knows none.
const EPOCH: Field = Preset(&[0xff; 4]);

/// An ACL, or a filter for ACLs. Version 0 has only literal names.
const ACL: &[Field] = &[I8, Text, Since(1, &Preset(&[3])), Text, Text, I8, I8];

/// Topics, each with some of its partitions.
const PARTITIONS: Field = Structs(&[Text, Values(&I32)]);

/// One partition in Fetch.
const FETCHED: &[Field] = &[
    I32,
    Since(9, &I32),
    I64,
    Since(12, &I32),
    Since(5, &I64),
    I32,
    Since(17, &Tagged(0, &UUID)),
    Since(18, &Tagged(1, &I64)),
];

macro_rules! apis {
    ($($key:ident $served:expr => $fields:expr;)+) => {
        pub(super) const APIS: &[Api] =
            &[$(Api { key: ApiKey::$key, served: $served, fields: &$fields },)+];
    };
}

apis! {
    ApiVersions 0..=5 => [Since(3, &Text), Since(3, &Text), Since(5, &Text), Since(5, &I32)];
    Metadata 0..=13 => [
        Structs(&[Since(10, &UUID), Text]), Since(4, &I8), Since(8, &Until(10, &I8)), Since(8, &I8),
    ];
    SaslHandshake 0..=1 => [Text];
    SaslAuthenticate 0..=2 => [Blob];

    Produce 3..=13 => [
        Text, I16, I32, Structs(&[Until(12, &Text), Since(13, &UUID), Structs(&[I32, Blob])]),
    ];
    InitProducerId 0..=5 => [Text, I32, Since(3, &I64), Since(3, &I16)];
    Fetch 4..=18 => [
        Until(14, &I32), I32, I32, I32, I8, Since(7, &I32), Since(7, &I32),
        Structs(&[Until(12, &Text), Since(13, &UUID), Structs(FETCHED)]),
        Since(7, &Structs(&[Until(12, &Text), Since(13, &UUID), Values(&I32)])),
        Since(11, &Text),
        Since(12, &Tagged(0, &Text)), Since(15, &Tagged(1, &Struct(&[I32, I64]))),
    ];
    ListOffsets 0..=11 => [
        I32, Since(2, &I8), Structs(&[Text, Structs(&[I32, Since(4, &I32), I64, Until(0, &I32)])]),
        Since(10, &I32),
    ];
    OffsetForLeaderEpoch 0..=4 => [
        Since(3, &I32), Structs(&[Text, Structs(&[I32, Since(2, &EPOCH), I32])]),
    ];

    FindCoordinator 0..=6 => [Until(3, &Text), Since(1, &I8), Since(4, &Values(&Text))];
    JoinGroup 0..=9 => [
        Text, I32, Since(1, &I32), Text, Since(5, &Text), Text, Structs(&[Text, Blob]), Since(8, &Text),
    ];
    SyncGroup 0..=5 => [
        Text, I32, Text, Since(3, &Text), Since(5, &Text), Since(5, &Text), Structs(&[Text, Blob]),
    ];
    Heartbeat 0..=4 => [Text, I32, Text, Since(3, &Text)];
    LeaveGroup 0..=5 => [Text, Until(2, &Text), Since(3, &Structs(&[Text, Text, Since(5, &Text)]))];
    ConsumerGroupHeartbeat 0..=1 => [
        Text, Text, I32, Text, Text, I32, Values(&Text), Since(1, &Text), Text,
        Structs(&[UUID, Values(&I32)]),
    ];
    ConsumerGroupDescribe 0..=1 => [Values(&Text), I8];
    OffsetCommit 1..=10 => [
        Text, I32, Text, Since(7, &Text), Since(2, &Until(4, &I64)),
        Structs(&[OFFSETS_TOPIC, Structs(&[I32, I64, Since(6, &I32), Until(1, &I64), Text])]),
    ];
    OffsetFetch 1..=10 => [
        Until(7, &Text), Until(7, &Structs(&[Text, Values(&I32)])),
        Since(8, &Structs(&[
            Text, Since(9, &Text), Since(9, &I32), Structs(&[OFFSETS_TOPIC, Values(&I32)]),
        ])),
        Since(7, &I8),
    ];
    OffsetDelete 0..=0 => [Text, Structs(&[Text, Structs(&[I32])])];
    ListGroups 0..=5 => [Since(4, &Values(&Text)), Since(5, &Values(&Text))];
    DescribeGroups 0..=6 => [Values(&Text), Since(3, &I8)];
    DeleteGroups 0..=3 => [Values(&Text)];

    // Later versions are for brokers, or for the feature `transaction.version`, which is not announced.
    AddPartitionsToTxn 0..=3 => [Text, I64, I16, Structs(&[Text, Values(&I32)])];
    AddOffsetsToTxn 0..=4 => [Text, I64, I16, Text];
    TxnOffsetCommit 0..=4 => [
        Text, Text, I64, I16, Since(3, &I32), Since(3, &Text), Since(3, &Text),
        Structs(&[Text, Structs(&[I32, I64, Since(2, &I32), Text])]),
    ];
    EndTxn 0..=4 => [Text, I64, I16, I8];
    ListTransactions 0..=2 => [Values(&Text), Values(&I64), Since(1, &I64), Since(2, &Text)];
    DescribeTransactions 0..=0 => [Values(&Text)];
    DescribeProducers 0..=0 => [Structs(&[Text, Values(&I32)])];

    DescribeTopicPartitions 0..=0 => [Structs(&[Text]), I32, Optional(&[Text, I32])];
    DescribeLogDirs 0..=5 => [PARTITIONS];
    AlterReplicaLogDirs 0..=2 => [Structs(&[Text, PARTITIONS])];
    ElectLeaders 0..=2 => [Since(1, &I8), PARTITIONS, I32];
    ListPartitionReassignments 0..=0 => [I32, PARTITIONS];
    AlterPartitionReassignments 0..=1 => [
        I32, Since(1, &I8), Structs(&[Text, Structs(&[I32, Values(&I32)])]),
    ];
    DescribeCluster 0..=2 => [I8, Since(1, &I8), Since(2, &I8)];
    DescribeQuorum 0..=2 => [Structs(&[Text, Structs(&[I32])])];
    ListConfigResources 0..=1 => [Since(1, &Values(&I8))];
    UpdateFeatures 0..=2 => [I32, Structs(&[Text, I16, I8]), Since(1, &I8)];
    UnregisterBroker 0..=0 => [I32];
    DescribeAcls 0..=3 => [I8, Text, Since(1, &Preset(&[3])), Text, Text, I8, I8];
    CreateAcls 0..=3 => [Structs(ACL)];
    DeleteAcls 0..=3 => [Structs(ACL)];
    DescribeClientQuotas 0..=1 => [Structs(&[Text, I8, Text]), I8];
    AlterClientQuotas 0..=1 => [Structs(&[Structs(&[Text, Text]), Structs(&[Text, I64, I8])]), I8];
    DescribeUserScramCredentials 0..=0 => [Structs(&[Text])];
    AlterUserScramCredentials 0..=0 => [Structs(&[Text, I8]), Structs(&[Text, I8, I32, Blob, Blob])];

    CreateTopics 0..=7 => [
        Structs(&[Text, I32, I16, Structs(&[I32, Values(&I32)]), Structs(&[Text, Text])]), I32,
        Since(1, &I8),
    ];
    DeleteTopics 0..=6 => [Since(6, &Structs(&[Text, UUID])), Until(5, &Values(&Text)), I32];
    CreatePartitions 0..=3 => [Structs(&[Text, I32, Structs(&[Values(&I32)])]), I32, I8];
    DeleteRecords 0..=2 => [Structs(&[Text, Structs(&[I32, I64])]), I32];
    DescribeConfigs 0..=4 => [Structs(&[I8, Text, Values(&Text)]), Since(1, &I8), Since(3, &I8)];
    AlterConfigs 0..=2 => [Structs(&[I8, Text, Structs(&[Text, Text])]), I8];
    IncrementalAlterConfigs 0..=1 => [Structs(&[I8, Text, Structs(&[Text, I8, Text])]), I8];
}

pub(super) fn find(key: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key as i16 == key)
}

/// Answers ApiVersions. A client that asks in a newer version gets the list with an error, in version 0.
pub(crate) fn api_versions(request: &Request) -> Result<bytes::Bytes, Closed> {
    let offered = APIS.iter().map(|api| {
        // Like Kafka: older librdkafka compresses only if Produce 0 is offered.
        let oldest = if api.key == ApiKey::Produce { 0 } else { *api.served.start() };
        let version = ApiVersion::default().with_api_key(api.key as i16);
        version.with_min_version(oldest).with_max_version(*api.served.end())
    });
    let answer = ApiVersionsResponse::default().with_api_keys(offered.collect());
    if find(request.key as i16).is_some_and(|api| api.served.contains(&request.version)) {
        return request.reply().encode(&answer);
    }
    let answer = answer.with_error_code(ResponseError::UnsupportedVersion.code());
    request.reply().in_version(0).encode(&answer)
}
