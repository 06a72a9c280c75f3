//! Deleting topics.

use futures::{StreamExt, TryStreamExt, stream};
use quorate_proto::{
    route::routing_key,
    topics::{Mark, split_name},
};

use super::{
    Pending, Topic, TopicError, Topics, definition::partition_of, logs, permission::Action,
};
use crate::{Error, LogInfo};

impl Topics {
    /// Deletes a topic with all its records and cursors, and the partitions that earlier topics of
    /// its name left behind. Repeating the call finishes an interrupted deletion.
    ///
    /// # Errors
    /// [`TopicError::Unknown`] if there was nothing to delete.
    pub fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            let found = self.lookup(name).await?;
            if let Some(topic) = &found {
                self.remove(topic).await?;
            }
            let had_leftovers = self.remove_leftovers(name).await?;
            if found.is_some() || had_leftovers { Ok(()) } else { Err(TopicError::unknown(name)) }
        })
    }

    /// Deletes exactly this topic, and never a later one of its name. Succeeds if it is gone
    /// afterwards, whoever deleted it.
    ///
    /// # Errors
    /// [`TopicError::InvalidName`] if its log is a partition of another topic.
    pub fn remove<'a>(&'a self, topic: &'a Topic) -> Pending<'a, ()> {
        Box::pin(async move {
            if let Some(Mark { topic, index, .. }) = Mark::of(&topic.log) {
                return Err(TopicError::InvalidName(format!(
                    "this is partition {index} of the topic {topic:?}, which can only be deleted whole"
                )));
            }
            if self.dry_run {
                return self.check_deletable(topic).await;
            }
            match self.mark(topic).await? {
                Some(marked) => logs::remove(&self.client, &marked).await,
                None => Ok(()),
            }
        })
    }

    async fn check_deletable(&self, topic: &Topic) -> Result<(), TopicError> {
        for index in [0, topic.partitions - 1] {
            self.check(Action::Delete, topic.name(), index).await?;
        }
        // Each log is described before it is deleted.
        logs::describe(&self.client, &topic.log_name(topic.partitions - 1)).await?;
        self.check_nothing_scheduled(topic).await
    }

    /// The cluster refuses to delete a partition for which records wait, but the topic would be
    /// half deleted by then.
    async fn check_nothing_scheduled(&self, topic: &Topic) -> Result<(), TopicError> {
        let name = topic.name();
        let prefix = if routing_key(name) == name { format!("{{{name}") } else { name.to_owned() };
        let is_partition = |log: &str| match split_name(log) {
            Some((of, index)) if of == name => index < topic.partitions,
            _ => log == name,
        };
        let mut schedules = self.logs_below(&prefix).await?.logs;
        schedules.retain(|log| {
            log.schedule_target().is_some_and(is_partition)
                && log.table.is_some_and(|table| table.keys > 0)
        });
        let Some(first) = schedules.first() else { return Ok(()) };
        let records: u64 = schedules.iter().filter_map(|log| Some(log.table?.keys)).sum();
        Err(TopicError::Cluster(Error::invalid(format!(
            "the topic {name:?} was not deleted, because scheduled records wait for it ({records}). \
             To discard them, first delete the schedules of its partitions, such as the log {:?}",
            first.name
        ))))
    }

    /// Makes the topic unknown to clients before it loses a partition. One log alone is deleted in
    /// a single step.
    async fn mark(&self, seen: &Topic) -> Result<Option<Topic>, TopicError> {
        let is_same = |topic: &Topic| topic.log.incarnation == seen.log.incarnation;
        while let Some(topic) = self.lookup(seen.name()).await?.filter(is_same) {
            if topic.deleting || topic.partitions == 1 {
                return Ok(Some(topic));
            }
            self.check_deletable(&topic).await?;
            let marked = logs::store(&self.client, &Topic { deleting: true, ..topic }).await?;
            if marked.is_some() {
                return Ok(marked);
            }
        }
        Ok(None)
    }

    /// Deletes the partitions that earlier topics of this name left in the groups that answer.
    /// Returns whether there were any.
    async fn remove_leftovers(&self, name: &str) -> Result<bool, TopicError> {
        let mut leftovers = self.logs_below(&format!("{name}/")).await?.logs;
        // A partition is created after its topic, so the topic is looked up after the list.
        let current = self.lookup(name).await?.and_then(|topic| topic.id);
        leftovers.retain(|log| partition_of(name, log).is_some_and(|id| Some(id) != current));
        let any = !leftovers.is_empty();
        if !self.dry_run {
            let delete = |log: LogInfo| async move {
                logs::delete(&self.client, &log.name, log.incarnation).await
            };
            let deletions = stream::iter(leftovers).map(delete).buffer_unordered(logs::CONCURRENCY);
            deletions.try_collect::<()>().await?;
        }
        Ok(any)
    }
}
