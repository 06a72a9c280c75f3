//! OffsetCommit.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    ResponseError as Error,
    messages::{
        OffsetCommitRequest, OffsetCommitResponse,
        offset_commit_request::OffsetCommitRequestPartition as Wanted,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
    },
};
use quorate_client::{Commit, ErrorKind};
use quorate_kit::{
    shell,
    target::{self, Destructive},
};
use tokio::{sync::RwLockReadGuard, time::Instant};
use uuid::Uuid;

use super::{
    Answer, code,
    consumers::PartitionId,
    coordinator::Coordinator,
    deleted_topics,
    forks::Used,
    group::Identity,
    names,
    observers::Observers,
    owners::{self, FoundOwner},
    partitions,
    pending::{self, Indexes},
    refusals,
    tenure::{self, user},
};
use crate::{call::Call, topics::Partition};

/// The limit of a cursor's state, and Kafka's default.
const MAX_METADATA_BYTES: usize = 4096;
/// How long a commit that is too large searches for deleted topics. It leaves time for the commit itself.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn offset_commit(
    call: &Call,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let mut answers = commit_all(call, &request).await;
    // librdkafka reports a commit as failed after a few attempts, so the gateway waits for its own
    // move to another site. No cursor has moved after an error of the whole request.
    while answers == Err(Error::NotCoordinator)
        && call.gateway.sites.is_settling()
        && tenure::owns(&call.gateway, names::hash(&request.group_id) % names::LOGS)
    {
        tokio::time::sleep(tenure::RETRY_AFTER).await;
        answers = commit_all(call, &request).await;
    }
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|wanted| {
            let key = (topic.name.as_str(), wanted.partition_index);
            let answer = answers.as_ref().map_err(|error| *error).and_then(|all| all[&key]);
            OffsetCommitResponsePartition::default()
                .with_partition_index(wanted.partition_index)
                .with_error_code(code(&answer))
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// The existing partitions of a commit.
#[derive(Default)]
pub(super) struct Scope<'a> {
    /// Each with its number of partitions.
    topics: BTreeMap<&'a str, i32>,
    ids: Vec<PartitionId>,
    used: Vec<Used<'a>>,
    /// Their offsets are past the end of the leader epoch that they name.
    diverged: Vec<Used<'a>>,
    /// Of the cursors, if the group has no owner.
    owner: Option<FoundOwner>,
}

impl Scope<'_> {
    /// Must precede [`admit`].
    pub async fn find_owner(
        &mut self,
        call: &Call,
        coordinator: &Coordinator,
        name: &str,
        deadline: Instant,
    ) -> Answer<()> {
        let wanted: Vec<_> = self.used.iter().map(|used| (used.topic, used.index)).collect();
        self.owner = owners::before_commit(call, coordinator, name, &wanted, deadline).await?;
        Ok(())
    }

    pub fn indexes(&self) -> Indexes {
        self.used.iter().map(|used| used.index).collect()
    }
}

/// The partitions of a request, each once.
pub(super) struct Found<'a> {
    pub wanted: Vec<((&'a str, i32), &'a Wanted)>,
    /// For each of those: the partition, and how many its topic has.
    pub found: Vec<Answer<(Partition, i32)>>,
    pub scope: Scope<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Transactional,
}

pub(super) async fn look_up<'a>(
    call: &Call,
    request: &'a OffsetCommitRequest,
    deadline: Instant,
) -> Found<'a> {
    let mut wanted = BTreeMap::new();
    let mut given_ids = BTreeMap::new();
    for topic in &request.topics {
        if !topic.topic_id.is_nil() {
            given_ids.insert(topic.name.as_str(), topic.topic_id);
        }
        wanted
            .extend(topic.partitions.iter().map(|p| ((topic.name.as_str(), p.partition_index), p)));
    }
    let wanted: Vec<((&str, i32), &Wanted)> = wanted.into_iter().collect();
    let find = |index: usize| {
        let ((topic, _), partition) = wanted[index];
        find(call, topic, given_ids.get(topic).copied(), partition)
    };
    let found = partitions::each(0..wanted.len(), deadline, find).await;
    let mut scope = Scope::default();
    for (&((topic, index), wanted), found) in wanted.iter().zip(&found) {
        let Ok((Partition { epochs, topic_id, .. }, count)) = found else { continue };
        scope.topics.insert(topic, *count);
        scope.ids.push((*topic_id, index));
        let partition = Used { topic, index, epoch: epochs.current() };
        scope.used.push(partition);
        let offset = u64::try_from(wanted.committed_offset).unwrap_or(0);
        if epochs.has_diverged(wanted.committed_leader_epoch, offset) {
            scope.diverged.push(partition);
        }
    }
    Found { wanted, found, scope }
}

