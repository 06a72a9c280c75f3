//! The calls on a topic's logs that several modules share. Their futures are boxed, so that they are compiled only once.

use std::ops::Range;

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};

use super::{Topic, TopicError};
use crate::{Client, Consistency, Error, ErrorKind, LogInfo};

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

/// Like [`describe`], but a log that the caller may not see counts as missing.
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

/// Takes `step` for each of the partitions, until one fails.
pub(super) async fn for_partitions<F: Future<Output = Result<(), TopicError>>>(
    indexes: Range<u32>,
    step: impl FnMut(u32) -> F,
) -> Result<(), TopicError> {
    stream::iter(indexes).map(step).buffer_unordered(CONCURRENCY).try_collect().await
}
