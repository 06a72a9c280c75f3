//! CreateTopics and CreatePartitions.

use kafka_protocol::{
    ResponseError,
    messages::{
        CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
        CreateTopicsResponse,
        create_partitions_request::CreatePartitionsTopic,
        create_partitions_response::CreatePartitionsTopicResult,
        create_topics_request::CreatableTopic,
        create_topics_response::{CreatableTopicConfigs, CreatableTopicResult},
    },
};
use quorate_client::topic::{Settings, Topic, TopicError, check_count, check_name};
use quorate_proto::reserved::KAFKA_INTERNAL_TOPICS;
use uuid::Uuid;

use super::{
    cache::is_outage,
    changed,
    defaults::{self, BrokerSettings},
    describe,
    each::{each_once, error_of, malformed},
    survey::stated_replicas,
    topics_of, topics_to_change,
};
use crate::{call::Call, refusal::Refusal};

/// The first version of CreateTopics whose answer has ids.
const IDS_SINCE: i16 = 7;

pub(crate) async fn create_topics(
    call: &Call,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let validate_only = request.validate_only;
    let defaults = &*defaults::current(&call.gateway).await;
    let create = |asked| async move {
        let topic = plan(asked, defaults)?;
        let topics = topics_to_change(call, topic.name()).await?.dry_run(validate_only);
        if let Err(refusal) = check_site(call, topic.name()) {
            // A client that only makes sure of its topic must still learn that it exists.
            return Err(match topics.dry_run(true).create(&topic).await {
                Err(exists @ TopicError::Exists(_)) => Refusal::from(exists),
                _ => refusal,
            });
        }
        let warning = warn_if_left_at_origin(call, topic.name());
        let created = changed(call, topic.name(), topics.create(&topic).await);
        created.map_err(|refusal| match warning.filter(|_| is_outage(&refusal)) {
            Some(warning) => Refusal::new(refusal.error, format!("{}; {warning}", refusal.message)),
            None => refusal,
        })?;
        let id = match call.version >= IDS_SINCE && !validate_only {
            true => id_of_new(call, topic.name()).await,
            false => Uuid::nil(),
        };
        Ok((id, topic))
    };
    let results = each_once(&request.topics, |asked| &asked.name, create).await;
    let topics = request.topics.iter().zip(results).map(|(asked, result)| {
        let (code, message) = error_of(&result);
        let answer = CreatableTopicResult::default().with_name(asked.name.clone());
        let answer = answer.with_error_code(code).with_error_message(message);
        let Ok((id, topic)) = result else { return answer };
        let configs = describe::entries(call, &topic, &topic.settings).into_iter().map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(entry.name)
                .with_value(entry.value)
                .with_config_source(entry.config_source)
        });
        let replicas = stated_replicas(&topic).min(call.gateway.health.durability().replicas());
        answer
            .with_topic_id(id)
            .with_num_partitions(topic.partitions.cast_signed())
            .with_replication_factor(i16::try_from(replicas).unwrap_or(i16::MAX))
            .with_configs(Some(configs.collect()))
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}

/// Refuses the names of Kafka's own topics. A monitor would read an ordinary topic of such a name, and report no
/// groups and no error. One that exists already stays usable.
pub(super) fn check_creatable(name: &str) -> Result<(), Refusal> {
    if !KAFKA_INTERNAL_TOPICS.contains(&name) {
        return Ok(());
    }
    let message = format!(
        "{name:?} is one of Kafka's internal topics, which Quorate doesn't have; nothing was created. \
         Ask for groups' offsets and for transactions with an admin client instead"
    );
    Err(Refusal::new(ResponseError::InvalidTopicException, message))
}

/// Refuses a new topic that would be at the old site of a forced promotion, which may never return.
/// The promoted site can't take it, because the old one may have a topic of that name.
pub(super) fn check_site(call: &Call, name: &str) -> Result<(), Refusal> {
    let sites = &call.gateway.sites;
    if !sites.is_left_at_origin(name) || !sites.has_lost_a_site() {
        return Ok(());
    }
    let message = format!(
        "no link covers the topic {name:?}, so it would belong to the site that was given up in a \
         forced promotion; nothing was created. Choose a name that the link's patterns cover, let \
         that site rejoin, or restart the gateways with only the promoted site"
    );
    Err(Refusal::new(ResponseError::PolicyViolation, message))
}

/// Tells the operator if a new topic of this name would not be at the site that writes, and returns that text.
pub(super) fn warn_if_left_at_origin(call: &Call, name: &str) -> Option<String> {
    if !call.gateway.sites.is_left_at_origin(name) {
        return None;
    }
    let warning = format!(
        "no link covers the topic {name:?}, so it belongs to the site where the link began, not to \
         the one that has taken over. It has no mirror, and is unavailable without that site. Choose \
         a name that the link's patterns cover"
    );
    call.gateway.service.remind(&format!("warning: {warning}"));
    Some(warning)
}

/// The topic exists, so a failed lookup must not fail the request. A caller that may only create
/// it gets no id, as from Kafka.
async fn id_of_new(call: &Call, name: &str) -> Uuid {
    call.gateway.topics.identify(call, name).await.map_or(Uuid::nil(), |topic| topic.id)
}

