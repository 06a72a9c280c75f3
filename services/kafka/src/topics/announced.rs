//! The leader epochs that Metadata announces.
//!
//! An epoch that is too low is harmless: the client's fetch is fenced, and it asks again. So the
//! epochs of further partitions come from one quick listing, and are 0 if that fails.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use quorate_client::{Consistency, LogInfo};
use quorate_proto::topics::Mark;
use tokio::time::{Instant, timeout};

use super::epochs::NO_EPOCH;
use crate::call::Call;

const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// Twice the time after which Java's clients refresh their metadata.
const WITHDRAWN_FOR: Duration = Duration::from_secs(600);
const MAX_REMEMBERED_TOPICS: usize = 100_000;

/// The epochs above 0 of partitions after the first, by the name of the log.
#[derive(Default)]
pub(super) struct Later(HashMap<String, i32>);

impl Later {
    /// Lists the partitions of one topic.
    pub async fn of(call: &Call, topic: &str) -> Self {
        let client = call.caller.client.with_timeout(LIST_TIMEOUT);
        let prefix = format!("{topic}/");
        let any = Consistency::eventual();
        let mut later = Self::default();
        let mut token: Option<String> = None;
        loop {
            let page = client.list_available_logs(&prefix, 0, token.as_deref(), &any);
            let Ok(Ok(page)) = timeout(LIST_TIMEOUT, page).await else { return later };
            page.logs.iter().for_each(|log| later.note(log));
            token = page.next_page;
            if token.is_none() {
                return later;
            }
        }
    }

    pub fn note(&mut self, log: &LogInfo) {
        if log.fork_number() > 0 && Mark::of(log).is_some() {
            self.0.insert(log.name.clone(), log.fork_number().cast_signed());
        }
    }

    pub fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub fn epoch(&self, log: &str) -> i32 {
        self.0.get(log).copied().unwrap_or(0)
    }
}

/// The topics that were announced as forked, and since when they are not.
///
/// A topic that is created again has epoch 0. Java's clients ignore a partition whose epoch has
/// fallen, unless they are first told that it has none.
#[derive(Default)]
pub(crate) struct Announced(Mutex<HashMap<String, Option<Instant>>>);

impl Announced {
    /// What to announce instead of 0 for the partitions of a topic whose first has `first_epoch`.
    pub(super) fn unforked(&self, topic: &str, first_epoch: i32) -> i32 {
        let mut topics = self.0.lock();
        if first_epoch > 0 {
            if topics.len() >= MAX_REMEMBERED_TOPICS {
                topics.clear();
            }
            topics.insert(topic.to_owned(), None);
        } else if let Some(since) = topics.get_mut(topic) {
            if since.get_or_insert_with(Instant::now).elapsed() < WITHDRAWN_FOR {
                return NO_EPOCH;
            }
            topics.remove(topic);
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_epoch_is_withdrawn_before_it_falls() {
        let announced = Announced::default();
        assert_eq!([0, 7, 0, 0].map(|epoch| announced.unforked("t", epoch)), [0, 0, -1, -1]);
        tokio::time::advance(WITHDRAWN_FOR).await;
        assert_eq!(announced.unforked("t", 0), 0);
    }
}
