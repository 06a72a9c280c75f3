//! Joining, leaving, and one member's steps towards its target. The group's generation is its epoch.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

use kafka_protocol::ResponseError as Error;

use super::{
    Consumer, Consumers, Details, Held, Lookup, PARTITION_BYTES, PartitionId, Partitions, Resolved,
    Subscription, assignors::Assignor,
};
use crate::{
    groups::{
        Answer,
        group::{CONSUMER, Group},
        rebalance::MAX_MEMBERS,
    },
    refusal::Refusal,
};

pub const JOIN_EPOCH: i32 = 0;
pub const LEAVE_EPOCH: i32 = -1;
/// A static member stops, and expects a successor.
pub const STATIC_LEAVE_EPOCH: i32 = -2;

/// A request. `None`: the same as in the member's last one.
#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    pub member: String,
    pub epoch: i32,
    pub principal: String,
    pub client_id: String,
    pub host: String,
    pub session_timeout: Duration,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub rebalance_timeout: Option<Duration>,
    pub names: Option<BTreeSet<String>>,
    /// Empty: it has none any more.
    pub pattern: Option<String>,
    pub assignor: Option<Assignor>,
    /// The partitions that the member works on.
    pub owned: Option<Partitions>,
    /// Not a part of the request. If the group lists transactional ids, the member can gain only these partitions.
    pub cleared: Cleared,
}

/// Partitions that no member held, and for which no transaction was found after that.
#[derive(Clone, Debug, Default)]
pub struct Cleared {
    /// The group's epoch at that time. In a later one, they may have had another owner meanwhile.
    pub epoch: i32,
    pub partitions: Partitions,
}

/// The answer to a heartbeat.
#[derive(Debug, PartialEq, Eq)]
pub struct Beat {
    pub epoch: i32,
    /// `None`: the member knows it.
    pub assignment: Option<Partitions>,
}

impl Heartbeat {
    /// Clients repeat everything after an error or a timeout.
    fn is_full(&self) -> bool {
        self.rebalance_timeout.is_some() && self.owned.is_some()
    }

    /// A member that joins has given up all partitions.
    fn has_none_of(&self, partitions: &Held) -> bool {
        let is_disjoint = |owned: &Partitions| !partitions.keys().any(|held| owned.contains(held));
        self.epoch == JOIN_EPOCH || self.owned.as_ref().is_some_and(is_disjoint)
    }

    fn details(&self, before: &Details) -> Details {
        let is_join = self.epoch == JOIN_EPOCH;
        Details {
            instance: if is_join { &self.instance } else { &before.instance }.clone(),
            rack: self.rack.clone().or_else(|| before.rack.clone()),
            client_id: self.client_id.clone(),
            host: self.host.clone(),
            assignor: self.assignor.or(before.assignor.filter(|_| !is_join)),
            session_timeout: self.session_timeout,
            rebalance_timeout: self.rebalance_timeout.unwrap_or(before.rebalance_timeout),
        }
    }
}

impl Consumers {
    /// The subscription that the sender has after this heartbeat.
    pub fn subscription_after(&self, heartbeat: &Heartbeat) -> Arc<Subscription> {
        let member = self.members.get(&heartbeat.member).filter(|_| heartbeat.epoch != JOIN_EPOCH);
        let before = member.map(|member| member.subscription.clone()).unwrap_or_default();
        let is_unchanged = heartbeat.names.is_none() && heartbeat.pattern.is_none();
        if is_unchanged && before.principal == heartbeat.principal {
            return before;
        }
        let pattern = heartbeat.pattern.as_ref().or(before.pattern.as_ref());
        let wanted = Subscription {
            principal: heartbeat.principal.clone(),
            names: heartbeat.names.as_ref().unwrap_or(&before.names).clone(),
            pattern: pattern.filter(|pattern| !pattern.is_empty()).cloned(),
        };
        let shared = self.subscriptions.get_key_value(&wanted).map(|(shared, _)| shared.clone());
        shared.unwrap_or_else(|| Arc::new(wanted))
    }

