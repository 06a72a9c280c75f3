//! What transactions mean for a group: TxnOffsetCommit, pending offsets, and assignments that wait.
//!
//! A transaction's offsets are in the row of its id. The group lists the ids that may have some, so that it can find
//! them. Kafka Streams restores its state before it reads its offsets, and staged records don't show in its changelog.
//! So a member gets its partitions only when the transactions that had offsets pending at that time have ended. A
//! later one can't add offsets in the name of the previous member, because TxnOffsetCommit checks its sender again
//! after its write.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use kafka_protocol::{
    ResponseError as Error,
    messages::{
        OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        txn_offset_commit_response::{
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        },
    },
};
use quorate_client::{Client, Consistency};
use tokio::time::{Instant, sleep};

use super::{
    Answer, code,
    commit::{self, Found, Kind},
    coordinator::Coordinator,
    group::{ENTRY_BYTES, Group, Identity},
    journal::EPOCH_STRIDE,
    names, partitions,
    tenure::{self, user},
};
use crate::{
    call::{Call, Gateway},
    transactions::{self, Offset, Pending, Producer, Standing, Transaction},
};

/// How long a SyncGroup request waits. Clients give up on it after 30 s.
const SYNC_TIMEOUT: Duration = Duration::from_secs(20);
/// A heartbeat of KIP-848 may share its connection with the commits that others wait for.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_EVERY: Duration = Duration::from_millis(50);
const KEEP_ALIVE_EVERY: Duration = Duration::from_millis(200);
/// A group without rebalances drops its unused ids whenever it has listed this many more.
const PRUNE_EVERY: usize = 64;

/// A transactional id that has sent offsets of the group.
#[derive(Debug, Default)]
pub struct Listed {
    /// The member that has last sent them. May be empty.
    pub member: String,
    /// Changes before and after each write of offsets, so that an id isn't dropped because of an outdated row.
    stamp: u64,
    /// The transaction that an assignment waits for, and since when. Clients repeat their requests meanwhile.
    awaited: Option<(Transaction, Duration)>,
}

impl Listed {
    pub fn new(member: String) -> Self {
        Self { member, ..Self::default() }
    }

    /// An estimate of its memory.
    pub fn bytes(&self, id: &str) -> usize {
        ENTRY_BYTES + id.len() + self.member.len()
    }
}

impl Group {
    /// The rebalance timeout of a running member, of either protocol.
    fn timeout_of(&self, member: &str) -> Option<Duration> {
        let classic = self.members.get(member).map(|found| found.profile.rebalance());
        let consumer = self.consumers.members.get(member).filter(|found| !found.is_away);
        classic.or(consumer.map(|found| found.details.rebalance_timeout))
    }

    fn list(&mut self, id: &str, member: &str, stamp: u64, capacity: usize) -> Answer<()> {
        let mut listed = Listed { stamp, ..Listed::new(member.to_owned()) };
        let earlier = self.transactions.get(id);
        if listed.bytes(id) > capacity + earlier.map_or(0, |earlier| earlier.bytes(id)) {
            return Err(Error::InvalidCommitOffsetSize);
        }
        self.changed |= earlier.is_none_or(|earlier| earlier.member != member);
        listed.awaited = earlier.and_then(|earlier| earlier.awaited);
        self.transactions.insert(id.to_owned(), listed);
        Ok(())
    }

    /// Drops an id whose row has expired, or has nothing pending after its member has left.
    fn unlist_if_unused(&mut self, found: &Surveyed) {
        let Some(listed) = self.transactions.get(&found.id) else { return };
        let is_unused = match found.standing {
            Standing::Expired => true,
            Standing::Settled => self.timeout_of(&listed.member).is_none(),
            Standing::Pending(_) => false,
        };
        if is_unused && listed.stamp == found.stamp {
            self.transactions.remove(&found.id);
            self.changed = true;
        }
    }

    /// Why an open transaction must not delay the assignment of `waiting` any longer.
    fn reason_to_abort(
        &mut self,
        id: &str,
        pending: &Pending,
        waiting: &str,
        now: Duration,
    ) -> Option<&'static str> {
        if pending.member.as_ref().is_some_and(|member| self.timeout_of(member).is_none()) {
            return Some("its member has left");
        }
        let timeout = self.timeout_of(waiting)?;
        let awaited = &mut self.transactions.get_mut(id)?.awaited;
        awaited.take_if(|(transaction, _)| *transaction != pending.transaction);
        let (_, since) = *awaited.get_or_insert((pending.transaction, now));
        (now >= since + timeout).then_some("it has outlasted the rebalance timeout")
    }
}

