//! Topic ids (KIP-516), and finding the topic that has one.
//!
//! An id is a hash of the topic's name and the time at which its first log was created. A mirror,
//! a promotion, a split and a restore all keep that time, so running clients keep their topics.
//! The id in a topic's attributes would not do: a plain log gets one only when it grows.

use std::{collections::HashMap, mem, sync::Arc, time::Duration};

use kafka_protocol::{ResponseError, messages::TopicName, protocol::StrBytes};
use parking_lot::Mutex;
use quorate_client::{Client, Consistency, LogInfo};
use quorate_proto::{groups::name_groups, topics::is_topic_name};
use tokio::{sync::Semaphore, time::Instant};
use uuid::{Builder, Uuid};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::each::before;
use crate::{call::Call, refusal::Refusal};

/// Ids in each of the directory's two generations. One takes at most about 350 bytes.
const GENERATION: usize = 30_000;
/// Each holds one page of logs.
const CONCURRENT_SEARCHES: usize = 4;
/// For a whole search. It is below the ten seconds after which several clients give up.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(8);
/// For one page of logs. A group is given up after half of it.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// A consumer keeps asking for a deleted topic, and must not cause a search with every fetch.
const MISSING_FOR: Duration = Duration::from_secs(2);
/// The ids that were not found, for all callers together.
const MAX_MISSING: usize = 10_000;

/// The version of UUIDs whose bits an application defines.
const CUSTOM_UUID: usize = 8;

/// The id of the topic that begins with this log. All gateways of all releases must agree on it.
pub(super) fn topic_id(first: &LogInfo) -> Uuid {
    let mut bytes = xxh3_128_with_seed(first.name.as_bytes(), first.created_ms).to_be_bytes();
    // Kafka prints ids in base64, and command lines would take a leading dash for an option.
    bytes[0] &= 0x7f;
    Builder::from_custom_bytes(bytes).into_uuid()
}

pub(crate) fn unknown_id(id: Uuid) -> Refusal {
    let message = format!("no topic has the id {id}; it may have been deleted and created again");
    Refusal::new(ResponseError::UnknownTopicId, message)
}

/// The names behind the ids that this gateway has seen. An id never gets another name.
///
/// Callers share it, so a name may be shown only after a lookup with the caller's permissions.
pub(super) struct Directory {
    names: Mutex<Names>,
    /// By caller, while some of its requests wait.
    searches: Mutex<HashMap<u64, Arc<Searches>>>,
    /// When and why a caller's search for an id has failed.
    missing: Mutex<HashMap<(u64, Uuid), (Instant, Refusal)>>,
    permits: Semaphore,
}

/// When the young generation is full, it replaces the old one. An id that is used moves to the young one.
#[derive(Default)]
struct Names {
    young: HashMap<Uuid, TopicName>,
    old: HashMap<Uuid, TopicName>,
}

impl Names {
    fn get(&mut self, id: Uuid) -> Option<TopicName> {
        if let Some(name) = self.young.get(&id) {
            return Some(name.clone());
        }
        let name = self.old.remove(&id)?;
        self.insert(id, name.clone());
        Some(name)
    }

    fn insert(&mut self, id: Uuid, name: TopicName) {
        if self.young.len() >= GENERATION {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(id, name);
    }

    /// Adds an id, and returns whether it fits. One that nobody has asked for displaces no other.
    fn note(&mut self, id: Uuid, name: &str, is_wanted: bool) -> bool {
        if self.young.contains_key(&id) {
            return true;
        }
        let fits = is_wanted || self.young.len() < GENERATION;
        if fits {
            self.insert(id, TopicName(StrBytes::from_string(name.to_owned())));
        }
        fits
    }
}

/// Held during a caller's listing. It has the last one that put all ids into the directory.
type Searches = tokio::sync::Mutex<Option<Listing>>;

/// A linearizable listing. It answers all searches that began before it.
struct Listing {
    began: Instant,
    result: Result<(), Refusal>,
}

struct Listed {
    missing_groups: Vec<u32>,
    has_noted_all: bool,
}

impl Default for Directory {
    fn default() -> Self {
        Self {
            names: Mutex::default(),
            searches: Mutex::default(),
            missing: Mutex::default(),
            permits: Semaphore::new(CONCURRENT_SEARCHES),
        }
    }
}

impl Directory {
    pub fn get(&self, id: Uuid) -> Option<TopicName> {
        self.names.lock().get(id)
    }

    pub fn note(&self, id: Uuid, name: &str) {
        self.names.lock().note(id, name, true);
    }

