//! The partitions that a consumer fetches. A request without a session gets one that ends with it.
//!
//! A request works only on the *active* partitions: those that it names, and those with news. Every other partition
//! is at the end of its log, and subscribed to its watch.

use std::{collections::HashMap, mem, sync::Arc, time::Duration};

use kafka_protocol::messages::FetchRequest;
use tokio::time::Instant;

use super::{
    news::{IDS_SINCE, News, PartitionName, TopicKey},
    slot::Slot,
    watch::TRUSTED_FOR,
};

/// An active partition is looked up this often, which finds changed settings.
const LOOK_UP_EVERY: Duration = Duration::from_secs(1);

/// The memory of a session without partitions.
const SESSION_BYTES: usize = 2048;

/// The memory of a partition, apart from its topic's name. Hash tables can be half empty.
const SLOT_BYTES: usize = 2 * size_of::<Slot>() + 128;

/// What the lookups of a session's logs depend on.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Basis {
    pub request_version: i16,
    pub topic_changes: u64,
    pub redirections: Option<u64>,
}

pub(super) struct Session {
    /// In the order of their turns. Empty between requests.
    pub active: Vec<Slot>,
    resting: HashMap<PartitionName, Slot>,
    news: Arc<News>,
    next_turn: u64,
    basis: Basis,
    /// The watches of all resting partitions are trusted until then.
    review_at: Instant,
    bytes: usize,
}

impl Session {
    pub fn new() -> Self {
        Self {
            active: Vec::new(),
            resting: HashMap::new(),
            news: Arc::default(),
            next_turn: 0,
            basis: Basis::default(),
            review_at: Instant::now(),
            bytes: SESSION_BYTES,
        }
    }

    /// The memory that it takes between requests.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a request of this version names topics in the same way as the previous one.
    pub fn continues_in(&self, version: i16) -> bool {
        (version >= IDS_SINCE) == (self.basis.request_version >= IDS_SINCE)
    }

    /// Adds or updates the partitions that a request names.
    pub fn update(&mut self, request: &FetchRequest) {
        assert!(self.active.is_empty(), "a session serves one request at a time");
        let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        // Without a session, partitions take turns by chance, even if a client always lists them in the same order.
        let rotation = rand::random_range(0..count.max(1));
        let mut position = 0;
        for wanted in &request.topics {
            let topic = TopicKey::of(&wanted.topic, wanted.topic_id);
            for partition in &wanted.partitions {
                let name = PartitionName { topic: topic.clone(), index: partition.partition };
                let turn = self.next_turn + ((position + rotation) % count) as u64;
                let slot = self.resting.entry(name.clone()).or_insert_with(|| {
                    self.bytes += SLOT_BYTES + topic.name().len();
                    Slot::new(name.clone(), position, turn)
                });
                slot.update(partition);
                self.news.add(name);
                position += 1;
            }
        }
        self.next_turn += count as u64;
    }

    /// Removes the partitions that a request wants forgotten.
    pub fn forget(&mut self, request: &FetchRequest) {
        for forgotten in &request.forgotten_topics_data {
            let topic = TopicKey::of(&forgotten.topic, forgotten.topic_id);
            for &index in &forgotten.partitions {
                if self.resting.remove(&PartitionName { topic: topic.clone(), index }).is_some() {
                    self.bytes -= SLOT_BYTES + topic.name().len();
                }
            }
        }
        if !request.forgotten_topics_data.is_empty() {
            self.resting.shrink_to_fit();
        }
    }

    /// Activates the partitions with news, or all of them if their logs have to be looked up again.
    pub fn activate(&mut self, basis: Basis, needs_all: bool) {
        let now = Instant::now();
        let news = self.news.take();
        let needs_all = needs_all || basis != self.basis;
        self.basis = basis;
        if needs_all {
            self.active.extend(self.resting.drain().map(|(_, slot)| slot));
        }
        self.active.extend(news.iter().filter_map(|name| self.resting.remove(name)));
        if now >= self.review_at {
            self.review(now);
        }
        for slot in self.active.iter_mut().filter(|slot| !slot.is_turned_away()) {
            if needs_all || slot.looked_up.is_none_or(|at| now >= at + LOOK_UP_EVERY) {
                slot.source = None;
                slot.looked_up = Some(now);
            }
        }
        self.active.sort_by_cached_key(|slot| slot.turn);
    }

    /// Activates the partitions whose watches are not trusted any more, and keeps the other watches alive.
    fn review(&mut self, now: Instant) {
        self.review_at = now + TRUSTED_FOR;
        let expired = self.resting.extract_if(|_, slot| {
            let until = slot.watched().map_or(now, |(_, watch)| watch.trusted_until(now));
            if until > now {
                self.review_at = self.review_at.min(until);
            }
            until <= now
        });
        self.active.extend(expired.map(|(_, slot)| slot));
    }

    /// Waits until a partition has news.
    pub async fn wait(&mut self) {
        for slot in self.active.iter_mut().filter(|slot| !slot.is_down()) {
            slot.subscribe(&self.news);
        }
        self.news.wait().await;
    }

    /// Moves the partitions that get records to the end of the queue.
    pub fn rotate(&mut self) {
        for slot in self.active.iter_mut().filter(|slot| slot.chunk.is_some()) {
            slot.turn = self.next_turn;
            self.next_turn += 1;
        }
    }

    /// Ends a request. Only the client advances an offset, so records are sent again until it does.
    pub fn rest(&mut self) {
        let now = Instant::now();
        for mut slot in mem::take(&mut self.active) {
            assert!(slot.chunk.is_none(), "a session holds no records between requests");
            match slot.watched() {
                // Leaving a partition out of an answer claims that its watermark is still valid.
                Some((_, watch)) => self.review_at = self.review_at.min(watch.trusted_until(now)),
                None => slot.source = None,
            }
            slot.next = slot.offset;
            slot.subscribe(&self.news);
            self.resting.insert(slot.name.clone(), slot);
        }
    }
}
