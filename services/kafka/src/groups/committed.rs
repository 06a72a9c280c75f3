//! OffsetFetch. A consumer that is told "no offset" skips or repeats records, so only a linearizable read may say so.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use kafka_protocol::{
    ResponseError as Error,
    messages::{
        OffsetFetchRequest, OffsetFetchResponse,
        offset_fetch_request::OffsetFetchRequestGroup,
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
            OffsetFetchResponseTopic, OffsetFetchResponseTopics,
        },
    },
};
use quorate_client::{Consistency, ErrorKind};
use tokio::time::Instant;

use super::{
    Answer, code,
    forks::Used,
    holds, names, partitions,
    registry::Registry,
    tenure::{coordinator, user},
    text,
    unrecorded::{self, Cursors},
};
use crate::{
    call::Call,
    topics::{self, Epochs, NO_EPOCH},
};

/// For the metadata of all partitions of a group.
const MAX_METADATA_BYTES: usize = 32 << 20;
/// Groups beyond this size of an answer get an error, and the client asks for them again.
const MAX_ANSWER_BYTES: usize = 16 << 20;
/// The memory of a partition in an answer, without its metadata.
const PARTITION_BYTES: usize = 128;
const BATCHES_SINCE: i16 = 8;

/// What a partition has of a group.
#[derive(Default)]
struct Committed {
    /// `None`: the group has no cursor there.
    offset: Option<i64>,
    metadata: String,
    /// The leader epoch of the record before the offset, if there is such a record.
    epoch: Option<i32>,
    /// `None`: there is no such partition.
    current_epoch: Option<i32>,
}

type Offsets = BTreeMap<String, Vec<(i32, Answer<Committed>)>>;

/// The part of a request that is about one group.
struct Query<'a> {
    group: &'a str,
    /// The id and the epoch of a member of KIP-848.
    member: Option<(&'a str, i32)>,
    /// `None`: all offsets of the group that the caller may see.
    named: Option<Vec<(&'a str, i32)>>,
}

/// What the groups of a request share.
struct Shared {
    deadline: Instant,
    /// A search for cursors that began after the request.
    cursors: Option<Arc<Cursors>>,
    /// A search that may be a few seconds older. A request for many groups outlasts it, and must not repeat it.
    recent_cursors: Option<Arc<Cursors>>,
    /// An offset that a transaction may still change is an error.
    require_stable: bool,
}

/// Each partition once.
fn distinct<'a>(topics: impl Iterator<Item = (&'a str, &'a Vec<i32>)>) -> Vec<(&'a str, i32)> {
    let mut named = BTreeSet::new();
    for (topic, indexes) in topics {
        named.extend(indexes.iter().map(|index| (topic, *index)));
    }
    Vec::from_iter(named)
}

pub(super) async fn offset_fetch(call: &Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let require_stable = request.require_stable;
    let mut shared = Shared {
        deadline: partitions::deadline(),
        cursors: None,
        recent_cursors: None,
        require_stable,
    };
    if call.version < BATCHES_SINCE {
        return fetch_single(call, &request, &mut shared).await;
    }
    let mut groups = Vec::new();
    let mut bytes = 0;
    for group in &request.groups {
        let answer = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
        let fetched = if bytes > MAX_ANSWER_BYTES || Instant::now() >= shared.deadline {
            Err(Error::CoordinatorLoadInProgress)
        } else {
            fetch(call, &query_of(group), &mut shared).await
        };
        let answer = answer.with_error_code(code(&fetched));
        let offsets = fetched.unwrap_or_default();
        for (_, committed) in offsets.values().flatten() {
            bytes += PARTITION_BYTES + committed.as_ref().map_or(0, |found| found.metadata.len());
        }
        groups.push(answer.with_topics(batched_topics(offsets)));
    }
    OffsetFetchResponse::default().with_groups(groups)
}

fn query_of(group: &OffsetFetchRequestGroup) -> Query<'_> {
    let named = group.topics.as_ref().map(|topics| {
        distinct(topics.iter().map(|topic| (topic.name.as_str(), &topic.partition_indexes)))
    });
    let member = group.member_id.as_deref().filter(|_| group.member_epoch >= 0);
    Query { group: &group.group_id, member: member.map(|id| (id, group.member_epoch)), named }
}

