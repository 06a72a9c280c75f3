//! Replaces a lost partition with an empty one.

use quorate_client::topic::{Topic, TopicError, check_index};
use quorate_proto::{
    groups::name_groups,
    topics::{CREATED, ID, Mark, PARTITIONS},
    v1::{Attribute, Attributes, LogInfo},
};
use quorate_state_machine::access::Action;

use super::{job::Job, saved};

impl Job {
    pub(super) async fn recreate(&self, name: &str, index: u32) -> Result<(), TopicError> {
        if index == 0 && self.topics().lookup(name).await?.is_none() {
            return self.recreate_first(name).await;
        }
        let topic = self.find(name).await?;
        check_index(name, topic.partitions, index.into())?;
        match self.topics().inspect(&topic, index).await {
            Err(TopicError::Lost { .. }) => {}
            found => return Err(found.err().unwrap_or_else(|| not_lost(name, index))),
        }
        self.permit(Action::Create, &topic, index..index + 1)?;
        if !self.dry_run {
            self.create_partition(&topic, index, &self.inherited(&topic).await?).await?;
        }
        Ok(())
    }

    async fn recreate_first(&self, name: &str) -> Result<(), TopicError> {
        let listed = self.topics().logs_below(&format!("{name}/")).await?;
        if !listed.missing_groups.is_empty() {
            return Err(TopicError::NotReady(format!(
                "the partitions of {name:?} can't be counted, because {} did not answer",
                name_groups(&listed.missing_groups)
            )));
        }
        let (first, last) = from_remains(name, &listed.logs).ok_or(TopicError::unknown(name))?;
        let topic = Topic::of(first)?;
        if topic.is_copy() {
            return Err(TopicError::Blocked(format!("{name:?} is being copied to this cluster")));
        }
        self.permit(Action::Create, &topic, 0..1)?;
        if self.dry_run {
            return Ok(());
        }
        let mut inherited = self.inherited_from(last).await?;
        // If this node has a replica of no other partition, the caller becomes the owner.
        for log in listed.logs.iter().filter(|log| topic.owns(log)) {
            if let Ok(owner) = self.owner_of(log).await {
                inherited.owner = owner.unwrap_or_default();
                break;
            }
        }
        let (first, _) = self.create_log(&topic, (0, &topic.attributes()), &inherited).await?;
        if Topic::of(first)?.id != topic.id {
            return Err(not_lost(name, 0));
        }
        // The versions of the new log's attributes begin again, and the copies are ordered by them.
        self.save_settings(&topic).await;
        Ok(())
    }
}

fn not_lost(name: &str, index: u32) -> TopicError {
    TopicError::Exists(format!("partition {index} of {name:?} is not lost; nothing was changed"))
}

/// The partition 0 that fits the remaining partitions of the latest topic with this name, and the last of those.
fn from_remains<'a>(name: &str, logs: &'a [LogInfo]) -> Option<(LogInfo, &'a LogInfo)> {
    let with_mark = |log| Some((Mark::of(log).filter(|mark| mark.topic == name)?, log));
    let marked = || logs.iter().filter_map(with_mark);
    let id = marked().max_by_key(|(_, log)| log.created_ms)?.0.id;
    let own = || marked().filter(|(mark, _)| mark.id == id);
    let (mark, last) = own().max_by_key(|(mark, _)| mark.index)?;
    let count = (mark.index + 1).to_string();
    let mut attributes = saved::newest(own().map(|(_, log)| log));
    let definition = [(ID, id), (PARTITIONS, &count), (CREATED, &count)];
    attributes.extend(definition.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let entries = attributes.into_iter().map(|(name, value)| Attribute { name, value }).collect();
    let attributes = Some(Attributes { entries, version: 0 });
    Some((LogInfo { name: name.to_owned(), attributes, ..last.clone() }, last))
}
