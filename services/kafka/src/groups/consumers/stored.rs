//! The stored form of the members.
//!
//! All members are stored as the metadata of one classic member, with a protocol that no client has.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use prost::Message;
use uuid::Uuid;

use super::{
    Consumer, Consumers, Details, Held, PartitionId, Resolved, Subscription, Topic,
    assignors::Assignor,
};
use crate::groups::stored::{Profile, Protocol, StoredMember};

/// The protocol type and the protocol of that member.
pub const PROTOCOL_TYPE: &str = "consumer-protocol";
/// The id of every real member ends with a UUID.
const MEMBER_ID: &str = "consumers";

#[derive(Message)]
struct StoredConsumers {
    #[prost(message, repeated, tag = "1")]
    subscriptions: Vec<StoredSubscription>,
}

#[derive(Message)]
struct StoredSubscription {
    #[prost(string, tag = "1")]
    principal: String,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
    #[prost(string, optional, tag = "3")]
    pattern: Option<String>,
    #[prost(message, repeated, tag = "4")]
    topics: Vec<StoredTopic>,
    #[prost(message, repeated, tag = "5")]
    members: Vec<StoredConsumer>,
}

#[derive(Message)]
struct StoredTopic {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(int32, tag = "3")]
    partitions: i32,
}

#[derive(Message)]
struct StoredConsumer {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, optional, tag = "2")]
    instance: Option<String>,
    #[prost(string, optional, tag = "3")]
    rack: Option<String>,
    #[prost(string, tag = "4")]
    client_id: String,
    #[prost(string, tag = "5")]
    host: String,
    #[prost(string, optional, tag = "6")]
    assignor: Option<String>,
    #[prost(uint32, tag = "7")]
    session_timeout_ms: u32,
    #[prost(uint32, tag = "8")]
    rebalance_timeout_ms: u32,
    #[prost(int32, tag = "9")]
    epoch: i32,
    #[prost(int32, tag = "10")]
    previous_epoch: i32,
    #[prost(bool, tag = "11")]
    is_away: bool,
    #[prost(message, repeated, tag = "12")]
    target: Vec<StoredPartitions>,
    #[prost(message, repeated, tag = "13")]
    assigned: Vec<StoredPartitions>,
    #[prost(message, repeated, tag = "14")]
    revoking: Vec<StoredPartitions>,
}

/// Partitions of one topic that a member got in the same epoch. In a target, the epoch is 0.
#[derive(Message)]
struct StoredPartitions {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    #[prost(int32, tag = "2")]
    epoch: i32,
    #[prost(int32, repeated, tag = "3")]
    indexes: Vec<i32>,
}

fn milliseconds(duration: Duration) -> u32 {
    duration.as_millis().try_into().unwrap_or(u32::MAX)
}

fn store_partitions<'a>(
    partitions: impl IntoIterator<Item = (&'a PartitionId, &'a i32)>,
) -> Vec<StoredPartitions> {
    let mut runs = BTreeMap::<(Uuid, i32), Vec<i32>>::new();
    for ((topic, index), epoch) in partitions {
        runs.entry((*topic, *epoch)).or_default().push(*index);
    }
    let store = |((topic, epoch), indexes): ((Uuid, i32), Vec<i32>)| StoredPartitions {
        topic_id: topic.into_bytes().into(),
        epoch,
        indexes,
    };
    runs.into_iter().map(store).collect()
}

fn restore_partitions(stored: Vec<StoredPartitions>) -> Option<Held> {
    let mut held = Held::new();
    for run in stored {
        let topic = Uuid::from_slice(&run.topic_id).ok()?;
        held.extend(run.indexes.into_iter().map(|index| ((topic, index), run.epoch)));
    }
    Some(held)
}

impl Consumer {
    fn store(&self, id: &str) -> StoredConsumer {
        let details = &self.details;
        StoredConsumer {
            id: id.to_owned(),
            instance: details.instance.clone(),
            rack: details.rack.clone(),
            client_id: details.client_id.clone(),
            host: details.host.clone(),
            assignor: details.assignor.map(|assignor| assignor.name().to_owned()),
            session_timeout_ms: milliseconds(details.session_timeout),
            rebalance_timeout_ms: milliseconds(details.rebalance_timeout),
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            is_away: self.is_away,
            target: store_partitions(self.target.iter().map(|partition| (partition, &0))),
            assigned: store_partitions(&self.assigned),
            revoking: store_partitions(&self.revoking),
        }
    }