    /// Whether the caller has to look up the topics of this subscription. Other members then don't.
    pub fn begin_lookup(&mut self, subscription: &Subscription, now: Duration) -> bool {
        let Some(resolved) = self.subscriptions.get_mut(subscription) else { return true };
        let is_due = resolved.is_due(subscription, now);
        if is_due {
            resolved.checked = Some(now);
        }
        is_due
    }

    /// The id under which the sender of a join is a member already.
    fn former_id(&self, heartbeat: &Heartbeat) -> Result<Option<String>, Refusal> {
        let own = self.members.get_key_value(&heartbeat.member).map(|(id, _)| id);
        let Some(instance) = &heartbeat.instance else { return Ok(own.cloned()) };
        match self.id_of(instance) {
            Some(id) if own != Some(id) && (own.is_some() || !self.members[id].is_away) => {
                let message = format!(
                    "the member {id:?} still has the group.instance.id {instance:?}; stop it, or \
                     wait until its session expires"
                );
                Err(Refusal::new(Error::UnreleasedInstanceId, message))
            }
            found => Ok(found.or(own).cloned()),
        }
    }

    /// Finds the sender, unless another member has taken over its instance id.
    fn sender(&self, heartbeat: &Heartbeat) -> Result<&Consumer, Refusal> {
        let member = self.members.get(&heartbeat.member);
        if let Some(instance) = &heartbeat.instance
            && member.is_none_or(|member| member.details.instance.as_ref() != Some(instance))
            && self.id_of(instance).is_some()
        {
            let message = format!("another member has the group.instance.id {instance:?}");
            return Err(Refusal::new(Error::FencedInstanceId, message));
        }
        let message = "the group has no such member; its session may have expired";
        member.ok_or_else(|| Refusal::new(Error::UnknownMemberId, message))
    }

    fn check_epoch(&self, heartbeat: &Heartbeat) -> Result<(), Refusal> {
        let member = self.sender(heartbeat)?;
        let mut owned = heartbeat.owned.iter().flatten();
        let has_missed_an_answer = heartbeat.epoch == member.previous_epoch
            && owned.all(|partition| member.held_since(partition).is_some());
        if !member.is_away && (heartbeat.epoch == member.epoch || has_missed_an_answer) {
            return Ok(());
        }
        let message = format!(
            "the member has epoch {}, not {}; it must give up its partitions and join again",
            if member.is_away { STATIC_LEAVE_EPOCH } else { member.epoch },
            heartbeat.epoch
        );
        Err(Refusal::new(Error::FencedMemberEpoch, message))
    }

    /// The bytes by which the group grows when a subscription has these topics.
    fn growth(&self, subscription: &Subscription, resolved: &Resolved) -> usize {
        let mut known = BTreeMap::new();
        for topic in self.topics() {
            let partitions = known.entry(topic.id).or_insert(0);
            *partitions = topic.partitions.max(*partitions);
        }
        let added = resolved.topics.iter().map(|topic| {
            let before = known.get(&topic.id).copied().unwrap_or(0);
            usize::try_from(topic.partitions - before).unwrap_or(0)
        });
        // Each is in a target, and then also in an assignment.
        let partitions = 2 * PARTITION_BYTES * added.sum::<usize>();
        let before = self.subscriptions.get(subscription).map(Resolved::bytes);
        let entry = before.map_or(subscription.bytes() + resolved.bytes(), |before| {
            resolved.bytes().saturating_sub(before)
        });
        partitions + entry
    }
}

