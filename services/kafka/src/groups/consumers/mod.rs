//! The members of a group that uses the consumer protocol of KIP-848. Pure.
//!
//! The coordinator computes a target for each member. A member first gives up the partitions that aren't in its target,
//! and then gets those that nobody else holds. The other members keep working meanwhile.
//!
//! | module | holds |
//! |---|---|
//! | `heartbeat` | joining, leaving, and one member's steps towards its target |
//! | `subscription` | what members ask for, and the topics that this means |
//! | `pattern` | regular expressions in RE2's syntax |
//! | `assignors` | computing the targets |
//! | `stored` | the stored form |

pub mod assignors;
mod heartbeat;
mod pattern;
mod stored;
mod subscription;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kafka_protocol::ResponseError as Error;
use uuid::Uuid;

use self::assignors::{Assignor, Candidate};
pub use self::{
    heartbeat::{Beat, Cleared, Heartbeat, JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH},
    pattern::compile,
    stored::PROTOCOL_TYPE,
    subscription::{Lookup, Resolved, Subscription, Topic},
};
use super::{
    Answer,
    charges::{Kind, Part},
    group::ENTRY_BYTES,
};

/// An estimate of the memory of a partition in one of a member's sets.
const PARTITION_BYTES: usize = 32;

/// A topic's id, and an index.
pub type PartitionId = (Uuid, i32);
pub type Partitions = BTreeSet<PartitionId>;
/// Partitions, each with the member's epoch in which it got them.
pub type Held = BTreeMap<PartitionId, i32>;

/// What a member reported about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assignor: Option<Assignor>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
}

#[derive(Debug, Default)]
pub struct Consumer {
    pub details: Details,
    /// Always a key of [`Consumers::subscriptions`].
    pub subscription: Arc<Subscription>,
    /// Its [`Subscription::described_bytes`]. A description of the group repeats them for each member.
    described_bytes: usize,
    /// The group's epoch when the member last had to change its partitions.
    pub epoch: i32,
    /// The member still has this one if an answer was lost.
    previous_epoch: i32,
    pub target: Partitions,
    pub assigned: Held,
    /// It was told to give these up, and hasn't confirmed that yet.
    revoking: Held,
    revoking_since: Duration,
    /// A static member that has stopped, and keeps its partitions for its successor.
    pub is_away: bool,
    /// It has reported `assigned` to this coordinator. Until then every answer repeats that, in case one is lost.
    has_confirmed: bool,
    seen: Duration,
}

impl Consumer {
    /// All partitions that it may be working on.
    pub fn held(&self) -> impl Iterator<Item = &PartitionId> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    fn held_since(&self, partition: &PartitionId) -> Option<i32> {
        self.assigned.get(partition).or_else(|| self.revoking.get(partition)).copied()
    }

    fn is_reconciled(&self) -> bool {
        self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }

    fn is_overdue(&self, now: Duration) -> bool {
        let is_silent = now >= self.seen + self.details.session_timeout;
        let revoked_by = self.revoking_since + self.details.rebalance_timeout;
        is_silent || (!self.revoking.is_empty() && now >= revoked_by)
    }

    fn bytes(&self, id: &str) -> usize {
        let Details { instance, rack, client_id, host, .. } = &self.details;
        let labels = instance.iter().chain(rack).chain([client_id, host]);
        let partitions = self.target.len() + self.assigned.len() + self.revoking.len();
        2 * ENTRY_BYTES
            + id.len()
            + self.described_bytes
            + labels.map(String::len).sum::<usize>()
            + PARTITION_BYTES * partitions
    }
}

/// No partition is held by two members: only [`Self::grant`] adds to what a member holds.
#[derive(Debug, Default)]
pub struct Consumers {
    pub members: BTreeMap<String, Consumer>,
    /// Those of the members. Members that ask for the same share an entry, so they see a new topic together.
    subscriptions: BTreeMap<Arc<Subscription>, Resolved>,
}

impl Consumers {
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether every member has exactly its target.
    pub fn is_stable(&self) -> bool {
        self.members.values().all(Consumer::is_reconciled)
    }

    pub fn has_member_of(&self, principal: &str) -> bool {
        self.subscriptions.keys().any(|subscription| subscription.principal == principal)
    }

    /// The topics that members have named, and those that their regular expressions match.
    pub fn subscribed_topics(&self) -> BTreeSet<String> {
        let named = self.subscriptions.keys().flat_map(|subscription| &subscription.names);
        named.chain(self.topics().map(|topic| &topic.name)).cloned().collect()
    }

