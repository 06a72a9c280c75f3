//! The bounds on an administrative request that names many topics.

use std::{collections::HashMap, hash::Hash, time::Duration};

use futures::{StreamExt, stream};
use kafka_protocol::ResponseError;
use tokio::time::{Instant, timeout_at};

use crate::refusal::Refusal;

/// The settings of so many topics take about 30 MB while they are being described.
const MAX_ITEMS: usize = 5_000;
/// Each item may have many calls in flight itself.
const CONCURRENCY: usize = 8;
/// The request's own timeout is ignored: some clients send 0, and Kafka would finish the work in the background.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The result of `work` for each item, in their order.
pub(super) async fn each<'a, I, T, F>(
    items: &'a [I],
    work: impl Fn(&'a I) -> F,
) -> Vec<Result<T, Refusal>>
where
    F: Future<Output = Result<T, Refusal>>,
{
    if items.len() > MAX_ITEMS {
        let message = format!("a request may name at most {MAX_ITEMS} topics; send several");
        let refusal = Refusal::new(ResponseError::PolicyViolation, message);
        return items.iter().map(|_| Err(refusal.clone())).collect();
    }
    let (deadline, work) = (Instant::now() + TIMEOUT, &work);
    let in_time = |index: usize| async move { before(deadline, work(&items[index])).await };
    stream::iter(0..items.len()).map(in_time).buffered(CONCURRENCY).collect().await
}

/// Like [`each`], but refuses items that have the same key, as Kafka does.
pub(super) async fn each_once<'a, I, K: Eq + Hash, T, F>(
    items: &'a [I],
    key: impl Fn(&'a I) -> K,
    work: impl Fn(&'a I) -> F,
) -> Vec<Result<T, Refusal>>
where
    F: Future<Output = Result<T, Refusal>>,
{
    let mut counts = HashMap::<K, usize>::new();
    items.iter().for_each(|item| *counts.entry(key(item)).or_default() += 1);
    each(items, |item| {
        let work = (counts[&key(item)] == 1).then(|| work(item));
        async move { work.ok_or_else(|| malformed("the request names this topic twice"))?.await }
    })
    .await
}

/// Starts no work after the deadline, and abandons what is under way then.
pub(super) async fn before<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let message = "the cluster did not finish this in time; repeat the request";
    let late = || Err(Refusal::new(ResponseError::RequestTimedOut, message));
    if Instant::now() >= deadline {
        return late();
    }
    timeout_at(deadline, work).await.unwrap_or_else(|_| late())
}

pub(super) fn malformed(message: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::InvalidRequest, message)
}

/// The fields `error_code` and `error_message`.
pub(super) fn error_of<T>(
    result: &Result<T, Refusal>,
) -> (i16, Option<kafka_protocol::protocol::StrBytes>) {
    result.as_ref().err().map_or((0, None), |refusal| (refusal.code(), refusal.text()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors<T>(results: Vec<Result<T, Refusal>>) -> Vec<Option<ResponseError>> {
        results.into_iter().map(|result| result.err().map(|refusal| refusal.error)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn duplicates_excess_and_slow_items_are_refused() {
        let sleep = |seconds: &u64| {
            let time = Duration::from_secs(*seconds);
            async move {
                tokio::time::sleep(time).await;
                Ok(())
            }
        };
        let twice = Some(ResponseError::InvalidRequest);
        let results = each_once(&[2, 1, 2, 61], |item| *item, sleep).await;
        assert_eq!(errors(results), [twice, None, twice, Some(ResponseError::RequestTimedOut)]);
        let results = each(&[0; MAX_ITEMS + 1], sleep).await;
        assert_eq!(errors(results), [Some(ResponseError::PolicyViolation); MAX_ITEMS + 1]);
    }
}
