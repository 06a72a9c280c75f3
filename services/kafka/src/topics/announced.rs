//! The leader epochs that Metadata announces, and what else it learns about further partitions.
//!
//! An epoch that is too low is harmless: the client's fetch is fenced, and it asks again. So the
//! epochs of further partitions come from one quick listing, and are 0 while they are unknown.

use std::{
    collections::{HashMap, HashSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use quorate_client::{Consistency, LogInfo, topic::TopicError};
use quorate_proto::topics::Mark;
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use super::{cache::Summary, epochs::NO_EPOCH, log_name, topics_of};
use crate::call::Call;

const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// For one topic. Clients refresh their metadata every few minutes, so these include the old ones.
const MAX_TOLD: usize = 1000;
const CONCURRENCY: usize = 32;
/// Partitions that one request examines because they were not listed.
const MAX_EXAMINED: usize = 128;
const MAX_REMEMBERED_TOPICS: usize = 100_000;

/// What is known of the partitions after the first, by the name of the log.
#[derive(Default)]
pub(super) struct Later {
    epochs: HashMap<String, i32>,
    groups: HashMap<String, u32>,
    lost: HashSet<String>,
    /// A listing has failed, or has left out groups.
    pub is_partial: bool,
}

impl Later {
    /// Those of one topic. Its partitions usually fork together, so those for which the listing
    /// shows otherwise are looked up. Consumers then don't depend on the listing's success.
    pub async fn of(call: &Call, name: &str, topic: &Summary) -> Self {
        let mut later = Self::list(call, name).await;
        if topic.first.epochs.current() == 0 {
            return later;
        }
        let mut missing: Vec<i32> = (1..topic.partitions).collect();
        missing.retain(|index| later.epoch(&log_name(name, *index)) == 0);
        let look_up = |index: i32| call.gateway.topics.partition(call, name, index);
        let mut lookups = stream::iter(missing).map(look_up).buffer_unordered(CONCURRENCY);
        let deadline = Instant::now() + LIST_TIMEOUT;
        while let Ok(Some(found)) = timeout_at(deadline, lookups.next()).await {
            later
                .epochs
                .extend(found.ok().map(|found| (found.log.to_string(), found.epochs.current())));
        }
        later
    }

    async fn list(call: &Call, topic: &str) -> Self {
        let client = call.caller.client.with_timeout(LIST_TIMEOUT);
        let prefix = format!("{topic}/");
        let any = Consistency::eventual();
        let mut later = Self::default();
        let mut token: Option<String> = None;
        loop {
            let page = client.list_describable_logs(&prefix, 0, token.as_deref(), &any);
            let Ok(Ok(page)) = timeout(LIST_TIMEOUT, page).await else {
                return Self { is_partial: true, ..later };
            };
            later.is_partial = !page.missing_groups.is_empty();
            page.logs.iter().for_each(|log| later.note(log));
            token = page.next_page;
            if token.is_none() {
                return later;
            }
        }
    }

    pub fn note(&mut self, log: &LogInfo) {
        if Mark::of(log).is_none() {
            return;
        }
        self.groups.insert(log.name.clone(), log.group);
        if log.fork_number() > 0 {
            self.epochs.insert(log.name.clone(), log.fork_number().cast_signed());
        }
    }

    /// Asks about the partitions that a complete listing lacks. It changes nothing in the cluster.
    pub async fn find_lost(&mut self, call: &Call, listed: Vec<&Summary>) {
        if self.is_partial {
            return;
        }
        let mut unlisted = Vec::new();
        for topic in listed {
            let Some(id) = topic.id else { continue };
            let lacks = |index: &i32| self.group(&log_name(&topic.first.log, *index)).is_none();
            let indexes = (1..topic.partitions).filter(lacks).take(MAX_EXAMINED - unlisted.len());
            unlisted.extend(indexes.map(|index| (topic.first.log.clone(), id, index)));
        }
        let topics = &topics_of(call).dry_run(true);
        let examine = |(topic, id, index): (Arc<str>, Uuid, i32)| async move {
            let found = topics.later_partition(&topic, id, index.cast_unsigned()).await;
            matches!(found, Err(TopicError::Lost { .. })).then(|| log_name(&topic, index))
        };
        let mut lookups = stream::iter(unlisted).map(examine).buffer_unordered(CONCURRENCY);
        let deadline = Instant::now() + LIST_TIMEOUT;
        while let Ok(Some(lost)) = timeout_at(deadline, lookups.next()).await {
            self.lost.extend(lost);
        }
    }

    pub fn extend(&mut self, other: Self) {
        self.epochs.extend(other.epochs);
        self.groups.extend(other.groups);
        self.is_partial |= other.is_partial;
    }

    pub fn group(&self, log: &str) -> Option<u32> {
        self.groups.get(log).copied()
    }

    pub fn is_lost(&self, log: &str) -> bool {
        self.lost.contains(log)
    }

    pub fn epoch(&self, log: &str) -> i32 {
        self.epochs.get(log).copied().unwrap_or(0)
    }
}

/// The topics that were announced as forked, with the connections that were told otherwise since.
///
/// A topic that is created again has epoch 0. Java's clients ignore a partition whose epoch has
/// fallen, unless they are first told that it has none. franz-go waits while it is told that, so
/// each connection is told once.
#[derive(Default)]
pub(crate) struct Announced(Mutex<HashMap<String, HashSet<SocketAddr>>>);

impl Announced {
    /// What to announce instead of 0 for the partitions of a topic whose first has `first_epoch`.
    pub(super) fn unforked(&self, topic: &str, first_epoch: i32, peer: SocketAddr) -> i32 {
        let mut topics = self.0.lock();
        if first_epoch > 0 {
            if topics.len() >= MAX_REMEMBERED_TOPICS {
                topics.clear();
            }
            topics.insert(topic.to_owned(), HashSet::new());
        } else if let Some(told) = topics.get_mut(topic) {
            if told.len() >= MAX_TOLD {
                topics.remove(topic);
            } else if told.insert(peer) {
                return NO_EPOCH;
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_is_withdrawn_once_for_each_connection_before_it_falls() {
        let announced = Announced::default();
        let ask = |epoch, port: u16| announced.unforked("t", epoch, ([127, 0, 0, 1], port).into());
        assert_eq!([0, 7, 0, 0].map(|epoch| ask(epoch, 1)), [0, 0, NO_EPOCH, 0]);
        assert_eq!(ask(0, 2), NO_EPOCH);
    }
}
