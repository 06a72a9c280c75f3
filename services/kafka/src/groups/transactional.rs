//! TxnOffsetCommit.

use std::collections::BTreeMap;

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

use super::{
    Answer, code,
    commit::{self, Found, Kind},
    coordinator::Coordinator,
    journal::EPOCH_STRIDE,
    names, owners, partitions,
    pending::{self, Listed},
    tenure::{self, user},
};
use crate::{
    call::{Call, Gateway},
    transactions::{self, Offset, Producer},
};

/// A group drops its unused ids whenever it has listed this many more.
const PRUNE_EVERY: usize = 64;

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
    let deadline = partitions::deadline();
    let Found { wanted, found, mut scope } = commit::look_up(call, plain, deadline).await;
    let mut offsets = BTreeMap::new();
    let mut answers = BTreeMap::new();
    for ((key, wanted), found) in wanted.into_iter().zip(found) {
        if let Ok((partition, _)) = &found {
            let offset = Offset {
                incarnation: partition.incarnation,
                offset: wanted.committed_offset.cast_unsigned(),
                metadata: wanted.committed_metadata.clone().map(Bytes::from).unwrap_or_default(),
                epoch,
                owner: None,
            };
            offsets.insert(partition.log.to_string(), offset);
        }
        answers.insert(key, found.map(drop));
    }
    if offsets.is_empty() {
        return Ok(answers);
    }
    scope.find_owner(call, &coordinator, name, deadline).await?;
    let is_pruning_due = coordinator.with(|registry, _| {
        let listed = registry.find(name, user(call))?.map(|group| &group.transactions);
        Ok(listed.is_some_and(|all| {
            !all.contains_key(id) && (all.len() + 1).is_multiple_of(PRUNE_EVERY)
        }))
    })?;
    if is_pruning_due {
        pending::survey_and_prune(&call.gateway, &coordinator, name).await?;
    }

    admit(call, &coordinator, id, plain, &scope).await?;
    let owner = owners::for_cursors(call, &coordinator, name)?;
    offsets.values_mut().for_each(|offset| offset.owner.clone_from(&owner));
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
    let record = || {
        commit::admit(call, coordinator, request, scope, Kind::Transactional)?;
        let listed =
            Listed::new(&request.member_id, coordinator.next_commit_epoch()?, scope.indexes());
        coordinator.with(|registry, time| {
            registry.change(&request.group_id, user(call), time, |group, capacity| {
                group.list(id, listed, capacity)
            })
        })
    };
    drop(commit::enter(call, coordinator, &request.group_id, record).await?);
    coordinator.stored().await
}

/// For a transaction's offset that its cursor has refused: the cursor's epoch, if no coordinator of this cluster gave
/// it. `None`: a later commit of the group is the reason.
pub(crate) async fn foreign_commit_epoch(
    gateway: &Gateway,
    client: &Client,
    group: &str,
    log: &str,
) -> quorate_client::Result<Option<u64>> {
    let stored = client.cursor(log, &names::cursor_name(group)).await?;
    let home = gateway.sites.client(gateway.sites.home());
    let journal = names::log_name(names::hash(group) % names::LOGS);
    let (journal, _) = home.describe_log(&journal, &Consistency::linearizable()).await?;
    let given_below = journal.writer_epoch.unwrap_or(0).saturating_add(EPOCH_STRIDE);
    // The cursor has been replaced by hand since it refused the offset.
    let Some(commit) = stored.commit else { return Ok(Some(0)) };
    Ok((commit.epoch >= given_below).then_some(commit.epoch))
}
