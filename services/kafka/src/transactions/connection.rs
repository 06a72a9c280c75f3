//! What a connection remembers between requests, and whether its client still waits.
//!
//! Forgetting any of it is safe, so each map is cleared when it is full.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

use super::{
    row::Transaction,
    transitions::{NO_CONNECTION, Via},
};
use crate::refusal::Refusal;

/// Most connections have one producer.
const MAX_PRODUCERS: usize = 16;

/// Enough for the input partitions of a large application.
const MAX_CURSORS: usize = 4096;

/// A client closes the connection of a request on which it gives up. This is how long the end of the connection may
/// take to follow the request, which covers one retransmission.
pub(super) const HOLD: Duration = Duration::from_millis(500);

/// The records that a connection has newly staged in one transaction, by the tag of their partition.
struct Staged {
    number: u64,
    records: HashMap<i64, u64>,
}

#[derive(Default)]
struct Memory {
    /// By producer id.
    staged: HashMap<i64, Staged>,
    /// Hashes of the groups' cursors that are known to accept commits.
    cursors: HashSet<u64>,
}

pub(crate) struct Connection {
    id: u64,
    is_closed: watch::Sender<bool>,
    memory: Mutex<Memory>,
}

impl Default for Connection {
    fn default() -> Self {
        Self {
            id: rand::random_range(NO_CONNECTION + 1..u64::MAX),
            is_closed: watch::Sender::new(false),
            memory: Mutex::default(),
        }
    }
}

impl Connection {
    /// The client has closed its side, although a request is unanswered.
    pub fn note_closed(&self) {
        self.is_closed.send_replace(true);
    }

    /// `held_in`: the transaction in which the request has passed [`Self::hold`].
    pub(super) fn via(&self, held_in: Option<Transaction>) -> Via {
        Via { connection: self.id, held_in }
    }

    /// Its id, unless its client has given up on it.
    pub(super) fn id_if_open(&self) -> Option<u64> {
        (!*self.is_closed.borrow()).then_some(self.id)
    }

    /// Waits for a sign that the client has given up on the current request, and refuses the request then.
    pub(super) async fn hold(&self) -> Result<(), Refusal> {
        let mut is_closed = self.is_closed.subscribe();
        if timeout(HOLD, is_closed.wait_for(|is_closed| *is_closed)).await.is_err() {
            return Ok(());
        }
        let message = "the request was ignored, because its client has closed the connection";
        Err(Refusal::new(ResponseError::CoordinatorLoadInProgress, message))
    }

    /// Counts newly staged records, and returns how many this connection has staged for the partition before them.
    pub(super) fn count_staged(&self, transaction: Transaction, tag: i64, records: u64) -> u64 {
        let Transaction { producer_id, number } = transaction;
        let all = &mut self.memory.lock().staged;
        if all.len() >= MAX_PRODUCERS && !all.contains_key(&producer_id) {
            all.clear();
        }
        let empty = || Staged { number, records: HashMap::new() };
        let staged = all.entry(producer_id).or_insert_with(empty);
        if staged.number != number {
            *staged = empty();
        }
        let count = staged.records.entry(tag).or_default();
        std::mem::replace(count, *count + records)
    }

    pub(super) fn knows_cursor(&self, hash: u64) -> bool {
        self.memory.lock().cursors.contains(&hash)
    }

    pub(super) fn note_cursor(&self, hash: u64) {
        let cursors = &mut self.memory.lock().cursors;
        if cursors.len() >= MAX_CURSORS {
            cursors.clear();
        }
        cursors.insert(hash);
    }
}
