//! Changing a topic's settings.

use super::{
    Defaults, Difference, Pending, Topic, TopicError, Topics,
    apply::{Cause, apply},
    limits::{self, Limits},
    logs,
    permission::Action,
    settings::{DEFINITIONS, LIMITS, POLICY, invalid},
};

/// What is done to one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// It gets this value.
    Set(String),
    /// It gets its default.
    Reset,
    /// These items, separated by commas, are added to the list.
    Append(String),
    /// These items are removed from the list.
    Subtract(String),
}

/// A change of one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The setting, such as `retention.ms`.
    pub name: String,
    /// What is done to it.
    pub operation: Operation,
}

/// Changes of settings that are checked and stored together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Settings that aren't named get their defaults, except for those that decide which records are
    /// deleted, such as `retention.ms` and `cleanup.policy`.
    pub replaces: bool,
    /// They are applied in order.
    pub edits: Vec<Edit>,
}

impl Change {
    /// The topic after the change. With `defaults`, the settings that it resets follow them.
    pub(super) fn applied_to(
        &self,
        topic: &Topic,
        defaults: Option<&Defaults>,
    ) -> Result<Topic, TopicError> {
        let mut changed = topic.clone();
        let reset = |changed: &mut Topic, name: &str| {
            let is_fixed = name == POLICY && topic.is_foreign_table();
            changed.disinherit(name);
            changed.settings.reset(name)?;
            if let Some(defaults) = defaults.filter(|_| !is_fixed) {
                changed.adopt(defaults);
                changed.inherit(name, defaults);
            }
            Ok::<(), TopicError>(())
        };
        if self.replaces {
            let mut others = DEFINITIONS.iter().filter(|(name, ..)| !LIMITS.contains(name));
            others.try_for_each(|(name, ..)| reset(&mut changed, name))?;
        }
        for Edit { name, operation } in &self.edits {
            changed.disinherit(name);
            match operation {
                Operation::Set(value) => changed.settings.set(name, value),
                Operation::Reset => reset(&mut changed, name),
                Operation::Append(items) => changed.settings.append(name, items),
                Operation::Subtract(items) => changed.settings.subtract(name, items),
            }?;
        }
        // Naming a setting applies it even if the first log has it already, because the others may not.
        changed.applying |= self.edits.iter().any(|edit| limits::depend_on(topic, &edit.name));
        settle(topic, changed)
    }
}

/// Checks the new settings in `changed`, and notes whether they have to be applied to the logs.
pub(super) fn settle(topic: &Topic, mut changed: Topic) -> Result<Topic, TopicError> {
    if topic.is_foreign_table() {
        if changed.settings.given(POLICY).is_some_and(|policy| policy != "compact") {
            return Err(invalid(format!(
                "{POLICY} must stay compact, because the topic was created as a table, whose \
                 users rely on its rows; create another topic"
            )));
        }
        changed.settings.set_policy("compact");
    }
    changed.settings.check()?;
    changed.compacts |= !topic.is_table() && changed.settings.compacts();
    changed.applying |= changed.awaits_policy()
        || Limits::wanted(&changed, &topic.log) != Limits::wanted(topic, &topic.log);
    Ok(changed)
}

