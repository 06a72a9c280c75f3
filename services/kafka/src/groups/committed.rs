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
use tokio::time::Instant;

use super::{
    Answer, code, names, partitions,
    tenure::{coordinator, user},
    text,
};
use crate::{call::Call, topics};

/// For the metadata of all partitions in one answer.
const MAX_METADATA_BYTES: usize = 32 << 20;
/// The cursors of a group without a record can be anywhere. This many logs are searched for them.
const MAX_SEARCHED_LOGS: usize = 10_000;

/// An offset and its metadata.
type Committed = Option<(i64, String)>;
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
            let (offset, metadata) = answer.ok().flatten().unwrap_or((-1, String::new()));
            let partition = partition.with_partition_index(index).with_committed_offset(offset);
            partition.with_metadata(Some(metadata.into()))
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
        (None, Some(recorded)) => recorded,
        (None, None) => all_topics(call, deadline).await?,
    };
    let wanted = named.map_or_else(|| partitions::all_of(&topics), <[_]>::to_vec);
    let (cursor, bytes) = (names::cursor_name(name), AtomicUsize::new(0));
    let read = |index: usize| read(call, wanted[index], &cursor, &bytes);
    let answers = partitions::each(0..wanted.len(), deadline, read).await;

    let mut used = BTreeMap::new();
    for (&(topic, index), answer) in wanted.iter().zip(&answers) {
        match answer {
            Ok(Some(_)) => drop(used.insert(topic, index.saturating_add(1))),
            Ok(None) | Err(Error::TopicAuthorizationFailed) => {}
            Err(error) => return Err(*error),
        }
    }
    // Cursors that were set from outside become part of an existing group. If it is full, they are still returned.
    coordinator.with(|registry, time| {
        if registry.find(name, user(call))?.is_none() {
            return Ok(false);
        }
        registry.change(name, user(call), time, |group, capacity| {
            Ok(group.use_topics(&used, capacity).is_ok())
        })
    })?;
    let answers = wanted.into_iter().zip(answers);
    Ok(by_topic(answers.filter(|(_, answer)| named.is_some() || matches!(answer, Ok(Some(_))))))
}

/// Reads the cursor without the cache of topics, which may not know a new partition yet.
async fn read(
    call: &Call,
    (topic, index): (&str, i32),
    cursor: &str,
    bytes: &AtomicUsize,
) -> Answer<Committed> {
    if index < 0 || !could_be_topic(topic) {
        return Ok(None);
    }
    let info = match call.caller.client.cursor(&topics::log_name(topic, index), cursor).await {
        Ok(info) => info,
        Err(error) => {
            return match error.kind() {
                ErrorKind::CursorNotFound | ErrorKind::LogNotFound => Ok(None),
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
    Ok(Some((info.commit.map_or(info.offset, |commit| commit.offset).cast_signed(), metadata)))
}

fn could_be_topic(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=249).contains(&name.len()) && name.bytes().all(allowed)
}

/// The topics among the first logs that the caller may read, each with its number of partitions.
async fn all_topics(call: &Call, deadline: Instant) -> Answer<BTreeMap<String, i32>> {
    let (mut logs, mut next) = (Vec::new(), None);
    let consistency = Consistency::linearizable();
    loop {
        let page = call.caller.client.list_logs("", 0, next.as_deref(), &consistency).await;
        let page = page.map_err(partitions::error)?;
        logs.extend(page.logs.into_iter().map(|log| log.name));
        next = page.next_page;
        if next.is_none() || logs.len() >= MAX_SEARCHED_LOGS {
            break;
        }
    }
    logs.retain(|log| could_be_topic(log));
    let topics = &logs;
    let count = |index: usize| async move {
        match call.gateway.topics.count(call, &topics[index]).await.map_err(partitions::error) {
            Err(Error::UnknownTopicOrPartition | Error::InvalidTopicException) => Ok(0),
            count => count,
        }
    };
    let counts = partitions::each(0..logs.len(), deadline, count).await;
    let (mut topics, mut left) = (BTreeMap::new(), MAX_SEARCHED_LOGS as i32);
    for (topic, count) in logs.into_iter().zip(counts) {
        let count = count?.min(left);
        left -= count;
        topics.insert(topic, count);
    }
    Ok(topics)
}
