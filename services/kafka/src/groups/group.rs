//! One group and its members. Time is an argument, and answers that have to wait go into one-shot channels.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use kafka_protocol::ResponseError as Error;
use tokio::sync::oneshot;

use super::{
    Answer,
    charges::{Kind, Part, Payers},
    consumers::{self, Consumers, PartitionId},
    idleness::Idleness,
    pending::Listed,
    stored::{Profile, StoredGroup, StoredMember, TopicEpochs},
};

/// The protocol type of consumers, as opposed to Connect's workers, for example.
pub const CONSUMER: &str = "consumer";
/// Estimates of the memory around the strings of a group, and of a member or another entry of a group.
pub const GROUP_BYTES: usize = 1024;
pub const ENTRY_BYTES: usize = 256;
/// A request for all offsets of a group needs memory for each partition.
const PARTITION_BYTES: usize = 64;

fn topic_bytes(topic: &str, partitions: i32) -> usize {
    ENTRY_BYTES + topic.len() + PARTITION_BYTES * partitions.unsigned_abs() as usize
}

pub fn pending_bytes(id: &str) -> usize {
    ENTRY_BYTES + id.len()
}

/// The state of the classic members. Times count from an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Empty,
    /// Waits for all members to join.
    Joining {
        since: Duration,
        not_before: Duration,
    },
    /// Waits for the leader's assignment.
    Syncing {
        since: Duration,
    },
    Stable,
}

/// A member's place in a generation.
#[derive(Debug)]
pub struct Joined {
    pub generation: i32,
    pub protocol: String,
    pub leader: String,
    pub member: String,
    /// Only for the leader: each member's id, instance id and metadata.
    pub members: Vec<(String, Option<String>, Bytes)>,
    /// The leader has restarted, and the generation has its assignments already.
    pub skip_assignment: bool,
}

#[derive(Debug)]
pub struct Synced {
    pub protocol_type: String,
    pub protocol: String,
    pub assignment: Bytes,
}

/// The member that a request names as its sender.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    pub member: &'a str,
    /// The `group.instance.id` of a static member.
    pub instance: Option<&'a str>,
    pub generation: i32,
}

#[derive(Default)]
pub struct Member {
    pub profile: Profile,
    pub assignment: Bytes,
    /// Its last sign of life.
    pub seen: Duration,
    /// Has not been in a generation yet.
    pub newcomer: bool,
    /// A transaction has kept it from getting its assignment of this generation so far.
    pub is_held: bool,
    pub joining: Option<oneshot::Sender<Answer<Joined>>>,
    pub syncing: Option<oneshot::Sender<Answer<Synced>>>,
}

impl Member {
    /// A member can't send heartbeats while it waits for an answer.
    pub fn expired(&self, now: Duration) -> bool {
        let waits = self.joining.is_some() || self.syncing.is_some();
        !waits && now >= self.seen + self.profile.session()
    }

    pub fn refuse(&mut self, error: Error) {
        reply(&mut self.joining, Err(error));
        reply(&mut self.syncing, Err(error));
    }
}

/// Answers the request, if there is one.
pub fn reply<T>(request: &mut Option<oneshot::Sender<T>>, answer: T) {
    if let Some(request) = request.take() {
        // If the receiver is gone, the member's session expires like any other.
        drop(request.send(answer));
    }
}

#[derive(Default)]
pub struct Group {
    /// Other principals need a rule that shares the group.
    pub owner: Option<String>,
    /// A principal with a rule to `own` it has joined, and the members from before that are gone.
    pub is_claimed: bool,
    pub payers: Payers,
    /// A principal that has committed recently, and so can delete the offsets when they expire.
    pub committer: Option<String>,
    /// When it last changed or committed, since the Unix epoch.
    pub used_ms: u64,
    pub idleness: Idleness,
    /// The topics in which it may have offsets, each with its number of partitions.
    pub topics: BTreeMap<String, i32>,
    /// Only for partitions of `topics`, whose estimate of memory includes these.
    pub epochs: BTreeMap<String, TopicEpochs>,
    pub phase: Phase,
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    pub leader: String,
    pub members: BTreeMap<String, Member>,
    /// The member id of each instance id.
    pub instances: BTreeMap<String, String>,
    /// Ids that were handed out with `MEMBER_ID_REQUIRED`, and when they expire.
    pub pending: BTreeMap<String, Duration>,
    /// The members of KIP-848. A group never has these and classic ones at once.
    pub consumers: Consumers,
    /// Its present or last members are `consumers`.
    pub uses_consumer_protocol: bool,
    /// The transactional ids that may have offsets pending.
    pub transactions: BTreeMap<String, Listed>,
    /// Something changed that a successor has to know. The registry resets it.
    pub changed: bool,
}

