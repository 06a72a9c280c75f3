//! Which of a topic's settings were declared, and which follow the cluster's defaults.
//!
//! [`Topic::settings`] has both kinds, and is all that nodes and copies need. So a topic keeps its
//! retention wherever it is copied to. Further attributes record which values were copied from which defaults. A setting
//! follows only while all of this holds:
//!
//! - A caller has asked for it. Earlier releases never did, so all values of their topics count as declared.
//! - It still has the copied value. `quorate log retention` changes it without a record.
//! - The topic is where it began to follow. After a restore or at another site, it waits to be *adopted*, which keeps
//!   only those settings following whose values are the defaults there too.

use std::collections::BTreeSet;

use quorate_proto::{
    topics::{INHERITED, INHERITS, INHERITS_FROM, attribute},
    v1::TopicDefaults,
};

use super::{
    Defaults, Settings, Topic,
    defaults::inheritable,
    settings::{RETENTION_BYTES, RETENTION_MS},
};
use crate::{Attributes, LogInfo};

/// In [`INHERITS`], it stands for every setting that has a default.
const ALL: &str = "*";

/// What a topic has inherited. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Inheritance {
    names: BTreeSet<&'static str>,
    /// The defaults that were copied for them. One without a value had none.
    values: Settings,
    /// See [`origin`].
    origin: String,
}

/// Differs between clusters, and changes with each restore or forced promotion of the log.
fn origin(first: &LogInfo, defaults: &Defaults) -> String {
    match first.lineage.last() {
        Some(ancestor) => format!("{}/{}", defaults.id(), ancestor.incarnation),
        None => defaults.id().to_owned(),
    }
}

impl Inheritance {
    /// Leaves out what this release can't have stored.
    pub fn of(first: &LogInfo) -> Self {
        let Some(listed) = attribute(first, INHERITS) else { return Self::default() };
        let listed: BTreeSet<&str> = listed.split(',').collect();
        let excepted: BTreeSet<&str> =
            listed.iter().filter_map(|item| item.strip_prefix('-')).collect();
        let is_listed = |name: &&str| listed.contains(ALL) || listed.contains(name);
        let names = inheritable().filter(is_listed).filter(|name| !excepted.contains(name));
        let entries = first.attributes.iter().flat_map(|attributes| &attributes.entries);
        let values = entries
            .filter_map(|entry| Some((entry.name.strip_prefix(INHERITED)?, entry.value.as_str())));
        Self {
            names: names.collect(),
            values: Settings::stored(values),
            origin: attribute(first, INHERITS_FROM).unwrap_or_default().to_owned(),
        }
    }

    pub fn store_in(&self, attributes: &mut Attributes) {
        attributes.retain(|name, _| {
            name != INHERITS && name != INHERITS_FROM && !name.starts_with(INHERITED)
        });
        if self.names.is_empty() {
            return;
        }
        // Every listing carries the attributes, so the shorter of the two forms is stored.
        let others: Vec<_> = inheritable().filter(|name| !self.names.contains(name)).collect();
        let listed: Vec<String> = if others.len() < self.names.len() {
            let excepted = others.iter().map(|name| format!("-{name}"));
            std::iter::once(ALL.to_owned()).chain(excepted).collect()
        } else {
            self.names.iter().map(|name| (*name).to_owned()).collect()
        };
        attributes.insert(INHERITS.to_owned(), listed.join(","));
        attributes.insert(INHERITS_FROM.to_owned(), self.origin.clone());
        for (name, value) in self.values.iter() {
            attributes.insert(format!("{INHERITED}{name}"), value.to_owned());
        }
    }

    /// The defaults that a new topic has copied. `None`: it follows none.
    pub fn source(&self) -> Option<TopicDefaults> {
        (!self.names.is_empty())
            .then(|| TopicDefaults { id: self.origin.clone(), settings: self.values.to_wire() })
    }

    fn has_value_of(&self, name: &str, settings: &Settings) -> bool {
        self.values.given(name) == settings.given(name)
    }
}

