//! Carrying a change of the cluster's defaults to a topic. Kafka's gateways do this for all topics.

use quorate_proto::v1::{FollowDefaults, change_topic_request::Change as Asked};

use super::{Defaults, Pending, Topic, TopicError, Topics, limits, logs};
use crate::{ErrorKind, attributes_of};

impl Topics {
    /// Checks that the caller may configure all the topic's partitions.
    ///
    /// # Errors
    /// It may not, or the group of partition 0 doesn't answer.
    pub fn check_configurable<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        // No topic follows empty defaults, so the node only checks the permissions.
        let nothing = Asked::Follow(FollowDefaults::default());
        Box::pin(async move { self.clone().dry_run(true).change(name, nothing).await.map(drop) })
    }

    /// Lets a topic that was restored, or has come from another site, follow the next change of these defaults. Call it
    /// before that change. It changes no value, so only the settings that equal their defaults keep following.
    ///
    /// # Errors
    /// [`TopicError::Unknown`]
    pub fn adopt<'a>(&'a self, name: &'a str, defaults: &'a Defaults) -> Pending<'a, ()> {
        Box::pin(async move { self.change(name, Asked::Adopt(defaults.to_wire())).await.map(drop) })
    }

    /// Gives all partitions of a topic that [is behind](Topic::is_behind) the defaults, which are read through `source`.
    ///
    /// # Errors
    /// [`TopicError::Unknown`]; [`TopicError::Blocked`] if its partitions differ in their retention;
    /// [`TopicError::InvalidSetting`] if the defaults contradict its own settings.
    pub fn follow<'a>(&'a self, name: &'a str, source: &'a Topics) -> Pending<'a, ()> {
        Box::pin(async move {
            loop {
                let topic = logs::find(&self.client, name).await?;
                let follow = FollowDefaults {
                    attributes_version: attributes_of(&topic.log).1,
                    defaults: Some(source.defaults().await?.to_wire()),
                };
                match self.change(name, Asked::Follow(follow)).await {
                    Err(TopicError::Cluster(error)) if error.kind() == ErrorKind::Conflict => {}
                    changed => return changed.map(drop),
                }
            }
        })
    }

    /// Gives the other partitions a longer retention of the defaults, while the group of partition 0 is down. `topic`
    /// comes from a remaining replica and may be outdated, so this shortens nothing. [`Self::follow`] does the rest later.
    ///
    /// # Errors
    /// A partition that is up can't be changed, or the defaults contradict the topic's own settings.
    pub fn keep_longer<'a>(&'a self, topic: &'a Topic, defaults: &'a Defaults) -> Pending<'a, ()> {
        Box::pin(async move {
            if self.dry_run || !topic.is_behind(defaults) {
                return Ok(());
            }
            let changed = &topic.following(defaults)?;
            logs::for_partitions(1..topic.partitions, |index| async move {
                match self.keep_longer_in(topic, changed, index).await {
                    Err(TopicError::Lost { .. }) => Ok(()),
                    Err(error) if error.is_outage() => Ok(()),
                    result => result,
                }
            })
            .await
        })
    }

    async fn keep_longer_in(
        &self,
        topic: &Topic,
        changed: &Topic,
        index: u32,
    ) -> Result<(), TopicError> {
        let log = self.partition(topic, index).await?;
        let real = limits::in_effect(&Topic { log: log.clone(), ..topic.clone() });
        // A partition that keeps less than partition 0 was given a retention of its own.
        let has_followed = Topic { settings: real, ..topic.clone() }.keeps_more();
        if has_followed && (Topic { log: log.clone(), ..changed.clone() }).keeps_more() {
            self.limit(changed, &log).await?;
        }
        Ok(())
    }
}