    /// The existing topics of all subscriptions. A topic can appear several times.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.subscriptions.values().flat_map(|resolved| &resolved.topics)
    }

    /// The one that most members ask for.
    pub fn assignor(&self) -> Assignor {
        let votes = |assignor: Assignor| {
            self.members.values().filter(|member| member.details.assignor == Some(assignor)).count()
        };
        if votes(Assignor::Range) > votes(Assignor::Uniform) {
            Assignor::Range
        } else {
            Assignor::Uniform
        }
    }

    /// An estimate of its memory.
    pub fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let members = self.members.iter().map(|(id, it)| (&it.subscription, it.bytes(id)));
        let subscriptions = self.subscriptions.iter();
        let subscriptions = subscriptions.map(|(it, found)| (it, it.bytes() + found.bytes()));
        members.chain(subscriptions).map(|(subscription, bytes)| Part {
            kind: Kind::Members,
            name: &subscription.principal,
            bytes,
        })
    }

    /// The principal of one of the members.
    pub fn any_principal(&self) -> Option<&str> {
        self.subscriptions.keys().next().map(|subscription| subscription.principal.as_str())
    }

    /// A commit can cross the answer that raises its member's epoch. It is still valid for the partitions that the
    /// member has held since then.
    pub fn may_commit(&self, id: &str, epoch: i32, partitions: &[PartitionId]) -> Answer<()> {
        let member = self.running(id)?;
        let is_kept = |partition| member.held_since(partition).is_some_and(|since| since <= epoch);
        if epoch == member.epoch || (epoch < member.epoch && partitions.iter().all(is_kept)) {
            return Ok(());
        }
        Err(Error::StaleMemberEpoch)
    }

    pub fn may_fetch_offsets(&self, id: &str, epoch: i32) -> Answer<()> {
        let member = self.running(id)?;
        if (member.previous_epoch..=member.epoch).contains(&epoch) {
            return Ok(());
        }
        Err(Error::StaleMemberEpoch)
    }

    fn running(&self, id: &str) -> Answer<&Consumer> {
        self.members.get(id).filter(|member| !member.is_away).ok_or(Error::UnknownMemberId)
    }

    /// The id of a static member.
    pub fn id_of(&self, instance: &str) -> Option<&String> {
        let mut members = self.members.iter();
        let found =
            members.find(|(_, member)| member.details.instance.as_deref() == Some(instance));
        found.map(|(id, _)| id)
    }

    /// The partitions of a member's target that nobody holds.
    pub fn free_for(&self, id: &str) -> Partitions {
        let Some(member) = self.members.get(id) else { return Partitions::new() };
        let missing = member.target.iter().filter(|wanted| !member.assigned.contains_key(wanted));
        let mut free: Partitions = missing.copied().collect();
        if !free.is_empty() {
            for partition in self.members.values().flat_map(Consumer::held) {
                free.remove(partition);
            }
        }
        free
    }

    /// Gives a member its free partitions that `is_cleared` accepts, and returns whether there were any.
    fn grant(&mut self, id: &str, epoch: i32, is_cleared: impl Fn(&PartitionId) -> bool) -> bool {
        let mut free = self.free_for(id);
        free.retain(is_cleared);
        let member = self.members.get_mut(id).expect("the sender is a member");
        member.assigned.extend(free.iter().map(|partition| (*partition, epoch)));
        !free.is_empty()
    }

    /// Computes new targets, after members or topics have changed.
    fn retarget(&mut self) {
        let used: BTreeSet<&Arc<Subscription>> =
            self.members.values().map(|member| &member.subscription).collect();
        self.subscriptions.retain(|subscription, _| used.contains(subscription));
        let positions: BTreeMap<&Arc<Subscription>, usize> =
            self.subscriptions.keys().zip(0..).collect();
        let subscriptions: Vec<&[Topic]> =
            self.subscriptions.values().map(|resolved| &resolved.topics[..]).collect();
        let candidates = self.members.iter().map(|(id, member)| Candidate {
            // A static member keeps its place in the order when it restarts.
            name: member.details.instance.as_deref().unwrap_or(id),
            subscription: positions[&member.subscription],
            previous: &member.target,
        });
        let targets = self.assignor().assign(&subscriptions, &candidates.collect::<Vec<_>>());
        for (member, target) in self.members.values_mut().zip(targets) {
            if member.is_away {
                member.assigned.retain(|partition, _| target.contains(partition));
            }
            member.target = target;
        }
    }
}
