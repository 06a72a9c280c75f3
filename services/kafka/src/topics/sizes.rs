//! DescribeLogDirs: the sizes of partitions. Each gateway reports those that it leads, so tools
//! that add up all brokers count each partition once.

use std::collections::{BTreeMap, HashMap, HashSet};

use kafka_protocol::{
    ResponseError,
    messages::{
        DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName,
        describe_log_dirs_response::{
            DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
        },
    },
    protocol::StrBytes,
};
use quorate_client::{Consistency, LogInfo, topic::Topic};
use quorate_proto::{
    groups::name_groups,
    topics::{Mark, is_topic_name},
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    each::before,
    metadata::{LIST_TIMEOUT, MAX_ANSWERED_PARTITIONS, TIMEOUT},
};
use crate::{brokers, call::Call, refusal::Refusal};

/// The name of the only directory. Tools expect an absolute path.
const DIRECTORY: &str = "/quorate";

/// The partitions of each topic that a request names. `None`: all.
type Selection<'a> = Option<HashMap<&'a str, HashSet<i32>>>;

#[derive(Default)]
struct Sizes {
    topics: BTreeMap<String, Vec<DescribeLogDirsPartition>>,
    missing_groups: Vec<u32>,
}

pub(crate) async fn describe_log_dirs(
    call: &Call,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let selection = request.topics.as_ref().map(|topics| {
        let mut selected = HashMap::<&str, HashSet<i32>>::new();
        for asked in topics {
            selected.entry(asked.topic.as_str()).or_default().extend(&asked.partitions);
        }
        selected
    });
    let directory = |path: String| DescribeLogDirsResult::default().with_log_dir(path.into());
    let offline = |path| directory(path).with_error_code(ResponseError::KafkaStorageError.code());
    let results = match before(Instant::now() + TIMEOUT, list(call, &selection)).await {
        Ok(Sizes { topics, missing_groups }) => {
            let topics = topics.into_iter().map(|(name, mut partitions)| {
                partitions.sort_unstable_by_key(|partition| partition.partition_index);
                let name = TopicName(StrBytes::from_string(name));
                DescribeLogDirsTopic::default().with_name(name).with_partitions(partitions)
            });
            let mut results = vec![directory(DIRECTORY.to_owned()).with_topics(topics.collect())];
            // A group that doesn't answer is like a failed disk: its partitions are left out.
            if !missing_groups.is_empty() {
                let groups = name_groups(&missing_groups);
                call.gateway
                    .report(&format!("{groups} did not answer; sizes of topics are incomplete"));
            }
            let path = |group: &u32| format!("{DIRECTORY}/group-{group}");
            results.extend(missing_groups.iter().map(path).map(offline));
            results
        }
        Err(refusal) => {
            call.gateway.report(&format!("can't list the sizes of topics: {}", refusal.message));
            vec![offline(DIRECTORY.to_owned())]
        }
    };
    DescribeLogDirsResponse::default().with_results(results)
}

async fn list(call: &Call, selection: &Selection<'_>) -> Result<Sizes, Refusal> {
    let client = call.caller.client.with_timeout(LIST_TIMEOUT);
    let live = call.gateway.brokers.zones(&call.listener).live;
    let own_id = call.gateway.brokers.own_id();
    let newest = Consistency::linearizable();
    let mut owners = Owners::default();
    let mut sizes = Sizes::default();
    let mut count = 0;
    let mut token = None;
    loop {
        let page = client.list_available_logs("", 0, token.as_deref(), &newest).await?;
        for log in &page.logs {
            let Some((topic, index)) = owners.partition_of(log) else { continue };
            let is_selected = selection.as_ref().is_none_or(|selected| {
                selected.get(topic).is_some_and(|indexes| indexes.contains(&index))
            });
            if is_selected && brokers::owner(&live, &log.name).id == own_id {
                let partition = DescribeLogDirsPartition::default().with_partition_index(index);
                let partition = partition.with_partition_size(size(log));
                sizes.topics.entry(topic.to_owned()).or_default().push(partition);
                count += 1;
            }
        }
        if count > MAX_ANSWERED_PARTITIONS {
            let message = format!(
                "an answer lists at most {MAX_ANSWERED_PARTITIONS} partitions; ask for fewer topics"
            );
            return Err(Refusal::new(ResponseError::PolicyViolation, message));
        }
        token = page.next_page;
        if token.is_none() {
            return Ok(Sizes { missing_groups: page.missing_groups, ..sizes });
        }
    }
}

/// The ids with which the listed topics mark their logs. A topic is listed before its partitions.
#[derive(Default)]
struct Owners(HashMap<String, Option<Uuid>>);

impl Owners {
    /// The topic and the index of a log, unless it is foreign, or left over from a deleted topic.
    fn partition_of<'a>(&mut self, log: &'a LogInfo) -> Option<(&'a str, i32)> {
        if is_topic_name(&log.name) {
            let topic = Topic::of(log.clone()).ok().filter(|topic| !topic.deleting)?;
            self.0.insert(log.name.clone(), topic.id);
            return Some((&log.name, 0));
        }
        let mark = Mark::of(log)?;
        let is_current = *self.0.get(mark.topic)? == Some(mark.id.parse().ok()?);
        is_current.then_some((mark.topic, mark.index.cast_signed()))
    }
}

/// The size that `retention.bytes` limits, and that of a compacted topic's rows.
fn size(log: &LogInfo) -> i64 {
    let records = log.sent_bytes.unwrap_or(log.stored_bytes);
    let rows = log.row_bytes();
    i64::try_from(records.saturating_add(rows)).unwrap_or(i64::MAX)
}
