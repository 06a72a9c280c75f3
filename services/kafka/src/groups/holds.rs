//! The partitions that wait for a transaction.
//!
//! A member gets a partition only when the transactions that had offsets pending in it have ended. A later one can't
//! add offsets in the name of the previous member, because TxnOffsetCommit checks its sender again after its write.
//!
//! Kafka Streams restores its state before it reads its offsets, and staged records don't show in its changelog. A task
//! has the same index in all its topics, so a write to a changelog holds the partitions with that index too.
//!
//! Nothing here ends a transaction. As in Kafka, that is up to its producer and its timeout.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kafka_protocol::ResponseError as Error;
use tokio::time::{Instant, sleep};

use super::{
    Answer,
    assignment::{self, Assigned},
    consumers::Cleared,
    coordinator::Coordinator,
    group::{Identity, Synced},
    pending::{self, Indexes, Surveyed, partition_of},
    tenure::user,
};
use crate::{
    call::Call,
    topics,
    transactions::{Standing, Transaction},
};

/// How long a SyncGroup request waits at most. Clients give up on it after 30 s.
const SYNC_TIMEOUT: Duration = Duration::from_secs(20);
/// Most transactions end right after their offsets were sent. The pauses for the others grow.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const MAX_PAUSE: Duration = Duration::from_millis(400);
const KEEP_ALIVE_EVERY: Duration = Duration::from_millis(200);
/// The name of Kafka Streams' assignor.
const STREAMS_PROTOCOL: &str = "stream";

/// A member that is about to get partitions.
#[derive(Clone, Copy, Debug)]
pub struct Recipient<'a> {
    pub group: &'a str,
    pub member: &'a str,
    pub is_streams: bool,
}

/// The partitions that wait for one transactional id.
#[derive(Debug, Default)]
pub struct Hold {
    /// `None`: the id's row is unavailable.
    transaction: Option<Transaction>,
    /// The logs with pending offsets.
    logs: BTreeSet<String>,
    changelog_indexes: BTreeSet<i32>,
    /// What an unavailable row may concern.
    possible_indexes: Indexes,
}

impl Hold {
    /// The partitions in which the id may still change the group's offset.
    pub fn on_offsets(found: &Surveyed) -> Option<Self> {
        match &found.standing {
            None if found.indexes.is_empty() => None,
            None => Some(Self { possible_indexes: found.indexes, ..Self::default() }),
            Some(Standing::Expired | Standing::Settled) => None,
            Some(Standing::Pending(pending)) => Some(Self {
                transaction: Some(pending.transaction),
                logs: pending.logs.clone(),
                ..Self::default()
            }),
        }
    }

    pub fn on_assignment(found: &Surveyed, recipient: Recipient<'_>) -> Option<Self> {
        match &found.standing {
            // A punctuator writes to changelogs without sending offsets.
            None if recipient.is_streams => {
                Some(Self { possible_indexes: Indexes::ALL, ..Self::default() })
            }
            Some(Standing::Pending(pending)) => {
                // A member knows its own transaction, and may be unable to end it before it has its answer.
                if !pending.is_decided && pending.member.as_deref() == Some(recipient.member) {
                    return None;
                }
                let targets = pending.targets.iter().map(|log| partition_of(log));
                let changelogs = targets.filter(|(topic, _)| is_changelog(topic, recipient.group));
                let changelog_indexes = changelogs.map(|(_, index)| index).collect();
                Some(Self { changelog_indexes, ..Self::on_offsets(found)? })
            }
            _ => Self::on_offsets(found),
        }
    }

    pub fn covers(&self, topic: &str, index: i32) -> bool {
        self.possible_indexes.contains(index)
            || self.changelog_indexes.contains(&index)
            || self.logs.contains(&topics::log_name(topic, index))
    }

    /// `None`: the assignment can't be parsed, so it may have any partition.
    pub fn delays(&self, assigned: Option<&Assigned<'_>>) -> bool {
        assigned.is_none_or(|all| all.iter().any(|(topic, index)| self.covers(topic, *index)))
    }
}

/// Streams names its internal topics after its group.
fn is_changelog(topic: &str, group: &str) -> bool {
    topic.ends_with("-changelog") || topic.strip_prefix(group).is_some_and(|it| it.starts_with('-'))
}

/// The partitions in which a transaction may still change the group's offset. Read the cursors after this.
pub async fn unstable(call: &Call, coordinator: &Coordinator, name: &str) -> Answer<Vec<Hold>> {
    let surveyed = pending::survey(&call.gateway, coordinator, name, |_| true).await?;
    Ok(surveyed.iter().filter_map(Hold::on_offsets).collect())
}

