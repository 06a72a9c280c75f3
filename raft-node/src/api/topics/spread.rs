//! Passes a change on from partition 0 to the other partitions.

use futures::{StreamExt, future::BoxFuture, stream};
use quorate_client::{
    Client, Consistency, Error, ErrorKind,
    topic::{Topic, TopicError},
};
use quorate_proto::{
    rpc::Unary,
    schedules,
    v1::{self as wire, Effect, LogInfo},
};

use super::{Whole, job::Job};
use crate::api::errors::ApiError;

/// Calls in flight for one topic. They share the cluster's syncs.
const CONCURRENCY: usize = 64;

type Step<T> = BoxFuture<'static, Result<T, Error>>;

/// Runs these steps, also after one has failed.
async fn run_all<T>(steps: Vec<BoxFuture<'_, Result<Option<T>, Error>>>) -> Result<Vec<T>, Error> {
    let results: Vec<_> = stream::iter(steps).buffer_unordered(CONCURRENCY).collect().await;
    results.into_iter().filter_map(Result::transpose).collect()
}

/// A partition's log. `None`: it is lost, so it has nothing to change.
fn unless_lost(found: Result<LogInfo, TopicError>) -> Result<Option<LogInfo>, Error> {
    match found {
        Err(TopicError::Lost { .. } | TopicError::Blocked(_)) => Ok(None),
        found => found.map(Some).map_err(TopicError::into_error),
    }
}

/// Takes `step` in each partition after the first, unless that is lost.
pub(super) async fn in_later_partitions<T: Send + 'static>(
    client: &Client,
    topic: &Topic,
    step: impl Fn(Client, LogInfo) -> Step<T> + Send + Sync,
) -> Result<Vec<T>, Error> {
    let step = &step;
    let mut steps: Vec<BoxFuture<'_, _>> = Vec::new();
    for index in 1..topic.partitions {
        let taken = async move {
            let found = unless_lost(client.topics().partition(topic, index).await)?;
            let Some(log) = found else { return Ok(None) };
            step(client.clone(), log).await.map(Some)
        };
        steps.push(Box::pin(async move {
            taken.await.map_err(|error: Error| topic.in_partition(index, error))
        }));
    }
    run_all(steps).await
}

/// A schedule of one of these logs in which records wait.
pub(super) async fn first_with_waiting_records(
    client: &Client,
    logs: &[LogInfo],
) -> Result<Option<LogInfo>, Error> {
    let has_records = |log: &LogInfo| {
        log.schedule_target().is_some() && log.table.is_some_and(|table| table.keys > 0)
    };
    let mut steps: Vec<BoxFuture<'_, _>> = Vec::new();
    // Only the first fence is refused, and a fenced log gets no new records.
    for log in logs.iter().filter(|log| log.writer_epoch.is_none()) {
        let Some(name) = schedules::name_for(&log.name) else { continue };
        steps.push(Box::pin(async move {
            match client.describe_log(&name, &Consistency::linearizable()).await {
                Ok((log, _)) => Ok(Some(log).filter(has_records)),
                // The rules for a log cover its schedule, so a log that the caller may not see is none.
                Err(error)
                    if matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::NotAllowed) =>
                {
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        }));
    }
    Ok(run_all(steps).await?.pop())
}

fn has_same_limits(one: &LogInfo, other: &LogInfo) -> bool {
    let of_table = |log: &LogInfo| log.table.map(|table| (table.limits, table.expiry_off));
    one.retention == other.retention
        && of_table(one) == of_table(other)
        && one.read_level == other.read_level
        && one.archive_reads == other.archive_reads
}

impl Whole<'_> {
    /// The topic after the step in partition 0, and a client to continue with.
    fn after_first_step(&self) -> Result<Option<(Topic, Client)>, ApiError> {
        let found = self.topic().and_then(|topic| match topic {
            Some(topic) if !topic.deleting => Ok(Some((topic, self.errand.client()?))),
            _ => Ok(None),
        });
        found.map_err(ApiError::of_unknown_effect)
    }

    /// Sends each later partition the request that `for_log` makes, and returns the answers. The topic's settings in
    /// `declared` keep their new values, whatever happens to the cluster's defaults.
    pub(in crate::api) async fn spread<Q: Unary>(
        &self,
        declared: Vec<&'static str>,
        for_log: impl Fn(LogInfo) -> Q + Send + Sync + 'static,
    ) -> Result<Vec<Q::Answer>, ApiError> {
        let Some((topic, client)) = self.after_first_step()? else { return Ok(Vec::new()) };
        if topic.partitions == 1 && declared.is_empty() {
            return Ok(Vec::new());
        }
        let step = move |client: Client, log: LogInfo| -> Step<Q::Answer> {
            let name = log.name.clone();
            let request = for_log(log);
            Box::pin(async move { Ok(client.call_leader(&name, &request).await?.0) })
        };
        let job = Job::of(self.errand, false).map_err(ApiError::of_unknown_effect)?;
        let (answers, is_undisturbed) = self
            .detached(async move {
                job.declare(topic.name(), &declared).await.map_err(TopicError::into_error)?;
                let answers = in_later_partitions(&client, &topic, step).await?;
                let (first, _) =
                    client.describe_log(topic.name(), &Consistency::linearizable()).await?;
                Ok((answers, has_same_limits(&first, &topic.log)))
            })
            .await?;
        if is_undisturbed {
            return Ok(answers);
        }
        // Another leader, or a change of the topic's settings, may have reached the partitions in another order.
        let message = "another change of the topic has overlapped this one; repeat the request";
        Err(ApiError::of_write(wire::ErrorKind::Unavailable, Effect::Unknown, message))
    }

    /// Fences the later partitions to the `epoch` of partition 0. Returns the highest epoch that one of them has then,
    /// which is higher if its group has granted that epoch before.
    pub(in crate::api) async fn spread_epoch(&self, epoch: u64) -> Result<u64, ApiError> {
        let Some((topic, client)) = self.after_first_step()? else { return Ok(epoch) };
        let step = move |client: Client, log: LogInfo| -> Step<u64> {
            Box::pin(async move {
                match log.writer_epoch.filter(|own| *own >= epoch) {
                    Some(own) => Ok(own),
                    None => Ok(client
                        .fence(&log.name, Some(epoch), Some(log.incarnation))
                        .await?
                        .writer_epoch),
                }
            })
        };
        let epochs = self.detached(async move { in_later_partitions(&client, &topic, step).await });
        Ok(epochs.await?.into_iter().fold(epoch, u64::max))
    }
}