impl Group {
    /// `lookup` is for the result of [`Consumers::subscription_after`]. The group may grow by `capacity` bytes.
    pub fn consumer_heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        lookup: Option<Lookup>,
        capacity: usize,
        now: Duration,
    ) -> Result<Beat, Refusal> {
        let former = match heartbeat.epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => return self.consumer_leaves(heartbeat, now),
            JOIN_EPOCH => {
                self.check_no_classic_members()?;
                self.consumers.former_id(heartbeat)?
            }
            _ => {
                self.consumers.check_epoch(heartbeat)?;
                Some(heartbeat.member.clone())
            }
        };
        self.update_consumer(heartbeat, former.as_deref(), lookup, capacity, now)?;
        // A member that has missed an answer gets that one first. Its report is about an earlier assignment.
        if [JOIN_EPOCH, self.consumers.members[&heartbeat.member].epoch].contains(&heartbeat.epoch)
        {
            self.reconcile(heartbeat, now);
        }
        let member = self.consumer(&heartbeat.member);
        if let Some(owned) = &heartbeat.owned {
            member.has_confirmed = member.assigned.keys().eq(owned);
        }
        let knows = member.has_confirmed && heartbeat.epoch == member.epoch && !heartbeat.is_full();
        let assignment = (!knows).then(|| member.assigned.keys().copied().collect());
        Ok(Beat { epoch: member.epoch, assignment })
    }

    fn consumer(&mut self, id: &str) -> &mut Consumer {
        self.consumers.members.get_mut(id).expect("the sender is a member")
    }

    fn check_no_classic_members(&self) -> Result<(), Refusal> {
        if self.members.is_empty() {
            return Ok(());
        }
        let message = "the group has members that use the classic protocol, and only an empty \
                       group changes its protocol; stop them first, or set group.protocol=classic";
        Err(Refusal::new(Error::InconsistentGroupProtocol, message))
    }

    /// Adopts what the heartbeat says about the member and its topics. A refusal changes nothing.
    fn update_consumer(
        &mut self,
        heartbeat: &Heartbeat,
        former: Option<&str>,
        lookup: Option<Lookup>,
        capacity: usize,
        now: Duration,
    ) -> Result<(), Refusal> {
        let consumers = &self.consumers;
        let subscription = consumers.subscription_after(heartbeat);
        let known = consumers.subscriptions.get(&subscription);
        let resolved = match (lookup, known) {
            (Some(lookup), Some(known)) => Some(known.after(lookup, now)),
            (Some(lookup), None) => Some(Resolved::default().after(lookup, now)),
            (None, Some(_)) => None,
            (None, None) => {
                let message = "the group has changed during the request; repeat it";
                return Err(Refusal::new(Error::CoordinatorLoadInProgress, message));
            }
        };
        let has_new_topics = resolved
            .as_ref()
            .is_some_and(|new| known.is_none_or(|known| known.topics != new.topics));
        let before = former.map(|id| &consumers.members[id]);
        let details = heartbeat.details(before.map_or(&Details::default(), |m| &m.details));
        let needs_targets = has_new_topics
            || before.is_none_or(|before| {
                before.subscription != subscription || before.details.assignor != details.assignor
            });

        let described_bytes = subscription.described_bytes();
        let mut growth = described_bytes.saturating_sub(before.map_or(0, |m| m.described_bytes));
        if let Some(resolved) = resolved.as_ref().filter(|_| has_new_topics) {
            growth += consumers.growth(&subscription, resolved);
        }
        if before.is_none() {
            let newcomer = Consumer { details: details.clone(), ..Consumer::default() };
            growth += newcomer.bytes(&heartbeat.member);
        }
        if growth > capacity || (before.is_none() && consumers.members.len() >= MAX_MEMBERS) {
            let message = format!(
                "the group would exceed {MAX_MEMBERS} members, or the coordinator's memory for its \
                 members and partitions; divide its topics among several groups"
            );
            return Err(Refusal::new(Error::GroupMaxSizeReached, message));
        }

        if self.consumers.is_empty() {
            self.begin_consumer_protocol();
        }
        if let Some(resolved) = resolved {
            self.consumers.subscriptions.insert(subscription.clone(), resolved);
        }
        let mut member =
            former.and_then(|id| self.consumers.members.remove(id)).unwrap_or_default();
        if former != Some(heartbeat.member.as_str()) && !self.transactions.is_empty() {
            // A static member's successor waits for transactions like any other new owner.
            member.assigned.clear();
        }
        self.changed |= heartbeat.epoch == JOIN_EPOCH || member.details != details;
        let member = Consumer {
            details,
            subscription,
            described_bytes,
            is_away: false,
            seen: now,
            ..member
        };
        self.consumers.members.insert(heartbeat.member.clone(), member);
        if needs_targets {
            self.next_epoch();
        }
        Ok(())
    }

    fn begin_consumer_protocol(&mut self) {
        self.uses_consumer_protocol = true;
        CONSUMER.clone_into(&mut self.protocol_type);
        self.pending.clear();
        self.epochs.clear();
    }

    fn raise_epoch(&mut self) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.changed = true;
    }

    fn next_epoch(&mut self) {
        self.raise_epoch();
        self.consumers.retarget();
    }

    /// Takes a member as far towards its target as it can go. Its epoch rises only if its partitions change, so a
    /// rebalance neither disturbs nor stores the members that it doesn't concern.
    fn reconcile(&mut self, heartbeat: &Heartbeat, now: Duration) {
        let id = &heartbeat.member;
        let member = self.consumer(id);
        let mut has_released = false;
        if !member.revoking.is_empty() {
            if !heartbeat.has_none_of(&member.revoking) {
                return;
            }
            member.revoking.clear();
            has_released = true;
        }
        let (kept, surplus): (Held, Held) = mem::take(&mut member.assigned)
            .into_iter()
            .partition(|(partition, _)| member.target.contains(partition));
        member.assigned = kept;
        let has_surplus = !surplus.is_empty();
        if heartbeat.has_none_of(&surplus) {
            has_released |= has_surplus;
        } else {
            member.revoking = surplus;
            member.revoking_since = now;
        }
        let is_revoking = !member.revoking.is_empty();
        // A commit in the member's epoch is valid for any partition, so a release has to end that epoch.
        let old_epoch = member.epoch;
        if has_released && old_epoch == self.generation {
            self.raise_epoch();
        }
        let epoch = self.generation;
        let cleared = &heartbeat.cleared;
        let has_transactions = !self.transactions.is_empty();
        let is_cleared = |partition: &PartitionId| {
            !has_transactions || (cleared.epoch == epoch && cleared.partitions.contains(partition))
        };
        let has_gained = !is_revoking && self.consumers.grant(id, epoch, is_cleared);
        let enters_epoch = has_released || has_gained || heartbeat.epoch == JOIN_EPOCH;
        let member = self.consumer(id);
        if enters_epoch && member.epoch != epoch {
            member.previous_epoch = mem::replace(&mut member.epoch, epoch);
        }
        if enters_epoch || has_surplus {
            member.has_confirmed = false;
            self.changed = true;
        }
    }

    fn consumer_leaves(&mut self, heartbeat: &Heartbeat, now: Duration) -> Result<Beat, Refusal> {
        let is_static = self.consumers.sender(heartbeat)?.details.instance.is_some();
        if is_static && heartbeat.epoch == STATIC_LEAVE_EPOCH {
            let member = self.consumer(&heartbeat.member);
            member.is_away = true;
            member.seen = now;
            member.revoking.clear();
            member.assigned.retain(|partition, _| member.target.contains(partition));
            self.changed = true;
        } else {
            self.remove_consumers(|id, _| id == heartbeat.member);
        }
        Ok(Beat { epoch: heartbeat.epoch, assignment: None })
    }

    /// Removes members for a tool, which gives their member ids or instance ids.
    pub fn evict_consumers(&mut self, leaving: &[(&str, Option<&str>)]) -> Vec<Answer<()>> {
        let mut ids = BTreeSet::new();
        let find = |&(given, instance): &(&str, Option<&str>)| {
            let id = match instance {
                Some(instance) => self.consumers.id_of(instance),
                None => self.consumers.members.get_key_value(given).map(|(id, _)| id),
            };
            let id = id.ok_or(Error::UnknownMemberId)?;
            if !given.is_empty() && given != id {
                return Err(Error::FencedInstanceId);
            }
            ids.insert(id.clone());
            Ok(())
        };
        let answers = leaving.iter().map(find).collect();
        self.remove_consumers(|id, _| ids.contains(id));
        answers
    }

    /// Removes members that are silent, or take too long to give up partitions.
    pub fn expire_consumers(&mut self, now: Duration) {
        self.remove_consumers(|_, member| member.is_overdue(now));
    }

    pub fn remove_consumers(&mut self, which: impl Fn(&str, &Consumer) -> bool) {
        let before = self.consumers.members.len();
        self.consumers.members.retain(|id, member| !which(id, member));
        if self.consumers.members.len() < before {
            self.next_epoch();
        }
    }
}
