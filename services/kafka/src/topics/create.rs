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
use uuid::Uuid;

use super::{
    cache::is_outage,
    describe,
    each::{each_once, error_of, malformed},
    logs,
    permission::{self, Action},
    settings::{self, Settings},
    topic::{MAX_PARTITIONS, Topic, check_name},
};
use crate::{call::Call, refusal::Refusal};

pub(crate) async fn create_topics(
    call: &Call,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let validate_only = request.validate_only;
    let create = |asked| async move {
        let topic = plan(asked)?;
        create(call, &topic, validate_only).await?;
        Ok((topic.partitions, topic.settings))
    };
    let results = each_once(&request.topics, |asked| &asked.name, create).await;
    let topics = request.topics.iter().zip(results).map(|(asked, result)| {
        let (code, message) = error_of(&result);
        let answer = CreatableTopicResult::default().with_name(asked.name.clone());
        let answer = answer.with_error_code(code).with_error_message(message);
        let Ok((partitions, settings)) = result else { return answer };
        let configs = describe::entries(&settings).map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(entry.name)
                .with_value(entry.value)
                .with_config_source(entry.config_source)
        });
        // Metadata names one replica, because the cluster's own replicas are not brokers.
        answer
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(Some(configs.collect()))
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}

fn check_count(count: i32) -> Result<(), Refusal> {
    if (1..=MAX_PARTITIONS).contains(&count) {
        return Ok(());
    }
    let message = format!("a topic has 1 to {MAX_PARTITIONS} partitions, not {count}");
    Err(Refusal::new(ResponseError::InvalidPartitions, message))
}

/// The topic that was asked for. The brokers of an assignment are ignored: every gateway serves every partition.
fn plan(asked: &CreatableTopic) -> Result<Topic, Refusal> {
    check_name(&asked.name)?;
    let mut assigned: Vec<_> = asked.assignments.iter().map(|to| to.partition_index).collect();
    assigned.sort_unstable();
    let partitions = match (assigned.last(), asked.num_partitions, asked.replication_factor) {
        (None, _, factor @ (0 | ..=-2)) => {
            let message = format!("the replication factor must be positive or -1, not {factor}");
            return Err(Refusal::new(ResponseError::InvalidReplicationFactor, message));
        }
        (None, -1, _) => 1,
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
    check_count(partitions)?;
    let mut given = Settings::default();
    for config in &asked.configs {
        let null = || settings::invalid(format!("{:.100} needs a value", config.name.as_str()));
        given.set(&config.name, config.value.as_ref().ok_or_else(null)?)?;
    }
    given.check()?;
    Ok(Topic::new(&asked.name, partitions, given))
}

async fn create(call: &Call, topic: &Topic, validate_only: bool) -> Result<(), Refusal> {
    let (client, name) = (&call.caller.client, topic.name());
    loop {
        if let Some(log) = logs::peek(client, name).await? {
            make_way(call, Topic::of(log)?, validate_only).await?;
        }
        match logs::check_free(client, name, 1..topic.partitions).await {
            // The log may be a partition of the topic, which a concurrent request has created.
            Err(_) if logs::peek(client, name).await?.is_some() => {}
            free => break free?,
        }
    }
    permission::check(&call.caller, Action::Create, name, topic.partitions - 1).await?;
    if validate_only {
        return permission::check(&call.caller, Action::Create, name, 0).await;
    }
    let created = loop {
        let found = Topic::of(logs::create(client, topic, name, &topic.attributes()).await?)?;
        if found.id == topic.id {
            break found;
        }
        make_way(call, found, false).await?;
    };
    call.gateway.topics.forget(name);
    let created = &created;
    let create =
        |index| async move { logs::create_partition(client, created, index).await.map(drop) };
    logs::for_partitions(1..topic.partitions, create).await
}

/// Finishes the deletion or the creation of a topic that has the name. Succeeds if the name is free afterwards.
async fn make_way(call: &Call, found: Topic, validate_only: bool) -> Result<(), Refusal> {
    let (client, name) = (&call.caller.client, found.name());
    let finished = if validate_only || found.is_copy() {
        Ok(())
    } else if found.deleting {
        match logs::remove(client, &found).await {
            Ok(()) => return Ok(()),
            failed => failed,
        }
    } else {
        logs::complete(client, &found).await
    };
    let state = match finished {
        Err(refusal) if is_outage(&refusal) => return Err(refusal),
        _ if found.deleting => "is marked for deletion; delete it again to finish that".to_owned(),
        Ok(()) => "already exists".to_owned(),
        Err(refusal) => format!("already exists, but may lack partitions: {}", refusal.message),
    };
    Err(Refusal::new(ResponseError::TopicAlreadyExists, format!("the topic {name:?} {state}")))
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
    let (client, name, count) = (&call.caller.client, asked.name.as_str(), asked.count);
    loop {
        let topic = logs::find(client, name).await?;
        check_count(count)?;
        if count <= topic.partitions {
            if count == topic.partitions && !validate_only && !topic.is_copy() {
                logs::complete(client, &topic).await?;
            }
            let message = format!(
                "{name:?} already has {} partitions, and can only get more",
                topic.partitions
            );
            return Err(Refusal::new(ResponseError::InvalidPartitions, message));
        }
        let new = topic.partitions..count;
        // Some clients send an empty list instead of null.
        let assigned = asked.assignments.as_ref().map_or(0, Vec::len);
        if assigned != 0 && assigned != new.len() {
            let message =
                format!("{} partitions are added, but {assigned} are assigned", new.len());
            return Err(Refusal::new(ResponseError::InvalidReplicaAssignment, message));
        }
        permission::check(&call.caller, Action::Configure, name, 0).await?;
        permission::check(&call.caller, Action::Create, name, count - 1).await?;
        if let Err(refusal) = logs::check_free(client, name, new).await {
            // The log may be a partition that a concurrent request has added.
            if logs::find(client, name).await?.partitions != topic.partitions {
                continue;
            }
            return Err(refusal);
        }
        if validate_only {
            return Ok(());
        }
        let id = topic.id.or_else(|| Some(Uuid::new_v4()));
        if let Some(grown) = logs::store(client, &Topic { id, partitions: count, ..topic }).await? {
            call.gateway.topics.forget(name);
            return logs::complete(client, &grown).await;
        }
    }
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
            (MAX_PARTITIONS, 99, &[], Ok(MAX_PARTITIONS)),
            (MAX_PARTITIONS + 1, 1, &[], Err(InvalidPartitions)),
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
            let planned =
                plan(&asked).map(|topic| topic.partitions).map_err(|refusal| refusal.error);
            assert_eq!(planned, expected, "{count} {factor} {assigned:?}");
        }
    }
}
