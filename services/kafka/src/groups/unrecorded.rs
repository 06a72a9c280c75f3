//! Groups that this site knows only by their cursors, which a link or a restore has brought here.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kafka_protocol::ResponseError as Error;
use quorate_client::{Consistency, CursorInfo, CursorQuery, KAFKA_CURSOR_PREFIX, ListedCursor};
use quorate_proto::topics::{is_topic_name, split_name};
use tokio::time::Instant;

use super::{Answer, names, partitions};
use crate::{
    call::Call,
    scans::{Age, Scans},
    topics,
};

/// A replication group that is down is given up after half of this.
const LIST_TIMEOUT: Duration = Duration::from_secs(4);

/// Topics, each with the number of partitions up to the last that has a cursor.
type Topics = BTreeMap<String, i32>;

/// The Kafka cursors that a caller may see.
#[derive(Default)]
pub struct Cursors {
    by_name: BTreeMap<String, Topics>,
    /// Some logs could not be searched, because their replication group is down.
    pub is_partial: bool,
}

impl Cursors {
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().filter_map(|cursor| names::group_of(cursor))
    }

    pub fn has(&self, group: &str) -> bool {
        self.by_name.contains_key(&names::cursor_name(group))
    }

    /// The recorded topics of a group, and the others in which it has cursors.
    pub fn topics_of(&self, group: &str, mut recorded: Topics) -> Topics {
        for (topic, count) in self.by_name.get(&names::cursor_name(group)).into_iter().flatten() {
            include(&mut recorded, topic, *count);
        }
        recorded
    }
}

fn include(topics: &mut Topics, topic: &str, count: i32) {
    let known = topics.entry(topic.to_owned()).or_default();
    *known = count.max(*known);
}

pub(super) type Searches = Scans<Cursors, Error>;

/// Whether the last commit was made in another cluster. A copy of a cursor starts at epoch 0.
pub fn is_copied(cursor: &CursorInfo) -> bool {
    cursor.commit.is_some_and(|commit| commit.epoch == 0)
}

/// The topic and the index, if the log is named like a partition.
fn partition_of(log: &str) -> Option<(&str, u32)> {
    let place = split_name(log).unwrap_or((log, 0));
    is_topic_name(place.0).then_some(place)
}

/// Like [`search`], but the result may be a few seconds old. Tools ask for the offsets of one group
/// after the other, and one search serves them all.
pub async fn recent(call: &Call) -> Answer<Arc<Cursors>> {
    share_search(call, Age::Recent).await
}

/// Finds the cursors that existed when this call began.
pub async fn search(call: &Call) -> Answer<Arc<Cursors>> {
    share_search(call, Age::Current).await
}

async fn share_search(call: &Call, age: Age) -> Answer<Arc<Cursors>> {
    call.gateway.groups.searches.share(call.caller.id, age, Box::pin(search_logs(call))).await
}

async fn search_logs(call: &Call) -> Answer<Cursors> {
    let client = call.caller.client.with_timeout(LIST_TIMEOUT);
    let query = CursorQuery::default().cursor_prefix(KAFKA_CURSOR_PREFIX).allow_partial(true);
    let mut cursors = Cursors::default();
    let mut token: Option<String> = None;
    loop {
        let page =
            client.list_cursors(&query, token.as_deref()).await.map_err(partitions::error)?;
        cursors.is_partial |= !page.missing_groups.is_empty();
        for ListedCursor { log, cursor, .. } in page.cursors {
            if let Some((cursor, (topic, index))) = cursor.zip(partition_of(&log)) {
                let topics = cursors.by_name.entry(cursor.name).or_default();
                include(topics, topic, index.cast_signed() + 1);
            }
        }
        token = page.next_page;
        if token.is_none() {
            return Ok(cursors);
        }
    }
}

/// Refuses a group that could not commit, because its offsets belong to a mirror's source.
/// Otherwise it would process records again after each restart, and most clients would not say so.
///
/// It gives up quickly: a join must not depend on the topics, and the commit is refused anyway.
pub async fn check_can_commit(
    call: &Call,
    group: &str,
    subscribed: &BTreeSet<String>,
) -> Answer<()> {
    const TIMEOUT: Duration = Duration::from_secs(2);
    if call.gateway.sites.are_several() {
        return Ok(());
    }
    let deadline = Instant::now() + TIMEOUT;
    let subscribed: Vec<&str> = subscribed.iter().map(String::as_str).collect();
    let cursor = names::cursor_name(group);
    let check = |index: usize| has_source_cursor(call, subscribed[index], &cursor);
    let answers = partitions::each(0..subscribed.len(), deadline, check).await;
    let Some(index) = answers.iter().position(|answer| *answer == Ok(true)) else { return Ok(()) };
    call.gateway.report(&format!(
        "refused a member of the group {group:?}: its offsets in {} are copied from the site that \
         writes, so it can't commit here. Use another group.id at this site, or restart the \
         gateways with --other-site",
        subscribed[index]
    ));
    Err(Error::PolicyViolation)
}

async fn has_source_cursor(call: &Call, topic: &str, cursor: &str) -> Answer<bool> {
    let client = &call.caller.client;
    let any = Consistency::eventual();
    if client.describe_log(topic, &any).await.map_err(partitions::error)?.0.mirror.is_empty() {
        return Ok(false);
    }
    for index in 0..call.gateway.topics.count(call, topic).await.map_err(partitions::error)? {
        let log = topics::log_name(topic, index);
        if client.cursor_with(&log, cursor, &any).await.is_ok_and(|found| is_copied(&found)) {
            // The replica may not have heard of a switch to this site yet.
            let log = topics::describe_log(call, &log).await.map_err(partitions::error)?;
            return Ok(!log.mirror.is_empty());
        }
    }
    Ok(false)
}
