//! Which member should have which partition. Each partition of a subscribed topic goes to exactly one subscriber.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use uuid::Uuid;

use super::{PartitionId, Partitions, Topic};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Balances the number of partitions, and moves as few as possible.
    Uniform,
    /// Divides each topic on its own, so that equal topics have the same partitions at the same member.
    Range,
}

/// A member, as an assignor sees it.
pub struct Candidate<'a> {
    pub name: &'a str,
    /// A position in the list of subscriptions.
    pub subscription: usize,
    /// No partition is in that of two members.
    pub previous: &'a Partitions,
}

/// A topic, and who wants it.
#[derive(Default)]
struct Demand {
    partitions: i32,
    subscriptions: BTreeSet<usize>,
}

impl Assignor {
    pub fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the targets in the order of `members`. Every subscription has a member.
    pub fn assign(self, subscriptions: &[&[Topic]], members: &[Candidate<'_>]) -> Vec<Partitions> {
        let mut topics = BTreeMap::<Uuid, Demand>::new();
        for (position, subscription) in subscriptions.iter().enumerate() {
            for topic in *subscription {
                let demand = topics.entry(topic.id).or_default();
                // One subscription may have noticed new partitions before another.
                demand.partitions = demand.partitions.max(topic.partitions);
                demand.subscriptions.insert(position);
            }
        }
        match self {
            Self::Uniform => Balance::new(&topics, subscriptions.len(), members).finish(),
            Self::Range => ranges(&topics, members),
        }
    }
}

fn ranges(topics: &BTreeMap<Uuid, Demand>, members: &[Candidate<'_>]) -> Vec<Partitions> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|member| members[*member].name);
    let mut targets = vec![Partitions::new(); members.len()];
    for (id, demand) in topics {
        let subscribes =
            |member: &&usize| demand.subscriptions.contains(&members[**member].subscription);
        let subscribers: Vec<usize> = order.iter().filter(subscribes).copied().collect();
        let mut indexes = 0..demand.partitions;
        for (served, member) in subscribers.iter().enumerate() {
            let share = indexes.len().div_ceil(subscribers.len() - served);
            targets[*member].extend(indexes.by_ref().take(share).map(|index| (*id, index)));
        }
    }
    targets
}

/// The uniform assignor at work.
struct Balance<'a> {
    topics: &'a BTreeMap<Uuid, Demand>,
    members: &'a [Candidate<'a>],
    /// Each member's partitions. It gives away the last ones first.
    shares: Vec<Vec<PartitionId>>,
    /// For each subscription, the size of each member's share and the member.
    loads: Vec<BTreeSet<(usize, usize)>>,
}

impl<'a> Balance<'a> {
    /// Leaves the members what they had and still want.
    fn new(
        topics: &'a BTreeMap<Uuid, Demand>,
        subscriptions: usize,
        members: &'a [Candidate<'a>],
    ) -> Self {
        let mut shares = Vec::new();
        let mut loads = vec![BTreeSet::new(); subscriptions];
        for (position, member) in members.iter().enumerate() {
            let is_wanted = |(id, index): &&PartitionId| {
                topics.get(id).is_some_and(|demand| {
                    *index < demand.partitions
                        && demand.subscriptions.contains(&member.subscription)
                })
            };
            let mut share: Vec<PartitionId> =
                member.previous.iter().filter(is_wanted).copied().collect();
            // In this order, a member gives away some partitions of each topic, and not whole topics.
            share.sort_by_key(|(id, index)| (*index, *id));
            loads[member.subscription].insert((share.len(), position));
            shares.push(share);
        }
        Self { topics, members, shares, loads }
    }

    fn finish(mut self) -> Vec<Partitions> {
        self.place_the_rest();
        // Each move lowers the sum of the squared loads, so this ends.
        while self.level() {}
        self.shares.into_iter().map(Partitions::from_iter).collect()
    }

    fn place_the_rest(&mut self) {
        let kept: Partitions = self.shares.iter().flatten().copied().collect();
        let mut topics: Vec<(&Uuid, &Demand)> = self.topics.iter().collect();
        // Topics with little choice come first, and the others fill the gaps.
        topics.sort_by_cached_key(|(_, demand)| {
            demand.subscriptions.iter().map(|position| self.loads[*position].len()).sum::<usize>()
        });
        for (id, demand) in topics {
            for partition in (0..demand.partitions).map(|index| (*id, index)) {
                if !kept.contains(&partition) {
                    let taker = self.least_loaded(id);
                    self.change(taker, |share| share.push(partition));
                }
            }
        }
    }

    /// Moves partitions to subscribers that have at least two fewer, always from the member with the most. Returns
    /// whether any has moved.
    fn level(&mut self) -> bool {
        let mut givers: BinaryHeap<(usize, usize)> = self.loads.iter().flatten().copied().collect();
        let mut has_moved = false;
        while let Some((_, giver)) = givers.pop() {
            let load = self.shares[giver].len();
            let can_move =
                |(id, _): &PartitionId| self.shares[self.least_loaded(id)].len() + 2 <= load;
            let Some(position) = self.shares[giver].iter().rposition(can_move) else { continue };
            let partition = self.change(giver, |share| share.remove(position));
            let taker = self.least_loaded(&partition.0);
            self.change(taker, |share| share.push(partition));
            givers.push((load - 1, giver));
            has_moved = true;
        }
        has_moved
    }

    fn least_loaded(&self, topic: &Uuid) -> usize {
        let subscriptions = self.topics[topic].subscriptions.iter();
        let least = subscriptions.filter_map(|position| self.loads[*position].first()).min();
        least.expect("every subscription has a member").1
    }

    fn change<T>(&mut self, member: usize, change: impl FnOnce(&mut Vec<PartitionId>) -> T) -> T {
        let loads = &mut self.loads[self.members[member].subscription];
        let share = &mut self.shares[member];
        loads.remove(&(share.len(), member));
        let result = change(share);
        loads.insert((share.len(), member));
        result
    }
}