/// For a member of KIP-848: the partitions that it is due to get, and that no transaction holds.
pub async fn clear(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    member: &str,
) -> Answer<Cleared> {
    let mut cleared = Cleared::default();
    let mut topics = BTreeMap::new();
    coordinator.with(|registry, _| {
        if let Some(group) = registry.get(name).filter(|group| !group.transactions.is_empty()) {
            cleared.epoch = group.generation;
            cleared.partitions = group.consumers.free_for(member);
            if !cleared.partitions.is_empty() {
                topics.extend(group.consumers.topics().map(|topic| (topic.id, topic.name.clone())));
            }
        }
        Ok(())
    })?;
    if cleared.partitions.is_empty() {
        return Ok(cleared);
    }
    let recipient = Recipient { group: name, member, is_streams: false };
    let surveyed = pending::survey_and_prune(&call.gateway, coordinator, name).await?;
    let holds: Vec<Hold> =
        surveyed.iter().filter_map(|found| Hold::on_assignment(found, recipient)).collect();
    cleared.partitions.retain(|(id, index)| {
        topics.get(id).is_some_and(|topic| !holds.iter().any(|hold| hold.covers(topic, *index)))
    });
    Ok(cleared)
}

/// Delays the answer to SyncGroup. The member can't send heartbeats meanwhile, so this does it.
///
/// After a long wait, the member is told to join again, which doesn't start a rebalance.
pub async fn before_sync(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    who: Identity<'_>,
    synced: &Synced,
) -> Answer<()> {
    let session = coordinator.with(|registry, _| {
        let Some(group) = registry.find(name, user(call))? else { return Ok(None) };
        let has_transactions = !group.transactions.is_empty();
        let member = group.member(who.member, who.instance)?;
        member.is_held = has_transactions;
        Ok(has_transactions.then(|| member.profile.session()))
    })?;
    let Some(session) = session else { return Ok(()) };
    let keeping_alive = async {
        loop {
            sleep(KEEP_ALIVE_EVERY).await;
            let beat = coordinator.with(|registry, time| {
                let group = registry.find(name, user(call))?;
                group.ok_or(Error::UnknownMemberId)?.heartbeat(who, time.running)
            });
            if let Err(error) = beat {
                return error;
            }
        }
    };
    // Clients give up on a coordinator that is silent for a session.
    let deadline = Instant::now() + SYNC_TIMEOUT.min(session / 2);
    let is_streams = synced.protocol == STREAMS_PROTOCOL;
    let recipient = Recipient { group: name, member: who.member, is_streams };
    let assigned = assignment::parse(&synced.protocol_type, &synced.assignment);
    tokio::select! {
        ended = wait(call, coordinator, recipient, assigned.as_ref(), deadline) => ended?,
        error = keeping_alive => return Err(error),
    }
    coordinator.with(|registry, _| {
        let group = registry.find(name, user(call))?.ok_or(Error::UnknownMemberId)?;
        group.member(who.member, who.instance)?.is_held = false;
        Ok(())
    })
}

/// Waits for the transactions that hold one of the partitions when this is called.
async fn wait(
    call: &Call,
    coordinator: &Coordinator,
    recipient: Recipient<'_>,
    assigned: Option<&Assigned<'_>>,
    deadline: Instant,
) -> Answer<()> {
    if assigned.is_some_and(Assigned::is_empty) {
        return Ok(());
    }
    let gateway = &call.gateway;
    let mut surveyed = pending::survey_and_prune(gateway, coordinator, recipient.group).await?;
    let mut awaited = BTreeMap::<String, Option<Transaction>>::new();
    let mut pause = FIRST_PAUSE;
    loop {
        let still_holding = surveyed.into_iter().filter_map(|found| {
            let hold = Hold::on_assignment(&found, recipient).filter(|it| it.delays(assigned))?;
            let first = awaited.get(&found.id).copied().flatten().or(hold.transaction);
            let is_later = hold.transaction.is_some() && hold.transaction != first;
            (!is_later).then_some((found.id, first))
        });
        awaited = still_holding.collect();
        if awaited.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Error::RebalanceInProgress);
        }
        sleep(pause).await;
        pause = MAX_PAUSE.min(2 * pause);
        let is_awaited = |id: &str| awaited.contains_key(id);
        surveyed = pending::survey(gateway, coordinator, recipient.group, is_awaited).await?;
    }
}
