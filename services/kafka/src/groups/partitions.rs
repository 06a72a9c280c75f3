//! One call to the cluster for each of many partitions.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, stream};
use kafka_protocol::ResponseError as Error;
use tokio::time::{Instant, timeout_at};

use super::Answer;
use crate::refusal::Refusal;

/// Enough for the cluster to put many commits into one sync.
const CONCURRENCY: usize = 128;
/// Shorter than the 30 s after which clients give up on a request.
const TIMEOUT: Duration = Duration::from_secs(20);

pub fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Returns the answers in the order of the items. Those that aren't finished by the deadline fail temporarily.
pub async fn each<I, T, F: Future<Output = Answer<T>>>(
    items: impl IntoIterator<Item = I>,
    deadline: Instant,
    call: impl Fn(I) -> F,
) -> Vec<Answer<T>> {
    let items: Vec<I> = items.into_iter().collect();
    let mut answers: Vec<_> = items.iter().map(|_| Err(Error::NotCoordinator)).collect();
    let calls = items.into_iter().enumerate().map(|(index, item)| {
        let answer = call(item);
        async move { (index, answer.await) }
    });
    let mut calls = stream::iter(calls).buffer_unordered(CONCURRENCY);
    while let Ok(Some((index, answer))) = timeout_at(deadline, calls.next()).await {
        answers[index] = answer;
    }
    answers
}

/// All partitions of a group's topics.
pub fn all_of(topics: &BTreeMap<String, i32>) -> Vec<(&str, i32)> {
    let mut all = Vec::new();
    for (topic, &count) in topics {
        all.extend((0..count).map(|index| (topic.as_str(), index)));
    }
    all
}

/// The code for a partition in an answer about offsets, where clients don't retry the temporary errors of topics.
pub fn error(refusal: impl Into<Refusal>) -> Error {
    let refusal = refusal.into();
    match refusal.error {
        // The client keeps its coordinator, and so its heartbeats and other partitions continue.
        _ if refusal.is_group_missing => Error::CoordinatorLoadInProgress,
        error @ (Error::UnknownTopicOrPartition | Error::UnknownTopicId) => error,
        error if error.is_retriable() => Error::NotCoordinator,
        error => error,
    }
}
