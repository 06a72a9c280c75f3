//! How far each consumer group is behind. A group is the cursors of one name on all partitions.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use quorate_proto::{reserved::is_consumer, topics::Mark};

use super::{Partition, TopicError, Topics, Unanswered, logs};
use crate::{CursorInfo, CursorQuery, Error, KAFKA_CURSOR_PREFIX, ListedCursor, LogInfo};

/// The most Raft groups that a cluster can have.
const MAX_GROUPS: u32 = 1024;

/// The result of [`Topics::lag`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Lag {
    /// The groups, sorted by the names of their cursors.
    pub groups: Vec<GroupLag>,
    /// The partitions that are not counted.
    pub unknown: Vec<Unanswered>,
}

/// A consumer group of Kafka, or the workers that share a cursor's name.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupLag {
    /// The name of its cursors.
    pub cursor: String,
    /// Its lag in each partition that has answered.
    pub partitions: Vec<PartitionLag>,
}

/// A group's lag in one partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The partition.
    pub index: u32,
    /// The group's cursor, unless it has none there yet.
    pub cursor: Option<CursorInfo>,
    /// The number of unacknowledged records. Without a cursor, all of the partition's records count,
    /// with an estimate of the compacted ones.
    pub records: u64,
}

impl GroupLag {
    /// The group's name. A name of Kafka's that no cursor can have is shortened, and ends in a hash.
    #[must_use]
    pub fn name(&self) -> &str {
        self.cursor.strip_prefix(KAFKA_CURSOR_PREFIX).unwrap_or(&self.cursor)
    }

    /// Whether it is a group of Kafka's consumers.
    #[must_use]
    pub fn is_kafka(&self) -> bool {
        self.cursor.starts_with(KAFKA_CURSOR_PREFIX)
    }

    /// The number of unacknowledged records in all partitions that have answered.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.records).sum()
    }
}

/// The consumers' cursors on one partition, by name.
struct Cursors {
    index: u32,
    records: u64,
    named: BTreeMap<String, CursorInfo>,
}

impl Cursors {
    fn lag_of(&self, name: &str) -> PartitionLag {
        let cursor = self.named.get(name).cloned();
        let records = cursor.as_ref().map_or(self.records, |cursor| cursor.behind_records);
        PartitionLag { index: self.index, cursor, records }
    }
}

/// The cursors of each log that a listing has covered completely, unless it has none.
type Listed = BTreeMap<String, Vec<ListedCursor>>;

impl Topics {
    /// Returns the lag of each consumer group on the result of [`Self::partitions`].
    pub fn lag<'a>(&'a self, partitions: &'a [Partition]) -> BoxFuture<'a, Lag> {
        Box::pin(async move {
            let listed = self.list_cursors(partitions).await;
            let read = |position: u32| self.cursors_of(&partitions[position as usize], &listed);
            let answers = logs::read_each(partitions.len() as u32, read).await;
            let mut known = Vec::new();
            let mut unknown = Vec::new();
            for (partition, answer) in partitions.iter().zip(answers) {
                match answer {
                    Ok(cursors) => known.push(cursors),
                    Err(error) => unknown.push(Unanswered { index: partition.index, error }),
                }
            }
            let names: BTreeSet<_> =
                known.iter().flat_map(|cursors| cursors.named.keys()).collect();
            let groups = names.into_iter().map(|name| GroupLag {
                cursor: name.clone(),
                partitions: known.iter().map(|cursors| cursors.lag_of(name)).collect(),
            });
            Lag { groups: groups.collect(), unknown }
        })
    }

    async fn list_cursors(&self, partitions: &[Partition]) -> Result<Listed, Error> {
        let logs: Vec<&LogInfo> = partitions.iter().flat_map(|partition| &partition.log).collect();
        let mut listed = Listed::new();
        let Some(first) = logs.first() else { return Ok(listed) };
        let topic = Mark::of(first).map_or(first.name.as_str(), |mark| mark.topic);
        // An outage of any other group must not delay the answer.
        let needed: BTreeSet<u32> = logs.iter().map(|log| log.group).collect();
        let others = (0..MAX_GROUPS).filter(|group| !needed.contains(group));
        let query = CursorQuery::default().topic(topic).skip_groups(others.collect());
        let mut page = self.client.list_cursors(&query, None).await?;
        loop {
            for cursor in page.cursors {
                listed.entry(cursor.log.clone()).or_default().push(cursor);
            }
            let Some(next) = page.next_page else { break };
            page = self.client.list_cursors(&query, Some(&next)).await?;
        }
        for log in logs.iter().filter(|log| page.missing_groups.contains(&log.group)) {
            listed.remove(&log.name);
        }
        Ok(listed)
    }

    async fn cursors_of(
        &self,
        partition: &Partition,
        listed: &Result<Listed, Error>,
    ) -> Result<Cursors, TopicError> {
        let log = partition.log.as_ref().map_err(Clone::clone)?;
        let mut cursors = match listed.as_ref().map_err(Clone::clone)?.get(&log.name) {
            Some(found) => found.iter().filter_map(|listed| listed.cursor.clone()).collect(),
            // A listing doesn't say whether a log has no cursors, is gone, or is closed to the caller.
            None => self.client.cursors(&log.name).await?,
        };
        cursors.retain(|cursor| is_consumer(&cursor.name));
        Ok(Cursors {
            index: partition.index,
            records: log.lag_without_cursor(),
            named: cursors.into_iter().map(|cursor| (cursor.name.clone(), cursor)).collect(),
        })
    }
}
