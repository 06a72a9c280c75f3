//! A table in memory that knows its age.
//!
//! Changes become visible only together with a header of the tail. So the rows are always exactly
//! the state that this header describes, and its position and age apply to them.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

use bytes::Bytes;
use quorate_proto::v1::ReadHeader;
use tokio::sync::oneshot;

use super::{
    FollowEvent, Follower, Found, FoundMany, MAX_GET_KEYS, MAX_TABLE_KEY_BYTES, Row, Table,
    follow::Proof,
};
use crate::{
    consistency::{Consistency, Level},
    errors::{Effect, Error, Result},
    position::Position,
    runtime,
    session::Reading,
};

/// The cache's age exceeds that of its replica by up to this much.
const HEADER_INTERVAL: Duration = Duration::from_millis(100);

/// A replica that is cut off still serves eventual reads. A tail that is stale for this long is
/// opened again, which gives the client a chance to choose another one.
const STALE: Duration = Duration::from_secs(10);

/// Maximum number of positions that are remembered.
const MAX_POSITIONS: usize = 4096;

/// A copy of a table in memory, which a background task keeps up to date; from [`Table::cached`].
/// Clones share it, and it stops with the last one.
///
/// A read is answered from memory only if that provably meets its [`Consistency`]. Otherwise it
/// goes to the cluster:
///
/// | requirement | met in memory |
/// |---|---|
/// | eventual | always |
/// | bounded | if [`Self::age`] is within the bound |
/// | linearizable, or the table's own level | never |
/// | a bookmark | once the cache has reached it |
/// | a position, also of a session | once the cluster has answered a read with it, and the cache has caught up with that answer |
///
/// A row whose time to live has passed on this machine's clock is never answered from memory,
/// because its deletion can come much later.
///
/// The lowest level that the cluster's operator allows applies, too. Changes appear about ten times
/// a second. A session never goes back from an answer of the cluster. So after one, it may keep
/// asking the cluster for as long as it reads, and the table changes, more often than that.
#[derive(Clone)]
pub struct Cache {
    table: Table,
    prefix: Bytes,
    state: Shared,
    /// The task ends when this is dropped.
    _running: Arc<oneshot::Sender<()>>,
}

#[derive(Clone, Default)]
struct Shared(Arc<RwLock<State>>);

impl Shared {
    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.0.read().expect("nothing panics while holding it")
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write().expect("nothing panics while holding it")
    }
}

#[derive(Default)]
struct State {
    rows: HashMap<Bytes, Row>,
    proof: Option<Proof>,
    /// Positions are opaque. For each of these, a state of the table is known that includes it.
    positions: HashMap<Position, Arc<ReadHeader>>,
    failure: Option<Error>,
}

impl State {
    /// Remembers that `header` includes `positions` and its own.
    fn learn(&mut self, header: &ReadHeader, positions: &[Position]) {
        if self.positions.len() >= MAX_POSITIONS {
            self.positions.clear();
        }
        // Copies, or they would keep whole messages in memory.
        let own = Bytes::copy_from_slice(&header.position);
        let header = Arc::new(ReadHeader { position: own.clone(), ..header.clone() });
        for token in positions.iter().map(Position::as_bytes).chain([&own]) {
            let position = Position::from_bytes(Bytes::copy_from_slice(token));
            self.positions.entry(position).or_insert_with(|| header.clone());
        }
    }

    /// The header of an answer from memory, if the rows meet `required`.
    fn meets(&self, required: &Consistency) -> Option<ReadHeader> {
        let proof = self.proof.as_ref().filter(|_| self.failure.is_none())?;
        let age_ms = proof.age().and_then(|age| age.as_nanos().div_ceil(1_000_000).try_into().ok());
        let within = |level| match level {
            Level::Eventual => true,
            Level::Bounded(bound) => age_ms.is_some_and(|age| Duration::from_millis(age) <= bound),
            Level::Linearizable | Level::OfLog => false,
        };
        // The tail asks for the lowest level, so it is given the lowest that the operator allows.
        let floor = proof.header.given.as_ref().map_or(Some(Level::Eventual), Level::from_wire)?;
        let has = |incarnation, next_offset| {
            proof.header.incarnation == incarnation && proof.header.next_offset >= next_offset
        };
        let bookmark = required.required_bookmark();
        if !(within(required.level())
            && within(floor)
            && bookmark.is_none_or(|bookmark| has(bookmark.incarnation, bookmark.next_offset)))
        {
            return None;
        }
        let mut header = ReadHeader { age_ms, age_known: age_ms.is_some(), ..proof.header.clone() };
        if !matches!(floor, Level::Bounded(_)) {
            header.given = required.level().to_log();
        }
        for position in required.positions() {
            let known = self.positions.get(position)?;
            if known.group != header.group || !has(known.incarnation, known.next_offset) {
                return None;
            }
            // The table is the same in both states, and the answer has to include the position.
            if known.applied_index > header.applied_index {
                (header.term, header.applied_index) = (known.term, known.applied_index);
                header.position = known.position.clone();
            }
        }
        Some(header)
    }
}

