//! The fetch sessions of a gateway (KIP-227): their ids, epochs, owners and memory.
//!
//! A session only saves work. A client that gets none, or loses its own, names all partitions in its next request.

use std::{collections::HashMap, time::Duration};

use kafka_protocol::{ResponseError, messages::FetchRequest};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{memory::MIB, session::Session};

/// The id in an answer that grants no session.
pub(super) const NO_SESSION: i32 = 0;

/// The epochs of requests that name all their partitions, and that do or don't want a new session.
const OPENING_EPOCH: i32 = 0;
const CLOSING_EPOCH: i32 = -1;

const BUDGET_BYTES: usize = 32 * MIB;

/// One caller must leave some of the budget to the others.
pub(super) const CALLER_BYTES: usize = BUDGET_BYTES / 4 * 3;

/// Kafka protects an unused session from eviction for equally long.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(120);

/// Some clients ask for a session in every request, and never use it.
const NEW_KEPT_FOR: Duration = Duration::from_secs(10);

const EXPIRE_EVERY: Duration = Duration::from_secs(1);

/// A session while a request uses it.
pub(super) struct Opened {
    pub id: i32,
    /// The answer leaves out the partitions without changes.
    pub is_incremental: bool,
    pub session: Session,
}

struct Entry {
    caller: u64,
    next_epoch: i32,
    expires: Instant,
    bytes: usize,
    /// `None` while a request uses it, and if that request's connection has ended.
    session: Option<Session>,
}

#[derive(Default)]
struct Table {
    entries: HashMap<i32, Entry>,
    used_bytes: usize,
    last_expiry: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Sessions(Mutex<Table>);

impl Sessions {
    /// The session for a request, with the request's changes.
    pub fn open(&self, caller: u64, request: &FetchRequest) -> Result<Opened, ResponseError> {
        self.0.lock().expire();
        let id = request.session_id;
        if matches!(request.session_epoch, OPENING_EPOCH | CLOSING_EPOCH) {
            let mut session = Session::new();
            session.update(request);
            let mut table = self.0.lock();
            table.remove(caller, id);
            let id = match request.session_epoch {
                OPENING_EPOCH => table.insert(caller, session.bytes()),
                _ => NO_SESSION,
            };
            return Ok(Opened { id, is_incremental: false, session });
        }
        let mut session = self.0.lock().take(caller, id, request.session_epoch)?;
        session.update(request);
        session.forget(request);
        self.0.lock().resize(caller, id, session.bytes())?;
        Ok(Opened { id, is_incremental: true, session })
    }

    /// Keeps a session for its next request, unless it was closed in the meantime.
    pub fn keep(&self, caller: u64, Opened { id, is_incremental, mut session }: Opened) {
        if id == NO_SESSION {
            return;
        }
        session.rest();
        if let Ok(entry) = self.0.lock().find(caller, id) {
            entry.expires = Instant::now() + if is_incremental { KEPT_FOR } else { NEW_KEPT_FOR };
            entry.session = Some(session);
        }
    }
}

impl Table {
    /// Another caller's session looks like one that doesn't exist.
    fn find(&mut self, caller: u64, id: i32) -> Result<&mut Entry, ResponseError> {
        let entry = self.entries.get_mut(&id).filter(|entry| entry.caller == caller);
        entry.ok_or(ResponseError::FetchSessionIdNotFound)
    }

    fn take(&mut self, caller: u64, id: i32, epoch: i32) -> Result<Session, ResponseError> {
        let entry = self.find(caller, id)?;
        let is_next = epoch == entry.next_epoch;
        let session = entry.session.take_if(|_| is_next);
        let session = session.ok_or(ResponseError::InvalidFetchSessionEpoch)?;
        entry.next_epoch = epoch.checked_add(1).unwrap_or(1);
        entry.expires = Instant::now() + KEPT_FOR;
        Ok(session)
    }

    fn has_capacity(&self, caller: u64, added_bytes: usize) -> bool {
        let total = self.used_bytes + added_bytes;
        if total <= CALLER_BYTES {
            return true;
        }
        let own = self.entries.values().filter(|entry| entry.caller == caller);
        let own_bytes: usize = own.map(|entry| entry.bytes).sum();
        total <= BUDGET_BYTES && own_bytes + added_bytes <= CALLER_BYTES
    }

    /// The id is random, so that a client from before a restart doesn't continue another one's session.
    fn insert(&mut self, caller: u64, bytes: usize) -> i32 {
        if !self.has_capacity(caller, bytes) {
            return NO_SESSION;
        }
        let mut id = NO_SESSION;
        while id == NO_SESSION || self.entries.contains_key(&id) {
            id = rand::random_range(1..=i32::MAX);
        }
        let expires = Instant::now() + KEPT_FOR;
        self.entries.insert(id, Entry { caller, next_epoch: 1, expires, bytes, session: None });
        self.used_bytes += bytes;
        id
    }

    /// A session that outgrows the budget ends.
    fn resize(&mut self, caller: u64, id: i32, bytes: usize) -> Result<(), ResponseError> {
        let before = std::mem::replace(&mut self.find(caller, id)?.bytes, bytes);
        self.used_bytes = self.used_bytes - before + bytes;
        if bytes > before && !self.has_capacity(caller, 0) {
            self.remove(caller, id);
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        Ok(())
    }

    fn remove(&mut self, caller: u64, id: i32) {
        if let Ok(bytes) = self.find(caller, id).map(|entry| entry.bytes) {
            self.used_bytes -= bytes;
            self.entries.remove(&id);
        }
    }

    fn expire(&mut self) {
        let now = Instant::now();
        if self.last_expiry.is_none_or(|last| now >= last + EXPIRE_EVERY) {
            self.last_expiry = Some(now);
            self.entries.retain(|_, entry| now < entry.expires);
            self.used_bytes = self.entries.values().map(|entry| entry.bytes).sum();
        }
    }
}
