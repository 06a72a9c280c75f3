//! Changing a topic's settings, and giving its logs the limits that follow from them.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{
    Difference, Pending, Topic, TopicError, Topics, cleanup,
    definition::stored_settings,
    limits::{self, Limits},
    logs,
    permission::Action,
    settings::{POLICY, Settings, invalid},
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
    /// Settings that aren't named get their defaults.
    pub replaces: bool,
    /// They are applied in order.
    pub edits: Vec<Edit>,
}

impl Change {
    /// The topic after the change.
    fn applied_to(&self, topic: &Topic) -> Result<Topic, TopicError> {
        let mut settings = if self.replaces { Settings::default() } else { topic.settings.clone() };
        for Edit { name, operation } in &self.edits {
            match operation {
                Operation::Set(value) => settings.set(name, value),
                Operation::Reset => settings.reset(name),
                Operation::Append(items) => settings.append(name, items),
                Operation::Subtract(items) => settings.subtract(name, items),
            }?;
        }
        if topic.is_foreign_table() {
            if settings.given(POLICY).is_some_and(|policy| policy != "compact") {
                return Err(invalid(format!(
                    "{POLICY} must stay compact, because the topic was created as a table, whose \
                     users rely on its rows; create another topic"
                )));
            }
            settings.set_policy("compact");
        }
        settings.check()?;
        let compacts = topic.compacts || !topic.is_table() && settings.compacts();
        let mut changed = Topic { settings, compacts, ..topic.clone() };
        // Naming a setting applies it even if the first log has it already, because the others may not.
        changed.applying |= self.edits.iter().any(|edit| limits::depend_on(topic, &edit.name))
            || changed.awaits_policy()
            || Limits::wanted(&changed, &topic.log) != Limits::wanted(topic, &topic.log);
        Ok(changed)
    }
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
        Box::pin(async move {
            loop {
                let topic = logs::find(&self.client, name).await?;
                let changed = change.applied_to(&topic)?;
                if changed.applying {
                    self.check(Action::Configure, name, changed.partitions - 1).await?;
                    if let Some(difference) = self.unnamed_difference(&topic, change).await {
                        // Another change may have begun since the topic was read.
                        if logs::find(&self.client, name).await?.log.attributes
                            != topic.log.attributes
                        {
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
                        apply(self, stored).await?;
                    }
                    self.save_settings(&changed).await;
                    return Ok(());
                }
            }
        })
    }

    /// A retention of partition 0 that the change would give to other partitions without naming it.
    async fn unnamed_difference(&self, topic: &Topic, change: &Change) -> Option<Difference> {
        // During an interrupted change, the partitions differ for that reason.
        if change.replaces || topic.applying || topic.partitions == 1 {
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

/// Gives all logs the limits of the stored settings. If another request changes those meanwhile, the writes of the two
/// can arrive in any order, so each begins again until its settings were the stored ones throughout.
async fn apply(topics: &Topics, mut topic: Topic) -> Result<(), TopicError> {
    let client = &topics.client;
    loop {
        let any_lost = &AtomicBool::new(false);
        let any_deferred = &AtomicBool::new(false);
        let wanted = &topic;
        let limit_unless_lost = |index| async move {
            match topics.partition(wanted, index).await {
                Err(TopicError::Lost { .. }) => any_lost.store(true, Ordering::Relaxed),
                log => {
                    let has_policy = cleanup::limit(client, wanted, &log?, false).await?;
                    any_deferred.fetch_or(!has_policy, Ordering::Relaxed);
                }
            }
            Ok(())
        };
        // The first log is last, because its limits are reported as the topic's.
        logs::for_partitions(1..topic.partitions, limit_unless_lost).await?;
        let first = topics.partition(&topic, 0).await?;
        cleanup::limit(client, &topic, &first, any_deferred.load(Ordering::Relaxed)).await?;
        // A lost partition may be restored with its earlier limits.
        topic.applying = any_lost.load(Ordering::Relaxed);
        if logs::store(client, &topic).await?.is_some() {
            return Ok(());
        }
        let newer = logs::find(client, topic.name()).await?;
        if newer.log.incarnation != topic.log.incarnation {
            return Err(TopicError::unknown(topic.name()));
        }
        // The first log's limits may be this request's outdated ones.
        let settings = stored_settings(&newer.log);
        topic = Topic { settings, ..newer };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            (&log, true, vec![set("segment.ms", "1")], Some(true)),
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
            (&table, true, vec![], Some(true)),
            (&foreign, true, vec![], Some(false)),
            (&table, false, vec![set(POLICY, "delete")], Some(true)),
            (&log, false, vec![set(POLICY, "compact")], Some(true)),
            (&foreign, false, vec![set(POLICY, "delete")], None),
            (&foreign, false, vec![edit(POLICY, Operation::Append("delete".into()))], None),
        ] {
            let change = Change { replaces, edits };
            let changed = change.applied_to(topic).map(|changed| changed.applying);
            assert!(matches!(changed, Ok(_) | Err(TopicError::InvalidSetting(_))));
            assert_eq!(changed.ok(), applying, "{:?}", change.edits);
        }
    }
}
