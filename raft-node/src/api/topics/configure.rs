//! Changing a topic's settings.

use quorate_client::{
    attributes_of,
    topic::{Change, Defaults, Difference, Topic, TopicError},
};
use quorate_proto::{
    topics::APPLYING,
    v1::{ErrorKind, FollowDefaults, SettingsChange, TopicDefaults},
};
use quorate_state_machine::access::Action;

use super::{errors::refused, job::Job, limits::Cause};
use crate::api::errors::ApiError;

impl Job {
    pub(super) async fn configure(
        &self,
        name: &str,
        change: SettingsChange,
    ) -> Result<(), TopicError> {
        let defaults = change.defaults.as_ref().map(Defaults::from_wire).transpose()?;
        let change = Change::from(change);
        loop {
            let topic = self.find_complete(name).await?;
            let changed = change.applied_to(&topic, defaults.as_ref())?;
            let affected = if changed.applying { topic.partitions } else { 1 };
            self.permit(Action::Configure, &topic, 0..affected)?;
            if changed.applying
                && let Some(difference) = self.unnamed_difference(&topic, &change).await
            {
                return Err(TopicError::InvalidSetting(format!(
                    "in the topic {name:?}, {difference}. This change gives all partitions the same retention, so \
                     set {} in it too (-1 is no limit); nothing was changed",
                    difference.setting
                )));
            }
            if self.store_settings(&changed, Cause::Change).await? {
                return Ok(());
            }
        }
    }

    /// The topic, with all partitions that can be created now.
    async fn find_complete(&self, name: &str) -> Result<Topic, TopicError> {
        let topic = self.find(name).await?;
        if !topic.creating {
            return Ok(topic);
        }
        self.finish_creation(&topic).await?;
        self.find(name).await
    }

    /// Returns `false`, and changes nothing, if the topic has changed since it was read.
    async fn store_settings(&self, changed: &Topic, cause: Cause) -> Result<bool, TopicError> {
        if self.dry_run {
            return Ok(true);
        }
        let flag = changed.applying.then_some(APPLYING);
        let Some(stored) = self.decide(changed, flag).await? else { return Ok(false) };
        if changed.applying {
            self.apply(stored, cause).await?;
        }
        self.save_settings(changed).await;
        Ok(true)
    }

    /// A retention of partition 0 that the change would give to other partitions without naming it.
    async fn unnamed_difference(&self, topic: &Topic, change: &Change) -> Option<Difference> {
        // During an interrupted change, the partitions differ for that reason.
        if topic.applying || topic.partitions == 1 {
            return None;
        }
        let is_named = |setting| change.edits.iter().any(|edit| edit.name == setting);
        let differences = self.topics().differences(topic).await;
        differences.into_iter().find(|difference| !is_named(difference.setting))
    }

    /// Changes only what partition 0 states. `edit` returns `None` if there is nothing to change.
    async fn edit(
        &self,
        name: &str,
        edit: impl Fn(Topic) -> Option<Topic>,
    ) -> Result<(), TopicError> {
        while let Some(topic) = edit(self.find(name).await?) {
            self.permit(Action::Configure, &topic, 0..1)?;
            if self.dry_run || self.decide(&topic, None).await?.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Declares the values that these settings have in partition 0, after a call has changed its limits.
    pub(super) async fn declare(
        &self,
        name: &str,
        settings: &[&'static str],
    ) -> Result<(), TopicError> {
        if settings.is_empty() {
            return Ok(());
        }
        let declared = |mut topic: Topic| {
            topic.declare(settings);
            Some(topic)
        };
        self.edit(name, declared).await
    }

    pub(super) async fn declare_replicas(
        &self,
        name: &str,
        replicas: u32,
    ) -> Result<(), TopicError> {
        self.edit(name, |topic| Some(topic.with_replicas(Some(replicas)))).await
    }

    pub(super) async fn adopt(
        &self,
        name: &str,
        defaults: &TopicDefaults,
    ) -> Result<(), TopicError> {
        let defaults = &Defaults::from_wire(defaults)?;
        let adopted = |mut topic: Topic| {
            let is_needed = !topic.is_adopted(defaults) && topic.may_be_adopted();
            topic.adopt(defaults);
            is_needed.then_some(topic)
        };
        self.edit(name, adopted).await
    }

    pub(super) async fn follow(
        &self,
        name: &str,
        request: FollowDefaults,
    ) -> Result<(), TopicError> {
        let defaults = Defaults::from_wire(&request.defaults.unwrap_or_default())?;
        let topic = self.find_complete(name).await?;
        self.permit(Action::Configure, &topic, 0..topic.partitions)?;
        if !topic.is_behind(&defaults) {
            return Ok(());
        }
        let outdated = || {
            let why = "the topic has changed since the defaults were read; read both again";
            Err(refused(ApiError::of(ErrorKind::Conflict, why)))
        };
        if attributes_of(&topic.log).1 != request.attributes_version {
            return outdated();
        }
        let changed = topic.following(&defaults)?;
        if !topic.applying
            && (changed.applying || topic.has_own_retention())
            && let Some(difference) = self.obstacle(&topic, &changed).await
        {
            return Err(TopicError::Blocked(format!(
                "{difference}; ask the topic's owner to give all partitions one value, with \
                 --set {}=VALUE in quorate topic configure",
                difference.setting
            )));
        }
        let cause = if topic.applying { Cause::Resumption } else { Cause::Change };
        if self.store_settings(&changed, cause).await? { Ok(()) } else { outdated() }
    }

    /// A partition's own retention, which following would overwrite. One that has the new value already is none.
    async fn obstacle(&self, topic: &Topic, changed: &Topic) -> Option<Difference> {
        let differences = self.topics().last_known_differences(topic).await;
        differences.into_iter().find_map(|difference| difference.apart_from(&changed.settings))
    }
}