/// Returns an answer for each partition of the request.
async fn commit_all<'a>(
    call: &Call,
    request: &'a OffsetCommitRequest,
) -> Answer<BTreeMap<(&'a str, i32), Answer<()>>> {
    let deadline = partitions::deadline();
    let (coordinator, epoch) = tenure::for_commit(call, &request.group_id).await?;
    let Found { wanted, found, mut scope } = look_up(call, request, deadline).await;
    scope.find_owner(call, &coordinator, &request.group_id, deadline).await?;

    let record = || admit(call, &coordinator, request, &scope, Kind::Plain);
    let _gate = enter(call, &coordinator, &request.group_id, record).await?;
    // The group lists a topic before it has a cursor there, so that its deletion finds the cursor.
    coordinator.stored().await?;

    let owner = &owners::for_cursors(call, &coordinator, &request.group_id)?;
    let cursor = names::cursor_name(&request.group_id);
    let coordinator = &*coordinator;
    let cursor = &*cursor;
    let wanted = &wanted;
    let found = &found;
    let commit = |index: usize| async move {
        let ((topic, _), wanted) = wanted[index];
        let (partition, _) = found[index].clone()?;
        let commit = Commit {
            // A negative offset wraps around, and is returned as it was.
            offset: wanted.committed_offset.cast_unsigned(),
            epoch,
            state: wanted.committed_metadata.clone().map(Bytes::from).unwrap_or_default(),
            incarnation: Some(partition.incarnation),
            owner: owner.clone(),
        };
        let answer = move_cursor(call, coordinator, &partition.log, cursor, &commit).await;
        if answer == Err(Error::UnknownTopicOrPartition) {
            call.gateway.topics.forget(topic);
        }
        answer
    };
    let answers = partitions::each(0..wanted.len(), deadline, commit).await;
    Ok(wanted.iter().map(|(key, _)| *key).zip(answers).collect())
}

/// The partition, and how many its topic has. `given_id` is the topic's id in the request.
async fn find(
    call: &Call,
    topic: &str,
    given_id: Option<Uuid>,
    wanted: &Wanted,
) -> Answer<(Partition, i32)> {
    if wanted.committed_metadata.as_ref().is_some_and(|text| text.len() > MAX_METADATA_BYTES) {
        return Err(Error::OffsetMetadataTooLarge);
    }
    // A caller that may only view or append can look the topic up, but must not add it to a group.
    if !user(call).may_read(topic) {
        return Err(Error::TopicAuthorizationFailed);
    }
    let topics = &call.gateway.topics;
    let index = wanted.partition_index;
    let partition = match topics.partition(call, topic, index).await {
        // A lost partition must not make the consumer give up its coordinator.
        Err(lost) if lost.error == Error::KafkaStorageError => Err(Error::UnknownTopicOrPartition),
        found => found.map_err(partitions::error),
    }?;
    if given_id.is_some_and(|id| id != partition.topic_id) {
        return Err(Error::UnknownTopicId);
    }
    let count = topics.count(call, topic).await.map_err(partitions::error)?;
    Ok((partition, count.max(index.saturating_add(1))))
}

/// Takes the group's gate, confirms this coordinator's tenure, and runs `record`. Before that is refused for its size,
/// the caller's groups drop what they don't need any more.
pub(super) async fn enter<'a>(
    call: &Call,
    coordinator: &'a Coordinator,
    name: &str,
    record: impl Fn() -> Answer<()>,
) -> Answer<RwLockReadGuard<'a, ()>> {
    let mut has_cleaned_up = false;
    loop {
        let gate = coordinator.gate(name).read().await;
        coordinator.confirm().await?;
        match record() {
            Ok(()) => {
                coordinator.committers.note(&call.caller);
                return Ok(gate);
            }
            Err(Error::InvalidCommitOffsetSize) if !has_cleaned_up => drop(gate),
            Err(error) => {
                refusals::report_limit(call, coordinator, name, error);
                return Err(error);
            }
        }
        clean_up(call, coordinator, name).await?;
        has_cleaned_up = true;
    }
}