impl Group {
    /// Continues a stored group. All sessions begin again, and so does a rebalance that was under way.
    pub fn restore(mut stored: StoredGroup, now: Duration) -> Self {
        let consumers = Consumers::restore(&stored.members, now).unwrap_or_default();
        if !consumers.is_empty() {
            stored.members.clear();
        }
        if stored.protocol_type == consumers::PROTOCOL_TYPE && stored.members.is_empty() {
            stored.uses_consumer_protocol = true;
            stored.protocol_type = CONSUMER.to_owned();
            stored.protocol.clear();
        }
        let classic = stored.members.first().map(|member| member.profile.principal.as_str());
        let is_superseded = stored.is_owner_provisional
            && stored.committer.is_some()
            && stored.committer != stored.owner;
        let mut group = Self {
            payers: Payers::restore(&stored, classic.or(consumers.any_principal())),
            is_claimed: stored.is_claimed,
            phase: match (stored.members.is_empty(), stored.stable) {
                (true, _) => Phase::Empty,
                (false, true) => Phase::Stable,
                (false, false) => Phase::Joining { since: now, not_before: now },
            },
            owner: stored.owner.filter(|owner| !owner.is_empty() && !is_superseded),
            committer: stored.committer,
            consumers,
            uses_consumer_protocol: stored.uses_consumer_protocol,
            used_ms: stored.used_ms,
            idleness: Idleness { stored: Duration::from_millis(stored.idle_ms), counted_to: now },
            topics: stored.topics,
            epochs: stored.epochs,
            transactions: stored
                .transactions
                .into_iter()
                .map(|(id, member)| (id, Listed::restore(member)))
                .collect(),
            generation: stored.generation,
            protocol_type: stored.protocol_type,
            protocol: stored.protocol,
            leader: stored.leader,
            ..Self::default()
        };
        for StoredMember { id, profile, assignment } in stored.members {
            group.insert(id, Member { profile, assignment, seen: now, ..Member::default() });
        }
        group
    }

    /// Leaves out newcomers: some don't know their id yet, so a successor would wait for them in vain.
    pub fn store(&self) -> StoredGroup {
        let members = self.members.iter().filter(|(_, member)| !member.newcomer);
        let members = members.map(|(id, member)| StoredMember {
            id: id.clone(),
            profile: member.profile.clone(),
            assignment: member.assignment.clone(),
        });
        let mut stored = StoredGroup {
            owner: self.owner.clone(),
            is_owner_provisional: false,
            is_claimed: self.is_claimed,
            payer: self.payers.creator().to_owned(),
            other_payers: self.payers.store_others(),
            committer: self.committer.clone(),
            uses_consumer_protocol: self.uses_consumer_protocol,
            used_ms: self.used_ms,
            idle_ms: self.idleness.stored.as_millis() as u64,
            topics: self.topics.clone(),
            epochs: self.epochs.clone(),
            transactions: self
                .transactions
                .iter()
                .map(|(id, listed)| (id.clone(), listed.member.clone()))
                .collect(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            stable: self.phase == Phase::Stable,
            members: members.collect(),
        };
        if let Some(all) = self.consumers.store() {
            assert!(self.members.is_empty(), "a group has members of only one protocol");
            consumers::PROTOCOL_TYPE.clone_into(&mut stored.protocol_type);
            consumers::PROTOCOL_TYPE.clone_into(&mut stored.protocol);
            stored.stable = true;
            stored.members = vec![all];
        }
        stored
    }

    /// An estimate of its memory.
    pub fn bytes(&self) -> usize {
        GROUP_BYTES + self.parts().map(|part| part.bytes).sum::<usize>()
    }

    /// All of its memory except for [`GROUP_BYTES`].
    pub fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let members = self.members.iter().map(|(id, member)| Part {
            kind: Kind::Members,
            name: &member.profile.principal,
            bytes: member.profile.bytes(id),
        });
        let bytes = self.members.values().map(|member| member.assignment.len()).sum();
        let assignments = (bytes > 0).then_some(Part { kind: Kind::Assignments, name: "", bytes });
        let pending = self.pending.keys();
        let pending =
            pending.map(|id| Part { kind: Kind::PendingId, name: id, bytes: pending_bytes(id) });
        let topics = self.topics.iter().map(|(topic, count)| Part {
            kind: Kind::Topic,
            name: topic,
            bytes: topic_bytes(topic, *count),
        });
        let ids = self.transactions.iter().map(|(id, listed)| Part {
            kind: Kind::TransactionalId,
            name: id,
            bytes: listed.bytes(id),
        });
        members
            .chain(assignments)
            .chain(self.consumers.parts())
            .chain(pending)
            .chain(topics)
            .chain(ids)
    }

