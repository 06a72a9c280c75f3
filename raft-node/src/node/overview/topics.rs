//! The topics with the total lag of their consumer groups, and the Kafka gateways.

use std::{cmp::Reverse, collections::BTreeMap};

use quorate_proto::admin::v1::{RecentResponse, TopicShare};
use serde::Serialize;

const SHOWN_TOPICS: usize = 20;
const SHOWN_CONSUMERS: usize = 5;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Topics {
    count: usize,
    /// Whether names may be shown. If not, `top` is empty.
    shown: bool,
    /// The topics that lag most, then the largest.
    top: Vec<Topic>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct Topic {
    name: String,
    /// `None`: no leader reports the first partition.
    partitions: Option<u32>,
    /// The partitions that the other figures cover.
    counted: u32,
    records: u64,
    bytes: u64,
    /// Those that lag most. `None`: there are too many to measure.
    consumers: Option<Vec<Consumer>>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct Consumer {
    cursor: String,
    behind_records: u64,
}

impl Topic {
    fn of(name: &str, shares: &[&TopicShare]) -> Self {
        let records: u64 = shares.iter().map(|share| share.records).sum();
        let mut done = BTreeMap::<&str, u64>::new();
        for consumer in shares.iter().flat_map(|share| &share.consumers) {
            *done.entry(&consumer.cursor).or_default() += consumer.done_records;
        }
        let lag = |(cursor, done): (&str, u64)| Consumer {
            cursor: cursor.to_owned(),
            behind_records: records.saturating_sub(done),
        };
        let mut consumers: Vec<Consumer> = done.into_iter().map(lag).collect();
        consumers.sort_by_key(|consumer| Reverse(consumer.behind_records));
        consumers.truncate(SHOWN_CONSUMERS);
        Self {
            name: name.to_owned(),
            partitions: shares.iter().find_map(|share| share.partitions),
            counted: shares.iter().map(|share| share.logs).sum(),
            records,
            bytes: shares.iter().map(|share| share.bytes).sum(),
            consumers: shares.iter().all(|share| !share.truncated).then_some(consumers),
        }
    }

    fn worst_lag(&self) -> u64 {
        self.consumers.iter().flatten().next().map_or(0, |worst| worst.behind_records)
    }
}

impl Topics {
    pub(super) fn of<'a>(nodes: impl Iterator<Item = &'a RecentResponse>, names: bool) -> Self {
        let mut reported = BTreeMap::<(&str, &str), Vec<&TopicShare>>::new();
        for share in nodes.flat_map(|node| &node.topics) {
            let shares = reported.entry((&share.name, &share.id)).or_default();
            // During a handover, two nodes can report the same group.
            if shares.iter().all(|known| known.group != share.group) {
                shares.push(share);
            }
        }
        let mut top: Vec<Topic> =
            reported.iter().map(|((name, _), shares)| Topic::of(name, shares)).collect();
        top.sort_by_key(|topic| Reverse((topic.worst_lag(), topic.bytes)));
        top.truncate(if names { SHOWN_TOPICS } else { 0 });
        Self { count: reported.len(), shown: names, top }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Gateway {
    id: i32,
    /// `None` on a secured cluster.
    address: Option<String>,
    up: bool,
}

/// Sorted by id.
pub(super) fn gateways<'a>(
    nodes: impl Iterator<Item = &'a RecentResponse>,
    addresses: bool,
) -> Vec<Gateway> {
    let reported = nodes.flat_map(|node| &node.kafka_gateways);
    let by_id: BTreeMap<_, _> = reported.map(|gateway| (gateway.id, gateway)).collect();
    let shown = by_id.into_values().map(|gateway| Gateway {
        id: gateway.id,
        address: addresses.then(|| gateway.address.clone()),
        up: gateway.up,
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::{ConsumerShare, KafkaGateway};

    use super::*;

    /// The leader of a group that has two partitions with 100 records in all.
    fn leader(group: u32, done: Option<u64>) -> RecentResponse {
        let consumer = |done_records| ConsumerShare { cursor: "secret".to_owned(), done_records };
        let share = TopicShare {
            name: "secret".to_owned(),
            group,
            partitions: (group == 0).then_some(8),
            logs: 2,
            records: 100,
            consumers: done.map(consumer).into_iter().collect(),
            ..TopicShare::default()
        };
        let kafka_gateways = vec![KafkaGateway { id: 1, address: "secret:1".to_owned(), up: true }];
        RecentResponse { topics: vec![share], kafka_gateways, ..RecentResponse::default() }
    }

    #[test]
    fn each_group_counts_once_and_a_partition_without_the_cursor_counts_in_full() {
        let nodes =
            [leader(0, Some(99)), leader(1, Some(80)), leader(1, Some(80)), leader(2, None)];
        let topic = &Topics::of(nodes.iter(), true).top[0];
        assert_eq!((topic.partitions, topic.counted, topic.records), (Some(8), 6, 300));
        assert_eq!(topic.worst_lag(), 1 + 20 + 100);
        assert_eq!(gateways(nodes.iter(), true).len(), 1);
    }

    #[test]
    fn a_secured_cluster_shows_no_names_and_no_addresses() {
        let nodes = [leader(0, Some(1))];
        let shown = (Topics::of(nodes.iter(), false), gateways(nodes.iter(), false));
        assert_eq!((shown.0.count, shown.1.len()), (1, 1));
        assert!(!serde_json::to_string(&shown).unwrap().contains("secret"));
    }
}
