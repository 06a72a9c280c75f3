//! OffsetFetch. A consumer that is told "no offset" skips or repeats records, so only a linearizable read may say so.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicUsize, Ordering},
};

use kafka_protocol::{
    ResponseError as Error,
    messages::{
        OffsetFetchRequest, OffsetFetchResponse,
        offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic},
    },
};
use quorate_client::{Consistency, ErrorKind};

use super::{
    Answer, code,
    deletion::subscribed_topics,
    forks::Used,
    names, partitions,
    tenure::{coordinator, user},
    text, unrecorded,
};
use crate::{
    call::Call,
    topics::{self, Epochs, NO_EPOCH},
};

/// For the metadata of all partitions in one answer.
const MAX_METADATA_BYTES: usize = 32 << 20;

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

pub(crate) async fn offset_fetch(call: &Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let named = request.topics.as_ref().map(|topics| {
        let mut named = BTreeSet::new();
        for topic in topics {
            named.extend(topic.partition_indexes.iter().map(|index| (topic.name.as_str(), *index)));
        }
        Vec::from_iter(named)
    });
    let fetched = fetch(call, &request.group_id, named.as_deref()).await;
    // Version 1 has no field for an error of the whole request, and later clients look only there.
    let error_code = if call.version >= 2 { code(&fetched) } else { 0 };
    let offsets = fetched.unwrap_or_else(|error| {
        let named = named.unwrap_or_default();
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

/// Without `named`, returns all offsets of the group that the caller may read.
async fn fetch(call: &Call, name: &str, named: Option<&[(&str, i32)]>) -> Answer<Offsets> {
    let deadline = partitions::deadline();
    let coordinator = coordinator(call, name).await?;
    // A partition's new consumer must see the last commit of the previous one, even if that is still under way.
    drop(coordinator.gate(name).write().await);
    coordinator.confirm().await?;
    let recorded = coordinator.with(|registry, _| {
        Ok(registry.find(name, user(call))?.map(|group| group.topics.clone()))
    })?;
    let topics = match (named, recorded) {
        (Some(_), _) => BTreeMap::new(),
        (None, Some(recorded)) => unrecorded::recent(call).await?.topics_of(name, recorded),
        (None, None) => {
            let cursors = unrecorded::search(call).await?;
            if cursors.is_partial {
                return Err(Error::NotCoordinator);
            }
            cursors.topics_of(name, BTreeMap::new())
        }
    };
    let wanted = named.map_or_else(|| partitions::all_of(&topics), <[_]>::to_vec);
    let (cursor, bytes) = (names::cursor_name(name), AtomicUsize::new(0));
    let read = |index: usize| read(call, wanted[index], &cursor, &bytes);
    let answers = partitions::each(0..wanted.len(), deadline, read).await;

    let mut existing = Vec::new();
    let mut with_offsets = BTreeSet::new();
    for (&(topic, index), answer) in wanted.iter().zip(&answers) {
        match answer {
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
        if registry.find(name, user(call))?.is_none() && resumed.iter().all(|used| used.epoch == 0)
        {
            return Ok(());
        }
        registry.change(name, user(call), time, |group, capacity| {
            let subscribed = subscribed_topics(group).unwrap_or_default();
            let own = existing.iter().filter(|used| {
                with_offsets.contains(used.topic) || subscribed.contains(used.topic.as_bytes())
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
    Ok(by_topic(answers.filter(|(_, answer)| named.is_some() || has_offset(answer))))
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
                ErrorKind::NotAllowed => Err(Error::TopicAuthorizationFailed),
                ErrorKind::NotAuthenticated => Err(Error::GroupAuthorizationFailed),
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