    /// Whether it has no members, of either protocol.
    pub fn is_empty(&self) -> bool {
        self.phase == Phase::Empty && self.consumers.is_empty()
    }

    /// `None`: a member is no consumer, so any offset may be in use.
    pub fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        let mut topics = self.consumers.subscribed_topics();
        for member in self.members.values() {
            for protocol in member.profile.names() {
                topics.extend(member.profile.subscription(&self.protocol_type, protocol)?);
            }
        }
        Some(topics)
    }

    /// Whether it has no state worth keeping, like a group that doesn't exist.
    pub fn is_vacant(&self) -> bool {
        self.generation == 0
            && self.members.is_empty()
            && self.pending.is_empty()
            && self.topics.is_empty()
            && self.transactions.is_empty()
    }

    pub fn insert(&mut self, id: String, member: Member) {
        if let Some(instance) = &member.profile.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.members.insert(id, member);
    }

    /// Removes a member, and answers its waiting requests with the error.
    pub fn remove(&mut self, id: &str, error: Error) -> Option<Member> {
        let mut member = self.members.remove(id)?;
        member.refuse(error);
        if let Some(instance) = &member.profile.instance {
            self.instances.remove(instance);
        }
        self.changed |= !member.newcomer;
        Some(member)
    }

    /// Finds a member, unless another one has taken over its instance id.
    pub fn member(&mut self, id: &str, instance: Option<&str>) -> Answer<&mut Member> {
        match instance.map(|instance| self.instances.get(instance)) {
            Some(None) => Err(Error::UnknownMemberId),
            Some(Some(current)) if current != id => Err(Error::FencedInstanceId),
            _ => self.members.get_mut(id).ok_or(Error::UnknownMemberId),
        }
    }

    /// Checks that a request is from a member of this generation, and extends its session.
    pub fn hear(&mut self, who: Identity<'_>, now: Duration) -> Answer<&mut Member> {
        let generation = self.generation;
        let member = self.member(who.member, who.instance)?;
        if who.generation != generation {
            return Err(Error::IllegalGeneration);
        }
        member.seen = now;
        Ok(member)
    }

    pub fn heartbeat(&mut self, who: Identity<'_>, now: Duration) -> Answer<()> {
        self.hear(who, now)?;
        match self.phase {
            Phase::Joining { .. } => Err(Error::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Checks the sender of a commit to these partitions, in either protocol.
    pub fn check_commit(
        &mut self,
        who: Identity<'_>,
        partitions: &[PartitionId],
        now: Duration,
    ) -> Answer<()> {
        if self.consumers.is_empty() {
            return self.may_commit(who, now);
        }
        self.consumers.may_commit(who.member, who.generation, partitions)
    }

    /// Classic members keep their partitions until they join again, so they may commit while the others are joining.
    pub fn may_commit(&mut self, who: Identity<'_>, now: Duration) -> Answer<()> {
        if who.generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.hear(who, now)?;
        match self.phase {
            Phase::Syncing { .. } => Err(Error::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Records that the group may have offsets in these topics, if that takes at most `capacity` more bytes.
    pub fn use_topics(&mut self, topics: &BTreeMap<&str, i32>, capacity: usize) -> Answer<()> {
        let growth = topics.iter().map(|(&topic, &partitions)| {
            let known = self.topics.get(topic).map_or(0, |known| topic_bytes(topic, *known));
            topic_bytes(topic, partitions).saturating_sub(known)
        });
        if growth.sum::<usize>() > capacity {
            return Err(Error::InvalidCommitOffsetSize);
        }
        for (&topic, &partitions) in topics {
            if self.topics.get(topic).is_none_or(|known| *known < partitions) {
                self.topics.insert(topic.to_owned(), partitions);
                self.changed = true;
            }
        }
        Ok(())
    }
}
