//! Kafka's requests that move leaders and replicas. The cluster decides about both, so these
//! requests move nothing, and their answers say why. A reassignment can only declare another replication factor.

use std::collections::BTreeMap;

use kafka_protocol::{
    ResponseError,
    messages::{
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, BrokerId, ElectLeadersRequest,
        ElectLeadersResponse, ListPartitionReassignmentsRequest,
        ListPartitionReassignmentsResponse, TopicName,
        alter_partition_reassignments_request::ReassignableTopic,
        alter_partition_reassignments_response::{
            ReassignablePartitionResponse, ReassignableTopicResponse,
        },
        alter_replica_log_dirs_response::{
            AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
        },
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
    },
};

use super::{
    cache::Summary,
    changed,
    each::error_of,
    metadata::{Asked, Wanted, gather},
    survey::{Replicas, Survey},
    topics_to_change,
};
use crate::{call::Call, refusal::Refusal};

/// Kafka's number for an election of the preferred replica. The other kind is an unclean one.
const PREFERRED: i8 = 0;

/// Partitions of an answer that get a message. Messages are much larger than what they answer.
const MAX_MESSAGES: usize = 2000;

/// The topics that a request names.
struct Named {
    topics: BTreeMap<TopicName, Result<Summary, Refusal>>,
    survey: Survey,
}

impl Named {
    /// `None`: all that the caller may read.
    async fn look_up(call: &Call, names: Option<Vec<TopicName>>) -> Result<Self, Refusal> {
        let asked = names.map(|names| names.into_iter().map(Asked::Name).collect());
        let (found, survey) = gather(call, asked, Wanted::FOR_TOOLS).await?;
        let topics = found.into_iter().filter_map(|(asked, topic)| match asked {
            Asked::Name(name) => Some((name, topic)),
            Asked::Id(_) => None,
        });
        Ok(Self { topics: topics.collect(), survey })
    }

    fn replicas(&self, name: &TopicName, index: i32) -> Result<Replicas, Refusal> {
        let topic = self.topics[name].as_ref().map_err(Refusal::clone)?;
        let count = topic.partitions.cast_unsigned();
        quorate_client::topic::check_index(name, count, index.into())?;
        Ok(self.survey.replicas(topic, index))
    }

    /// The replication factor, if the request gives all the topic's partitions another one.
    fn new_factor(&self, asked: &ReassignableTopic) -> Option<u32> {
        let topic = self.topics[&asked.name].as_ref().ok()?;
        let mut indexes: Vec<i32> =
            asked.partitions.iter().map(|one| one.partition_index).collect();
        indexes.sort_unstable();
        let mut lengths =
            asked.partitions.iter().map(|one| one.replicas.as_ref().map_or(0, Vec::len));
        let factor = lengths.next().filter(|factor| *factor > 0)?;
        let is_whole =
            indexes.into_iter().eq(0..topic.partitions) && lengths.all(|other| other == factor);
        let is_new = factor != self.survey.replicas(topic, 0).gateways.len();
        u32::try_from(factor).ok().filter(|_| is_whole && is_new)
    }

    /// The partitions that are down, by topic.
    fn down(&self) -> Vec<(TopicName, Vec<i32>)> {
        let mut all = Vec::new();
        for (name, topic) in &self.topics {
            let Ok(topic) = topic else { continue };
            let is_down = |index: &i32| self.survey.replicas(topic, *index).is_down;
            let down: Vec<i32> = (0..topic.partitions).filter(is_down).collect();
            if !down.is_empty() {
                all.push((name.clone(), down));
            }
        }
        all
    }
}

pub(crate) async fn elect_leaders(
    call: &Call,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let asked: Option<Vec<(TopicName, Vec<i32>)>> = request
        .topic_partitions
        .map(|topics| topics.into_iter().map(|topic| (topic.topic, topic.partitions)).collect());
    let names = asked.as_ref().map(|asked| asked.iter().map(|(name, _)| name.clone()).collect());
    let answer = ElectLeadersResponse::default();
    let named = match Named::look_up(call, names).await {
        Ok(named) => named,
        Err(refusal) => {
            call.gateway.report(&format!("can't answer ElectLeaders: {}", refusal.message));
            // Version 0 has no field for it.
            return answer.with_error_code(if call.version > 0 { refusal.code() } else { 0 });
        }
    };
    // Like Kafka, an election of all partitions leaves out those that need none.
    let asked = asked.unwrap_or_else(|| named.down());
    let mut messages = 0..MAX_MESSAGES;
    let mut results = Vec::with_capacity(asked.len());
    for (name, indexes) in asked {
        let partitions = indexes.into_iter().map(|index| {
            let replicas = named.replicas(&name, index);
            let refusal =
                replicas.map_or_else(|why| why, |found| election(&found, request.election_type));
            PartitionResult::default()
                .with_partition_id(index)
                .with_error_code(refusal.code())
                .with_error_message(messages.next().and_then(|_| refusal.text()))
        });
        let result = ReplicaElectionResult::default().with_partition_result(partitions.collect());
        results.push(result.with_topic(name));
    }
    answer.with_replica_election_results(results)
}

