//! What one group holds of each topic. The status page adds up the shares.
//!
//! A group can have more logs than one call may read. So each call continues a walk through all of them, and reports
//! every partition as the walk last saw it.

use std::{collections::BTreeMap, ops::Bound, time::Duration};

use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{ConsumerShare, TopicShare},
    reserved::is_consumer,
    topics::{self, Mark},
    v1::LogInfo,
};
use quorate_state_machine::{
    read::CursorDescription,
    types::{GroupId, LogName},
};

use super::{errors::ApiError, logs};
use crate::{
    raft::group::Group,
    runtime::{self, Instant},
};

/// The logs that one call reads, the cursors after which it stops, and the topics and consumers in its answer. The
/// groups that a node leads share each of these evenly.
const PER_CALL: usize = 10_000;

/// Each group may have this many of each, however many groups there are.
const PER_GROUP: usize = 1000;

/// A group's walk remembers this many times the cursors that one call reads.
const REMEMBERED_CALLS: usize = 20;

/// After a pause this long, a walk begins again, because its figures are too old to show.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The walks through the groups that a node leads.
#[derive(Default)]
pub struct TopicWalks(Mutex<BTreeMap<GroupId, Walk>>);

struct Walk {
    /// The share of each single partition.
    partitions: BTreeMap<LogName, TopicShare>,
    /// The last log that was read. `None`: the next call begins with the first.
    after: Option<LogName>,
    continued: Instant,
}

impl TopicWalks {
    /// The shares of these groups, from the partitions that the caller may see. It reads the disk.
    pub(super) fn shares(
        &self,
        led: &[Group],
        may_see: impl Fn(&str) -> Result<bool, ApiError>,
    ) -> Result<Vec<TopicShare>, ApiError> {
        let limit = PER_GROUP.max(PER_CALL / led.len().max(1));
        let mut walks = self.0.lock();
        walks.retain(|id, walk| {
            walk.continued.elapsed() < MAX_PAUSE && led.iter().any(|group| group.id == *id)
        });
        let mut all = Vec::new();
        for group in led {
            let new =
                || Walk { partitions: BTreeMap::new(), after: None, continued: runtime::now() };
            let walk = walks.entry(group.id).or_insert_with(new);
            walk.advance(group, limit)?;
            let mut shares = Shares { topics: BTreeMap::new(), limit, consumers: 0 };
            for (log, partition) in &walk.partitions {
                if may_see(log.as_str())? {
                    shares.add(partition);
                }
            }
            all.extend(shares.topics.into_values());
        }
        Ok(all)
    }
}

impl Walk {
    /// Reads the next `limit` logs, or fewer if those have `limit` cursors.
    fn advance(&mut self, group: &Group, limit: usize) -> Result<(), ApiError> {
        let view = group.view()?;
        let listed = view.list("", self.after.as_ref().map(LogName::as_str), limit)?;
        let mut end = listed.last().filter(|_| listed.len() == limit).map(|log| log.name.clone());
        let mut found = Vec::new();
        let mut measured = 0;
        for log in listed.into_iter().filter(|log| log.attributes_version > 0) {
            let log = view.with_attributes(log)?;
            let Some(mut share) = share_of(&logs::info(group.id, &log)) else { continue };
            let cursors = view.cursors(&log, None, limit)?;
            share.truncated = cursors.len() == limit;
            share.consumers = consumers(share.records, &cursors);
            found.push((log.name.clone(), share));
            measured += cursors.len();
            if measured >= limit {
                end = Some(log.name);
                break;
            }
        }
        self.replace(end, found, limit * REMEMBERED_CALLS);
        self.continued = runtime::now();
        Ok(())
    }