async fn clean_up(call: &Call, coordinator: &Coordinator, name: &str) -> Answer<()> {
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    pending::survey_and_prune(&call.gateway, coordinator, name).await?;
    let tenant = call.caller.tenant.name();
    let groups: Vec<String> = coordinator.with(|registry, _| {
        let all = registry.iter().map(|(group, _)| group);
        Ok(all.filter(|it| *it == name || registry.is_charged_to(it, tenant)).cloned().collect())
    })?;
    deleted_topics::forget(coordinator, &Observers::of_caller(call), &groups, deadline).await
}

pub(super) fn admit(
    call: &Call,
    coordinator: &Coordinator,
    request: &OffsetCommitRequest,
    scope: &Scope<'_>,
    kind: Kind,
) -> Answer<()> {
    let Scope { topics, ids, used, diverged, owner } = scope;
    let who = Identity {
        member: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id_or_member_epoch,
    };
    coordinator.with(|registry, time| {
        registry.change(&request.group_id, user(call), time, |group, capacity| {
            user(call).inherit(&request.group_id, group, owner.as_ref())?;
            group.dismiss_if_forked(used, time.running);
            // As in Kafka, a producer need not name its member, and may commit before that has its assignment.
            let is_unnamed = who.generation < 0 && who.member.is_empty() && who.instance.is_none();
            match group.check_commit(who, ids, time.running) {
                Err(error)
                    if kind == Kind::Transactional
                        && (is_unnamed || error == Error::RebalanceInProgress) => {}
                checked => checked?,
            }
            // sarama keeps the epoch that it got with the committed offset, however far it reads.
            if diverged.iter().any(|used| group.epoch_of(*used) != Some(used.epoch)) {
                let is_classic = group.consumers.is_empty();
                return Err(if is_classic {
                    Error::IllegalGeneration
                } else {
                    Error::StaleMemberEpoch
                });
            }
            if !topics.is_empty() {
                group.use_topics(topics, capacity)?;
                group.note_epochs(used);
                group.note_use(time);
                user(call).note_commit(group, who.generation >= 0);
            }
            Ok(())
        })
    })
}

async fn move_cursor(
    call: &Call,
    coordinator: &Coordinator,
    log: &str,
    cursor: &str,
    commit: &Commit,
) -> Answer<()> {
    let client = &call.caller.client;
    let Err(error) = client.commit_cursor(log, cursor, commit).await else { return Ok(()) };
    if error.kind() != ErrorKind::ClaimLost {
        if matches!(error.kind(), ErrorKind::Invalid | ErrorKind::ReadOnly) {
            call.gateway.report(&format!("can't commit to the cursor {cursor} of {log}: {error}"));
        }
        return Err(partitions::error(error));
    }
    let stored = client.cursor(log, cursor).await.map_err(|_| Error::NotCoordinator)?.commit;
    if stored.is_some_and(|stored| coordinator.commit_epochs().contains(&stored.epoch)) {
        // A commit that arrived later was faster. The result is the same as if they had run in order.
        return Ok(());
    }
    coordinator.confirm().await?;
    call.gateway.report(&foreign_epoch(log, cursor));
    Err(Error::UnknownServerError)
}

/// Explains how to replace a cursor. Without the second cursor, a queue would trim what only this
/// group has yet to read.
fn foreign_epoch(log: &str, cursor: &str) -> String {
    let hold = format!("hold-{}", names::hash(cursor));
    let operand = shell::operand(log);
    let cursor = shell::word(cursor);
    let delete_cursor = target::command(Destructive::CursorDelete, &format!("{operand} {cursor}"));
    let delete_hold = target::command(Destructive::CursorDelete, &format!("{operand} {hold}"));
    format!(
        "the cursor {cursor} of {log} has an epoch that no coordinator of this cluster gave it. \
         Note its offset with `quorate cursor list {operand}`, keep its unread records with \
         `quorate cursor move --to oldest {operand} {hold}`, and run \
         `{delete_cursor}`. When the group has committed that offset again, run `{delete_hold}`"
    )
}
