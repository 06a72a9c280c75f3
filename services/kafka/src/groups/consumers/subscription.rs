//! What members subscribe to, and the topics that this means.

use std::{collections::BTreeSet, time::Duration};

use uuid::Uuid;

use crate::groups::group::ENTRY_BYTES;

/// How soon a group notices new topics and partitions. It is no shorter than the time for which topics are cached, so
/// that a lookup never returns an older state than the one before it.
const REFRESH: Duration = Duration::from_secs(5);
/// A regular expression needs a list of all topics.
const PATTERN_REFRESH: Duration = Duration::from_secs(10);
const TOPIC_BYTES: usize = 64;
const LENGTH_BYTES: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subscription {
    /// Topics are looked up with this principal's permissions.
    pub principal: String,
    pub names: BTreeSet<String>,
    pub pattern: Option<String>,
}

impl Subscription {
    pub fn bytes(&self) -> usize {
        let names: usize = self.names.iter().map(|name| TOPIC_BYTES + name.len()).sum();
        ENTRY_BYTES + self.principal.len() + names + self.pattern.as_ref().map_or(0, String::len)
    }

    /// Its size in an answer, roughly.
    pub fn described_bytes(&self) -> usize {
        self.names.iter().chain(&self.pattern).map(|text| LENGTH_BYTES + text.len()).sum()
    }

    fn refresh_interval(&self) -> Duration {
        if self.pattern.is_some() { PATTERN_REFRESH } else { REFRESH }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub partitions: i32,
}

/// What the cluster said about a subscription's topics.
#[derive(Clone, Debug, Default)]
pub struct Lookup {
    pub found: Vec<Topic>,
    /// The cluster couldn't answer for some topics, so one that wasn't found may still exist.
    pub is_partial: bool,
}

/// The topics of a subscription.
#[derive(Clone, Debug, Default)]
pub struct Resolved {
    /// Sorted, and each name once.
    pub topics: Vec<Topic>,
    /// When the last lookup began or ended.
    pub checked: Option<Duration>,
}

impl Resolved {
    pub fn is_due(&self, subscription: &Subscription, now: Duration) -> bool {
        self.checked.is_none_or(|checked| now >= checked + subscription.refresh_interval())
    }

    /// The state after a lookup. An outage takes no topic away.
    pub fn after(&self, lookup: Lookup, now: Duration) -> Self {
        let mut topics = lookup.found;
        if lookup.is_partial {
            topics.extend(self.topics.iter().cloned());
        }
        // The sort is stable, so the new state of a topic is kept.
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        topics.dedup_by(|one, other| one.name == other.name);
        Self { topics, checked: Some(now) }
    }

    pub fn bytes(&self) -> usize {
        self.topics.iter().map(|topic| TOPIC_BYTES + topic.name.len()).sum()
    }
}
