//! Removing deleted topics from the groups that had offsets in them.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::{
    Answer, charges::Freed, coordinator::Coordinator, group::Group, observers::Observers,
    partitions,
};

/// The topics that are checked together. Other groups' commits may wait for one such check.
const BATCH: usize = 256;

impl Group {
    /// A topic to which a member subscribes stays. It may be restored, and then its epochs keep the member from
    /// committing past the fork.
    fn unsubscribed_topics(&self) -> impl Iterator<Item = &String> {
        let subscribed = self.subscribed_topics().unwrap_or_default();
        self.topics.keys().filter(move |topic| !subscribed.contains(*topic))
    }

    pub fn forget_topics(&mut self, deleted: &BTreeSet<&str>) {
        let forgotten = self.unsubscribed_topics().filter(|topic| deleted.contains(topic.as_str()));
        let forgotten: Vec<String> = forgotten.cloned().collect();
        for topic in forgotten {
            self.topics.remove(&topic);
            self.epochs.remove(&topic);
            self.changed = true;
        }
    }
}

/// Checks the topics of these groups, until the deadline. The caller must not hold a gate.
pub async fn forget(
    coordinator: &Coordinator,
    observers: &Observers,
    groups: &[String],
    deadline: Instant,
) -> Answer<()> {
    let mut groups_by_topic = BTreeMap::<String, Vec<&str>>::new();
    coordinator.with(|registry, _| {
        for name in groups {
            for topic in registry.get(name).into_iter().flat_map(Group::unsubscribed_topics) {
                groups_by_topic.entry(topic.clone()).or_default().push(name);
            }
        }
        Ok(())
    })?;
    let topics: Vec<&str> = groups_by_topic.keys().map(String::as_str).collect();
    for batch in topics.chunks(BATCH) {
        let mut deleted_by_group = BTreeMap::<&str, Vec<&str>>::new();
        for topic in deleted_among(observers, batch, deadline).await {
            for name in &groups_by_topic[topic] {
                deleted_by_group.entry(name).or_default().push(topic);
            }
        }
        for (name, deleted) in deleted_by_group {
            // A topic may have been created again, and have a commit by now. Later commits wait, and then add it again.
            let _gate = coordinator.gate(name).write().await;
            let deleted = deleted_among(observers, &deleted, deadline).await;
            coordinator.with(|registry, time| {
                registry.prune(name, Freed::Released, time, |group| group.forget_topics(&deleted));
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Leaves out the topics for which the cluster doesn't answer. They are checked again in the next pass.
async fn deleted_among<'a>(
    observers: &Observers,
    topics: &[&'a str],
    deadline: Instant,
) -> BTreeSet<&'a str> {
    if Instant::now() >= deadline {
        return BTreeSet::new();
    }
    let find = |position: usize| observers.find(topics[position], None);
    let found = partitions::each(0..topics.len(), deadline, find).await;
    let deleted = topics.iter().zip(found).filter(|(_, found)| *found == Ok(Some(false)));
    deleted.map(|(topic, _)| *topic).collect()
}
