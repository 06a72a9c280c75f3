//! Listing topics.

use std::collections::BTreeMap;

use quorate_proto::topics::{self, Mark};

use super::{Pending, Topic, Topics};
use crate::{AvailableLogs, Consistency, LogInfo};

/// Whether lists for people leave out this log, because it is a lock or is for Quorate's own use.
#[must_use]
pub fn is_internal(log: &str) -> bool {
    topics::is_internal(log) || log.starts_with(quorate_proto::route::LOCK_PREFIX)
}

/// A topic in a [`Listing`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listed {
    /// The topic. Its deletion may have begun.
    pub topic: Topic,
    /// The logs of those partitions that were listed, in their order, including the first.
    pub logs: Vec<LogInfo>,
}

/// Logs, grouped into topics. Internal logs and schedules are left out.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// The topics, including plain logs, sorted by name.
    pub topics: Vec<Listed>,
    /// Partitions whose topic was not listed, and logs with invalid attributes.
    pub strays: Vec<LogInfo>,
    /// The groups that did not answer. Their logs are left out.
    pub missing_groups: Vec<u32>,
    /// The first of several sites is down, so the logs that no link covers are left out.
    pub lacks_first_site: bool,
}

impl Listing {
    /// Groups these logs into topics.
    #[must_use]
    pub fn of(mut logs: Vec<LogInfo>, missing_groups: Vec<u32>) -> Self {
        logs.retain(|log| !is_internal(&log.name) && log.schedule_target().is_none());
        logs.sort_by_cached_key(|log| Mark::of(log).map_or(0, |mark| mark.index));
        let mut topics = BTreeMap::<String, Listed>::new();
        let mut strays = Vec::new();
        for log in logs {
            if let Some(Mark { topic, index, .. }) = Mark::of(&log) {
                match topics.get_mut(topic) {
                    Some(listed) if listed.topic.owns(&log) && index < listed.topic.partitions => {
                        listed.logs.push(log);
                    }
                    _ => strays.push(log),
                }
            } else if let Ok(topic) = Topic::of(log.clone()) {
                topics.insert(log.name.clone(), Listed { topic, logs: vec![log] });
            } else {
                strays.push(log);
            }
        }
        Self {
            topics: topics.into_values().collect(),
            strays,
            missing_groups,
            lacks_first_site: false,
        }
    }
}

impl Topics {
    /// Lists the topics whose names begin with `prefix`, and which the caller may read.
    ///
    /// # Errors
    /// The same as [`Client::list_available_logs`](crate::Client::list_available_logs).
    pub fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Listing> {
        Box::pin(async move {
            let listed = self.logs_below(prefix).await?;
            let listing = Listing::of(listed.logs, listed.missing_groups);
            Ok(Listing { lacks_first_site: listed.lacks_first_site, ..listing })
        })
    }

    /// All pages of the logs with this prefix, as one.
    ///
    /// # Errors
    /// The same as [`Self::list`].
    pub fn logs_below<'a>(&'a self, prefix: &'a str) -> Pending<'a, AvailableLogs> {
        Box::pin(async move {
            let current = Consistency::linearizable();
            let mut logs = Vec::new();
            let mut token = None;
            loop {
                let mut page =
                    self.client.list_available_logs(prefix, 0, token.as_deref(), &current).await?;
                logs.append(&mut page.logs);
                token = page.next_page.take();
                if token.is_none() {
                    return Ok(AvailableLogs { logs, ..page });
                }
            }
        })
    }
}
