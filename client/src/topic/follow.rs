//! Carrying a change of the cluster's defaults to a topic. Kafka's gateways do this for all topics.

use super::{
    Defaults, Difference, Pending, Topic, TopicError, Topics,
    apply::{Cause, apply, keeps_more},
    cleanup,
    configure::settle,
    limits, logs,
    permission::Action,
};

impl Topics {
    /// Checks that the caller may change the settings of all the topic's partitions.
    ///
    /// # Errors
    /// It may not, or the group of partition 0 doesn't answer.
    pub fn check_configurable<'a>(&'a self, topic: &'a Topic) -> Pending<'a, ()> {
        Box::pin(async move {
            self.check(Action::Configure, topic.name(), 0).await?;
            if topic.partitions == 1 {
                return Ok(());
            }
            let last = self.check(Action::Configure, topic.name(), topic.partitions - 1).await;
            match last.map_err(TopicError::from) {
                // The partitions in other groups must not wait, and the cluster authorizes each step anyway.
                Err(error) if error.is_outage() => Ok(()),
                checked => checked,
            }
        })
    }

    /// Lets a topic that was restored, or has come from another site, follow the next change of these defaults. Call it
    /// before that change. It changes no value, so only the settings that equal their defaults keep following.
    ///
    /// # Errors
    /// [`TopicError::Unknown`], or a step has failed. The call may be repeated.
    pub fn adopt<'a>(&'a self, name: &'a str, defaults: &'a Defaults) -> Pending<'a, ()> {
        Box::pin(async move {
            loop {
                let mut topic = logs::find(&self.client, name).await?;
                if topic.is_adopted(defaults) || !topic.may_be_adopted() {
                    return Ok(());
                }
                topic.adopt(defaults);
                if self.dry_run || logs::store(&self.client, &topic).await?.is_some() {
                    return Ok(());
                }
            }
        })
    }

    /// Gives all partitions of a topic that [is behind](Topic::is_behind) the defaults, which are read through `source`.
    ///
    /// # Errors
    /// [`TopicError::Unknown`]; [`TopicError::Blocked`] if its partitions differ in their retention;
    /// [`TopicError::InvalidSetting`] if the defaults contradict its own settings. After any other error, repeat the call.
    pub fn follow<'a>(&'a self, name: &'a str, source: &'a Topics) -> Pending<'a, ()> {
        Box::pin(async move {
            loop {
                // The defaults are read after the topic, which is written only if it hasn't changed. So older defaults
                // never replace newer ones.
                let topic = logs::find(&self.client, name).await?;
                let defaults = source.defaults().await?;
                if !topic.is_behind(&defaults) {
                    return Ok(());
                }
                let changed = settle(&topic, topic.caught_up(&defaults))?;
                self.check_configurable(&topic).await?;
                if !topic.applying
                    && (changed.applying || topic.has_own_retention())
                    && let Some(difference) = self.obstacle(&topic, &changed).await
                {
                    if self.has_changed(&topic).await? {
                        continue;
                    }
                    return Err(TopicError::Blocked(format!(
                        "{difference}; ask the topic's owner to give all partitions one value, with \
                         --set {}=VALUE in quorate topic configure",
                        difference.setting
                    )));
                }
                if self.dry_run {
                    return Ok(());
                }
                let Some(stored) = logs::store(&self.client, &changed).await? else { continue };
                if changed.applying {
                    apply(self, stored, Cause::Defaults { resumes: topic.applying }).await?;
                }
                self.save_settings(&changed).await;
                return Ok(());
            }
        })
    }

    /// A partition's own retention, which following would overwrite. What [`Self::keep_longer`] has set is none.
    async fn obstacle(&self, topic: &Topic, changed: &Topic) -> Option<Difference> {
        let differences = self.last_known_differences(topic).await;
        differences.into_iter().find_map(|difference| difference.apart_from(&changed.settings))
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
            let changed = &settle(topic, topic.caught_up(defaults))?;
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
        let has_followed = keeps_more(&Topic { settings: real, ..topic.clone() });
        if has_followed && keeps_more(&Topic { log: log.clone(), ..changed.clone() }) {
            cleanup::limit(&self.client, changed, &log).await?;
        }
        Ok(())
    }
}
