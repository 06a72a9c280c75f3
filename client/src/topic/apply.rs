//! Gives a topic's logs the limits that follow from its stored settings.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use super::{
    Topic, TopicError, Topics, cleanup,
    definition::stored_settings,
    limits, logs,
    settings::{POLICY, RETENTION_BYTES, RETENTION_MS},
};

/// Why the settings are applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// A caller has changed this topic.
    Request,
    /// The defaults have changed. `resumes`: an earlier attempt did not finish.
    Defaults { resumes: bool },
}

/// What one pass over the partitions after the first has left undone.
#[derive(Default)]
struct Pass {
    /// A partition is lost, or must keep its limits for the time being.
    any_left_out: AtomicBool,
    outage: OnceLock<TopicError>,
}

impl Pass {
    async fn limit(
        &self,
        topics: &Topics,
        topic: &Topic,
        index: u32,
        cause: Cause,
    ) -> Result<(), TopicError> {
        let limited = async {
            let log = topics.partition(topic, index).await?;
            // A partition that was lost has been restored with its retention off, which only a request turns on.
            let is_held = cause == Cause::Defaults { resumes: true }
                && log.retention.is_none()
                && log.lineage.len() > topic.log.lineage.len();
            if is_held {
                self.any_left_out.store(true, Ordering::Relaxed);
            } else {
                cleanup::limit(&topics.client, topic, &log).await?;
            }
            Ok::<(), TopicError>(())
        };
        match limited.await {
            Err(TopicError::Lost { .. }) => self.any_left_out.store(true, Ordering::Relaxed),
            // The partitions in other groups must not go on deleting at the old age.
            Err(error) if error.is_outage() && cause != Cause::Request => {
                self.outage.get_or_init(|| error);
            }
            result => result?,
        }
        Ok(())
    }
}

/// Whether the topic's settings delete nothing that its `log` still keeps.
pub(super) fn keeps_more(topic: &Topic) -> bool {
    let real = limits::in_effect(topic);
    // Every negative value is no limit, and becomes the greatest here.
    let limit = |value: i64| value.max(-1).cast_unsigned();
    let is_raised = |name: &str| limit(topic.settings.number(name)) >= limit(real.number(name));
    real.value(POLICY) == topic.settings.value(POLICY)
        && is_raised(RETENTION_MS)
        && is_raised(RETENTION_BYTES)
}

/// If another request changes the settings meanwhile, the writes of the two can arrive in any order. So each begins
/// again until its settings were the stored ones throughout.
pub(super) async fn apply(
    topics: &Topics,
    mut topic: Topic,
    cause: Cause,
) -> Result<(), TopicError> {
    let client = &topics.client;
    loop {
        let pass = Pass::default();
        let limit = |index| pass.limit(topics, &topic, index, cause);
        logs::for_partitions(1..topic.partitions, limit).await?;
        // The first log is last, because its limits are reported as the topic's. But it doesn't wait for a group that
        // is down in order to keep more.
        if pass.outage.get().is_none() || keeps_more(&topic) {
            let first = topics.partition(&topic, 0).await?;
            cleanup::limit(client, &topic, &first).await?;
        }
        // A lost partition may be restored with its earlier limits.
        topic.applying = pass.any_left_out.load(Ordering::Relaxed) || pass.outage.get().is_some();
        if logs::store(client, &topic).await?.is_some() {
            return pass.outage.into_inner().map_or(Ok(()), Err);
        }
        let newer = logs::find(client, topic.name()).await?;
        if newer.log.incarnation != topic.log.incarnation {
            return Err(TopicError::unknown(topic.name()));
        }
        // The first log's limits may be this request's outdated ones.
        let settings = stored_settings(&newer.log);
        topic = Topic { settings, ..newer };
    }
}
