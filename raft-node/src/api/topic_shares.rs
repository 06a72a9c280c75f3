//! What one group holds of each topic, and the Kafka gateways. The status page adds up the shares.

use std::collections::BTreeMap;

use quorate_proto::{
    admin::v1::{ConsumerShare, KafkaGateway, TopicShare},
    services::KEPT_FOR,
    topics::{self, Mark},
    v1::LogInfo,
};
use quorate_state_machine::{cursor::is_consumer, read::CursorDescription};
use serde::Deserialize;

/// A Kafka gateway holds a claim on the cursor of this log that is named after its id. The cursor's
/// state is its address.
pub(super) const GATEWAYS_LOG: &str = "_kafka/brokers";

/// What a node reads of the state of a gateway's second cursor, `options-ID`.
#[derive(Deserialize)]
struct Published {
    /// The gateway was shut down on purpose.
    #[serde(default)]
    stopped: bool,
}

/// The gateways in the `cursors` of [`GATEWAYS_LOG`], except those that were shut down on purpose, or have been down for
/// long. The live gateways delete the cursors of those, but none may be left to do that.
///
/// `idle_ms` is the time since the group's last entry. Only entries advance the clock of leases, and
/// none may follow the last gateway's exit.
pub(super) fn gateways(cursors: &[CursorDescription], idle_ms: u64) -> Vec<KafkaGateway> {
    // A lease that another gateway has ended has no time, but it was over before that gateway's.
    let last_lease_end = cursors.iter().filter_map(lease_end).max();
    let is_recent = |found: &&CursorDescription| {
        let end = lease_end(found).or(last_lease_end);
        let now = found.now.saturating_add(idle_ms);
        end.is_some_and(|end| now.saturating_sub(end) < KEPT_FOR.as_millis() as u64)
    };
    let all = cursors.iter().filter(is_recent).filter_map(|found| gateway(found, idle_ms));
    all.filter(|gateway| gateway.up || !was_stopped(gateway, cursors)).collect()
}

fn lease_end(found: &CursorDescription) -> Option<u64> {
    found.cursor.claims.iter().map(|claim| claim.expires_ms).max()
}

fn was_stopped(gateway: &KafkaGateway, cursors: &[CursorDescription]) -> bool {
    let name = format!("options-{}", gateway.id);
    let Some(found) = cursors.iter().find(|found| found.name.as_str() == name) else {
        return false;
    };
    serde_json::from_slice::<Published>(&found.cursor.state).is_ok_and(|state| state.stopped)
}

fn gateway(found: &CursorDescription, idle_ms: u64) -> Option<KafkaGateway> {
    let now = found.now.saturating_add(idle_ms);
    Some(KafkaGateway {
        id: found.name.as_str().parse().ok()?,
        address: str::from_utf8(&found.cursor.state).ok()?.to_owned(),
        up: found.cursor.claims.iter().any(|claim| claim.expires_ms > now),
    })
}

/// The shares of one group.
pub(super) struct Shares {
    /// By the topic's name and id.
    topics: BTreeMap<(String, String), TopicShare>,
    /// How many more consumers fit into the answer.
    consumers_left: usize,
}

impl Shares {
    pub fn new(max_consumers: usize) -> Self {
        Self { topics: BTreeMap::new(), consumers_left: max_consumers }
    }

    /// Counts a log, if it is a partition. `truncated`: it may have more cursors than these.
    pub fn add(&mut self, log: &LogInfo, cursors: &[CursorDescription], truncated: bool) {
        let first = || {
            let id = topics::attribute(log, topics::ID)?;
            Some(Mark { topic: &log.name, index: 0, id })
        };
        let Some(Mark { topic, index, id }) = Mark::of(log).or_else(first) else { return };
        let new = || TopicShare {
            name: topic.to_owned(),
            id: id.to_owned(),
            group: log.group,
            ..TopicShare::default()
        };
        let share = self.topics.entry((topic.to_owned(), id.to_owned())).or_insert_with(new);
        if index == 0 {
            share.partitions = topics::partition_count(log);
        }
        let records = log.next_offset - log.start_offset;
        share.logs += 1;
        share.records += records;
        share.bytes += log.stored_bytes + log.row_bytes();
        share.truncated |= truncated;
        for found in cursors.iter().filter(|found| is_consumer(found.name.as_str())) {
            let name = found.name.as_str();
            let done_records = records.saturating_sub(found.records);
            match share.consumers.binary_search_by(|known| known.cursor.as_str().cmp(name)) {
                Ok(at) => share.consumers[at].done_records += done_records,
                Err(_) if self.consumers_left == 0 => share.truncated = true,
                Err(at) => {
                    self.consumers_left -= 1;
                    let consumer = ConsumerShare { cursor: name.to_owned(), done_records };
                    share.consumers.insert(at, consumer);
                }
            }
        }
    }

    pub fn finish(self) -> impl Iterator<Item = TopicShare> {
        self.topics.into_values()
    }
}
