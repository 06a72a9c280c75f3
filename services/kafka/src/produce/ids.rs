//! Producer ids and sequences: those of Kafka's clients, and the gateway's own for batches without any.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use quorate_client::ProducerId;

/// An id is the hour in which it was issued, followed by this many random bits.
const RANDOM_BITS: u32 = 43;

/// A log remembers a producer for this long after its last append.
pub(crate) const REMEMBERED_HOURS: i64 = 24;

/// With more logs than this, all spare ids are dropped. Logs forget them after a day.
const MAX_LOGS: usize = 16_384;

fn hour() -> i64 {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    (seconds / 3600) as i64
}

pub(crate) fn issue() -> i64 {
    (hour() << RANDOM_BITS | rand::random_range(0..1_i64 << RANDOM_BITS)) & i64::MAX
}

/// Whether a log may have forgotten the producer because it was idle.
pub(super) fn is_old(id: i64) -> bool {
    hour() - (id >> RANDOM_BITS) >= REMEMBERED_HOURS
}

/// The name of a Kafka producer in logs. All gateways of all releases must agree on it.
pub(crate) fn stored(id: i64) -> ProducerId {
    let mut bytes = *b"kafka\0\0\0\0\0\0\0\0\0\0\0";
    bytes[8..].copy_from_slice(&id.to_be_bytes());
    ProducerId(bytes)
}

/// The place of a batch among those of its producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sequence {
    pub epoch: u32,
    /// The number of records before it in this epoch, modulo 2³¹.
    pub first: u32,
}

impl Sequence {
    pub fn after(self, records: u32) -> Self {
        Self { first: self.first.wrapping_add(records) & i32::MAX as u32, ..self }
    }

    pub fn records_since(self, earlier: Self) -> u32 {
        self.first.wrapping_sub(earlier.first) & i32::MAX as u32
    }
}

/// A producer of the gateway itself, and the sequence of its next batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Own {
    pub id: ProducerId,
    pub next: Sequence,
}

impl Own {
    pub fn new() -> Self {
        Self { id: ProducerId::random(), next: Sequence::default() }
    }

    /// Begins a new epoch. Once the log has a batch of it, it refuses all earlier ones.
    pub fn restart(&mut self) {
        match self.next.epoch.checked_add(1) {
            Some(epoch) => self.next = Sequence { epoch, first: 0 },
            None => *self = Self::new(),
        }
    }
}

/// The gateway's producers that no connection is using, by log. A log stores each producer for a day, so one for each
/// short-lived connection would use up its owner's storage quota.
#[derive(Default)]
pub(super) struct Spares(Mutex<HashMap<Arc<str>, Vec<Own>>>);

impl Spares {
    pub fn take(&self, log: &str) -> Own {
        self.0.lock().get_mut(log).and_then(Vec::pop).unwrap_or_else(Own::new)
    }

    pub fn put(&self, log: Arc<str>, own: Own) {
        let mut logs = self.0.lock();
        if logs.len() >= MAX_LOGS && !logs.contains_key(&log) {
            logs.clear();
        }
        logs.entry(log).or_default().push(own);
    }
}
