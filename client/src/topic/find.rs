//! Finding a topic and its partitions.

use std::time::Duration;

use futures::future::BoxFuture;
use uuid::Uuid;

use super::{
    Pending, Topic, TopicError, Topics, check_index, definition::partition_of, log_name, logs,
};
use crate::{LogInfo, runtime};

/// How long a lookup waits for a creation or growth to finish. It must not wait for a group that is down.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a call asks whether the node has created a partition.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// A partition, from [`Topics::partitions`].
#[derive(Clone, Debug)]
pub struct Partition {
    /// Its number in the topic.
    pub index: u32,
    /// Its log, or why that can't be described.
    pub log: Result<LogInfo, TopicError>,
}

impl Topics {
    /// Returns the topic of this name, also while it is being deleted. It changes nothing.
    ///
    /// # Errors
    /// The topic's first log can't be described, or is [`TopicError::Damaged`].
    pub fn lookup<'a>(&'a self, name: &'a str) -> Pending<'a, Option<Topic>> {
        Box::pin(logs::find_any(&self.client, name))
    }

    /// Returns a topic in order to use it. If partitions are being created, it waits up to a second for them. The
    /// answer is linearizable.
    ///
    /// # Errors
    /// [`TopicError::Unknown`], and those of [`Self::lookup`].
    pub fn find<'a>(&'a self, name: &'a str) -> Pending<'a, Topic> {
        Box::pin(async move {
            let began = runtime::now();
            loop {
                let topic = logs::find(&self.client, name).await?;
                // A partition that stays missing reports its own error when it is used.
                if !topic.creating || topic.is_copy() || began.elapsed() >= FINISH_TIMEOUT {
                    return Ok(topic);
                }
                runtime::sleep(CHECK_EVERY).await;
            }
        })
    }

    /// Returns a partition's log. If the node is creating it, this waits for up to half the client's timeout.
    ///
    /// # Errors
    /// [`TopicError::Lost`], [`TopicError::NotReady`], [`TopicError::Blocked`] or
    /// [`TopicError::Unknown`].
    pub fn partition<'a>(&'a self, topic: &'a Topic, index: u32) -> Pending<'a, LogInfo> {
        Box::pin(async move {
            check_index(topic.name(), topic.partitions, index.into())?;
            if let Some(id) = topic.id.filter(|_| index > 0) {
                return self.later_partition(topic.name(), id, index).await;
            }
            let first = logs::describe(&self.client, topic.name()).await?;
            let first = first.filter(|log| log.incarnation == topic.log.incarnation);
            first.ok_or_else(|| TopicError::unknown(topic.name()))
        })
    }

    /// Like [`Self::partition`] for a partition after the first, for callers that keep only the
    /// topic's name and id.
    ///
    /// # Errors
    /// The same as [`Self::partition`].
    pub fn later_partition<'a>(
        &'a self,
        name: &'a str,
        id: Uuid,
        index: u32,
    ) -> Pending<'a, LogInfo> {
        Box::pin(async move {
            let began = runtime::now();
            loop {
                match self.locate(name, Some(id), index).await? {
                    Some(log) => return Ok(log),
                    None if began.elapsed() >= self.client.timeout() / 2 => {
                        return Err(not_created(name, index));
                    }
                    None => runtime::sleep(CHECK_EVERY).await,
                }
            }
        })
    }

    /// Describes all partitions, in order. It changes nothing, and each partition fails on its own.
    pub fn partitions<'a>(&'a self, topic: &'a Topic) -> BoxFuture<'a, Vec<Partition>> {
        Box::pin(logs::read_each(topic.partitions, move |index| async move {
            Partition { index, log: self.inspect(topic, index).await }
        }))
    }

    /// Like [`Self::partition`], without waiting for its creation. Partition 0 is as `topic` has it.
    ///
    /// # Errors
    /// The same as [`Self::partition`].
    pub fn inspect<'a>(&'a self, topic: &'a Topic, index: u32) -> Pending<'a, LogInfo> {
        Box::pin(async move {
            if index == 0 {
                return Ok(topic.log.clone());
            }
            let found = self.locate(topic.name(), topic.id, index).await?;
            found.ok_or_else(|| not_created(topic.name(), index))
        })
    }

    async fn locate(
        &self,
        name: &str,
        id: Option<Uuid>,
        index: u32,
    ) -> Result<Option<LogInfo>, TopicError> {
        match logs::describe(&self.client, &log_name(name, index)).await? {
            Some(log) if id.is_some() && partition_of(name, &log) == id => Ok(Some(log)),
            _ => self.examine(name, id, index).await,
        }
    }
}

fn not_created(name: &str, index: u32) -> TopicError {
    TopicError::NotReady(format!(
        "partition {index} of {name:?} has not been created yet. The cluster creates it when its \
         group answers; if the topic was restored meanwhile, repeat its creation or growth"
    ))
}
