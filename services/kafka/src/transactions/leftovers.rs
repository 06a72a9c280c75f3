//! Deleting what finished transactions and old epochs have used. Every step can be repeated.

use futures::{StreamExt, stream};
use kafka_protocol::ResponseError;
use quorate_client::{Client, Error, ErrorKind};

use super::{CONCURRENCY, names, row::Leftover, store::Table};
use crate::{call::Gateway, refusal::Refusal};

/// A row has more than a few only while a partition is unavailable.
const LEFTOVERS_AT_ONCE: usize = 8;

/// Adds each leftover to `deleted` as soon as it is gone, so that the caller can stop waiting at any time.
pub async fn delete_all(
    gateway: &Gateway,
    table: &Table,
    leftovers: &[Leftover],
    deleted: &mut Vec<Leftover>,
) -> Result<(), Refusal> {
    let one = |at: usize| async move { (at, delete(gateway, table, &leftovers[at]).await) };
    let mut results = stream::iter(0..leftovers.len()).map(one).buffer_unordered(LEFTOVERS_AT_ONCE);
    let mut failure = Ok(());
    while let Some((at, result)) = results.next().await {
        if result.is_ok() {
            deleted.push(leftovers[at].clone());
        }
        failure = failure.and(result);
    }
    failure
}

async fn delete(gateway: &Gateway, table: &Table, leftover: &Leftover) -> Result<(), Refusal> {
    let log = table.staging_log(leftover.nonce);
    let staged = async {
        let result = match leftover.trim_to {
            Some(offset) => table.client.trim_log(&log, offset, None).await.map(drop),
            None => table.client.delete_log(&log, None).await.map(drop),
        };
        unless_gone(result)
    };
    let cursors = async {
        if leftover.logs.is_empty() {
            return Ok(());
        }
        let cursor = &names::cursor(leftover.nonce, leftover.number);
        let delete = |client: Client| async move {
            delete_cursors(&client, &leftover.logs, cursor).await.map_err(|error| {
                match error.kind() {
                    ErrorKind::NotAllowed | ErrorKind::ReadOnly => {
                        Refusal::new(ResponseError::TopicAuthorizationFailed, error.message())
                    }
                    _ => error.into(),
                }
            })
        };
        let is_refused =
            |refusal: &Refusal| refusal.error == ResponseError::TopicAuthorizationFailed;
        let publishers = &gateway.transactions.publishers;
        match publishers.run(gateway, &leftover.principal, delete, is_refused).await {
            // Waiting would keep the row forever. The cursor is deleted later, as an orphan.
            Err(refusal) if is_refused(&refusal) => {
                gateway.report(&format!("the unused cursor {cursor} stays: {}", refusal.message));
                Ok(())
            }
            result => result,
        }
    };
    let (staged, cursors) = tokio::join!(staged, cursors);
    staged.map_err(Refusal::from).and(cursors)
}

/// Tries all logs. Of several failures, it returns one that is worth a retry.
pub async fn delete_cursors(client: &Client, logs: &[String], cursor: &str) -> Result<(), Error> {
    let one = |at: usize| async move {
        unless_gone(client.delete_cursor(&logs[at], cursor).await.map(drop))
    };
    let results = stream::iter(0..logs.len()).map(one).buffer_unordered(CONCURRENCY);
    let results: Vec<_> = results.collect().await;
    results.into_iter().filter_map(Result::err).max_by_key(Error::is_retryable).map_or(Ok(()), Err)
}

fn unless_gone(result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(()),
        result => result,
    }
}
