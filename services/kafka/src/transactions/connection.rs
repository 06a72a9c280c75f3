//! What a connection remembers between requests. Forgetting any of it is safe, so each map is cleared when it is full.

use std::{collections::HashMap, hash::Hash};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;

use super::{
    row::Transaction,
    transitions::{NO_CONNECTION, Via},
};
use crate::refusal::Refusal;

/// Most connections have one producer.
const MAX_PRODUCERS: usize = 16;

/// A request that may be late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Late {
    End,
    Offsets,
}

/// The records that a connection has newly staged in one transaction, by the tag of their partition.
struct Staged {
    number: u64,
    records: HashMap<i64, u64>,
}

#[derive(Default)]
struct Memory {
    /// By producer id: the transaction in which it was told to repeat a request.
    challenges: HashMap<(i64, Late), Transaction>,
    /// By producer id.
    staged: HashMap<i64, Staged>,
}

pub(crate) struct Connection {
    id: u64,
    memory: Mutex<Memory>,
}

impl Default for Connection {
    fn default() -> Self {
        Self { id: rand::random_range(NO_CONNECTION + 1..u64::MAX), memory: Mutex::default() }
    }
}

fn make_space<K: Eq + Hash, V>(map: &mut HashMap<K, V>, key: &K, limit: usize) {
    if map.len() >= limit && !map.contains_key(key) {
        map.clear();
    }
}

impl Connection {
    /// Makes a change for a request that may be late, and remembers if the client is told to repeat it.
    pub(super) fn if_timely(
        &self,
        request: Late,
        transaction: Transaction,
        change: impl FnOnce(Via) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let key = (transaction.producer_id, request);
        let challenged_in = self.memory.lock().challenges.get(&key).copied();
        let result = change(Via { connection: self.id, challenged_in });
        if result.as_ref().is_err_and(|it| it.error == ResponseError::CoordinatorLoadInProgress) {
            let challenges = &mut self.memory.lock().challenges;
            make_space(challenges, &key, 2 * MAX_PRODUCERS);
            challenges.insert(key, transaction);
        }
        result
    }

    /// Counts newly staged records, and returns how many this connection has staged for the partition before them.
    pub(super) fn count_staged(&self, transaction: Transaction, tag: i64, records: u64) -> u64 {
        let Transaction { producer_id, number } = transaction;
        let all = &mut self.memory.lock().staged;
        make_space(all, &producer_id, MAX_PRODUCERS);
        let empty = || Staged { number, records: HashMap::new() };
        let staged = all.entry(producer_id).or_insert_with(empty);
        if staged.number != number {
            *staged = empty();
        }
        let count = staged.records.entry(tag).or_default();
        std::mem::replace(count, *count + records)
    }
}
