//! The descriptions of topics: their partitions, their spread over the groups, and the lag.

use std::collections::BTreeMap;

use quorate_client::{
    Client, LogInfo,
    topic::{GroupLag, Lag, Listed, Listing, Partition, Topic, TopicError},
};
use quorate_proto::v1::TableLimits;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    cursor,
    log::{LogView, records},
    topic_settings::Surroundings,
};

/// A topic, with the totals of those partitions that are known.
#[derive(Serialize)]
pub struct Summary<'a> {
    pub name: &'a str,
    pub partition_count: u32,
    /// The number of partitions that the totals leave out.
    pub missing_partitions: u32,
    /// `ready`, or the unfinished change: `creating`, `configuring` or `deleting`.
    pub state: &'static str,
    /// A mirror or a restore writes it.
    pub copy: bool,
    pub records: u64,
    /// Null unless the partitions are tables.
    pub rows: Option<u64>,
    /// The size of the records and the rows.
    pub bytes: u64,
    /// The size of the records as they were sent, if producers have compressed any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_bytes: Option<u64>,
    /// The groups that have partitions.
    pub spread: Vec<Share>,
    /// The logs whose retention or table limits are not the topic's, as after their restore.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub logs_with_other_limits: Vec<String>,
}

/// How many of a topic's partitions one group has.
#[derive(Serialize)]
pub struct Share {
    pub group: u32,
    pub partitions: u32,
}

impl<'a> Summary<'a> {
    pub fn of(listed: &'a Listed) -> Self {
        Self::with_logs(&listed.topic, &listed.logs.iter().collect::<Vec<_>>())
    }

    fn with_logs(topic: &'a Topic, logs: &[&LogInfo]) -> Self {
        let mut spread = BTreeMap::<u32, u32>::new();
        for log in logs {
            *spread.entry(log.group).or_default() += 1;
        }
        let tables = logs.iter().filter_map(|log| log.table.as_ref());
        let limits = |log: &LogInfo| {
            let table = log.table.map(|table| table.limits.unwrap_or_default());
            // The cleanup includes an offset, which differs among partitions.
            (log.retention, table.map(|table| TableLimits { cleanup: None, ..table }))
        };
        let is_compressed = logs.iter().any(|log| log.sent_bytes.is_some());
        let sent_bytes: u64 =
            logs.iter().map(|log| log.sent_bytes.unwrap_or(log.stored_bytes)).sum();
        let differing = logs.iter().filter(|log| limits(log) != limits(&topic.log));
        Self {
            name: topic.name(),
            logs_with_other_limits: differing.map(|log| log.name.clone()).collect(),
            partition_count: topic.partitions,
            missing_partitions: topic.partitions.saturating_sub(logs.len() as u32),
            state: match topic {
                Topic { deleting: true, .. } => "deleting",
                Topic { creating: true, .. } => "creating",
                Topic { applying: true, .. } => "configuring",
                _ => "ready",
            },
            copy: topic.is_copy(),
            records: logs.iter().copied().map(records).sum(),
            rows: topic.is_table().then(|| tables.map(|table| table.keys).sum()),
            bytes: logs.iter().copied().map(size).sum(),
            sent_bytes: is_compressed.then_some(sent_bytes),
            spread: spread
                .into_iter()
                .map(|(group, partitions)| Share { group, partitions })
                .collect(),
        }
    }
}

/// The bytes of a partition's records and rows.
pub fn size(log: &LogInfo) -> u64 {
    log.stored_bytes + log.row_bytes()
}

/// The document of a list of topics.
pub fn list(listing: &Listing) -> Value {
    let mut document = json!({
        "topics": listing.topics.iter().map(Summary::of).collect::<Vec<_>>(),
        "stray_logs": listing.strays.iter().map(|log| &log.name).collect::<Vec<_>>(),
        "missing_groups": listing.missing_groups,
    });
    if listing.lacks_first_site {
        document["lacks_first_site"] = true.into();
    }
    document
}

/// A topic with its partitions and consumer groups.
pub struct Description {
    pub topic: Topic,
    pub partitions: Vec<Partition>,
    pub lag: Lag,
    pub surroundings: Surroundings,
}

impl Description {
    /// Asks all partitions. Those that don't answer are in `lag.unknown`.
    pub async fn of(client: &Client, topic: Topic) -> Self {
        let topics = client.topics();
        let surroundings = Surroundings::of(client, &topic).await;
        let partitions = topics.partitions(&topic).await;
        let lag = topics.lag(&partitions).await;
        Self { topic, partitions, lag, surroundings }
    }

    pub fn summary(&self) -> Summary<'_> {
        let logs: Vec<_> = self.partitions.iter().flat_map(|partition| &partition.log).collect();
        Summary::with_logs(&self.topic, &logs)
    }

    /// The summary, with the settings, the partitions and the lag.
    pub fn document(&self) -> Value {
        let partition = |partition: &Partition| {
            json!({
                "partition": partition.index,
                "state": state(partition),
                "log": partition.log.as_ref().ok().map(LogView::of),
                "error": partition.log.as_ref().err().map(ToString::to_string),
            })
        };
        let mut document = json!(self.summary());
        self.surroundings.add_to(&mut document, &self.topic);
        document["partitions"] = self.partitions.iter().map(partition).collect();
        let differences = self.topic.differences(&self.partitions);
        if !differences.is_empty() {
            document["differences"] = differences.iter().map(ToString::to_string).collect();
        }
        self.with_lag(document)
    }

    /// The name and the lag.
    pub fn lag_document(&self) -> Value {
        self.with_lag(json!({ "name": self.topic.name() }))
    }

    fn with_lag(&self, mut document: Value) -> Value {
        document["consumer_groups"] = self.lag.groups.iter().map(group).collect();
        document["uncounted_partitions"] = self.lag.unknown.iter().map(|left| left.index).collect();
        document
    }
}

/// `ready`, or why the partition has no description.
pub fn state(partition: &Partition) -> &'static str {
    match &partition.log {
        Ok(_) => "ready",
        Err(TopicError::Lost { .. } | TopicError::Blocked(_)) => "lost",
        Err(TopicError::NotReady(_)) => "pending",
        Err(TopicError::Unknown(_)) => "deleted",
        Err(_) => "unavailable",
    }
}

/// `kafka` or `cursor`.
pub fn kind(group: &GroupLag) -> &'static str {
    if group.is_kafka() { "kafka" } else { "cursor" }
}

fn group(group: &GroupLag) -> Value {
    let partitions = group.partitions.iter().map(|partition| {
        json!({
            "partition": partition.index,
            "lag": partition.records,
            "cursor": partition.cursor.as_ref().map(cursor::document),
        })
    });
    json!({
        "name": group.name(),
        "kind": kind(group),
        "lag": group.records(),
        "partitions": partitions.collect::<Vec<_>>(),
    })
}