    fn restore(
        stored: StoredConsumer,
        subscription: Arc<Subscription>,
        now: Duration,
    ) -> Option<Self> {
        let details = Details {
            instance: stored.instance,
            rack: stored.rack,
            client_id: stored.client_id,
            host: stored.host,
            assignor: stored.assignor.as_deref().and_then(Assignor::named),
            session_timeout: Duration::from_millis(stored.session_timeout_ms.into()),
            rebalance_timeout: Duration::from_millis(stored.rebalance_timeout_ms.into()),
        };
        Some(Self {
            details,
            described_bytes: subscription.described_bytes(),
            subscription,
            epoch: stored.epoch,
            previous_epoch: stored.previous_epoch,
            target: restore_partitions(stored.target)?.into_keys().collect(),
            assigned: restore_partitions(stored.assigned)?,
            revoking: restore_partitions(stored.revoking)?,
            revoking_since: now,
            is_away: stored.is_away,
            has_confirmed: false,
            seen: now,
        })
    }
}

impl Consumers {
    /// `None`: there are no members.
    pub fn store(&self) -> Option<StoredMember> {
        let sessions = self.members.values().map(|member| member.details.session_timeout);
        let session_timeout_ms = milliseconds(sessions.max()?);
        let mut members = BTreeMap::<&Subscription, Vec<StoredConsumer>>::new();
        for (id, member) in &self.members {
            members.entry(&member.subscription).or_default().push(member.store(id));
        }
        let subscriptions = members.into_iter().map(|(subscription, members)| {
            let topics = self.subscriptions[subscription].topics.iter().map(|topic| StoredTopic {
                name: topic.name.clone(),
                id: topic.id.into_bytes().into(),
                partitions: topic.partitions,
            });
            StoredSubscription {
                principal: subscription.principal.clone(),
                names: subscription.names.iter().cloned().collect(),
                pattern: subscription.pattern.clone(),
                topics: topics.collect(),
                members,
            }
        });
        let metadata = StoredConsumers { subscriptions: subscriptions.collect() }.encode_to_vec();
        let profile = Profile {
            session_timeout_ms,
            rebalance_timeout_ms: session_timeout_ms,
            protocols: vec![Protocol { name: PROTOCOL_TYPE.to_owned(), metadata: metadata.into() }],
            ..Profile::default()
        };
        Some(StoredMember { id: MEMBER_ID.to_owned(), profile, ..StoredMember::default() })
    }

    /// Sessions and revocations begin again. `None`: these are classic members. So is a member whose metadata is
    /// damaged, which then keeps the partitions from others until its session expires.
    pub fn restore(members: &[StoredMember], now: Duration) -> Option<Self> {
        let [member] = members else { return None };
        let metadata = member.profile.metadata(PROTOCOL_TYPE).filter(|_| member.id == MEMBER_ID)?;
        let mut consumers = Self::default();
        for stored in StoredConsumers::decode(metadata.clone()).ok()?.subscriptions {
            let subscription = Arc::new(Subscription {
                principal: stored.principal,
                names: stored.names.into_iter().collect(),
                pattern: stored.pattern,
            });
            let topics = stored.topics.into_iter().map(|topic| {
                let id = Uuid::from_slice(&topic.id).ok()?;
                Some(Topic { name: topic.name, id, partitions: topic.partitions })
            });
            // The topics may have been deleted or restored, so the first heartbeat looks them up.
            let resolved = Resolved { topics: topics.collect::<Option<_>>()?, checked: None };
            consumers.subscriptions.insert(subscription.clone(), resolved);
            for member in stored.members {
                let id = member.id.clone();
                consumers.members.insert(id, Consumer::restore(member, subscription.clone(), now)?);
            }
        }
        Some(consumers)
    }
}