impl Table {
    /// Loads all rows into memory, and keeps them up to date.
    ///
    /// ```no_run
    /// # use quorate_client::{Consistency, table::Table};
    /// # async fn check(flags: Table) -> Result<(), quorate_client::Error> {
    /// let flags = flags.cached().await?;
    /// let recent = Consistency::bounded(std::time::Duration::from_secs(1));
    /// let enabled = flags.get("new-checkout", &recent).await?.row.is_some();
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Self::get`], and [`Deadline`](crate::ErrorKind::Deadline) if loading makes no
    /// progress for the client's timeout.
    pub async fn cached(&self) -> Result<Cache> {
        self.cached_prefix(Bytes::new()).await
    }

    /// Like [`Self::cached`], for the keys that start with `prefix`. Reads of other keys go to the
    /// cluster.
    ///
    /// # Errors
    /// The same as [`Self::cached`].
    pub async fn cached_prefix(&self, prefix: impl Into<Bytes>) -> Result<Cache> {
        let prefix = prefix.into();
        let source = Self { client: self.client.detached(), ..self.clone() };
        let follow = source.follow(prefix.clone());
        let follow = follow.header_interval(HEADER_INTERVAL).resume_timeout(None);
        let mut follower = follow.open().await?;
        // A session has seen only what the cache returns, not what it receives.
        follower.leave_session();
        follower.reconnect(Consistency::eventual());
        let state = Shared::default();
        let mut feeder = Feeder { follower, changes: VecDeque::new(), state: state.clone() };
        // The scan's header may name a stricter level than the lowest that is allowed.
        let mut tailing = false;
        while !tailing || state.read().proof.is_none() {
            let Some(step) = runtime::timeout(self.client.timeout(), feeder.step()).await else {
                let message = format!("the table {:?} could not be loaded in time", self.name);
                return Err(Error::deadline(Effect::None, message));
            };
            tailing |= step?;
        }
        let (running, stopped) = oneshot::channel();
        runtime::spawn(async move {
            tokio::select! {
                _ = stopped => {}
                () = feeder.run() => {}
            }
        });
        Ok(Cache { table: self.clone(), prefix, state, _running: Arc::new(running) })
    }
}

/// Applies a follower's events to the cache.
struct Feeder {
    follower: Follower,
    /// Changes that wait for a header: the key, its row, and the offset if it is known.
    changes: VecDeque<(Bytes, Option<Row>, Option<u64>)>,
    state: Shared,
}

impl Feeder {
    async fn run(mut self) {
        let mut fresh_at = runtime::now();
        let failure = loop {
            match self.step().await {
                Ok(true) => {}
                Ok(false) => continue,
                Err(error) => break error,
            }
            if self.follower.header().age_ms.is_some_and(|ms| Duration::from_millis(ms) < STALE) {
                fresh_at = runtime::now();
            } else if fresh_at.elapsed() >= STALE {
                self.follower.reconnect(Consistency::eventual());
                fresh_at = runtime::now();
            }
        };
        *self.state.write() = State { failure: Some(failure), ..State::default() };
    }

    /// Handles one event. Returns whether it was a header of the tail.
    async fn step(&mut self) -> Result<bool> {
        // Events that are ready must not starve the other tasks.
        runtime::cooperate().await;
        let event = self.follower.next().await?;
        let is_header = matches!(event, FollowEvent::Header(_));
        match event {
            FollowEvent::Put(row) => {
                let row = row.detached();
                let (key, offset) = (row.key.clone(), row.offset);
                self.changes.push_back((key, Some(row), Some(offset)));
            }
            FollowEvent::Deleted { key, offset } => self.changes.push_back((key, None, offset)),
            FollowEvent::Synced(_) | FollowEvent::Rescan | FollowEvent::Header(_) => {}
        }
        if let Some(proof) = self.follower.take_proof() {
            self.publish(proof);
        }
        Ok(is_header)
    }

    fn publish(&mut self, proof: Proof) {
        let end = proof.header.next_offset;
        let mut state = self.state.write();
        if state.proof.as_ref().is_some_and(|shown| shown.header.next_offset > end) {
            return;
        }
        let due = self.changes.iter().take_while(|(.., offset)| *offset < Some(end)).count();
        for (key, row, _) in self.changes.drain(..due) {
            match row {
                Some(row) => state.rows.insert(key, row),
                None => state.rows.remove(&key),
            };
        }
        // A scan has queued the whole table.
        self.changes.shrink_to(1024);
        state.learn(&proof.header, &[]);
        state.proof = Some(proof);
    }
}

impl Cache {
    /// Like [`Table::get`], from memory if possible.
    ///
    /// # Errors
    /// The same as [`Table::get`].
    pub async fn get(&self, key: impl Into<Bytes>, consistency: &Consistency) -> Result<Found> {
        Ok(self.get_keys(vec![key.into()], consistency).await?.into_one())
    }

    /// Like [`Table::get_many`], from memory if possible.
    ///
    /// # Errors
    /// The same as [`Table::get_many`].
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item: Into<Bytes>>,
        consistency: &Consistency,
    ) -> Result<FoundMany> {
        let keys = keys.into_iter().map(Into::into).collect();
        self.get_keys(keys, consistency).await
    }

    async fn get_keys(&self, keys: Vec<Bytes>, consistency: &Consistency) -> Result<FoundMany> {
        let mut reading = Reading::new(self.table.session.as_ref(), self.table.name(), consistency);
        if let Some(found) = self.look_up(&keys, reading.required()) {
            reading.answered(&found.header);
            return Ok(found);
        }
        let found = self.table.ask(keys, &mut reading).await?;
        let positions = reading.required().positions();
        if !(found.header.position_unmet || positions.is_empty()) {
            self.state.write().learn(&found.header, positions);
        }
        Ok(found)
    }

    fn look_up(&self, keys: &[Bytes], required: &Consistency) -> Option<FoundMany> {
        // Invalid requests go to the cluster, too, so that they always get the same error.
        let held = |key: &Bytes| key.starts_with(&self.prefix) && key.len() <= MAX_TABLE_KEY_BYTES;
        if !((1..=MAX_GET_KEYS).contains(&keys.len()) && keys.iter().all(held)) {
            return None;
        }
        let state = self.state.read();
        let header = state.meets(required)?;
        let rows: Vec<Row> = keys.iter().filter_map(|key| state.rows.get(key).cloned()).collect();
        if rows.iter().any(|row| may_have_expired(row, header.default_ttl_ms)) {
            return None;
        }
        Some(FoundMany {
            rows,
            header,
            local: true,
            unanswered: Vec::new(),
            newest_deletion: None,
            deletions: Vec::new(),
            partition: None,
        })
    }

    /// Returns the greatest age that the rows in memory can have now, if it is known.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.state.read().proof.as_ref()?.age()
    }

    /// Returns the number of rows in memory.
    #[must_use]
    pub fn len(&self) -> usize {
        self.state.read().rows.len()
    }

    /// Returns whether there are no rows in memory.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns why the cache has stopped, if it has: for example, the table was deleted. It then
    /// holds no rows, and all reads go to the cluster.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.state.read().failure.clone()
    }
}

/// This machine's clock decides only who answers. Whether the row has expired is up to the cluster.
fn may_have_expired(row: &Row, default_ttl_ms: Option<u64>) -> bool {
    let ttl_ms = row.ttl_ms.or(default_ttl_ms).filter(|ms| *ms > 0);
    ttl_ms.is_some_and(|ms| row.timestamp_ms.saturating_add(ms) <= runtime::Moment::now().unix_ms())
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").field("table", &self.table.name).finish_non_exhaustive()
    }
}
