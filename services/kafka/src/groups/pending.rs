//! The transactional ids that may have offsets of a group, and what their rows show.
//!
//! A transaction's offsets are in the row of its id. The group lists the ids that may have some, so that it can find
//! them.

use std::time::Duration;

use kafka_protocol::ResponseError as Error;
use quorate_proto::topics::split_name;
use tokio::time::timeout;

use super::{
    Answer,
    charges::Freed,
    coordinator::Coordinator,
    group::{ENTRY_BYTES, Group},
    partitions,
};
use crate::{
    call::Gateway,
    transactions::{self, Standing},
};

/// After this time, a row counts as unavailable. Heartbeats wait for it.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The topic and the index of a partition's log.
pub fn partition_of(log: &str) -> (&str, i32) {
    split_name(log).map_or((log, 0), |(topic, index)| (topic, index.cast_signed()))
}

/// A set of partitions' indexes. It has a fixed size, so it contains more than was added if a topic is large.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Indexes(u128);

impl Indexes {
    pub const ALL: Self = Self(u128::MAX);

    fn bit(index: i32) -> u128 {
        1 << (index.cast_unsigned() % u128::BITS)
    }

    pub fn contains(self, index: i32) -> bool {
        self.0 & Self::bit(index) != 0
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl FromIterator<i32> for Indexes {
    fn from_iter<I: IntoIterator<Item = i32>>(indexes: I) -> Self {
        Self(indexes.into_iter().fold(0, |bits, index| bits | Self::bit(index)))
    }
}

/// A transactional id that has sent offsets of the group.
#[derive(Debug)]
pub struct Listed {
    /// The member that has last sent them. May be empty.
    pub member: String,
    /// Changes before and after each write of offsets, so that an outdated row has no effect on this entry.
    stamp: u64,
    /// Where it may have offsets pending. This is all that is known while its row is unavailable.
    indexes: Indexes,
}

impl Listed {
    pub fn new(member: &str, stamp: u64, indexes: Indexes) -> Self {
        Self { member: member.to_owned(), stamp, indexes }
    }

    /// The indexes aren't stored, so any of them may have offsets.
    pub fn restore(member: String) -> Self {
        Self { member, stamp: 0, indexes: Indexes::ALL }
    }

    /// An estimate of its memory.
    pub fn bytes(&self, id: &str) -> usize {
        ENTRY_BYTES + id.len() + self.member.len()
    }
}

/// A listed id, and what its row showed after the stamp was taken.
#[derive(Debug)]
pub struct Surveyed {
    pub id: String,
    pub stamp: u64,
    pub indexes: Indexes,
    /// `None`: the row is unavailable.
    pub standing: Option<Standing>,
}

impl Group {
    /// Records that `id` sends offsets, if that takes at most `capacity` more bytes.
    pub fn list(&mut self, id: &str, mut listed: Listed, capacity: usize) -> Answer<()> {
        let earlier = self.transactions.get(id);
        if listed.bytes(id) > capacity + earlier.map_or(0, |earlier| earlier.bytes(id)) {
            return Err(Error::InvalidCommitOffsetSize);
        }
        self.changed |= earlier.is_none_or(|earlier| earlier.member != listed.member);
        listed.indexes.0 |= earlier.map_or(0, |earlier| earlier.indexes.0);
        self.transactions.insert(id.to_owned(), listed);
        Ok(())
    }

    /// Drops an id whose row has expired, or has nothing pending after its member has left.
    fn note_row(&mut self, found: &Surveyed) {
        let listed = self.transactions.get_mut(&found.id);
        let Some(listed) = listed.filter(|listed| listed.stamp == found.stamp) else { return };
        let is_unused = match &found.standing {
            None => false,
            Some(Standing::Expired) => true,
            Some(Standing::Settled) => {
                listed.indexes = Indexes::default();
                let consumer = self.consumers.members.get(&listed.member);
                !self.members.contains_key(&listed.member) && consumer.is_none_or(|it| it.is_away)
            }
            Some(Standing::Pending(pending)) => {
                let logs = pending.logs.iter().chain(&pending.targets);
                listed.indexes = logs.map(|log| partition_of(log).1).collect();
                false
            }
        };
        if is_unused {
            self.transactions.remove(&found.id);
            self.changed = true;
        }
    }
}

/// Reads the rows of the listed ids that are `wanted`.
pub async fn survey(
    gateway: &Gateway,
    coordinator: &Coordinator,
    name: &str,
    wanted: impl Fn(&str) -> bool,
) -> Answer<Vec<Surveyed>> {
    let mut all: Vec<Surveyed> = coordinator.with(|registry, _| {
        let listed = registry.get(name).into_iter().flat_map(|group| &group.transactions);
        let unread = listed.filter(|(id, _)| wanted(id)).map(|(id, listed)| Surveyed {
            id: id.clone(),
            stamp: listed.stamp,
            indexes: listed.indexes,
            standing: None,
        });
        Ok(unread.collect())
    })?;
    let read = |position: usize| read_row(gateway, &all[position].id, name);
    let rows = partitions::each(0..all.len(), partitions::deadline(), read).await;
    for (found, row) in all.iter_mut().zip(rows) {
        found.standing = row.ok();
    }
    Ok(all)
}

async fn read_row(gateway: &Gateway, id: &str, name: &str) -> Answer<Standing> {
    let why = match timeout(READ_TIMEOUT, transactions::standing(gateway, id, name)).await {
        Ok(Ok(standing)) => return Ok(standing),
        Ok(Err(refusal)) => refusal.message,
        Err(_) => format!("its table did not answer within {} s", READ_TIMEOUT.as_secs()),
    };
    gateway.service.remind(&format!(
        "the group {name:?} holds back the partitions in which the transactional id {id:?} may have \
         offsets: {why}"
    ));
    Err(Error::NotCoordinator)
}

/// Reads the rows of all listed ids, and drops the unused ones.
pub async fn survey_and_prune(
    gateway: &Gateway,
    coordinator: &Coordinator,
    name: &str,
) -> Answer<Vec<Surveyed>> {
    let all = survey(gateway, coordinator, name, |_| true).await?;
    if !all.is_empty() {
        coordinator.with(|registry, time| {
            let prune = |group: &mut Group| all.iter().for_each(|found| group.note_row(found));
            registry.prune(name, Freed::Kept, time, prune);
            Ok(())
        })?;
    }
    Ok(all)
}