    /// Replaces the partitions after the last log that was read, up to `end`.
    fn replace(
        &mut self,
        end: Option<LogName>,
        found: Vec<(LogName, TopicShare)>,
        max_consumers: usize,
    ) {
        let from = self.after.take().map_or(Bound::Unbounded, Bound::Excluded);
        let to = end.clone().map_or(Bound::Unbounded, Bound::Included);
        let outdated: Vec<LogName> =
            self.partitions.range((from, to)).map(|(log, _)| log.clone()).collect();
        for log in &outdated {
            self.partitions.remove(log);
        }
        let mut remembered: usize =
            self.partitions.values().map(|share| share.consumers.len()).sum();
        for (log, mut share) in found {
            if remembered + share.consumers.len() > max_consumers {
                share.consumers = Vec::new();
                share.truncated = true;
            }
            remembered += share.consumers.len();
            self.partitions.insert(log, share);
        }
        self.after = end;
    }
}

/// The share of one log without its consumers, if it is a partition.
fn share_of(log: &LogInfo) -> Option<TopicShare> {
    let first = || {
        let id = topics::attribute(log, topics::ID)?;
        Some(Mark { topic: &log.name, index: 0, id })
    };
    let Mark { topic, index, id } = Mark::of(log).or_else(first)?;
    Some(TopicShare {
        name: topic.to_owned(),
        id: id.to_owned(),
        group: log.group,
        partitions: topics::partition_count(log).filter(|_| index == 0),
        logs: 1,
        records: log.next_offset - log.start_offset,
        bytes: log.stored_bytes + log.row_bytes(),
        ..TopicShare::default()
    })
}

fn consumers(records: u64, cursors: &[CursorDescription]) -> Vec<ConsumerShare> {
    let consumer = |found: &CursorDescription| ConsumerShare {
        cursor: found.name.as_str().to_owned(),
        done_records: records.saturating_sub(found.records),
    };
    cursors.iter().filter(|found| is_consumer(found.name.as_str())).map(consumer).collect()
}

/// The sums of one group.
struct Shares<'a> {
    /// By the topic's name and id.
    topics: BTreeMap<(&'a str, &'a str), TopicShare>,
    /// The most topics, and the most consumers, that fit into the answer.
    limit: usize,
    consumers: usize,
}

impl<'a> Shares<'a> {
    fn add(&mut self, partition: &'a TopicShare) {
        let key = (partition.name.as_str(), partition.id.as_str());
        if self.topics.len() == self.limit && !self.topics.contains_key(&key) {
            return;
        }
        let share = self.topics.entry(key).or_insert_with(|| TopicShare {
            name: partition.name.clone(),
            id: partition.id.clone(),
            group: partition.group,
            ..TopicShare::default()
        });
        share.partitions = share.partitions.or(partition.partitions);
        share.logs += 1;
        share.records += partition.records;
        share.bytes += partition.bytes;
        share.truncated |= partition.truncated;
        for consumer in &partition.consumers {
            match share.consumers.binary_search_by(|known| known.cursor.cmp(&consumer.cursor)) {
                Ok(at) => share.consumers[at].done_records += consumer.done_records,
                Err(_) if self.consumers == self.limit => share.truncated = true,
                Err(at) => {
                    self.consumers += 1;
                    share.consumers.insert(at, consumer.clone());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One call has found these partitions, and has stopped at `end`.
    fn step(walk: &mut Walk, found: &[&str], end: Option<&str>) -> String {
        let name = |log: &str| LogName::new(log).unwrap();
        let found = found.iter().map(|log| (name(log), TopicShare::default())).collect();
        walk.replace(end.map(name), found, 0);
        walk.partitions.keys().map(LogName::as_str).collect()
    }

    #[tokio::test]
    async fn a_walk_keeps_what_earlier_calls_found_until_it_passes_there_again() {
        let mut walk = Walk { partitions: BTreeMap::new(), after: None, continued: runtime::now() };
        assert_eq!(step(&mut walk, &["a", "b"], Some("b")), "ab");
        assert_eq!(step(&mut walk, &["c", "d"], None), "abcd");
        assert_eq!(step(&mut walk, &["a", "c"], Some("c")), "acd");
        assert_eq!(step(&mut walk, &[], None), "ac");
    }
}