/// The topic that was asked for. Of an assignment, only the number of brokers counts: every gateway serves every partition.
fn plan(asked: &CreatableTopic, defaults: &BrokerSettings) -> Result<Topic, Refusal> {
    check_name(&asked.name)?;
    check_creatable(&asked.name)?;
    let mut assigned: Vec<_> = asked.assignments.iter().map(|to| to.partition_index).collect();
    assigned.sort_unstable();
    let partitions = match (assigned.last(), asked.num_partitions, asked.replication_factor) {
        (None, _, factor @ (0 | ..=-2)) => {
            let message = format!("the replication factor must be positive or -1, not {factor}");
            return Err(Refusal::new(ResponseError::InvalidReplicationFactor, message));
        }
        (None, -1, _) => defaults.partitions().cast_signed(),
        (None, count, _) => count,
        (Some(last), -1, -1) if assigned.iter().copied().eq(0..=*last) => last + 1,
        (Some(_), -1, -1) => {
            let message =
                "the assigned partitions must be numbered from 0, without gaps or repeats";
            return Err(Refusal::new(ResponseError::InvalidReplicaAssignment, message));
        }
        (Some(_), ..) => {
            return Err(malformed(
                "with assignments, the number of partitions and the replication factor must be -1",
            ));
        }
    };
    let partitions = check_count(partitions.into())?;
    let mut given = Settings::default();
    for config in &asked.configs {
        let null =
            || TopicError::InvalidSetting(format!("{:.100} needs a value", config.name.as_str()));
        given.set(&config.name, config.value.as_ref().ok_or_else(null)?)?;
    }
    let replicas = match asked.assignments.first() {
        Some(first) => u32::try_from(first.broker_ids.len()).ok(),
        None => u32::try_from(asked.replication_factor).ok(),
    };
    let topic = Topic::inheriting(&asked.name, partitions, given, defaults);
    Ok(topic.with_replicas(replicas.filter(|count| *count > 0)))
}

pub(crate) async fn create_partitions(
    call: &Call,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let grow = |asked| grow(call, asked, request.validate_only);
    let results = each_once(&request.topics, |asked| &asked.name, grow).await;
    let results = request.topics.iter().zip(results).map(|(asked, result)| {
        let (code, message) = error_of(&result);
        let answer = CreatePartitionsTopicResult::default().with_name(asked.name.clone());
        answer.with_error_code(code).with_error_message(message)
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}

async fn grow(
    call: &Call,
    asked: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<(), Refusal> {
    let name = asked.name.as_str();
    let count = check_count(asked.count.into())?;
    let topics = topics_to_change(call, name).await?.dry_run(validate_only);
    // Some clients send an empty list instead of null.
    let assigned = asked.assignments.as_ref().map_or(0, Vec::len);
    if assigned != 0 {
        let added = topics_of(call).dry_run(true).grow(name, count).await?.created as usize;
        if added != 0 && added != assigned {
            let message = format!("{added} partitions are added, but {assigned} are assigned");
            return Err(Refusal::new(ResponseError::InvalidReplicaAssignment, message));
        }
    }
    let remark = match topics.grow(name, count).await {
        Ok(grown) if grown.from == count && grown.created == 0 => {
            "and can only get more".to_owned()
        }
        Ok(grown) if grown.from == count => {
            format!("but lacked {} of them, which this request created empty", grown.created)
        }
        Err(lost @ TopicError::Lost { .. }) => format!("but {lost}"),
        grown => return changed(call, name, grown).map(drop),
    };
    let message = format!("{name:?} already has {count} partitions, {remark}");
    Err(Refusal::new(ResponseError::InvalidPartitions, message))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{TopicName, create_topics_request::CreatableReplicaAssignment};

    use super::*;

    #[test]
    fn the_number_of_partitions_is_given_assigned_or_one() {
        use ResponseError::*;
        let cases: [(i32, i16, &[i32], _); 11] = [
            (-1, -1, &[], Ok(1)),
            (10_000, 99, &[], Ok(10_000)),
            (10_001, 1, &[], Err(InvalidPartitions)),
            (0, 1, &[], Err(InvalidPartitions)),
            (-2, 1, &[], Err(InvalidPartitions)),
            (1, 0, &[], Err(InvalidReplicationFactor)),
            (-1, -1, &[1, 0, 2], Ok(3)),
            (-1, -1, &[0, 0, 2], Err(InvalidReplicaAssignment)),
            (-1, -1, &[i32::MAX], Err(InvalidReplicaAssignment)),
            (-1, -1, &[-1], Err(InvalidReplicaAssignment)),
            (1, -1, &[0], Err(InvalidRequest)),
        ];
        for (count, factor, assigned, expected) in cases {
            let assign =
                |index: &i32| CreatableReplicaAssignment::default().with_partition_index(*index);
            let asked = CreatableTopic::default()
                .with_name(TopicName("t".into()))
                .with_num_partitions(count)
                .with_replication_factor(factor)
                .with_assignments(assigned.iter().map(assign).collect());
            let planned = plan(&asked, &BrokerSettings::default())
                .map(|topic| topic.partitions)
                .map_err(|refusal| refusal.error);
            assert_eq!(planned, expected, "{count} {factor} {assigned:?}");
        }
    }
}
