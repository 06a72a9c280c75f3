//! Explains why the log of a command is missing, if a topic should have it.

use std::time::Duration;

use quorate_client::{Client, Consistency, Error, topic::TopicError};
use quorate_kit::{exit::Failure, options::Global, sdk};
use quorate_proto::topics::{
    CREATING, DELETING, Mark, attribute, is_topic_name, log_name, partition_count, split_name,
};

/// How long a failed command waits for the explanation.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces the usual advice to create the log, which would be in the way of the partition.
pub async fn explain(failure: Failure, log: Option<&str>, global: &Global) -> Failure {
    let Some(log) = log.filter(|log| failure.detail.is_missing_log(log)) else { return failure };
    let Ok(client) = sdk::listening_client(global, |_| {}) else { return failure };
    // The caller may lack the permission to look, and has its answer anyway.
    match look_up(&client.with_timeout(TIMEOUT.min(global.timeout())), log).await {
        Ok(Some(why)) => {
            Failure { what: format!("no log is named {log:?}"), advice: Some(why), ..failure }
        }
        Ok(None) | Err(_) => failure,
    }
}

/// Another of the topic's logs shows whether it should have this one.
async fn look_up(client: &Client, log: &str) -> Result<Option<String>, Error> {
    let (topic, partition) = split_name(log).unwrap_or((log, 0));
    if !is_topic_name(topic) {
        return Ok(None);
    }
    let other = log_name(topic, u32::from(partition == 0));
    let (other, _) = client.describe_log(&other, &Consistency::eventual()).await?;
    let count = partition_count(&other).unwrap_or(1);
    if count > 1 && partition >= count {
        let last = count - 1;
        return Ok(Some(format!("the topic {topic} has only the partitions 0 to {last}")));
    }
    let is_expected = if partition == 0 { Mark::of(&other).is_some() } else { count > 1 };
    let is_changing = !other.mirror.is_empty()
        || !other.copying.is_empty()
        || [CREATING, DELETING].iter().any(|name| attribute(&other, name).is_some());
    let lost = TopicError::Lost { topic: topic.to_owned(), partition };
    Ok((is_expected && !is_changing).then(|| lost.to_string()))
}
