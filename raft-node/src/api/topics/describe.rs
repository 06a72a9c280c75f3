//! Describing and listing topics. The node reads the partitions with the caller's permissions.

use std::collections::BTreeMap;

use quorate_client::{
    Client, Consistency, CursorQuery,
    topic::{Topic, TopicError, is_internal},
};
use quorate_proto::{
    reserved::is_consumer,
    topics::Mark,
    v1::{
        DescribeTopicRequest, DescribeTopicResponse, Effect, ListTopicsRequest, ListTopicsResponse,
        LogInfo, TopicInfo, TopicLag, TopicPartition, topic_partition::Result as Described,
    },
};

use crate::api::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    relay::Errand,
};

/// The most pairs of a consumer group and a partition in one answer.
const MAX_LAGS: usize = 1_000_000;

fn info(topic: &Topic) -> TopicInfo {
    TopicInfo {
        name: topic.name().to_owned(),
        id: topic.id.map(|id| id.to_string()).unwrap_or_default(),
        partitions: topic.partitions,
        settings: topic.stated_settings().to_wire(),
        unfinished: topic.creating || topic.applying,
    }
}

async fn lag(client: &Client, logs: &[LogInfo]) -> Result<Vec<TopicLag>, ApiError> {
    let query = CursorQuery::default().topic(&logs[0].name);
    let indexes: BTreeMap<&str, usize> =
        logs.iter().map(|log| log.name.as_str()).zip(0..).collect();
    let without_cursors = || logs.iter().map(LogInfo::lag_without_cursor).collect::<Vec<u64>>();
    let mut groups = BTreeMap::new();
    let mut token: Option<String> = None;
    loop {
        let page = client.list_cursors(&query, token.as_deref()).await.map_err(TopicError::from)?;
        if let Some(log) = logs.iter().find(|log| page.missing_groups.contains(&log.group)) {
            let why = format!("the group of the partition {:?} does not answer", log.name);
            return Err(TopicError::NotReady(why).into());
        }
        for listed in page.cursors {
            let cursor = listed.cursor.filter(|cursor| is_consumer(&cursor.name));
            let Some((cursor, index)) = cursor.zip(indexes.get(listed.log.as_str())) else {
                continue;
            };
            groups.entry(cursor.name).or_insert_with(without_cursors)[*index] =
                cursor.behind_records;
            if groups.len() * logs.len() > MAX_LAGS {
                let why = "the topic has too many consumer groups for one answer; use ListCursors";
                return Err(ApiError::invalid(why).limited_by("topic_lags", MAX_LAGS as u64));
            }
        }
        token = page.next_page;
        if token.is_none() {
            let lag = |(cursor, records)| TopicLag { cursor, records };
            return Ok(groups.into_iter().map(lag).collect());
        }
    }
}

pub(super) async fn describe(
    context: &Context,
    caller: Caller,
    request: DescribeTopicRequest,
    deadline: Deadline,
) -> Result<DescribeTopicResponse, ApiError> {
    // Each of the rounds of calls may have to give up on a group.
    let client =
        Errand::new(context, &caller, deadline).client()?.with_timeout(deadline.left() / 3);
    let described = async {
        let topics = client.topics();
        let topic = topics.find_available(&request.name).await?;
        let mut answer = DescribeTopicResponse { topic: Some(info(&topic)), ..Default::default() };
        let mut logs = Vec::new();
        for partition in topics.partitions(&topic).await {
            let result = match partition.log {
                Ok(log) => {
                    logs.extend(request.with_lag.then(|| log.clone()));
                    Described::Log(log)
                }
                Err(TopicError::Cluster(error)) if request.with_lag => {
                    return Err(TopicError::from(topic.in_partition(partition.index, error)).into());
                }
                Err(error) if request.with_lag => return Err(error.into()),
                Err(error) => Described::Error(*ApiError::from(error).0),
            };
            answer.partitions.push(TopicPartition { result: Some(result) });
        }
        if request.with_lag {
            answer.lag = lag(&client, &logs).await?;
        }
        Ok(answer)
    };
    deadline.run(described, Effect::None).await
}

pub(super) async fn list(
    context: &Context,
    caller: Caller,
    request: ListTopicsRequest,
    deadline: Deadline,
) -> Result<ListTopicsResponse, ApiError> {
    let client = Errand::new(context, &caller, deadline).client()?.with_timeout(deadline.left());
    let token = Some(request.page_token.as_str()).filter(|token| !token.is_empty());
    let page = client.list_logs(&request.prefix, 0, token, &Consistency::linearizable()).await;
    let page = page.map_err(TopicError::from)?;
    let is_first = |log: &LogInfo| {
        Mark::of(log).is_none() && !is_internal(&log.name) && log.schedule_target().is_none()
    };
    let topics = page.logs.into_iter().filter(is_first).filter_map(|log| Topic::of(log).ok());
    Ok(ListTopicsResponse {
        topics: topics.filter(|topic| !topic.deleting).map(|topic| info(&topic)).collect(),
        next_page: page.next_page.unwrap_or_default(),
    })
}
