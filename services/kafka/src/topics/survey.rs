//! The replicas of partitions, as Kafka's clients see them.
//!
//! The replicas of a healthy partition are gateways: its leader, one in each other zone, and further
//! ones up to the declared replication factor, as far as the cluster has that many working voters. The
//! nodes are not brokers, so one appears only while its replica has failed, as a further replica that
//! is offline. A partition that can't be used has no replica in sync.

use std::{sync::Arc, time::Duration};

use kafka_protocol::messages::BrokerId;
use quorate_client::{
    Consistency,
    topic::{Topic, settings::MIN_INSYNC_REPLICAS},
};
use quorate_proto::topics::is_topic_name;

use super::{announced::Later, cache::Summary, log_name};
use crate::{
    brokers::{Findings, Zones},
    call::Call,
};

/// A failed node's number among the brokers is this plus its own id.
const NODES_FROM: u64 = 1_000_000;

/// For asking a replica that needs no majority.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// The topic as a remaining replica knows it, if the group of its first log has no majority. Tools
/// give up on all topics when one can't be described, and so would fail when they are needed.
pub(super) async fn find_if_down(call: &Call, name: &str) -> Option<Topic> {
    let findings = call.gateway.health.findings();
    if !findings.of_group(None).is_down || !is_topic_name(name) {
        return None;
    }
    let client = call.caller.client.with_timeout(REPLICA_TIMEOUT);
    // After an error, the usual lookup follows, and reports its own.
    let (log, _) = client.describe_log(name, &Consistency::eventual()).await.ok()?;
    let is_down = findings.of_group(Some(log.group)).is_down;
    Topic::of(log).ok().filter(|topic| is_down && !topic.deleting)
}

/// The declared replication factor. Without one, tools must not take the topic to be below its `min.insync.replicas`.
pub(super) fn stated_replicas(topic: &Topic) -> u32 {
    let least = || u32::try_from(topic.settings.number(MIN_INSYNC_REPLICAS)).unwrap_or(1);
    topic.replicas().unwrap_or_else(least)
}

pub(crate) struct Replicas {
    /// The leader is the first one.
    pub gateways: Vec<BrokerId>,
    /// The number of the group's voters that have not failed.
    working: usize,
    /// Its group has no majority, or its log is lost.
    pub is_down: bool,
    pub offline: Vec<BrokerId>,
}

impl Replicas {
    pub fn leader(&self) -> BrokerId {
        self.gateways[0]
    }

    pub fn all(&self) -> Vec<BrokerId> {
        self.gateways.iter().chain(&self.offline).copied().collect()
    }

    pub fn in_sync(&self) -> Vec<BrokerId> {
        match (self.is_down, self.offline.is_empty()) {
            (true, _) => Vec::new(),
            (false, true) => self.gateways.clone(),
            // The zones may have more gateways than voters are left.
            (false, false) => self.gateways.iter().take(self.working).copied().collect(),
        }
    }
}

/// What one answer reports about the cluster.
pub(crate) struct Survey {
    pub zones: Zones,
    pub(super) later: Later,
    findings: Arc<Findings>,
    /// The number of voters in a group.
    pub(super) voters: u32,
    /// Each site numbers its own groups, so a log's number may not be one of the site that writes.
    has_one_site: bool,
}

impl Survey {
    pub(super) fn new(call: &Call, later: Later) -> Self {
        let gateway = &call.gateway;
        let has_one_site = !gateway.sites.are_several();
        Self {
            zones: gateway.brokers.zones(&call.listener),
            later,
            findings: gateway.health.findings(),
            voters: gateway.health.durability().replicas(),
            has_one_site,
        }
    }

    /// The partition's leader epoch, or 0 if that is unknown.
    pub(super) fn epoch(&self, topic: &Summary, index: i32) -> i32 {
        match index {
            0 => topic.first.epochs.current(),
            _ => self.later.epoch(&log_name(&topic.first.log, index)),
        }
    }

    /// The gateways that serve the log, followed by others until there are `least`. If there are too
    /// few, they repeat: clients send requests to a partition's replicas, so each has to be a broker.
    fn gateways(&self, log: &str, least: usize) -> Vec<BrokerId> {
        let serving: Vec<i32> = self.zones.replicas(log).collect();
        let live = self.zones.live.iter().map(|broker| broker.id);
        let others = live.filter(|id| !serving.contains(id));
        let all = serving.iter().copied().chain(others);
        all.cycle().take(least.max(serving.len())).map(BrokerId).collect()
    }

    pub(super) fn replicas(&self, topic: &Summary, index: i32) -> Replicas {
        let log = log_name(&topic.first.log, index);
        let group = if index == 0 { Some(topic.group) } else { self.later.group(&log) };
        let condition = self.findings.of_group(group.filter(|_| self.has_one_site));
        let working = (self.voters as usize).saturating_sub(condition.failed_nodes.len()).max(1);
        let as_broker = |node: u64| i32::try_from(node.saturating_add(NODES_FROM));
        let offline =
            condition.failed_nodes.into_iter().map(|node| as_broker(node).unwrap_or(i32::MAX));
        Replicas {
            gateways: self.gateways(&log, working.min(topic.replicas as usize)),
            working,
            is_down: condition.is_down || self.later.is_lost(&log),
            offline: offline.map(BrokerId).collect(),
        }
    }
}
