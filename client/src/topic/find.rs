//! Finding a topic and its partitions.

use std::time::Duration;

use futures::future::BoxFuture;
use uuid::Uuid;

use super::{
    Pending, Topic, TopicError, Topics, check_index, definition::partition_of, log_name, logs,
    missing::Examined,
};
use crate::{LogInfo, runtime};

/// How long a lookup helps to finish a creation. It must not wait for a group that is down.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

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

    /// Returns a topic in order to use it. If its creation was interrupted, this continues it, as
    /// far as the caller is allowed to. The answer is linearizable.
    ///
    /// # Errors
    /// [`TopicError::Unknown`], and those of [`Self::lookup`].
    pub fn find<'a>(&'a self, name: &'a str) -> Pending<'a, Topic> {
        Box::pin(async move {
            let topic = logs::find(&self.client, name).await?;
            if topic.creating && !topic.is_copy() && !self.dry_run {
                // A partition that stays missing reports its own error when it is used.
                if let Some(Err(error)) =
                    runtime::timeout(FINISH_TIMEOUT, self.finish(&topic)).await
                {
                    tracing::debug!(topic = name, %error, "the topic's creation stays unfinished");
                }
            }
            Ok(topic)
        })
    }

    /// Returns a partition's log. It is created only if the topic's creation has yet to reach it.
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
            match self.locate(name, Some(id), index).await? {
                Examined::Exists(log) => Ok(*log),
                Examined::Due(_) if self.dry_run => Err(not_created(name, index)),
                Examined::Due(topic) => logs::create_partition(&self.client, &topic, index).await,
            }
        })
    }

    /// Describes all partitions, in order. It changes nothing, and each partition fails on its own.
    pub fn partitions<'a>(&'a self, topic: &'a Topic) -> BoxFuture<'a, Vec<Partition>> {
        Box::pin(logs::read_each(topic.partitions, move |index| async move {
            Partition { index, log: self.inspect(topic, index).await }
        }))
    }

    /// A partition's log, without creating it.
    pub(super) fn inspect<'a>(&'a self, topic: &'a Topic, index: u32) -> Pending<'a, LogInfo> {
        Box::pin(async move {
            if index == 0 {
                return Ok(topic.log.clone());
            }
            match self.locate(topic.name(), topic.id, index).await? {
                Examined::Exists(log) => Ok(*log),
                Examined::Due(_) => Err(not_created(topic.name(), index)),
            }
        })
    }

    async fn locate(
        &self,
        name: &str,
        id: Option<Uuid>,
        index: u32,
    ) -> Result<Examined, TopicError> {
        match logs::describe(&self.client, &log_name(name, index)).await? {
            Some(log) if id.is_some() && partition_of(name, &log) == id => {
                Ok(Examined::Exists(Box::new(log)))
            }
            _ => self.examine(name, id, index).await,
        }
    }
}

fn not_created(name: &str, index: u32) -> TopicError {
    TopicError::NotReady(format!(
        "partition {index} of {name:?} has not been created yet; if the topic's creation or growth \
         was interrupted, repeat it"
    ))
}
