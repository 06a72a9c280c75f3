//! From a request to its handler.

use bytes::Bytes;
use futures::future::BoxFuture;
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};

use crate::{
    call::Call,
    fetch, groups,
    produce::{self, Pipeline},
    refusal::Refusal,
    tools, topics, transactions,
    wire::{Closed, Outgoing, Request},
};

/// The frame that answers a request. Empty if the request has no answer.
pub(crate) type Answer = BoxFuture<'static, Result<Outgoing, Closed>>;

/// Starts the appends of a Produce request. They go on even if the answer is dropped.
pub(crate) async fn produce(
    pipeline: &mut Pipeline,
    call: Call,
    request: Request,
) -> Result<Answer, Closed> {
    let (client_id, message) = request.decode::<ProduceRequest>()?;
    let reply = request.reply();
    let is_answered = message.acks != 0;
    drop(request);
    let gateway = call.gateway.clone();
    let appended = pipeline.submit(Call { client_id, ..call }, message).await;
    Ok(Box::pin(async move {
        let answer = appended.await;
        gateway.traffic.count_error(ApiKey::Produce, &answer);
        match is_answered {
            true => reply.encode(&answer).map(Outgoing::from),
            false => check_unanswered(&answer).map(|()| Outgoing::from(Bytes::new())),
        }
    }))
}

/// With `acks=0`, a closed connection is the only way to tell the client about an error.
fn check_unanswered(answer: &ProduceResponse) -> Result<(), Closed> {
    let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    let Some(failed) = partitions.find(|partition| partition.error_code != 0) else {
        return Ok(());
    };
    let code = failed.error_code;
    let message = failed.error_message.as_deref().unwrap_or_default();
    Err(Closed::Because(format!("a batch with acks=0 failed with error {code}: {message}")))
}

fn unlisted(why: Refusal) -> Closed {
    Closed::Because(format!("the topics can't be listed: {}", why.message))
}

/// The answer to any other request of an authenticated caller. Nothing happens until it is awaited.
pub(crate) fn other(call: Call, request: Request) -> Result<Answer, Closed> {
    if request.key == ApiKey::Metadata {
        let (client_id, message) = request.decode()?;
        let reply = request.reply();
        return Ok(Box::pin(async move {
            let call = Call { client_id, ..call };
            // It has no error that clients accept for the whole request, and an empty list would mean that all topics are gone.
            let answer = topics::metadata(&call, message).await.map_err(unlisted)?;
            call.gateway.traffic.count_error(ApiKey::Metadata, &answer);
            reply.encode(&answer).map(Outgoing::from)
        }));
    }
    if request.key == ApiKey::DescribeTopicPartitions {
        let (client_id, message) = request.decode()?;
        let reply = request.reply();
        let call = Call { client_id, ..call };
        return Ok(Box::pin(async move {
            let answer =
                topics::describe_topic_partitions(&call, message).await.map_err(unlisted)?;
            call.gateway.traffic.count_error(ApiKey::DescribeTopicPartitions, &answer);
            reply.encode(&answer).map(Outgoing::from)
        }));
    }
    if request.key == ApiKey::Fetch {
        let (client_id, message) = request.decode()?;
        let correlation_id = request.correlation_id;
        let call = Call { client_id, ..call };
        return Ok(Box::pin(async move {
            let answer = fetch::fetch(&call, message).await;
            call.gateway.traffic.count_error(ApiKey::Fetch, &answer);
            Ok(answer.encode(call.version, correlation_id))
        }));
    }
    macro_rules! handlers {
        ($($key:ident => $handler:path,)+) => {
            match request.key {
                $(ApiKey::$key => {
                    let (client_id, message) = request.decode()?;
                    let reply = request.reply();
                    let call = Call { client_id, ..call };
                    Ok(Box::pin(async move {
                        let answer = $handler(&call, message).await;
                        call.gateway.traffic.count_error(ApiKey::$key, &answer);
                        reply.encode(&answer).map(Outgoing::from)
                    }))
                })+
                other => Err(Closed::Because(format!("it sent {other:?} at the wrong time"))),
            }
        };
    }
    handlers! {
        InitProducerId => produce::init_producer_id,
        ListOffsets => fetch::list_offsets,
        OffsetForLeaderEpoch => fetch::offset_for_leader_epoch,
        FindCoordinator => groups::find_coordinator,
        JoinGroup => groups::join_group,
        SyncGroup => groups::sync_group,
        Heartbeat => groups::heartbeat,
        LeaveGroup => groups::leave_group,
        ConsumerGroupHeartbeat => groups::consumer_group_heartbeat,
        ConsumerGroupDescribe => groups::consumer_group_describe,
        OffsetCommit => groups::offset_commit,
        OffsetFetch => groups::offset_fetch,
        OffsetDelete => groups::offset_delete,
        ListGroups => groups::list_groups,
        DescribeGroups => groups::describe_groups,
        DeleteGroups => groups::delete_groups,
        AddPartitionsToTxn => transactions::add_partitions_to_txn,
        AddOffsetsToTxn => transactions::add_offsets_to_txn,
        TxnOffsetCommit => groups::txn_offset_commit,
        EndTxn => transactions::end_txn,
        ListTransactions => transactions::list_transactions,
        DescribeTransactions => transactions::describe_transactions,
        DescribeProducers => transactions::describe_producers,
        DescribeLogDirs => topics::describe_log_dirs,
        AlterReplicaLogDirs => topics::alter_replica_log_dirs,
        ElectLeaders => topics::elect_leaders,
        ListPartitionReassignments => topics::list_partition_reassignments,
        AlterPartitionReassignments => topics::alter_partition_reassignments,
        DescribeCluster => tools::describe_cluster,
        DescribeQuorum => tools::describe_quorum,
        ListConfigResources => tools::list_config_resources,
        UpdateFeatures => tools::update_features,
        UnregisterBroker => tools::unregister_broker,
        DescribeAcls => tools::describe_acls,
        CreateAcls => tools::create_acls,
        DeleteAcls => tools::delete_acls,
        DescribeClientQuotas => tools::describe_client_quotas,
        AlterClientQuotas => tools::alter_client_quotas,
        DescribeUserScramCredentials => tools::describe_user_scram_credentials,
        AlterUserScramCredentials => tools::alter_user_scram_credentials,
        CreateTopics => topics::create_topics,
        DeleteTopics => topics::delete_topics,
        CreatePartitions => topics::create_partitions,
        DeleteRecords => topics::delete_records,
        DescribeConfigs => topics::describe_configs,
        AlterConfigs => topics::alter_configs,
        IncrementalAlterConfigs => topics::incremental_alter_configs,
    }
}
