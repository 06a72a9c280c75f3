//! Changes of a topic's settings, and the settings that result from them.

use quorate_proto::v1::{self as wire, setting_edit};

use super::{
    Defaults, Topic, TopicError,
    limits::{self, Limits},
    settings::{DEFINITIONS, LIMITS, POLICY, RETENTION_BYTES, RETENTION_MS, invalid},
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

impl From<wire::SettingsChange> for Change {
    fn from(change: wire::SettingsChange) -> Self {
        let edit = |wire::SettingEdit { name, operation }| {
            let operation = match operation {
                Some(setting_edit::Operation::Set(value)) => Operation::Set(value),
                Some(setting_edit::Operation::Append(items)) => Operation::Append(items),
                Some(setting_edit::Operation::Subtract(items)) => Operation::Subtract(items),
                None => Operation::Reset,
            };
            Edit { name, operation }
        };
        Self { replaces: change.replaces, edits: change.edits.into_iter().map(edit).collect() }
    }
}

impl Change {
    pub(super) fn to_wire(&self, defaults: Option<&Defaults>) -> wire::SettingsChange {
        let edit = |Edit { name, operation }| {
            let operation = match operation {
                Operation::Set(value) => Some(setting_edit::Operation::Set(value)),
                Operation::Append(items) => Some(setting_edit::Operation::Append(items)),
                Operation::Subtract(items) => Some(setting_edit::Operation::Subtract(items)),
                Operation::Reset => None,
            };
            wire::SettingEdit { name, operation }
        };
        wire::SettingsChange {
            edits: self.edits.iter().cloned().map(edit).collect(),
            replaces: self.replaces,
            defaults: defaults.map(Defaults::to_wire),
        }
    }

    /// The topic after the change. With `defaults`, the settings that it resets follow them.
    ///
    /// # Errors
    /// [`TopicError::InvalidSetting`]
    pub fn applied_to(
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

/// For nodes.
#[doc(hidden)]
impl Topic {
    /// Declares the values that these settings have in partition 0, so that they stop following the defaults.
    pub fn declare(&mut self, settings: &[&'static str]) {
        let real = self.stated_settings();
        for setting in settings {
            self.disinherit(setting);
            self.settings.put(setting, Some(real.value(setting)));
        }
    }

    /// The same topic with the current values of the defaults that it follows.
    pub fn following(&self, defaults: &Defaults) -> Result<Self, TopicError> {
        settle(self, self.caught_up(defaults))
    }

    /// Whether its settings delete nothing that its `log` still keeps.
    pub fn keeps_more(&self) -> bool {
        let real = limits::in_effect(self);
        // Every negative value is no limit, and becomes the greatest here.
        let limit = |value: i64| value.max(-1).cast_unsigned();
        let is_raised = |name: &str| limit(self.settings.number(name)) >= limit(real.number(name));
        real.value(POLICY) == self.settings.value(POLICY)
            && is_raised(RETENTION_MS)
            && is_raised(RETENTION_BYTES)
    }
}

/// Checks the new settings in `changed`, and notes whether they have to be applied to the logs.
fn settle(topic: &Topic, mut changed: Topic) -> Result<Topic, TopicError> {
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
