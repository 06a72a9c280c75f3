//! Creating and growing topics.

use uuid::Uuid;

use super::{
    Pending, Topic, TopicError, Topics, check_count, check_name, logs, missing::Repeated,
    permission::Action,
};
use crate::ErrorKind;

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
    /// Creates a topic from [`Topic::new`]. Repeating the call finishes an interrupted creation.
    ///
    /// # Errors
    /// - [`TopicError::Exists`], also if the call has finished an earlier creation
    /// - [`TopicError::Blocked`] if another log has the name of a partition, or if a topic of this
    ///   name has lost its partition 0
    /// - The name, the number of partitions or the settings are invalid.
    pub fn create<'a>(&'a self, topic: &'a Topic) -> Pending<'a, ()> {
        Box::pin(async move {
            let client = &self.client;
            let name = topic.name();
            check_name(name)?;
            check_count(topic.partitions.into())?;
            topic.settings.check()?;
            loop {
                if let Some(log) = logs::peek(client, name).await? {
                    self.make_way(Topic::of(log)?).await?;
                }
                self.check_not_lost(name).await.map_err(|error| match error {
                    TopicError::Lost { .. } => TopicError::Blocked(format!(
                        "{error}. To start anew, delete the topic with its remaining partitions"
                    )),
                    error => error,
                })?;
                match logs::check_free(client, name, 1..topic.partitions).await {
                    // The log may be a partition that a concurrent call has created.
                    Err(_) if logs::peek(client, name).await?.is_some() => {}
                    free => break free?,
                }
            }
            self.check(Action::Create, name, topic.partitions - 1).await?;
            if self.dry_run {
                return Ok(self.check(Action::Create, name, 0).await?);
            }
            // A mark that its author can't clear would let lost partitions come back empty.
            let creating = topic.partitions > 1 && self.may_configure(name).await?;
            let id = Some(Uuid::new_v4());
            let topic = Topic { id, created: 1, creating, ..topic.clone() };
            loop {
                let found =
                    Topic::of(logs::create(client, &topic, name, &topic.attributes()).await?)?;
                if found.id == id {
                    return self.finish(&found).await;
                }
                self.make_way(found).await?;
            }
        })
    }

    async fn may_configure(&self, name: &str) -> Result<bool, TopicError> {
        match self.check(Action::Configure, name, 0).await {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotAllowed => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Finishes the deletion or the creation of a topic that has the name. Succeeds if the name is
    /// free afterwards.
    async fn make_way(&self, found: Topic) -> Result<(), TopicError> {
        let created = if self.dry_run || found.is_copy() {
            Ok(0)
        } else if found.deleting {
            match logs::remove(&self.client, &found).await {
                Ok(()) => return Ok(()),
                Err(error) => Err(error),
            }
        } else {
            self.resume(&found, Repeated::Creation).await
        };
        let state = match created {
            Err(error) if error.is_outage() => return Err(error),
            _ if found.deleting => {
                "is marked for deletion; delete it again to finish that".to_owned()
            }
            Ok(0) => "already exists".to_owned(),
            Ok(count) => format!(
                "already exists; it lacked {count} of its partitions, which this request created empty"
            ),
            Err(error @ TopicError::Lost { .. }) => format!("already exists, but {error}"),
            Err(error) => format!("already exists, but may lack partitions: {error}"),
        };
        Err(TopicError::Exists(format!("the topic {:?} {state}", found.name())))
    }

    /// Adds partitions until the topic has `count`. Repeating the call finishes an interrupted
    /// growth. Records stay where they are, but most keys are sent to another partition afterwards.
    ///
    /// # Errors
    /// - [`TopicError::Unknown`]
    /// - [`TopicError::InvalidCount`] if the topic has more partitions
    /// - [`TopicError::Blocked`] if another log has the name of a new partition
    pub fn grow<'a>(&'a self, name: &'a str, count: u32) -> Pending<'a, Grown> {
        Box::pin(async move {
            let client = &self.client;
            check_name(name)?;
            check_count(count.into())?;
            loop {
                let topic = logs::find(client, name).await?;
                let from = topic.partitions;
                if count < from {
                    return Err(TopicError::InvalidCount(format!(
                        "{name:?} already has {from} partitions, and can only get more"
                    )));
                }
                let grown = Grown { from, created: count - from };
                if count == from && (self.dry_run || topic.is_copy()) {
                    return Ok(grown);
                }
                if count == from {
                    return Ok(Grown {
                        from,
                        created: self.resume(&topic, Repeated::Growth).await?,
                    });
                }
                self.check(Action::Configure, name, 0).await?;
                self.check(Action::Create, name, count - 1).await?;
                if let Err(error) = logs::check_free(client, name, from..count).await {
                    // The log may be a partition that a concurrent call has added.
                    if logs::find(client, name).await?.partitions != from {
                        continue;
                    }
                    return Err(error);
                }
                if self.dry_run {
                    return Ok(grown);
                }
                let id = topic.id.or_else(|| Some(Uuid::new_v4()));
                let created = if topic.creating { topic.created } else { from };
                let larger = Topic { id, partitions: count, created, creating: true, ..topic };
                if let Some(stored) = logs::store(client, &larger.grown_from(from)).await? {
                    return self.finish(&stored).await.map(|()| grown);
                }
            }
        })
    }
}