impl Topics {
    /// Changes a topic's settings on all partitions, and finishes an interrupted change. A lost
    /// partition is left out, and [`Topic::applying`] then stays set.
    ///
    /// # Errors
    /// [`TopicError::Unknown`] or [`TopicError::InvalidSetting`], which change nothing. The latter
    /// is also the answer if the change would give all partitions a retention that it doesn't name,
    /// and in which they [differ](Self::differences). After any other error, repeat the call.
    pub fn configure<'a>(&'a self, name: &'a str, change: &'a Change) -> Pending<'a, ()> {
        self.change(name, change, None)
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
        self.change(name, change, Some(defaults))
    }

    /// Declares the values that these settings have in partition 0, so that they stop following the cluster's defaults.
    /// Nodes call it when a log's limit is changed.
    ///
    /// # Errors
    /// [`TopicError::Unknown`], or a step has failed. The call may be repeated.
    pub fn declare<'a>(&'a self, name: &'a str, settings: &'a [&'static str]) -> Pending<'a, ()> {
        Box::pin(async move {
            if settings.is_empty() {
                return Ok(());
            }
            loop {
                let mut topic = logs::find(&self.client, name).await?;
                let real = topic.stated_settings();
                for setting in settings {
                    topic.disinherit(setting);
                    topic.settings.put(setting, Some(real.value(setting)));
                }
                if logs::store(&self.client, &topic).await?.is_some() {
                    return Ok(());
                }
            }
        })
    }

    /// Changes the topic's [declared replication factor](Topic::replicas).
    ///
    /// # Errors
    /// [`TopicError::Unknown`], or a step has failed. The call may be repeated.
    pub fn declare_replicas<'a>(&'a self, name: &'a str, replicas: u32) -> Pending<'a, ()> {
        Box::pin(async move {
            loop {
                let topic = logs::find(&self.client, name).await?.with_replicas(Some(replicas));
                if self.dry_run {
                    return Ok(self.check(Action::Configure, name, 0).await?);
                }
                if logs::store(&self.client, &topic).await?.is_some() {
                    return Ok(());
                }
            }
        })
    }

    fn change<'a>(
        &'a self,
        name: &'a str,
        change: &'a Change,
        defaults: Option<&'a Defaults>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            loop {
                let topic = logs::find(&self.client, name).await?;
                let changed = change.applied_to(&topic, defaults)?;
                if changed.applying {
                    self.check(Action::Configure, name, changed.partitions - 1).await?;
                    if let Some(difference) = self.unnamed_difference(&topic, change).await {
                        if self.has_changed(&topic).await? {
                            continue;
                        }
                        return Err(spreads(name, &difference));
                    }
                }
                if self.dry_run {
                    return Ok(self.check(Action::Configure, name, 0).await?);
                }
                if let Some(stored) = logs::store(&self.client, &changed).await? {
                    if changed.applying {
                        apply(self, stored, Cause::Request).await?;
                    }
                    self.save_settings(&changed).await;
                    return Ok(());
                }
            }
        })
    }

    /// Whether another change has begun since the topic was read.
    pub(super) async fn has_changed(&self, topic: &Topic) -> Result<bool, TopicError> {
        Ok(logs::find(&self.client, topic.name()).await?.log.attributes != topic.log.attributes)
    }

    /// A retention of partition 0 that the change would give to other partitions without naming it.
    async fn unnamed_difference(&self, topic: &Topic, change: &Change) -> Option<Difference> {
        // During an interrupted change, the partitions differ for that reason.
        if topic.applying || topic.partitions == 1 {
            return None;
        }
        let is_named = |setting| change.edits.iter().any(|edit| edit.name == setting);
        self.differences(topic).await.into_iter().find(|difference| !is_named(difference.setting))
    }
}

fn spreads(name: &str, difference: &Difference) -> TopicError {
    invalid(format!(
        "in the topic {name:?}, {difference}. This change gives all partitions the same retention, so \
         set {} in it too (-1 is no limit); nothing was changed",
        difference.setting
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic::Settings;

    #[test]
    fn a_change_is_checked_as_a_whole_and_touches_the_logs_only_if_it_concerns_them() {
        let topic = |name, value| {
            let mut settings = Settings::default();
            settings.set(name, value).unwrap();
            Topic::new("t", 2, settings)
        };
        let log = topic("retention.ms", "5");
        let table = topic(POLICY, "compact");
        let foreign = Topic { compacts: false, ..table.clone() };
        let edit = |name: &str, operation| Edit { name: name.to_owned(), operation };
        let set = |name, value: &str| edit(name, Operation::Set(value.to_owned()));
        for (topic, replaces, edits, applying) in [
            (&log, false, vec![set("segment.ms", "1")], Some(false)),
            (&log, true, vec![set("segment.ms", "1")], Some(false)),
            (&log, false, vec![set("retention.ms", "5")], Some(true)),
            (&log, false, vec![edit("flush.days", Operation::Reset)], None),
            (
                &log,
                false,
                vec![set("min.compaction.lag.ms", "2"), set("max.compaction.lag.ms", "1")],
                None,
            ),
            (&table, false, vec![set("segment.ms", "1")], Some(true)),
            (&table, false, vec![set("retention.ms", "1")], Some(false)),
            (&table, true, vec![], Some(false)),
            (&foreign, true, vec![], Some(false)),
            (&table, false, vec![set(POLICY, "delete")], Some(true)),
            (&log, false, vec![set(POLICY, "compact")], Some(true)),
            (&foreign, false, vec![set(POLICY, "delete")], None),
            (&foreign, false, vec![edit(POLICY, Operation::Append("delete".into()))], None),
        ] {
            let change = Change { replaces, edits };
            let changed = change.applied_to(topic, None).map(|changed| changed.applying);
            assert!(matches!(changed, Ok(_) | Err(TopicError::InvalidSetting(_))));
            assert_eq!(changed.ok(), applying, "{:?}", change.edits);
        }
    }
}