fn batched_topics(offsets: Offsets) -> Vec<OffsetFetchResponseTopics> {
    let topics = offsets.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, answer)| {
            let partition = OffsetFetchResponsePartitions::default().with_error_code(code(&answer));
            let Committed { offset, metadata, epoch, .. } = answer.unwrap_or_default();
            partition
                .with_partition_index(index)
                .with_committed_offset(offset.unwrap_or(-1))
                .with_committed_leader_epoch(epoch.unwrap_or(NO_EPOCH))
                .with_metadata(Some(metadata.into()))
        });
        OffsetFetchResponseTopics::default()
            .with_name(text(&topic).into())
            .with_partitions(partitions.collect())
    });
    topics.collect()
}

async fn fetch_single(
    call: &Call,
    request: &OffsetFetchRequest,
    shared: &mut Shared,
) -> OffsetFetchResponse {
    let named = request.topics.as_ref().map(|topics| {
        distinct(topics.iter().map(|topic| (topic.name.as_str(), &topic.partition_indexes)))
    });
    let query = Query { group: &request.group_id, member: None, named };
    let fetched = fetch(call, &query, shared).await;
    // Version 1 has no field for an error of the whole request, and later clients look only there.
    let error_code = if call.version >= 2 { code(&fetched) } else { 0 };
    let offsets = fetched.unwrap_or_else(|error| {
        let named = query.named.unwrap_or_default();
        by_topic(named.into_iter().map(|partition| (partition, Err(error))))
    });
    let topics = offsets.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, answer)| {
            let partition = OffsetFetchResponsePartition::default().with_error_code(code(&answer));
            let Committed { offset, metadata, epoch, .. } = answer.unwrap_or_default();
            partition
                .with_partition_index(index)
                .with_committed_offset(offset.unwrap_or(-1))
                .with_committed_leader_epoch(
                    epoch.filter(|_| call.version >= 5).unwrap_or(NO_EPOCH),
                )
                .with_metadata(Some(metadata.into()))
        });
        OffsetFetchResponseTopic::default()
            .with_name(text(&topic).into())
            .with_partitions(partitions.collect())
    });
    OffsetFetchResponse::default().with_error_code(error_code).with_topics(topics.collect())
}

fn by_topic<'a>(answers: impl Iterator<Item = ((&'a str, i32), Answer<Committed>)>) -> Offsets {
    let mut topics = BTreeMap::<&str, Vec<_>>::new();
    for ((topic, index), answer) in answers {
        topics.entry(topic).or_default().push((index, answer));
    }
    topics.into_iter().map(|(topic, partitions)| (topic.to_owned(), partitions)).collect()
}

/// The topics that the group has recorded, if the caller may ask. `None`: there is no such group.
fn admit(
    call: &Call,
    registry: &Registry,
    query: &Query<'_>,
) -> Answer<Option<BTreeMap<String, i32>>> {
    let Some(group) = registry.get(query.group) else { return Ok(None) };
    // A consumer that assigns its own partitions asks before it has anything to do with the group.
    let is_consumer = query.named.is_some() && user(call).is_open(group);
    if !is_consumer && !user(call).may_view(query.group, group) {
        return Err(Error::GroupAuthorizationFailed);
    }
    if let Some((id, epoch)) = query.member.filter(|_| group.uses_consumer_protocol) {
        group.consumers.may_fetch_offsets(id, epoch)?;
    }
    Ok(Some(group.topics.clone()))
}