impl Topic {
    /// A topic that is about to be created, and whose other settings follow the cluster's defaults.
    pub fn inheriting(
        name: &str,
        partitions: u32,
        declared: Settings,
        defaults: &Defaults,
    ) -> Self {
        let mut draft = Self::new(name, partitions, declared.clone());
        draft.adopt(defaults);
        for setting in inheritable().filter(|setting| declared.given(setting).is_none()) {
            draft.inherit(setting, defaults);
        }
        // An inherited policy decides which kind of logs the topic gets.
        Self { inheritance: draft.inheritance, ..Self::new(name, partitions, draft.settings) }
    }

    /// Whether any setting was made to follow the defaults.
    pub fn has_inheritance(&self) -> bool {
        !self.inheritance.names.is_empty()
    }

    /// Whether this setting follows the defaults. A caller that can't see them passes `None`. The answer is then that of
    /// the cluster in which the topic began to follow.
    pub fn inherits(&self, setting: &str, defaults: Option<&Defaults>) -> bool {
        let inheritance = &self.inheritance;
        let fits = |defaults: &Defaults| {
            self.is_adopted(defaults) || inheritance.has_value_of(setting, defaults.for_topics())
        };
        inheritance.names.contains(setting)
            && inheritance.has_value_of(setting, &self.settings)
            && defaults.is_none_or(fits)
    }

    /// Whether the topic began to follow these very defaults, and has not been restored since.
    pub fn is_adopted(&self, defaults: &Defaults) -> bool {
        self.inheritance.origin == origin(&self.log, defaults)
    }

    /// Whether [`Topics::follow`](super::Topics::follow) has something to do.
    pub fn is_behind(&self, defaults: &Defaults) -> bool {
        let inheritance = &self.inheritance;
        let is_outdated = |name: &&str| !inheritance.has_value_of(name, defaults.for_topics());
        self.may_follow()
            && self.is_adopted(defaults)
            && (self.applying || inheritance.names.iter().any(is_outdated))
    }

    /// Whether the topic has to follow if the defaults change from `old` to `new`.
    pub fn is_affected(&self, old: &Defaults, new: &Defaults) -> bool {
        let changes = |name: &str| old.for_topics().given(name) != new.for_topics().given(name);
        self.may_follow()
            && (self.is_adopted(old) || self.may_be_adopted())
            && inheritable().any(|name| changes(name) && self.inherits(name, Some(old)))
    }

    fn may_follow(&self) -> bool {
        self.has_inheritance() && !self.is_copy() && !self.deleting
    }

    /// A restore leaves retention off, and only its user may turn that on again.
    #[doc(hidden)]
    pub fn may_be_adopted(&self) -> bool {
        let is_displaced = |name: &str| !self.inheritance.has_value_of(name, &self.settings);
        let has_had_retention = self.is_table()
            || self.is_retention_off()
            || [RETENTION_MS, RETENTION_BYTES].into_iter().any(is_displaced);
        let is_off = self.log.retention.is_none() && has_had_retention;
        self.may_follow() && !self.applying && !is_off
    }

    /// Ties the topic to these defaults. No value changes: a setting with another value stops following.
    #[doc(hidden)]
    pub fn adopt(&mut self, defaults: &Defaults) {
        let others: Vec<_> =
            inheritable().filter(|name| !self.inherits(name, Some(defaults))).collect();
        for name in others {
            self.disinherit(name);
        }
        self.inheritance.origin = origin(&self.log, defaults);
    }

    /// Gives a setting its default, which it follows from then on. The topic has been adopted.
    pub(super) fn inherit(&mut self, setting: &str, defaults: &Defaults) {
        assert!(self.is_adopted(defaults), "a topic follows only one cluster's defaults");
        let Some(name) = inheritable().find(|name| *name == setting) else { return };
        let value = defaults.for_topics().given(name);
        self.settings.put(name, value);
        self.inheritance.values.put(name, value);
        self.inheritance.names.insert(name);
    }

    /// Keeps a setting's value, whatever happens to the defaults.
    pub(super) fn disinherit(&mut self, setting: &str) {
        if let Some(name) = self.inheritance.names.take(setting) {
            self.inheritance.values.put(name, None);
        }
    }

    /// The same topic with the current values of the defaults that it follows.
    pub(super) fn caught_up(&self, defaults: &Defaults) -> Self {
        let mut topic = self.clone();
        topic.adopt(defaults);
        for name in topic.inheritance.names.clone() {
            topic.inherit(name, defaults);
        }
        topic
    }
}

#[cfg(test)]
#[path = "inheritance_tests.rs"]
mod tests;
