//! DescribeQuorum. Group 0 keeps the cluster's members and principals, so it stands for Kafka's
//! metadata quorum. The ids in the answer are those of nodes, not of brokers.

use std::time::Duration;

use kafka_protocol::{
    ResponseError,
    messages::{
        BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName,
        describe_quorum_response::{PartitionData, ReplicaState, TopicData},
    },
};
use quorate_client::ErrorKind;
use quorate_proto::groups::joined;

use crate::{brokers::ask_nodes, call::Call, refusal::Refusal};

/// The only log that the request may name, with its partition 0.
const METADATA_LOG: &str = "__cluster_metadata";

/// For each of the two rounds of asking the nodes.
const TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) async fn describe_quorum(
    call: &Call,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let answer = DescribeQuorumResponse::default();
    match first_group(call, &request).await {
        Ok(partition) => {
            let topic = TopicData::default().with_topic_name(TopicName(METADATA_LOG.into()));
            answer
                .with_error_message(None)
                .with_topics(vec![topic.with_partitions(vec![partition])])
        }
        Err(refusal) => answer.with_error_code(refusal.code()).with_error_message(refusal.text()),
    }
}

async fn first_group(
    call: &Call,
    request: &DescribeQuorumRequest,
) -> Result<PartitionData, Refusal> {
    if !names_metadata_log(request) {
        let message = format!("only partition 0 of {METADATA_LOG} can be described");
        return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, message));
    }
    // With two sites, this is the one at which the link began, whose id the Kafka cluster has.
    let client = call.caller.client.each_site().swap_remove(0).with_timeout(TIMEOUT);
    let statuses = ask_nodes(&client).await.map_err(|error| match error.kind() {
        ErrorKind::NotAllowed => {
            Refusal::new(ResponseError::ClusterAuthorizationFailed, error.message())
        }
        _ => Refusal::new(ResponseError::RequestTimedOut, error.message()),
    })?;
    let groups = joined(statuses.iter());
    let group = groups.iter().find(|group| group.number == 0);
    let led =
        group.and_then(|group| Some((group, group.leader?, *group.reports.get(&group.leader?)?)));
    let Some((group, leader, report)) = led else {
        let message = "group 0 has no leader; see quorate status";
        return Err(Refusal::new(ResponseError::NotLeaderOrFollower, message));
    };
    let replica = |node: &u64| {
        let progress = report.progress.iter().find(|progress| progress.node_id == *node);
        let matched = progress.map(|progress| progress.matched_index);
        let last = if *node == leader { Some(report.last_log_index) } else { matched };
        ReplicaState::default()
            .with_replica_id(id(*node))
            .with_log_end_offset(last.map_or(-1, after))
    };
    Ok(PartitionData::default()
        .with_error_message(None)
        .with_leader_id(id(leader))
        .with_leader_epoch(i32::try_from(report.term).unwrap_or(i32::MAX))
        .with_high_watermark(after(report.commit_index))
        .with_current_voters(group.voters.iter().map(replica).collect())
        .with_observers(group.learners.iter().map(replica).collect()))
}

fn names_metadata_log(request: &DescribeQuorumRequest) -> bool {
    let [topic] = request.topics.as_slice() else { return false };
    let [partition] = topic.partitions.as_slice() else { return false };
    topic.topic_name.as_str() == METADATA_LOG && partition.partition_index == 0
}

fn id(node: u64) -> BrokerId {
    BrokerId(i32::try_from(node).unwrap_or(i32::MAX))
}

/// Kafka counts up to the entry after the last one.
fn after(log_index: u64) -> i64 {
    i64::try_from(log_index).map_or(i64::MAX, |index| index.saturating_add(1))
}
