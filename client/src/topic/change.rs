//! Creating, changing and deleting topics. Each is one request, which the leader of partition 0 carries out.

use quorate_proto::{
    rpc::Unary,
    v1::{self as wire, change_topic_request::Change as Asked},
};
use uuid::Uuid;

use super::{Change, Defaults, Pending, Topic, TopicError, Topics, check_count, check_name};
use crate::{Effect, Error, ErrorReason, call::Call};

/// The result of [`Topics::grow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grown {
    /// The number of partitions before the call.
    pub from: u32,
    /// The number of partitions that were added, or that an interrupted growth had left out.
    pub created: u32,
}

impl Topics {
    async fn ask<Q: Unary>(&self, name: &str, request: Q) -> Result<Q::Answer, Error> {
        let call = Call { is_long: true, ..Call::to_leader::<Q>(name) };
        Ok(self.client.send(call, &request).await?.0)
    }

    pub(super) fn change<'a>(
        &'a self,
        name: &'a str,
        change: Asked,
    ) -> Pending<'a, wire::ChangeTopicResponse> {
        let request = wire::ChangeTopicRequest {
            name: name.to_owned(),
            dry_run: self.dry_run,
            change: Some(change),
        };
        Box::pin(async move { self.ask(name, request).await.map_err(TopicError::of_answer) })
    }

    /// Creates a topic from [`Topic::new`].
    ///
    /// # Errors
    /// - [`TopicError::Exists`]
    /// - [`TopicError::Blocked`] if another log has the name of a partition, or if a topic of this
    ///   name has lost its partition 0
    /// - The name, the number of partitions or the settings are invalid.
    pub fn create<'a>(&'a self, topic: &'a Topic) -> Pending<'a, ()> {
        Box::pin(async move {
            check_name(topic.name())?;
            let declared = topic.settings.iter().filter(|(name, _)| !topic.inherits(name, None));
            let request = wire::CreateTopicRequest {
                name: topic.name().to_owned(),
                partitions: check_count(topic.partitions.into())?,
                settings: declared.map(|(name, value)| (name.into(), value.into())).collect(),
                defaults: topic.inheritance.source(),
                replicas: topic.replicas,
                nonce: Uuid::new_v4().as_bytes().to_vec().into(),
                dry_run: self.dry_run,
            };
            self.ask(topic.name(), request).await.map(drop).map_err(TopicError::of_answer)
        })
    }

    /// Adds partitions until the topic has `count`. Records stay where they are, but most keys are sent to another
    /// partition afterwards.
    ///
    /// # Errors
    /// - [`TopicError::Unknown`]
    /// - [`TopicError::InvalidCount`] if the topic has more partitions
    /// - [`TopicError::Blocked`] if another log has the name of a new partition
    pub fn grow<'a>(&'a self, name: &'a str, count: u32) -> Pending<'a, Grown> {
        Box::pin(async move {
            check_name(name)?;
            let answer = self.change(name, Asked::Partitions(count)).await?;
            Ok(Grown { from: answer.earlier_partitions, created: answer.created_partitions })
        })
    }

    /// Changes a topic's settings on all partitions. A lost partition is left out, and [`Topic::applying`] then stays
    /// set until the next change.
    ///
    /// # Errors
    /// [`TopicError::Unknown`] or [`TopicError::InvalidSetting`], which change nothing. The latter
    /// is also the answer if the change would give all partitions a retention that it doesn't name,
    /// and in which they [differ](Self::differences).
    pub fn configure<'a>(&'a self, name: &'a str, change: &'a Change) -> Pending<'a, ()> {
        let change = Asked::Settings(change.to_wire(None));
        Box::pin(async move { self.change(name, change).await.map(drop) })
    }

    /// Like [`Self::configure`], but the settings that the change resets follow the cluster's defaults from then on.
    ///
    /// # Errors
    /// The same as [`Self::configure`].
    pub fn configure_inheriting<'a>(
        &'a self,
        name: &'a str,
        change: &'a Change,
        defaults: &'a Defaults,
    ) -> Pending<'a, ()> {
        let change = Asked::Settings(change.to_wire(Some(defaults)));
        Box::pin(async move { self.change(name, change).await.map(drop) })
    }

    /// Changes the topic's [declared replication factor](Topic::replicas).
    ///
    /// # Errors
    /// [`TopicError::Unknown`]
    pub fn declare_replicas<'a>(&'a self, name: &'a str, replicas: u32) -> Pending<'a, ()> {
        Box::pin(async move { self.change(name, Asked::Replicas(replicas)).await.map(drop) })
    }

    /// Replaces a lost partition with an empty one, whose offsets begin at 0.
    ///
    /// Partition 0 holds the topic's definition. If it is lost, the topic ends with its last
    /// remaining partition and gets that log's limits. The other settings come from a copy that
    /// the partitions 1 to 4 keep. If none of them has one, those settings get their defaults.
    ///
    /// # Errors
    /// [`TopicError::Exists`] if the partition is not lost, or [`TopicError::Unknown`].
    pub fn recreate<'a>(&'a self, name: &'a str, index: u32) -> Pending<'a, ()> {
        Box::pin(async move { self.change(name, Asked::Recreate(index)).await.map(drop) })
    }

    /// Deletes a topic with all its records and cursors, and the partitions that earlier topics of
    /// its name left behind.
    ///
    /// # Errors
    /// [`TopicError::Unknown`] if there was nothing to delete.
    pub fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        self.delete_incarnation(name, None)
    }

    /// Deletes exactly this topic, and never a later one of its name. Succeeds if it is gone
    /// afterwards, whoever deleted it.
    ///
    /// # Errors
    /// Its log is a partition of another topic, or scheduled records wait for it.
    pub fn remove<'a>(&'a self, topic: &'a Topic) -> Pending<'a, ()> {
        self.delete_incarnation(topic.name(), Some(topic.log.incarnation))
    }

    fn delete_incarnation<'a>(
        &'a self,
        name: &'a str,
        incarnation: Option<u64>,
    ) -> Pending<'a, ()> {
        let request =
            wire::DeleteTopicRequest { name: name.to_owned(), incarnation, dry_run: self.dry_run };
        let is_deleted_by_earlier_attempt = |error: &Error| {
            error.reason() == Some(&ErrorReason::UnknownTopic) && error.effect() != Effect::None
        };
        Box::pin(async move {
            match self.ask(name, request).await {
                Err(error) if !is_deleted_by_earlier_attempt(&error) => {
                    Err(TopicError::of_answer(error))
                }
                _ => Ok(()),
            }
        })
    }
}
