//! Finding, creating and removing the logs of a topic. Every step may be repeated, and may race with the same step at
//! another gateway.
//!
//! The steps that many requests share return boxed futures, so that they are compiled only once.

use std::ops::Range;

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use kafka_protocol::ResponseError;
use quorate_client::{
    Attributes, Client, Consistency, Error, ErrorKind, LogInfo, LogOptions, attributes_of,
    table::TableOptions,
};
use uuid::Uuid;

use super::{
    limits::Limits,
    topic::{Topic, check_index, check_name, log_name, mark, partition_of, unknown},
};
use crate::refusal::Refusal;

/// Calls in flight for one topic. They share the cluster's syncs.
pub(super) const CONCURRENCY: usize = 32;

fn is_gone(error: &Error) -> bool {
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
            Err(error) if is_gone(&error) => Ok(None),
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
pub(super) async fn find_any(client: &Client, name: &str) -> Result<Option<Topic>, Refusal> {
    check_name(name)?;
    describe(client, name).await?.map(Topic::of).transpose()
}

pub(super) async fn find(client: &Client, name: &str) -> Result<Topic, Refusal> {
    find_any(client, name).await?.filter(|topic| !topic.deleting).ok_or_else(|| unknown(name))
}

/// Calls `visit` with each log that has the prefix and that the caller may read.
pub(super) async fn list(
    client: &Client,
    prefix: &str,
    mut visit: impl FnMut(LogInfo),
) -> Result<(), Error> {
    let (consistency, mut next) = (Consistency::linearizable(), None);
    loop {
        let page = client.list_logs(prefix, 0, next.as_deref(), &consistency).await?;
        page.logs.into_iter().for_each(&mut visit);
        next = page.next_page;
        if next.is_none() {
            return Ok(());
        }
    }
}

/// Stores a changed topic. `None`: somebody else has changed or deleted it since it was read.
pub(super) fn store<'a>(
    client: &'a Client,
    topic: &'a Topic,
) -> BoxFuture<'a, Result<Option<Topic>, Refusal>> {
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
pub(super) async fn for_partitions<F: Future<Output = Result<(), Refusal>>>(
    indexes: Range<i32>,
    step: impl FnMut(i32) -> F,
) -> Result<(), Refusal> {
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
        let Limits { retention, table } = Limits::wanted(topic, &topic.log);
        let created = match table {
            Some(limits) => {
                let options =
                    TableOptions { if_absent: true, retention, limits, ..Default::default() };
                client.create_table_with_attributes(log, &options, attributes).await
            }
            None => {
                let retention = retention.map(|policy| policy.limits);
                let options = LogOptions { if_absent: true, retention, ..Default::default() };
                client.create_log_with_attributes(log, &options, attributes).await
            }
        };
        match created {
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
fn check_replaceable(topic: &str, log: &LogInfo) -> Result<(), Refusal> {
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
    Err(Refusal::new(ResponseError::PolicyViolation, message))
}

/// Checks that no log is in the way of new partitions, as far as the caller can see.
pub(super) async fn check_free(
    client: &Client,
    topic: &str,
    indexes: Range<i32>,
) -> Result<(), Refusal> {
    let check = |index| async move {
        let log = peek(client, &log_name(topic, index)).await?;
        log.map_or(Ok(()), |log| check_replaceable(topic, &log))
    };
    for_partitions(indexes, check).await
}

/// Checks that the topic hasn't been deleted. A partition is created after its topic, so one with another id that was
/// seen before this check belongs to an earlier topic.
async fn check_current(client: &Client, topic: &Topic) -> Result<(), Refusal> {
    let is_current = find(client, topic.name()).await?.id == topic.id;
    if is_current { Ok(()) } else { Err(unknown(topic.name())) }
}

/// Creates the log of a partition after the first, unless it exists.
pub(super) async fn create_partition(
    client: &Client,
    topic: &Topic,
    index: i32,
) -> Result<LogInfo, Refusal> {
    let name = log_name(topic.name(), index);
    let mark = mark(topic.id.expect("a topic with several partitions has an id"));
    loop {
        let log = create(client, topic, &name, &mark).await?;
        if topic.owns(&log) {
            return Ok(log);
        }
        check_current(client, topic).await?;
        check_replaceable(topic.name(), &log)?;
        delete(client, &name, log.incarnation).await?;
    }
}

/// Creates a partition that was found missing, because a creation was interrupted or is still under way.
pub(super) fn repair<'a>(
    client: &'a Client,
    name: &'a str,
    id: Option<Uuid>,
    index: i32,
) -> BoxFuture<'a, Result<LogInfo, Refusal>> {
    Box::pin(async move {
        // A deletion marks the topic first. So if it is unmarked after the log was missing, no deletion removed the log.
        let topic = find(client, name).await?;
        if topic.id != id || index >= topic.partitions {
            return Err(unknown(name));
        }
        if topic.is_copy() {
            let message =
                format!("partition {index} of {name:?} has not been copied to this cluster yet");
            return Err(Refusal::new(ResponseError::NotLeaderOrFollower, message));
        }
        create_partition(client, &topic, index).await
    })
}

/// The log of a partition, as it is now.
pub(super) async fn partition(
    client: &Client,
    topic: &Topic,
    index: i32,
) -> Result<LogInfo, Refusal> {
    check_index(topic.name(), topic.partitions, index)?;
    match describe(client, &log_name(topic.name(), index)).await? {
        Some(log) if topic.owns(&log) || index == 0 && log.incarnation == topic.log.incarnation => {
            Ok(log)
        }
        _ if index == 0 => Err(unknown(topic.name())),
        _ => repair(client, topic.name(), topic.id, index).await,
    }
}

/// Creates the partitions that the topic lacks.
pub(super) fn complete<'a>(
    client: &'a Client,
    topic: &'a Topic,
) -> BoxFuture<'a, Result<(), Refusal>> {
    Box::pin(async move {
        let complete = |index| async move {
            match peek(client, &log_name(topic.name(), index)).await? {
                Some(log) if topic.owns(&log) => Ok(()),
                _ => create_partition(client, topic, index).await.map(drop),
            }
        };
        for_partitions(1..topic.partitions, complete).await
    })
}

/// Succeeds if that incarnation is gone afterwards, whoever deleted it.
pub(super) async fn delete(client: &Client, log: &str, incarnation: u64) -> Result<(), Refusal> {
    match client.delete_log(log, Some(incarnation)).await {
        Err(error) if !is_gone(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Deletes the logs of a topic that is marked or has one partition, the first one last.
pub(super) fn remove<'a>(
    client: &'a Client,
    topic: &'a Topic,
) -> BoxFuture<'a, Result<(), Refusal>> {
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

/// Deletes the partitions that earlier topics of this name left behind, and returns whether there were any.
pub(super) async fn remove_leftovers(client: &Client, name: &str) -> Result<bool, Refusal> {
    let mut marked = Vec::new();
    list(client, &format!("{name}/"), |log| {
        marked.extend(partition_of(name, &log).map(|id| (id, log.name, log.incarnation)));
    })
    .await?;
    // After the list, as in `check_current`.
    let current = find_any(client, name).await?.and_then(|topic| topic.id);
    marked.retain(|(id, ..)| Some(*id) != current);
    let any = !marked.is_empty();
    let remove = |(_, log, incarnation): (Uuid, String, u64)| async move {
        delete(client, &log, incarnation).await
    };
    stream::iter(marked).map(remove).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    Ok(any)
}
