//! Gives a topic's logs the limits that follow from its stored settings.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use quorate_client::topic::{Topic, TopicError, Topics};
use quorate_proto::topics::APPLYING;

use super::job::{Job, for_partitions, replace_attributes};

/// Why the settings are applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// They have just been changed.
    Change,
    /// An earlier attempt did not finish.
    Resumption,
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
            let log = topics.inspect(topic, index).await?;
            // A partition that was lost has been restored with its retention off, which only a request turns on.
            let is_held = cause == Cause::Resumption
                && log.retention.is_none()
                && log.lineage.len() > topic.log.lineage.len();
            if is_held {
                self.any_left_out.store(true, Ordering::Relaxed);
                return Ok(());
            }
            topics.limit(topic, &log).await
        };
        match limited.await {
            Err(TopicError::Lost { .. } | TopicError::Blocked(_) | TopicError::NotReady(_)) => {
                self.any_left_out.store(true, Ordering::Relaxed);
            }
            // The partitions in other groups must not go on deleting at the old age.
            Err(error) if error.is_outage() => _ = self.outage.get_or_init(|| error),
            result => result?,
        }
        Ok(())
    }
}

impl Job {
    /// If a former leader is still at an earlier change, the writes of the two can arrive in any order. So each begins
    /// again until its settings were the stored ones throughout.
    pub(super) async fn apply(&self, mut topic: Topic, cause: Cause) -> Result<(), TopicError> {
        // The partitions of a group that is down fail together.
        let topics = &self.as_node.with_circuit_breaker(true).topics();
        loop {
            let pass = Pass::default();
            let limit = |index| Box::pin(pass.limit(topics, &topic, index, cause)) as _;
            for_partitions(1..topic.partitions, limit).await?;
            // The first log is last, because its limits are reported as the topic's. But it doesn't wait for a group that
            // is down in order to keep more.
            if pass.outage.get().is_none() || topic.keeps_more() {
                topics.limit(&topic, &topics.partition(&topic, 0).await?).await?;
            }
            if let Some(outage) = pass.outage.into_inner() {
                return Err(outage);
            }
            // A partition that was left out may be restored with its earlier limits. The flag shows that, but no longer
            // lets the nodes overwrite a partition's limits by themselves.
            topic.applying = pass.any_left_out.into_inner();
            let mut attributes = topic.attributes();
            attributes.entry(APPLYING.to_owned()).and_modify(|value| *value = "true".to_owned());
            if replace_attributes(&self.as_node, &topic.log, &attributes).await?.is_some() {
                return Ok(());
            }
            let newer = self.find(topic.name()).await?;
            if newer.log.incarnation != topic.log.incarnation {
                return Err(TopicError::unknown(topic.name()));
            }
            // The first log's limits may be this attempt's outdated ones.
            topic = newer;
            topic.settings = topic.stored_settings();
        }
    }
}
