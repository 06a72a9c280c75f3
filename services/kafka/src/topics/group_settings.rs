//! The one setting that a group can have: its session timeout with `group.protocol=consumer`.
//!
//! Admin clients send it to any broker, usually before the group exists, and it outlasts the group. So it is stored
//! with the [settings of all brokers](super::defaults), not by the group's coordinator.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::{
    Attributes,
    topic::{Change, Edit, Operation, TopicError},
};

use crate::groups::SESSION_TIMEOUT_MS;

pub(super) const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

/// Of an attribute. The group's name follows.
const PREFIX: &str = "kafka.session-ms.";

/// Half of what a log's attributes may have, so that the defaults for topics always fit.
const MAX_BYTES: usize = 4096;

/// The session timeouts in milliseconds, by group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupSettings(BTreeMap<String, i32>);

impl GroupSettings {
    /// An invalid value, which only an edit of the attributes can store, leaves its group with the default.
    pub fn of(attributes: &Attributes) -> Self {
        let timeouts = attributes.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(PREFIX)?.to_owned(), parse(value).ok()?))
        });
        Self(timeouts.collect())
    }

    /// Replaces the groups' settings in `attributes`.
    pub fn store_in(&self, attributes: &mut Attributes) {
        attributes.retain(|name, _| !name.starts_with(PREFIX));
        attributes.extend(self.attributes());
    }

    fn attributes(&self) -> impl Iterator<Item = (String, String)> {
        self.0.iter().map(|(group, ms)| (format!("{PREFIX}{group}"), ms.to_string()))
    }

    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn session_timeout(&self, group: &str) -> Option<Duration> {
        self.0.get(group).map(|ms| Duration::from_millis(ms.unsigned_abs().into()))
    }

    pub fn changed(&self, group: &str, change: &Change) -> Result<Self, TopicError> {
        let invalid = TopicError::InvalidSetting;
        if group.is_empty() {
            let message = "name a group; --kafka-session-timeout sets a gateway's default";
            return Err(invalid(message.to_owned()));
        }
        let mut changed = self.clone();
        if change.replaces {
            changed.0.remove(group);
        }
        for Edit { name, operation } in &change.edits {
            if name != SESSION_TIMEOUT {
                let message = format!("a group has only {SESSION_TIMEOUT}, not {name:.100}");
                return Err(invalid(message));
            }
            match operation {
                Operation::Set(value) => changed.0.insert(group.to_owned(), parse(value)?),
                Operation::Reset => changed.0.remove(group),
                _ => return Err(invalid(format!("{SESSION_TIMEOUT} is not a list"))),
            };
        }
        let bytes = changed.bytes();
        if bytes > MAX_BYTES && bytes > self.bytes() {
            return Err(invalid(format!(
                "the settings of all groups would have {bytes} bytes, over the limit of {MAX_BYTES}; nothing was \
                 changed. Delete {SESSION_TIMEOUT} of other groups, or give the gateways --kafka-session-timeout"
            )));
        }
        Ok(changed)
    }

    fn bytes(&self) -> usize {
        self.attributes().map(|(name, value)| name.len() + value.len()).sum()
    }
}

fn parse(value: &str) -> Result<i32, TopicError> {
    let ms = value.trim().parse().ok().filter(|ms| SESSION_TIMEOUT_MS.contains(ms));
    ms.ok_or_else(|| {
        let least = SESSION_TIMEOUT_MS.start();
        let most = SESSION_TIMEOUT_MS.end();
        TopicError::InvalidSetting(format!(
            "{SESSION_TIMEOUT} must be a number from {least} to {most}, not \"{value:.100}\""
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(name: &str, operation: Operation) -> Change {
        Change { replaces: false, edits: vec![Edit { name: name.to_owned(), operation }] }
    }

    fn set(value: &str) -> Change {
        change(SESSION_TIMEOUT, Operation::Set(value.to_owned()))
    }

    #[test]
    fn only_a_valid_session_timeout_is_accepted() {
        let other = change("share.session.timeout.ms", Operation::Set("50000".to_owned()));
        let appended = change(SESSION_TIMEOUT, Operation::Append("50000".to_owned()));
        for refused in [set("999"), set("1800001"), set("10s"), set(""), other, appended] {
            assert!(GroupSettings::default().changed("g", &refused).is_err(), "{refused:?}");
        }
        assert!(GroupSettings::default().changed("", &set("50000")).is_err());
    }

    #[test]
    fn the_attributes_are_bounded_and_leave_the_others_alone() {
        let mut settings = GroupSettings::default();
        let mut count = 0;
        while let Ok(more) = settings.changed(&format!("group-{count:014}"), &set("50000")) {
            settings = more;
            count += 1;
        }
        assert_eq!(count, 97, "the manual promises about 100 groups");

        let others = Attributes::from([("purpose".to_owned(), "leases".to_owned())]);
        let mut attributes = others.clone();
        settings.store_in(&mut attributes);
        assert_eq!(GroupSettings::of(&attributes), settings);
        GroupSettings::default().store_in(&mut attributes);
        assert_eq!(attributes, others);
    }
}