fn election(replicas: &Replicas, election_type: i8) -> Refusal {
    if !replicas.is_down {
        return Refusal::new(ResponseError::ElectionNotNeeded, "the partition has its leader");
    }
    let error = match election_type {
        PREFERRED => ResponseError::PreferredLeaderNotAvailable,
        _ => ResponseError::EligibleLeadersNotAvailable,
    };
    let message = "the partition is lost, or its Raft group has no majority, and there are no \
                   unclean elections; see quorate status and quorate topic describe";
    Refusal::new(error, message)
}

/// A group's move between nodes doesn't change what Kafka's clients see.
pub(crate) async fn list_partition_reassignments(
    _call: &Call,
    _request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    ListPartitionReassignmentsResponse::default().with_error_message(None)
}

pub(crate) async fn alter_partition_reassignments(
    call: &Call,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let names = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let named = Named::look_up(call, Some(names)).await;
    let (code, message) = error_of(&named);
    let answer = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_code(code)
        .with_error_message(message);
    let Ok(named) = named else { return answer };
    let mut messages = 0..MAX_MESSAGES;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let declared =
            match named.new_factor(&topic).filter(|_| request.allow_replication_factor_change) {
                Some(factor) => Some(declare(call, &topic.name, factor, named.survey.voters).await),
                None => None,
            };
        let partitions = topic.partitions.iter().map(|asked| {
            let result = declared.clone().unwrap_or_else(|| {
                reassign(
                    &named.replicas(&topic.name, asked.partition_index)?,
                    asked.replicas.as_deref(),
                )
            });
            let (code, message) = error_of(&result);
            ReassignablePartitionResponse::default()
                .with_partition_index(asked.partition_index)
                .with_error_code(code)
                .with_error_message(message.filter(|_| messages.next().is_some()))
        });
        let result = ReassignableTopicResponse::default().with_partitions(partitions.collect());
        topics.push(result.with_name(topic.name));
    }
    answer.with_responses(topics)
}

/// Tools wait until they read the new factor back, so one that the cluster doesn't have is refused.
async fn declare(call: &Call, name: &str, factor: u32, voters: u32) -> Result<(), Refusal> {
    if factor > voters {
        let message = format!(
            "the replication factor can't be {factor}, because the cluster keeps only {voters} of each record; \
             nothing was changed. Add voters with quorate member"
        );
        return Err(Refusal::new(ResponseError::InvalidReplicationFactor, message));
    }
    let topics = topics_to_change(call, name).await?;
    changed(call, name, topics.declare_replicas(name, factor).await)
}

/// Succeeds if the partition is already where it should be. `None` cancels a reassignment.
fn reassign(replicas: &Replicas, wanted: Option<&[BrokerId]>) -> Result<(), Refusal> {
    match wanted {
        Some(wanted) if wanted == replicas.gateways => Ok(()),
        Some(_) => Err(Refusal::new(
            ResponseError::InvalidReplicaAssignment,
            "partitions can't be assigned to brokers, which are gateways and store nothing; \
             use quorate member and quorate group move to change the replicas",
        )),
        None => Err(Refusal::new(
            ResponseError::NoReassignmentInProgress,
            "the partition is not being reassigned",
        )),
    }
}

pub(crate) async fn alter_replica_log_dirs(
    call: &Call,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    call.gateway.report("refused to move partitions between directories: a gateway has none");
    let refuse = |index| {
        AlterReplicaLogDirPartitionResult::default()
            .with_partition_index(index)
            .with_error_code(ResponseError::LogDirNotFound.code())
    };
    let results = request.dirs.into_iter().flat_map(|directory| directory.topics).map(|topic| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name)
            .with_partitions(topic.partitions.into_iter().map(refuse).collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}
