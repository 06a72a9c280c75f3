//! What the promoted site needs of a topic before it can take the topic's lost records. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::{LogInfo, copy::Fork};
use quorate_proto::{
    patterns::Incomplete,
    topics::{self, Mark},
};

use crate::LostLog;

/// A topic with lost logs or records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostTopic {
    pub name: String,
    /// At the old site.
    pub partitions: u32,
    pub settings: BTreeMap<String, String>,
    /// At the promoted site. `None`: it has no log of the topic.
    pub promoted_partitions: Option<u32>,
    /// The partitions that the promoted site should have, but never got.
    pub uncopied: Vec<u32>,
    /// For each partition, the offset at which the promoted site's own records begin.
    pub promoted_offsets: Vec<u64>,
}

impl LostTopic {
    /// The topics of the `lost` logs, given the link's logs at the old and the promoted site.
    pub(crate) fn all(
        lost: &[LostLog],
        old: &BTreeMap<String, LogInfo>,
        promoted: &BTreeMap<String, LogInfo>,
        forks: &[Fork],
    ) -> Vec<Self> {
        let continued = forks.iter().filter(|fork| {
            promoted.get(&fork.log).is_some_and(|log| log.incarnation == fork.promoted_incarnation)
        });
        let offsets: BTreeMap<String, u64> =
            continued.map(|fork| (fork.log.clone(), fork.next_offset)).collect();
        let logs = lost.iter().filter_map(|lost| old.get(&lost.name));
        let names: BTreeSet<&str> =
            logs.map(|log| Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic)).collect();
        let incomplete = Incomplete::among(promoted.values());
        let topic = |name: &str| {
            let first = old.get(name).filter(|log| topics::attribute(log, topics::ID).is_some())?;
            let settings = first.attributes.as_ref()?.entries.iter().filter_map(|entry| {
                Some((entry.name.strip_prefix(topics::SETTING)?.to_owned(), entry.value.clone()))
            });
            let missing =
                incomplete.iter().filter(|it| it.topic == name).flat_map(|it| &it.missing);
            // A partition outside the link is not lost: it stays at the old site.
            let is_linked = |index: &u32| old.contains_key(&topics::log_name(name, *index));
            let marks = promoted.values().filter_map(Mark::of).filter(|mark| mark.topic == name);
            let without_first = || marks.map(|mark| mark.index + 1).max();
            let partitions = topics::partition_count(first)?;
            let offset =
                |index: u32| offsets.get(&topics::log_name(name, index)).copied().unwrap_or(0);
            Some(Self {
                name: name.to_owned(),
                partitions,
                settings: settings.collect(),
                promoted_partitions: promoted
                    .get(name)
                    .map_or_else(without_first, topics::partition_count),
                uncopied: missing.copied().filter(is_linked).collect(),
                promoted_offsets: (0..partitions).map(offset).collect(),
            })
        };
        names.into_iter().filter_map(topic).collect()
    }

    /// Whether a partition has this name.
    #[must_use]
    pub fn has(&self, log: &str) -> bool {
        let is_own = |(topic, index): (&str, u32)| topic == self.name && index < self.partitions;
        log == self.name || topics::split_name(log).is_some_and(is_own)
    }
}
