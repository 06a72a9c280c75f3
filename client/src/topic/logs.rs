//! The steps on a topic's logs. Every step may be repeated, and may race with the same step in
//! another program.
//!
//! The steps that many calls share return boxed futures, so that they are compiled only once.

use std::ops::Range;

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};

use super::{
    Topic, TopicError, cleanup,
    definition::{mark, partition_of},
    log_name, saved,
};
use crate::{Attributes, Client, Consistency, Error, ErrorKind, LogInfo, attributes_of};

/// Writes in flight for one topic. They share the cluster's syncs.
pub(super) const CONCURRENCY: usize = 32;
/// Reads in flight. There are many, so that those of a group that is down time out together.
const READ_CONCURRENCY: usize = 512;

/// The results of `read` for the numbers below `count`, in order.
pub(super) async fn read_each<T, F: Future<Output = T>>(
    count: u32,
    read: impl FnMut(u32) -> F,
) -> Vec<T> {
    stream::iter(0..count).map(read).buffered(READ_CONCURRENCY).collect().await
}

pub(super) fn is_gone(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::LogRecreated)
}

/// Linearizable, because clients give up on a topic that is reported as missing.
pub(super) fn describe<'a>(
    client: &'a Client,
    log: &'a str,
) -> BoxFuture<'a, Result<Option<LogInfo>, Error>> {
    Box::pin(async move {
        match client.describe_log(log, &Consistency::linearizable()).await {
            Ok((log, _)) => Ok(Some(log)),
            // No incarnation is named, so `LogRecreated` means a promotion, and the log may exist.
            Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(None),
            Err(error) => Err(error),
        }
    })
}

/// Like [`describe`], for a log that the caller wants to create. That takes no permission to see it.
pub(super) async fn peek(client: &Client, log: &str) -> Result<Option<LogInfo>, Error> {
    match describe(client, log).await {
        Err(error) if error.kind() == ErrorKind::NotAllowed => Ok(None),
        described => described,
    }
}

/// The topic, also while it is being deleted.
pub(super) async fn find_any(client: &Client, name: &str) -> Result<Option<Topic>, TopicError> {
    describe(client, name).await?.map(Topic::of).transpose()
}

pub(super) async fn find(client: &Client, name: &str) -> Result<Topic, TopicError> {
    find_any(client, name)
        .await?
        .filter(|topic| !topic.deleting)
        .ok_or_else(|| TopicError::unknown(name))
}

/// Stores a changed topic. `None`: somebody else has changed or deleted it since it was read.
pub(super) fn store<'a>(
    client: &'a Client,
    topic: &'a Topic,
) -> BoxFuture<'a, Result<Option<Topic>, TopicError>> {
    Box::pin(async move {
        let (incarnation, version) =
            (Some(topic.log.incarnation), Some(attributes_of(&topic.log).1));
        match client.set_attributes(topic.name(), &topic.attributes(), incarnation, version).await {
            Ok(log) => Topic::of(log).map(Some),
            Err(error) if is_gone(&error) || error.kind() == ErrorKind::Conflict => Ok(None),
            Err(error) => Err(error.into()),
        }
    })
}

/// Takes `step` for each of the partitions, until one fails.
pub(super) async fn for_partitions<F: Future<Output = Result<(), TopicError>>>(
    indexes: Range<u32>,
    step: impl FnMut(u32) -> F,
) -> Result<(), TopicError> {
    stream::iter(indexes).map(step).buffer_unordered(CONCURRENCY).try_collect().await
}

/// Creates a log with the topic's limits, or returns the one that has its name.
pub(super) fn create<'a>(
    client: &'a Client,
    topic: &'a Topic,
    log: &'a str,
    attributes: &'a Attributes,
) -> BoxFuture<'a, Result<LogInfo, Error>> {
    Box::pin(async move {
        match cleanup::create(client, topic, log, attributes).await {
            Ok(created) => Ok(created.log),
            // An ordinary log has the table's name.
            Err(error) if error.kind() == ErrorKind::LogExists => {
                peek(client, log).await?.ok_or(error)
            }
            Err(error) => Err(error),
        }
    })
}

/// Refuses a log that is not the topic's own, unless an earlier topic of that name left it behind empty.
fn check_replaceable(topic: &str, log: &LogInfo) -> Result<(), TopicError> {
    let is_empty = log.start_offset == log.next_offset
        && log.table.as_ref().is_none_or(|table| table.keys == 0);
    let why = match partition_of(topic, log) {
        Some(_) if is_empty => return Ok(()),
        Some(_) => {
            "has records of an earlier topic of that name; use another name, or delete the topic \
             again to delete them permanently"
        }
        None => "is not one of its partitions; use another name for the topic",
    };
    let message =
        format!("the topic {topic:?} needs the name of the log {:?}, which {why}", log.name);
    Err(TopicError::Blocked(message))
}

/// Checks that no log is in the way of new partitions, as far as the caller can see.
pub(super) async fn check_free(
    client: &Client,
    topic: &str,
    indexes: Range<u32>,
) -> Result<(), TopicError> {
    let check = |index| async move {
        let log = peek(client, &log_name(topic, index)).await?;
        log.map_or(Ok(()), |log| check_replaceable(topic, &log))
    };
    for_partitions(indexes, check).await
}

/// Checks that the topic hasn't been deleted. A partition is created after its topic, so one with another id that was
/// seen before this check belongs to an earlier topic.
async fn check_current(client: &Client, topic: &Topic) -> Result<(), TopicError> {
    let is_current = find(client, topic.name()).await?.id == topic.id;
    if is_current { Ok(()) } else { Err(TopicError::unknown(topic.name())) }
}

/// Creates the log of a partition after the first, unless it exists.
pub(super) async fn create_partition(
    client: &Client,
    topic: &Topic,
    index: u32,
) -> Result<LogInfo, TopicError> {
    let name = log_name(topic.name(), index);
    let mut attributes = mark(topic.id.expect("a topic with several partitions has an id"));
    attributes.extend(saved::for_new(topic, index));
    loop {
        let log = create(client, topic, &name, &attributes).await?;
        if topic.owns(&log) {
            return Ok(log);
        }
        check_current(client, topic).await?;
        check_replaceable(topic.name(), &log)?;
        delete(client, &name, log.incarnation).await?;
    }
}

/// Succeeds if that incarnation is gone afterwards, whoever deleted it.
pub(super) async fn delete(client: &Client, log: &str, incarnation: u64) -> Result<(), TopicError> {
    match client.delete_log(log, Some(incarnation)).await {
        Err(error) if !is_gone(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Deletes the logs of a topic that is marked or has one partition, the first one last.
pub(super) fn remove<'a>(
    client: &'a Client,
    topic: &'a Topic,
) -> BoxFuture<'a, Result<(), TopicError>> {
    Box::pin(async move {
        let remove = |index| async move {
            match describe(client, &log_name(topic.name(), index)).await? {
                Some(log) if topic.owns(&log) => delete(client, &log.name, log.incarnation).await,
                _ => Ok(()),
            }
        };
        for_partitions(1..topic.partitions, remove).await?;
        delete(client, topic.name(), topic.log.incarnation).await
    })
}
