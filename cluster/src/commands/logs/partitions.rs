//! The logs that a name stands for, and a setting that may differ among them.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, LogInfo, topic::TopicError};
use quorate_kit::{exit::Failure, output::Output, views::log::LogView};
use quorate_proto::topics::partition_count;
use serde_json::{Value, json};

const CONCURRENCY: usize = 64;

/// The logs of all partitions that are not lost, with their numbers. `first` is the log that the command names.
pub(super) async fn of(client: &Client, first: &LogInfo) -> Result<Vec<(u32, LogInfo)>, Failure> {
    if client.names_single_logs() || partition_count(first).is_none_or(|count| count == 1) {
        return Ok(vec![(0, first.clone())]);
    }
    let topics = &client.topics();
    let topic = &topics.find(&first.name).await?;
    let describe = |index| async move {
        match topics.partition(topic, index).await {
            Err(TopicError::Lost { .. } | TopicError::Blocked(_)) => Ok(None),
            found => found.map(|log| Some((index, log))),
        }
    };
    let found: Vec<_> =
        stream::iter(0..topic.partitions).map(describe).buffered(CONCURRENCY).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Prints a setting of a log, or of all partitions of its topic. `document` is the JSON about the first.
pub(super) async fn show(
    client: &Client,
    first: &LogInfo,
    mut document: Value,
    setting: fn(&LogInfo) -> String,
    output: Output,
) -> Result<(), Failure> {
    let logs = of(client, first).await?;
    let mut partitions = BTreeMap::<String, Vec<String>>::new();
    for (index, log) in &logs {
        partitions.entry(setting(log)).or_default().push(index.to_string());
    }
    let name = &first.name;
    let line = |(text, indexes): (&String, &Vec<String>)| match logs.len() {
        1 => format!("{name}: {text}\n"),
        all if all == indexes.len() => format!("{name}: {text}, in each of its {all} partitions\n"),
        _ => format!("{name}, partition {}: {text}\n", indexes.join(", ")),
    };
    if logs.len() > 1 {
        document["partitions"] = logs.iter().map(|(_, log)| json!(LogView::of(log))).collect();
    }
    output.answer(&document, || partitions.iter().map(line).collect())
}
