//! Whether a missing partition is lost, or has yet to be created.
//!
//! The write that creates or grows a topic sets [`Topic::creating`], and a second write clears it
//! once all partitions exist. Only between the two is a missing partition created automatically.
//!
//! Topics of release 0.8.0 had neither write, and a principal without `configure` can't make the second.
//! Their missing partitions count as lost, unless the creation or growth is repeated and nothing
//! suggests that it ever finished.

use std::time::Duration;

use quorate_proto::{groups::name_groups, topics::Mark};
use uuid::Uuid;

use super::{
    Partition, Pending, Topic, TopicError, Topics, check_index, definition::partition_of, log_name,
    logs, permission::Action, saved,
};
use crate::{LogInfo, attributes, attributes_of};

/// How long the search for the remains of a topic may delay the answer that there is no topic.
const REMAINS_TIMEOUT: Duration = Duration::from_secs(1);

/// A partition that is not lost.
pub(super) enum Examined {
    Exists(Box<LogInfo>),
    /// It has yet to be created for this topic.
    Due(Box<Topic>),
}

/// The request that a caller repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeated {
    Creation,
    Growth,
}

impl Topics {
    /// Decides about a partition after the first, whose log was just found missing.
    pub(super) fn examine<'a>(
        &'a self,
        name: &'a str,
        id: Option<Uuid>,
        index: u32,
    ) -> Pending<'a, Examined> {
        Box::pin(async move {
            // A deletion marks the topic first. So if it is unmarked after the log was missing, no
            // deletion removed the log.
            let topic = logs::find(&self.client, name).await?;
            if topic.id != id || !(1..topic.partitions).contains(&index) {
                return Err(TopicError::unknown(name));
            }
            if topic.is_copy() {
                return Err(TopicError::NotReady(format!(
                    "partition {index} of {name:?} has not been copied to this cluster yet"
                )));
            }
            if topic.creating && index >= topic.created {
                return Ok(Examined::Due(Box::new(topic)));
            }
            // The creation may have finished since the log was missing.
            match logs::describe(&self.client, &topic.log_name(index)).await? {
                Some(log) if topic.owns(&log) => Ok(Examined::Exists(Box::new(log))),
                Some(log) => Err(TopicError::Blocked(format!(
                    "partition {index} of the topic {name:?} is lost, and another log has its name \
                     {:?}. Save that log's records and delete it; then restore the partition, or \
                     recreate it with `quorate topic recreate {name} --partition {index}`",
                    log.name
                ))),
                None => Err(TopicError::Lost { topic: name.to_owned(), partition: index }),
            }
        })
    }

    /// Creates the partitions that a creation or growth adds, and records that they exist.
    pub(super) fn finish<'a>(&'a self, topic: &'a Topic) -> Pending<'a, ()> {
        Box::pin(async move {
            let create = |index| async move {
                match logs::peek(&self.client, &topic.log_name(index)).await? {
                    Some(log) if topic.owns(&log) => Ok(()),
                    _ => logs::create_partition(&self.client, topic, index).await.map(drop),
                }
            };
            logs::for_partitions(topic.created..topic.partitions, create).await?;
            self.confirm(topic).await
        })
    }

    /// Records that all partitions of `complete` have been created, if the caller is allowed to.
    async fn confirm(&self, complete: &Topic) -> Result<(), TopicError> {
        let mut topic = complete.clone();
        while topic.id == complete.id && topic.created < complete.partitions {
            topic.created = complete.partitions;
            // Somebody may have added further partitions meanwhile.
            topic.creating &= topic.created < topic.partitions;
            let newer = match logs::store(&self.client, &topic).await {
                Ok(Some(_)) => break,
                Ok(None) => logs::find(&self.client, complete.name()).await,
                Err(error) => Err(error),
            };
            topic = match newer {
                Err(error) if error.is_not_allowed() => break,
                newer => newer?,
            };
        }
        Ok(())
    }

    /// Finishes a creation or growth that is repeated. Returns how many partitions were missing.
    pub(super) fn resume<'a>(&'a self, topic: &'a Topic, repeated: Repeated) -> Pending<'a, u32> {
        Box::pin(async move {
            let partitions = self.partitions(topic).await;
            let is_due = topic.creating || looks_unfinished(topic, &partitions, repeated);
            if is_due {
                self.finish(topic).await?;
            }
            let mut missing = 0;
            for Partition { index, log } in partitions {
                match log {
                    Ok(_) => {}
                    Err(error) if !is_due || index < topic.created => return Err(error),
                    Err(error) => missing += u32::from(!matches!(error, TopicError::Cluster(_))),
                }
            }
            if !is_due {
                self.confirm(topic).await?;
            }
            Ok(missing)
        })
    }

    /// Checks that a topic whose first log was not found has left no other partitions, as far as
    /// the caller can see in the groups that answer. Call it before you create a topic implicitly.
    ///
    /// # Errors
    /// [`TopicError::Lost`] for partition 0.
    pub fn check_not_lost<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            let quick = self.client.with_timeout(REMAINS_TIMEOUT).topics();
            let prefix = format!("{name}/");
            // A list omits the logs to which the caller may only append.
            let second = log_name(name, 1);
            let (listed, second) =
                futures::join!(quick.logs_below(&prefix), logs::peek(&quick.client, &second));
            let listed = listed.into_iter().flat_map(|listed| listed.logs);
            let remains =
                listed.chain(second.ok().flatten()).any(|log| partition_of(name, &log).is_some());
            // The partitions may belong to a topic that was created meanwhile.
            if remains && self.lookup(name).await?.is_none() {
                return Err(TopicError::Lost { topic: name.to_owned(), partition: 0 });
            }
            Ok(())
        })
    }

    /// Replaces a lost partition with an empty one, whose offsets begin at 0.
    ///
    /// Partition 0 holds the topic's definition. If it is lost, the topic ends with its last
    /// remaining partition and gets that log's limits. The other settings come from a copy that
    /// the partitions 1 to 4 keep. If none of them has one, those settings get their defaults.
    ///
    /// # Errors
    /// [`TopicError::Exists`] if the partition is not lost, or [`TopicError::Unknown`].
    pub fn recreate<'a>(&'a self, name: &'a str, index: u32) -> Pending<'a, ()> {
        Box::pin(async move {
            if index == 0 && self.lookup(name).await?.is_none() {
                return self.recreate_first(name).await;
            }
            let topic = logs::find(&self.client, name).await?;
            check_index(name, topic.partitions, index.into())?;
            match self.inspect(&topic, index).await {
                Ok(_) => Err(not_lost(name, index)),
                Err(TopicError::Lost { .. }) if self.dry_run => {
                    Ok(self.check(Action::Create, name, index).await?)
                }
                Err(TopicError::Lost { .. }) => {
                    logs::create_partition(&self.client, &topic, index).await.map(drop)
                }
                Err(error) => Err(error),
            }
        })
    }

    async fn recreate_first(&self, name: &str) -> Result<(), TopicError> {
        let listed = self.logs_below(&format!("{name}/")).await?;
        if !listed.missing_groups.is_empty() {
            return Err(TopicError::NotReady(format!(
                "the partitions of {name:?} can't be counted, because {} did not answer",
                name_groups(&listed.missing_groups)
            )));
        }
        let topic = from_remains(name, &listed.logs).ok_or_else(|| TopicError::unknown(name))??;
        if topic.is_copy() {
            return Err(TopicError::NotReady(format!("{name:?} is being copied to this cluster")));
        }
        if self.dry_run {
            return Ok(self.check(Action::Create, name, 0).await?);
        }
        let first = logs::create(&self.client, &topic, name, &topic.attributes()).await?;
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

/// The definition that fits the remaining partitions of the latest topic with this name.
fn from_remains(name: &str, logs: &[LogInfo]) -> Option<Result<Topic, TopicError>> {
    let marked = || logs.iter().filter(|log| partition_of(name, log).is_some());
    let id = partition_of(name, marked().max_by_key(|log| log.created_ms)?);
    let own = || marked().filter(|log| partition_of(name, log) == id);
    let last = own().max_by_key(|log| Mark::of(log).map(|mark| mark.index))?;
    let partitions = Mark::of(last)?.index + 1;
    let attributes = attributes::to_wire(&saved::newest(own()));
    let first = LogInfo { name: name.to_owned(), attributes, ..last.clone() };
    Some(Topic::of(first).map(|plain| Topic { id, partitions, created: partitions, ..plain }))
}

/// Whether a topic lacks partitions that the repeated request would have added, and none of the
/// others that it would have added ever had a record.
fn looks_unfinished(topic: &Topic, partitions: &[Partition], repeated: Repeated) -> bool {
    let is_missing = |partition: &Partition| matches!(partition.log, Err(TopicError::Lost { .. }));
    let is_unused =
        |partition: &Partition| partition.log.as_ref().is_ok_and(|log| log.next_offset == 0);
    let unconfirmed = &partitions[topic.created as usize..];
    let Some(first_missing) = unconfirmed.iter().position(is_missing) else { return false };
    let added = match repeated {
        // Growth changes the attributes that the topic was created with.
        Repeated::Growth if attributes_of(&topic.log).1 > 1 => &unconfirmed[first_missing..],
        _ => partitions,
    };
    added.iter().all(|partition| is_missing(partition) || is_unused(partition))
}
