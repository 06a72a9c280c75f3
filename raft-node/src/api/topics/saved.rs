//! Copies of a topic's settings in its next few partitions, from which a lost partition 0 is recreated.
//!
//! Only `recreate` reads them. A copy may be outdated, because its group was down.
//! So it never decides what is deleted: the limits of a remaining log do.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{
    Attributes, LogInfo, attributes_of,
    topic::{Topic, TopicError},
};
use quorate_proto::topics::{COMPACTS, SAVED, SAVED_SETTING, SETTING, attribute, log_name};

use super::job::{Job, replace_attributes};
use crate::runtime;

/// The partitions from 1 to this have a copy. They are usually in several groups.
const LAST_WITH_COPY: u32 = 4;

/// Stands for [`COMPACTS`] among the saved settings.
const SAVED_COMPACTS: &str = "compacts";

/// How long a change of settings waits for a copy.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The attributes that a new partition gets in addition to its mark.
pub(super) fn for_new(topic: &Topic, index: u32) -> Attributes {
    if index <= LAST_WITH_COPY && has_settings(topic) { copy_of(topic) } else { Attributes::new() }
}

fn has_settings(topic: &Topic) -> bool {
    topic.settings.iter().next().is_some()
}

fn copy_of(topic: &Topic) -> Attributes {
    let compacts = topic.compacts.then_some((SAVED_COMPACTS, "true"));
    let saved = |(name, value): (&str, &str)| (format!("{SAVED_SETTING}{name}"), value.to_owned());
    let mut copy: Attributes = topic.settings.iter().chain(compacts).map(saved).collect();
    copy.insert(SAVED.to_owned(), attributes_of(&topic.log).1.to_string());
    copy
}

/// The attributes of partition 0 that the newest copy in these partitions has saved.
pub(super) fn newest<'a>(partitions: impl Iterator<Item = &'a LogInfo>) -> Attributes {
    let with_version = |log| Some((attribute(log, SAVED)?.parse::<u64>().ok()?, log));
    let newest = partitions.filter_map(with_version).max_by_key(|(version, _)| *version);
    let attributes = newest.map(|(_, log)| attributes_of(log).0).unwrap_or_default();
    let original = |(name, value): (String, String)| match name.strip_prefix(SAVED_SETTING)? {
        SAVED_COMPACTS => Some((COMPACTS.to_owned(), value)),
        setting => Some((format!("{SETTING}{setting}"), value)),
    };
    attributes.into_iter().filter_map(original).collect()
}

impl Job {
    /// Renews the copies after a change. The change has succeeded even if this fails.
    pub(super) async fn save_settings(&self, changed: &Topic) {
        let name = changed.name();
        let indexes = 1..=LAST_WITH_COPY.min(changed.partitions - 1);
        let saves = indexes.map(|index| runtime::timeout(TIMEOUT, self.save_in(name, index)));
        for saved in join_all(saves.collect::<Vec<_>>()).await {
            if !matches!(saved, Ok(Ok(()))) {
                tracing::debug!(
                    topic = name,
                    ?saved,
                    "a copy of the topic's settings stays outdated"
                );
            }
        }
    }

    /// The partition is read before the topic, and is written only if it hasn't changed. So no older copy replaces a newer.
    async fn save_in(&self, name: &str, index: u32) -> Result<(), TopicError> {
        while let Some(log) = self.describe(&log_name(name, index)).await? {
            let topic = self.find(name).await?;
            let (stored, _) = attributes_of(&log);
            let mut wanted = stored.clone();
            wanted.retain(|name, _| !name.starts_with(SAVED_SETTING));
            wanted.extend(copy_of(&topic));
            let is_needed = has_settings(&topic) || stored.contains_key(SAVED);
            let is_done = !topic.owns(&log) || !is_needed || wanted == stored;
            if is_done || replace_attributes(&self.as_node, &log, &wanted).await?.is_some() {
                break;
            }
        }
        Ok(())
    }
}