    /// The name of the topic that has or had this id. The first use of an id lists the caller's logs.
    pub async fn name_of(&self, call: &Call, id: Uuid) -> Result<TopicName, Refusal> {
        match self.get(id) {
            Some(name) => Ok(name),
            // It is no id at all, or one from Kafka.
            None if id.get_version_num() != CUSTOM_UUID => Err(unknown_id(id)),
            None => Box::pin(self.search(call, id)).await,
        }
    }

    async fn search(&self, call: &Call, id: Uuid) -> Result<TopicName, Refusal> {
        let key = (call.caller.id, id);
        if let Some((failed, refusal)) = self.missing.lock().get(&key)
            && failed.elapsed() < MISSING_FOR
        {
            return Err(refusal.clone());
        }
        let asked = Instant::now();
        let listed = before(asked + SEARCH_TIMEOUT, self.list(call, id, asked)).await;
        if let Some(name) = self.get(id) {
            return Ok(name);
        }
        let refusal = listed.err().unwrap_or_else(|| unknown_id(id));
        let mut missing = self.missing.lock();
        if missing.len() >= MAX_MISSING {
            missing.clear();
        }
        missing.insert(key, (Instant::now(), refusal.clone()));
        Err(refusal)
    }

    fn searches_of(&self, caller: u64) -> Arc<Searches> {
        let mut searches = self.searches.lock();
        searches.retain(|_, searches| Arc::strong_count(searches) > 1);
        searches.entry(caller).or_default().clone()
    }

    /// Succeeds if the id is in the directory afterwards, or if a listing after `asked` lacks it.
    async fn list(&self, call: &Call, id: Uuid, asked: Instant) -> Result<(), Refusal> {
        let searches = self.searches_of(call.caller.id);
        let mut last = searches.lock().await;
        if self.get(id).is_some() {
            return Ok(());
        }
        if let Some(last) = last.as_ref().filter(|last| last.began > asked) {
            return last.result.clone();
        }
        let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let client = call.caller.client.with_timeout(PAGE_TIMEOUT);
        let began = Instant::now();
        // Any replica will do for a name, also without a majority. Only a miss needs proof.
        self.list_at(&client.with_circuit_breaker(false), id, &Consistency::eventual()).await?;
        if self.get(id).is_some() {
            return Ok(());
        }
        let listed = self.list_at(&client, id, &Consistency::linearizable()).await?;
        let result = match listed.missing_groups.as_slice() {
            [] => Ok(()),
            missing => {
                let groups = name_groups(missing);
                let message = format!("the topic may be in {groups}, which did not answer");
                Err(Refusal::new(ResponseError::RequestTimedOut, message))
            }
        };
        *last = listed.has_noted_all.then(|| Listing { began, result: result.clone() });
        result
    }

    /// Notes the ids of the topics that the caller may use: `wanted`, and the others that fit.
    async fn list_at(
        &self,
        client: &Client,
        wanted: Uuid,
        consistency: &Consistency,
    ) -> Result<Listed, Refusal> {
        let mut has_noted_all = true;
        let mut token = None;
        loop {
            let page = client.list_describable_logs("", 0, token.as_deref(), consistency).await?;
            for log in page.logs.iter().filter(|log| is_topic_name(&log.name)) {
                let id = topic_id(log);
                has_noted_all &= self.names.lock().note(id, &log.name, id == wanted);
            }
            token = page.next_page;
            if token.is_none() {
                return Ok(Listed { missing_groups: page.missing_groups, has_noted_all });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id_of(name: &str, created_ms: u64) -> Uuid {
        topic_id(&LogInfo { name: name.to_owned(), created_ms, ..LogInfo::default() })
    }

    #[test]
    fn an_id_depends_only_on_the_name_and_the_time_of_creation() {
        let id = id_of("orders", 1000);
        assert_eq!(
            id.to_string(),
            "51ec8c73-4558-8b90-bd02-70c8af18e544",
            "gateways of different releases must agree"
        );
        assert_eq!(id.get_version_num(), CUSTOM_UUID);
        assert!(id != id_of("orders", 1001) && id != id_of("orderz", 1000));
        let name = "orders".to_owned();
        let restored = LogInfo { name, created_ms: 1000, incarnation: 7, ..LogInfo::default() };
        assert_eq!(topic_id(&restored), id);
    }

    #[test]
    fn the_directory_is_bounded_and_keeps_the_ids_in_use() {
        let mut names = Names::default();
        let used = id_of("used", 0);
        names.note(used, "used", true);
        for time in 0..3 * GENERATION as u64 {
            names.note(id_of("other", time), "other", true);
            assert!(!time.is_multiple_of(1000) || names.get(used).is_some());
        }
        for time in 0..3 * GENERATION as u64 {
            names.note(id_of("listed", time), "listed", false);
        }
        assert!(names.young.len() + names.old.len() <= 2 * GENERATION);
        assert_eq!(names.get(used).unwrap().as_str(), "used");
    }
}
