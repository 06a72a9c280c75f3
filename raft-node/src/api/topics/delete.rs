//! Deleting topics.

use quorate_client::{
    Client,
    topic::{Topic, TopicError},
};
use quorate_proto::{
    route::routing_key,
    topics::{DELETING, Mark, split_name},
    v1::{DeleteLogRequest, DeleteLogResponse, LogInfo},
};
use quorate_state_machine::access::Action;

use super::{
    applied_topic,
    errors::refused,
    job::{Job, for_partitions, is_gone},
    partitions::is_marked_for,
};
use crate::api::{errors::ApiError, read, relay::Errand};

/// Serves a `DeleteLog` that names a topic with several partitions. `None`: the request is about one log.
pub(in crate::api) async fn delete_by_log_name(
    errand: Errand<'_>,
    request: &DeleteLogRequest,
) -> Result<Option<DeleteLogResponse>, ApiError> {
    let Errand { context, deadline, .. } = errand;
    // For a copy or another incarnation, apply refuses with the details that an SDK needs.
    let is_meant = |topic: &Topic| {
        let is_same = request.incarnation.is_none_or(|it| it == topic.log.incarnation);
        !request.single_log && topic.partitions > 1 && is_same && !topic.is_copy()
    };
    let Some(topic) = applied_topic(context, &request.name)?.filter(is_meant) else {
        return Ok(None);
    };
    let LogInfo { name, incarnation, .. } = topic.log;
    let (_, group) = context.locate(&name)?;
    Job::run(errand, &request.name, false, move |job| {
        Box::pin(async move { job.delete(&name, Some(incarnation)).await })
    })
    .await?;
    let view =
        read::view(context, group, None, deadline).await.map_err(ApiError::of_unknown_effect)?;
    let position = read::header(context, group, &view.provenance, None).position;
    Ok(Some(DeleteLogResponse { position, stamp: None }))
}

impl Job {
    pub(super) async fn delete(
        &self,
        name: &str,
        incarnation: Option<u64>,
    ) -> Result<(), TopicError> {
        let mut found = self.topics().lookup(name).await?;
        let has_existed = found.is_some();
        let wanted = incarnation.or(found.as_ref().map(|topic| topic.log.incarnation));
        while let Some(topic) = found.filter(|topic| Some(topic.log.incarnation) == wanted) {
            if self.remove(&topic).await? {
                break;
            }
            found = self.topics().lookup(name).await?;
        }
        if incarnation.is_some() || self.remove_leftovers(name).await? || has_existed {
            return Ok(());
        }
        Err(TopicError::unknown(name))
    }

    /// Returns `false`, and deletes nothing, if the topic has changed since it was read.
    async fn remove(&self, topic: &Topic) -> Result<bool, TopicError> {
        if let Some(Mark { topic, index, .. }) = Mark::of(&topic.log) {
            return Err(TopicError::InvalidName(format!(
                "this is partition {index} of the topic {topic:?}, which can only be deleted whole"
            )));
        }
        self.permit(Action::Delete, topic, 0..topic.partitions)?;
        if topic.partitions == 1 && !self.dry_run {
            return self.delete_log(&self.as_caller, &topic.log).await.map(|()| true);
        }
        if !topic.deleting {
            self.check_deletable(topic).await?;
        }
        if self.dry_run {
            return Ok(true);
        }
        // Clients treat a marked topic as unknown, so none sees it lose partitions.
        if !topic.deleting && self.decide(topic, Some(DELETING)).await?.is_none() {
            return Ok(false);
        }
        self.delete_logs(topic).await.map(|()| true)
    }

    /// A deletion that can't finish would leave the topic unusable, and its name taken.
    async fn check_deletable(&self, topic: &Topic) -> Result<(), TopicError> {
        if topic.partitions > 1 {
            self.permit(Action::Configure, topic, 0..1)?;
        }
        for partition in self.topics().partitions(topic).await {
            if let Err(TopicError::Cluster(error)) = partition.log {
                return Err(topic.in_partition(partition.index, error).into());
            }
        }
        self.check_nothing_scheduled(topic).await
    }

    /// Apply refuses to delete a partition for which records wait, but the topic would be half deleted by then.
    async fn check_nothing_scheduled(&self, topic: &Topic) -> Result<(), TopicError> {
        let name = topic.name();
        let prefix = if routing_key(name) == name { format!("{{{name}") } else { name.to_owned() };
        let is_partition = |log: &str| match split_name(log) {
            Some((of, index)) if of == name => index < topic.partitions,
            _ => log == name,
        };
        let mut schedules = self.topics().logs_below(&prefix).await?.logs;
        schedules.retain(|log| {
            log.schedule_target().is_some_and(is_partition)
                && log.table.is_some_and(|table| table.keys > 0)
        });
        let Some(first) = schedules.first() else { return Ok(()) };
        let records: u64 = schedules.iter().filter_map(|log| Some(log.table?.keys)).sum();
        Err(refused(ApiError::invalid(format!(
            "the topic {name:?} was not deleted, because scheduled records wait for it ({records}). \
             To discard them, first delete the schedules of its partitions, such as the log {:?}",
            first.name
        ))))
    }

    /// Succeeds if that incarnation is gone afterwards, whoever deleted it.
    pub(super) async fn delete_log(
        &self,
        client: &Client,
        log: &LogInfo,
    ) -> Result<(), TopicError> {
        match client.delete_log(&log.name, Some(log.incarnation)).await {
            Err(error) if !is_gone(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Deletes the logs of a topic that is marked, the first one last.
    pub(super) async fn delete_logs(&self, topic: &Topic) -> Result<(), TopicError> {
        for_partitions(1..topic.partitions, |index| {
            Box::pin(async move {
                match self.describe(&topic.log_name(index)).await? {
                    Some(log) if topic.owns(&log) => self.delete_log(&self.as_node, &log).await,
                    _ => Ok(()),
                }
            })
        })
        .await?;
        self.delete_log(&self.as_node, &topic.log).await
    }

    /// Deletes the partitions that earlier topics of this name left in the groups that answer, as far as the caller can
    /// see them. Returns whether there were any.
    async fn remove_leftovers(&self, name: &str) -> Result<bool, TopicError> {
        let mut leftovers = self.as_caller.topics().logs_below(&format!("{name}/")).await?.logs;
        // A partition is created after its topic, so the topic is looked up after the list.
        let current = self.topics().lookup(name).await?;
        let is_current = |log: &LogInfo| current.as_ref().is_some_and(|topic| topic.owns(log));
        leftovers.retain(|log| is_marked_for(name, log) && !is_current(log));
        let count = if self.dry_run { 0 } else { leftovers.len() as u32 };
        let delete = |at| Box::pin(self.delete_log(&self.as_caller, &leftovers[at as usize])) as _;
        for_partitions(0..count, delete).await?;
        Ok(!leftovers.is_empty())
    }
}
