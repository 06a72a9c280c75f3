//! Where each answer has its error codes.

use kafka_protocol::messages as kafka;

/// An answer that can report errors, for the whole request or for its parts.
pub(crate) trait HasErrors {
    /// The first code that isn't 0.
    fn first_error(&self) -> Option<i16>;
}

/// The first error at the end of a path: through any lists, to a field with a code.
macro_rules! first_error {
    ($item:expr, $code:ident) => {
        Some($item.$code).filter(|code| *code != 0)
    };
    ($item:expr, $list:ident . $($rest:ident).+) => {
        $item.$list.iter().find_map(|part| first_error!(part, $($rest).+))
    };
}

macro_rules! paths {
    ($($answer:ident: $($($field:ident).+),+;)+) => {
        $(impl HasErrors for kafka::$answer {
            fn first_error(&self) -> Option<i16> {
                [$(first_error!(self, $($field).+)),+].into_iter().flatten().next()
            }
        })+
    };
}

paths! {
    MetadataResponse: error_code, topics.error_code, topics.partitions.error_code;
    ProduceResponse: responses.partition_responses.error_code;
    InitProducerIdResponse: error_code;
    ListOffsetsResponse: topics.partitions.error_code;
    OffsetForLeaderEpochResponse: topics.partitions.error_code;

    FindCoordinatorResponse: error_code, coordinators.error_code;
    JoinGroupResponse: error_code;
    SyncGroupResponse: error_code;
    HeartbeatResponse: error_code;
    LeaveGroupResponse: error_code, members.error_code;
    ConsumerGroupHeartbeatResponse: error_code;
    ConsumerGroupDescribeResponse: groups.error_code;
    OffsetCommitResponse: topics.partitions.error_code;
    OffsetFetchResponse:
        error_code, topics.partitions.error_code,
        groups.error_code, groups.topics.partitions.error_code;
    OffsetDeleteResponse: error_code, topics.partitions.error_code;
    ListGroupsResponse: error_code;
    DescribeGroupsResponse: groups.error_code;
    DeleteGroupsResponse: results.error_code;

    AddPartitionsToTxnResponse:
        results_by_topic_v3_and_below.results_by_partition.partition_error_code;
    AddOffsetsToTxnResponse: error_code;
    TxnOffsetCommitResponse: topics.partitions.error_code;
    EndTxnResponse: error_code;
    ListTransactionsResponse: error_code;
    DescribeTransactionsResponse: transaction_states.error_code;
    DescribeProducersResponse: topics.partitions.error_code;

    DescribeTopicPartitionsResponse: topics.error_code, topics.partitions.error_code;
    DescribeLogDirsResponse: error_code, results.error_code;
    AlterReplicaLogDirsResponse: results.partitions.error_code;
    ElectLeadersResponse: error_code, replica_election_results.partition_result.error_code;
    ListPartitionReassignmentsResponse: error_code;
    AlterPartitionReassignmentsResponse: error_code, responses.partitions.error_code;
    DescribeClusterResponse: error_code;
    DescribeQuorumResponse: error_code, topics.partitions.error_code;
    ListConfigResourcesResponse: error_code;
    UpdateFeaturesResponse: error_code, results.error_code;
    UnregisterBrokerResponse: error_code;
    DescribeAclsResponse: error_code;
    CreateAclsResponse: results.error_code;
    DeleteAclsResponse: filter_results.error_code;
    DescribeClientQuotasResponse: error_code;
    AlterClientQuotasResponse: entries.error_code;
    DescribeUserScramCredentialsResponse: error_code, results.error_code;
    AlterUserScramCredentialsResponse: results.error_code;

    CreateTopicsResponse: topics.error_code;
    DeleteTopicsResponse: responses.error_code;
    CreatePartitionsResponse: results.error_code;
    DeleteRecordsResponse: topics.partitions.error_code;
    DescribeConfigsResponse: results.error_code;
    AlterConfigsResponse: responses.error_code;
    IncrementalAlterConfigsResponse: responses.error_code;
}