async fn fetch(call: &Call, query: &Query<'_>, shared: &mut Shared) -> Answer<Offsets> {
    let name = query.group;
    let named = query.named.as_deref();
    let coordinator = coordinator(call, name).await?;
    // A partition's new consumer must see the last commit of the previous one, even if that is still under way.
    drop(coordinator.gate(name).write().await);
    coordinator.confirm().await?;
    let recorded = coordinator.with(|registry, _| admit(call, registry, query))?;
    let topics = match (named, recorded) {
        (Some(_), _) => BTreeMap::new(),
        (None, Some(recorded)) => {
            let cursors = match &shared.recent_cursors {
                Some(cursors) => cursors,
                None => &*shared.recent_cursors.insert(unrecorded::recent(call).await?),
            };
            cursors.topics_of(name, recorded)
        }
        (None, None) => {
            let cursors = match &shared.cursors {
                Some(cursors) => cursors,
                None => &*shared.cursors.insert(unrecorded::search(call).await?),
            };
            if cursors.is_partial {
                return Err(Error::NotCoordinator);
            }
            cursors.topics_of(name, BTreeMap::new())
        }
    };
    let wanted = named.map_or_else(|| partitions::all_of(&topics), <[_]>::to_vec);
    let mut unstable = Vec::new();
    if shared.require_stable {
        unstable = holds::unstable(call, &coordinator, name).await?;
    }
    let cursor = names::cursor_name(name);
    let bytes = AtomicUsize::new(0);
    let read = |index: usize| read(call, wanted[index], &cursor, &bytes);
    let answers = partitions::each(0..wanted.len(), shared.deadline, read).await;

    let mut existing = Vec::new();
    let mut with_offsets = BTreeSet::new();
    for (&(topic, index), answer) in wanted.iter().zip(&answers) {
        match answer {
            // A monitor changes nothing.
            Ok(_) if !user(call).may_read(topic) => {}
            Ok(found) => {
                existing.extend(found.current_epoch.map(|epoch| Used { topic, index, epoch }));
                with_offsets.extend(found.offset.map(|_| topic));
            }
            Err(Error::TopicAuthorizationFailed) => {}
            Err(error) => return Err(*error),
        }
    }
    // Cursors that were set from outside become part of an existing group. If it is full, they are still returned.
    coordinator.with(|registry, time| {
        // Only consumers name their partitions, and continue from the answer.
        let resumed: &[Used<'_>] = if named.is_some() { &existing } else { &[] };
        let concerns_group = match registry.get(name) {
            Some(group) => !existing.is_empty() && user(call).may_enter(name, group),
            None => resumed.iter().any(|used| used.epoch != 0) && user(call).may_change(name),
        };
        if !concerns_group {
            return Ok(());
        }
        registry.change(name, user(call), time, |group, capacity| {
            let subscribed = group.subscribed_topics().unwrap_or_default();
            let own = existing.iter().filter(|used| {
                with_offsets.contains(used.topic) || subscribed.contains(used.topic)
            });
            let topics = own.map(|used| (used.topic, used.index.saturating_add(1))).collect();
            group.dismiss_if_forked(resumed, time.running);
            if group.use_topics(&topics, capacity).is_ok() {
                group.note_epochs(resumed);
            }
            Ok(())
        })
    })?;
    let has_offset =
        |answer: &Answer<Committed>| answer.as_ref().is_ok_and(|found| found.offset.is_some());
    let answers = wanted.into_iter().zip(answers);
    let answers = answers.filter(|(_, answer)| named.is_some() || has_offset(answer));
    let answers = answers.map(|((topic, index), answer)| {
        let is_unstable = answer.is_ok() && unstable.iter().any(|hold| hold.covers(topic, index));
        ((topic, index), if is_unstable { Err(Error::UnstableOffsetCommit) } else { answer })
    });
    Ok(by_topic(answers))
}

/// Reads the cursor without the cache of topics, which may not know a new partition yet.
async fn read(
    call: &Call,
    (topic, index): (&str, i32),
    cursor: &str,
    bytes: &AtomicUsize,
) -> Answer<Committed> {
    if index < 0 || !could_be_topic(topic) {
        return Ok(Committed::default());
    }
    // The log comes first. If it forks in between, the old epoch makes the consumer check again.
    let log = match topics::describe_log(call, &topics::log_name(topic, index))
        .await
        .map_err(partitions::error)
    {
        Err(Error::UnknownTopicOrPartition) => return Ok(Committed::default()),
        log => log?,
    };
    let epochs = Epochs::of(&log);
    let current_epoch = Some(epochs.current());
    let level = Consistency::new(topics::level_of(call, !log.mirror.is_empty()));
    let info = match call.caller.client.cursor_with(&log.name, cursor, &level).await {
        Ok(info) => info,
        Err(error) => {
            return match error.kind() {
                ErrorKind::CursorNotFound | ErrorKind::LogNotFound => {
                    Ok(Committed { current_epoch, ..Committed::default() })
                }
                _ => Err(partitions::error(error)),
            };
        }
    };
    let metadata = String::from_utf8_lossy(&info.state).into_owned();
    if bytes.fetch_add(metadata.len(), Ordering::Relaxed) > MAX_METADATA_BYTES {
        return Err(Error::OffsetMetadataTooLarge);
    }
    let offset = info.commit.map_or(info.offset, |commit| commit.offset);
    let epoch = (1..=log.next_offset).contains(&offset).then(|| epochs.at(offset - 1));
    Ok(Committed { offset: Some(offset.cast_signed()), metadata, epoch, current_epoch })
}

fn could_be_topic(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=249).contains(&name.len()) && name.bytes().all(allowed)
}
