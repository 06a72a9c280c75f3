//! DescribeTopicPartitions: what Metadata reports, in pages. Only admin clients send it.

use kafka_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
    describe_topic_partitions_response::{
        Cursor, DescribeTopicPartitionsResponsePartition as PartitionAnswer,
        DescribeTopicPartitionsResponseTopic as TopicAnswer,
    },
};

use super::{
    cache::Summary,
    metadata::{Asked, Wanted, error_for_clients, gather},
    survey::Survey,
};
use crate::{call::Call, refusal::Refusal};

/// Kafka's default for `max.request.partition.size.limit`.
const MAX_PAGE: i32 = 2000;

const NO_LEADER: BrokerId = BrokerId(-1);

/// An error has to close the connection, like that of Metadata.
pub(crate) async fn describe_topic_partitions(
    call: &Call,
    request: DescribeTopicPartitionsRequest,
) -> Result<DescribeTopicPartitionsResponse, Refusal> {
    let (first_name, first_index) = match request.cursor {
        Some(cursor) => (cursor.topic_name, cursor.partition_index.max(0)),
        None => (TopicName::default(), 0),
    };
    let mut left = request.response_partition_limit.clamp(1, MAX_PAGE);
    let asked = (!request.topics.is_empty()).then(|| {
        let mut names: Vec<TopicName> =
            request.topics.into_iter().map(|topic| topic.name).collect();
        names.retain(|name| *name >= first_name);
        names.sort_unstable();
        names.dedup();
        // Each topic takes at least one place, and the next cursor needs one more name.
        names.into_iter().take(left as usize + 1).map(Asked::Name).collect()
    });
    let (found, survey) = gather(call, asked, Wanted::FOR_TOOLS).await?;
    let mut answer = DescribeTopicPartitionsResponse::default();
    for (asked, topic) in found {
        let Asked::Name(name) = asked else { unreachable!("this request has no ids") };
        if name < first_name {
            continue;
        }
        let start = if name == first_name { first_index } else { 0 };
        let cursor =
            |index| Cursor::default().with_topic_name(name.clone()).with_partition_index(index);
        if left == 0 {
            return Ok(answer.with_next_cursor(Some(cursor(start))));
        }
        let described = TopicAnswer::default().with_name(Some(name.clone()));
        let topic = match topic {
            Ok(topic) => topic,
            Err(refusal) => {
                answer.topics.push(described.with_error_code(error_for_clients(call, &refusal)));
                left -= 1;
                continue;
            }
        };
        let end = topic.partitions.min(start.saturating_add(left));
        let partitions = (start..end).map(|index| describe(&survey, &topic, index)).collect();
        answer
            .topics
            .push(described.with_topic_id(topic.first.topic_id).with_partitions(partitions));
        if end < topic.partitions {
            return Ok(answer.with_next_cursor(Some(cursor(end))));
        }
        left -= (end - start).max(1);
    }
    Ok(answer)
}

fn describe(survey: &Survey, topic: &Summary, index: i32) -> PartitionAnswer {
    let replicas = survey.replicas(topic, index);
    PartitionAnswer::default()
        .with_partition_index(index)
        .with_leader_id(if replicas.is_down { NO_LEADER } else { replicas.leader() })
        .with_leader_epoch(survey.epoch(topic, index))
        .with_replica_nodes(replicas.all())
        .with_isr_nodes(replicas.in_sync())
        .with_eligible_leader_replicas(Some(Vec::new()))
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(replicas.offline)
}