pub(crate) async fn txn_offset_commit(
    call: &Call,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let plain = as_plain_commit(&request);
    let answers = add_offsets(call, &request, &plain).await;
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|wanted| {
            let key = (topic.name.as_str(), wanted.partition_index);
            let answer = answers.as_ref().map_err(|error| *error).and_then(|all| all[&key]);
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(wanted.partition_index)
                .with_error_code(code(&answer.map_err(for_producer)))
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

/// Producers don't know the errors of KIP-848.
fn for_producer(error: Error) -> Error {
    if error == Error::StaleMemberEpoch { Error::IllegalGeneration } else { error }
}

fn as_plain_commit(request: &TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|wanted| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(wanted.partition_index)
                .with_committed_offset(wanted.committed_offset)
                .with_committed_leader_epoch(wanted.committed_leader_epoch)
                .with_committed_metadata(wanted.committed_metadata.clone())
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    OffsetCommitRequest::default()
        .with_group_id(request.group_id.clone())
        .with_member_id(request.member_id.clone())
        .with_group_instance_id(request.group_instance_id.clone())
        .with_generation_id_or_member_epoch(request.generation_id)
        .with_topics(topics.collect())
}

/// Returns an answer for each partition of the request.
async fn add_offsets<'a>(
    call: &Call,
    request: &TxnOffsetCommitRequest,
    plain: &'a OffsetCommitRequest,
) -> Answer<BTreeMap<(&'a str, i32), Answer<()>>> {
    let id = request.transactional_id.as_str();
    let name = request.group_id.as_str();
    transactions::check_id(call, id)?;
    let (coordinator, epoch) = tenure::for_commit(call, name).await?;
    let Found { wanted, found, scope } = commit::look_up(call, plain, partitions::deadline()).await;
    let mut offsets = BTreeMap::new();
    let mut answers = BTreeMap::new();
    for ((key, wanted), found) in wanted.into_iter().zip(found) {
        if let Ok((partition, _)) = &found {
            let offset = Offset {
                incarnation: partition.incarnation,
                offset: wanted.committed_offset.cast_unsigned(),
                metadata: wanted.committed_metadata.clone().map(Bytes::from).unwrap_or_default(),
                epoch,
            };
            offsets.insert(partition.log.to_string(), offset);
        }
        answers.insert(key, found.map(drop));
    }
    if offsets.is_empty() {
        return Ok(answers);
    }
    let is_pruning_due = coordinator.with(|registry, _| {
        let listed = registry.get(name).map(|group| &group.transactions);
        Ok(listed.is_some_and(|all| {
            !all.contains_key(id) && (all.len() + 1).is_multiple_of(PRUNE_EVERY)
        }))
    })?;
    if is_pruning_due {
        survey_and_prune(call, &coordinator, name).await?;
    }

    admit(call, &coordinator, id, plain, &scope).await?;
    let producer = Producer::new(request.producer_id.0, request.producer_epoch);
    transactions::add_offsets(call, id, producer, (name, &request.member_id), &offsets).await?;
    admit(call, &coordinator, id, plain, &scope).await?;
    Ok(answers)
}

/// Checks the sender and this coordinator's tenure, and makes sure that a successor knows the id.
async fn admit(
    call: &Call,
    coordinator: &Coordinator,
    id: &str,
    request: &OffsetCommitRequest,
    scope: &commit::Scope<'_>,
) -> Answer<()> {
    coordinator.confirm().await?;
    commit::admit(call, coordinator, request, scope, Kind::Transactional)?;
    let stamp = coordinator.next_commit_epoch()?;
    coordinator.with(|registry, time| {
        registry.change(&request.group_id, user(call), time, |group, capacity| {
            group.list(id, &request.member_id, stamp, capacity)
        })
    })?;
    coordinator.stored().await
}

/// A listed id, and what its row showed after the stamp was taken.
struct Surveyed {
    id: String,
    stamp: u64,
    standing: Standing,
}

/// Reads the rows of the listed ids that are `wanted`.
async fn survey(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    wanted: impl Fn(&str) -> bool,
) -> Answer<Vec<Surveyed>> {
    let listed: Vec<(String, u64)> = coordinator.with(|registry, _| {
        let all = registry.get(name).into_iter().flat_map(|group| &group.transactions);
        Ok(all.filter(|(id, _)| wanted(id)).map(|(id, it)| (id.clone(), it.stamp)).collect())
    })?;
    let read = |(id, stamp): (String, u64)| async move {
        match transactions::standing(&call.gateway, &id, name).await {
            Ok(standing) => Ok(Surveyed { id, stamp, standing }),
            Err(refusal) => {
                let why = refusal.message;
                call.gateway.report(&format!("the group {name:?} waits for the id {id:?}: {why}"));
                Err(Error::NotCoordinator)
            }
        }
    };
    partitions::each(listed, partitions::deadline(), read).await.into_iter().collect()
}

async fn survey_and_prune(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
) -> Answer<Vec<Surveyed>> {
    let all = survey(call, coordinator, name, |_| true).await?;
    if !all.is_empty() {
        coordinator.with(|registry, time| {
            registry.change(name, user(call), time, |group, _| {
                all.iter().for_each(|found| group.unlist_if_unused(found));
                Ok(())
            })
        })?;
    }
    Ok(all)
}

fn pending_of(surveyed: Vec<Surveyed>) -> BTreeMap<String, Pending> {
    let pending = surveyed.into_iter().filter_map(|found| match found.standing {
        Standing::Pending(pending) => Some((found.id, pending)),
        Standing::Expired | Standing::Settled => None,
    });
    pending.collect()
}

/// The logs in which a transaction may still change the group's offset. Read the cursors after this.
pub(super) async fn unstable_logs(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
) -> Answer<BTreeSet<String>> {
    let pending = pending_of(survey(call, coordinator, name, |_| true).await?);
    Ok(pending.into_values().flat_map(|pending| pending.logs).collect())
}

/// Delays the answer to SyncGroup. The member can't send heartbeats meanwhile, so this does it.
pub(super) async fn before_sync(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    who: Identity<'_>,
) -> Answer<()> {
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
    tokio::select! {
        ended = have_ended(call, coordinator, name, who.member, SYNC_TIMEOUT) => {
            ended?.then_some(()).ok_or(Error::RebalanceInProgress)
        }
        error = keeping_alive => Err(error),
    }
}

/// Delays a heartbeat's answer that has an assignment. After an error, the next answer has it again.
pub(super) async fn before_assignment(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    member: &str,
) -> Answer<()> {
    let ended = have_ended(call, coordinator, name, member, HEARTBEAT_TIMEOUT).await?;
    ended.then_some(()).ok_or(Error::CoordinatorLoadInProgress)
}

/// Waits for the transactions that are pending when this is called. `false`: one is left after `timeout`.
async fn have_ended(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    member: &str,
    timeout: Duration,
) -> Answer<bool> {
    let deadline = Instant::now() + timeout;
    let mut awaited = pending_of(survey_and_prune(call, coordinator, name).await?);
    // A member knows its own transaction, and may be unable to end it before it has its answer.
    awaited.retain(|_, pending| pending.is_decided || pending.member.as_deref() != Some(member));
    while !awaited.is_empty() {
        for (id, pending) in awaited.iter().filter(|(_, pending)| !pending.is_decided) {
            let reason = coordinator.with(|registry, time| {
                let group = registry.find(name, user(call))?;
                Ok(group.and_then(|it| it.reason_to_abort(id, pending, member, time.running)))
            })?;
            if let Some(reason) = reason {
                // A coordinator that has been replaced doesn't know the current members.
                coordinator.confirm().await?;
                let why = format!("the group {name:?} rebalances, and {reason}");
                let aborted = transactions::abort(&call.gateway, id, pending.transaction, &why);
                aborted.await.map_err(|_| Error::NotCoordinator)?;
            }
        }
        if Instant::now() >= deadline {
            return Ok(false);
        }
        sleep(POLL_EVERY).await;
        let surveyed = survey(call, coordinator, name, |id| awaited.contains_key(id)).await?;
        let mut current = pending_of(surveyed);
        current.retain(|id, pending| awaited[id].transaction == pending.transaction);
        awaited = current;
    }
    Ok(true)
}

/// For a transaction's offset that its cursor has refused: checks that a later commit of the group is the reason.
pub(crate) async fn check_superseded(
    gateway: &Gateway,
    client: &Client,
    group: &str,
    log: &str,
) -> Result<(), String> {
    let cursor = names::cursor_name(group);
    let stored = client.cursor(log, &cursor).await.map_err(|error| error.to_string())?;
    let home = gateway.sites.client(gateway.sites.home());
    let journal = names::log_name(names::hash(group) % names::LOGS);
    let described = home.describe_log(&journal, &Consistency::linearizable()).await;
    let (journal, _) = described.map_err(|error| error.to_string())?;
    let given_below = journal.writer_epoch.unwrap_or(0).saturating_add(EPOCH_STRIDE);
    if stored.commit.is_some_and(|commit| commit.epoch < given_below) {
        return Ok(());
    }
    Err(commit::foreign_epoch(log, &cursor))
}
