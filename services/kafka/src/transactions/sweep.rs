//! The sweep. Each table has one gateway that watches its rows, and does what no request does: it aborts expired
//! transactions, finishes the commits of gateways that have died, and deletes leftovers.
//!
//! Times count from when this gateway first saw something, on its own monotonic clock. So they are never too short.

use std::{collections::HashMap, convert::Infallible, sync::Arc, time::Duration};

use futures::future::select_all;
use quorate_client::{Consistency, Error, ErrorKind};
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep},
};

use super::{
    finish, leftovers, names,
    row::{Leftover, State, Transaction},
    store::{Entry, MAX_STAGED_BYTES, Seen, Table},
};
use crate::{brokers, call::Gateway, refusal::Refusal};

const INTERVAL: Duration = Duration::from_secs(1);
/// How often a gateway without transactions looks for a table that doesn't exist.
const DORMANT_INTERVAL: Duration = Duration::from_secs(60);
/// A live producer's next request does the same work, so the sweep lets it wait this long.
const GRACE: Duration = Duration::from_millis(900);
const IDLE_STAGING: Duration = Duration::from_secs(15 * 60);
/// For the staging logs of one table.
pub const MAX_STAGED_BYTES_PER_PRINCIPAL: u64 = 4 * MAX_STAGED_BYTES;
/// Only a table's rows count, so its log is trimmed. It keeps its records for at least this long.
const HISTORY: Duration = Duration::from_secs(60);
/// Rows of a table that are worked on at once.
const CHORES: usize = 32;
const LOGS_PER_PAGE: u32 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    Finish,
    Expire,
    StopStaging,
    RetireStaging,
    /// Also stores a row that has moved.
    CleanUp,
}

/// What the sweep keeps of a row that is not at rest.
pub struct Watched {
    transaction: Transaction,
    state: State,
    /// When the transaction was first seen in this state.
    since: Instant,
    timeout: Duration,
    principal: String,
    staging: Option<u64>,
    is_over_quota: bool,
    /// The oldest leftover without its logs, and when it was first seen as the oldest.
    leftover: Option<(Leftover, Instant)>,
    has_moved: bool,
}

impl Watched {
    /// `None`: the row needs no watching.
    pub fn of(seen: Seen, earlier: Option<Self>, now: Instant) -> Option<Self> {
        let Seen { row, has_moved, .. } = seen;
        if row.is_at_rest() && !(has_moved && row.state() == State::Aborted) {
            return None;
        }
        let transaction = row.transaction();
        let state = row.state();
        let unchanged = earlier.as_ref().filter(|it| it.transaction == transaction);
        let since = unchanged.filter(|it| it.state == state).map_or(now, |it| it.since);
        let leftover = row.leftovers.into_iter().next().map(|oldest| {
            let oldest = Leftover { logs: Vec::new(), ..oldest };
            let known = earlier.and_then(|it| it.leftover).filter(|(known, _)| *known == oldest);
            known.unwrap_or((oldest, now))
        });
        Some(Self {
            transaction,
            state,
            since,
            timeout: Duration::from_millis(row.timeout_ms.into()),
            principal: row.principal,
            staging: row.staging.map(|staging| staging.nonce),
            is_over_quota: row.is_over_quota,
            leftover,
            has_moved,
        })
    }

    /// `staged_bytes` are those of the row's principal in this table.
    pub fn due(&self, now: Instant, staged_bytes: u64) -> Option<Chore> {
        let age = now - self.since;
        let has_staged_too_much = staged_bytes > MAX_STAGED_BYTES_PER_PRINCIPAL;
        let has_old_leftover = self.leftover.as_ref().is_some_and(|(_, seen)| now - *seen >= GRACE);
        match self.state {
            State::Committing => (age >= GRACE).then_some(Chore::Finish),
            State::Open if age >= self.timeout => Some(Chore::Expire),
            State::Open if has_staged_too_much && !self.is_over_quota => Some(Chore::StopStaging),
            _ if has_old_leftover || self.has_moved => Some(Chore::CleanUp),
            State::Open => None,
            _ => (self.staging.is_some() && age >= IDLE_STAGING).then_some(Chore::RetireStaging),
        }
    }
}

pub fn owns(gateway: &Gateway, index: usize) -> bool {
    let live = gateway.brokers.live();
    brokers::owner(&live, &names::table(index)).id == gateway.brokers.own_id()
}

pub async fn keep_sweeping(gateway: &Arc<Gateway>) -> Infallible {
    let tables = (0..names::TABLES).map(|index| Box::pin(keep_sweeping_table(gateway, index)));
    select_all(tables).await.0
}

async fn keep_sweeping_table(gateway: &Arc<Gateway>, index: usize) -> Infallible {
    loop {
        gateway.transactions.usage.forget(index);
        let mut sweep = Sweep::new(gateway, index);
        let mut has_failed = false;
        while owns(gateway, index) {
            let exists = sweep.pass().await;
            if let Err(error) = &exists
                && !has_failed
                && sweep.incarnation.is_some()
            {
                let table = sweep.table.name();
                gateway.report(&format!("can't sweep {table}; retrying: {}", error.message()));
            }
            has_failed = exists.is_err();
            let is_unused = sweep.incarnation.is_none() && !matches!(exists, Ok(true));
            let is_dormant = is_unused && gateway.transactions.check_enabled().is_err();
            sleep(if is_dormant { DORMANT_INTERVAL } else { INTERVAL }).await;
        }
        drop(sweep);
        sleep(INTERVAL).await;
    }
}

struct Sweep {
    gateway: Arc<Gateway>,
    table: Table,
    /// The table's, once it has been read.
    incarnation: Option<u64>,
    /// `watched` reflects the rows before this offset.
    next_offset: u64,
    watched: HashMap<String, Watched>,
    /// Where the table's log begins.
    start_offset: u64,
    /// Where it ended at some moment, and when that was. The next trim goes up to there.
    mark: (u64, Instant),
    /// Dropping it ends the chores.
    chores: JoinSet<()>,
    /// By id. A chore that hangs delays only the next one for the same row.
    running: HashMap<String, AbortHandle>,
    turns: Arc<Semaphore>,
}

impl Sweep {
    fn new(gateway: &Arc<Gateway>, index: usize) -> Self {
        Self {
            gateway: gateway.clone(),
            table: Table::new(gateway, index),
            incarnation: None,
            next_offset: 0,
            watched: HashMap::new(),
            start_offset: 0,
            mark: (0, Instant::now()),
            chores: JoinSet::new(),
            running: HashMap::new(),
            turns: Arc::new(Semaphore::new(CHORES)),
        }
    }

    /// Returns whether the table exists.
    async fn pass(&mut self) -> Result<bool, Error> {
        while self.chores.try_join_next().is_some() {}
        self.running.retain(|_, chore| !chore.is_finished());
        if !self.catch_up().await? {
            return Ok(false);
        }
        let staged = self.staged_bytes().await?;
        let now = Instant::now();
        for (id, watched) in &self.watched {
            let staged_bytes = staged.get(&watched.principal).copied().unwrap_or(0);
            if let Some(chore) = watched.due(now, staged_bytes)
                && !self.running.contains_key(id)
            {
                let gateway = self.gateway.clone();
                let turns = self.turns.clone();
                let entry = self.table.entry(id);
                let transaction = watched.transaction;
                let task = self.chores.spawn(async move {
                    let _turn = turns.acquire().await.expect("it is never closed");
                    if let Err(refusal) = work(&gateway, &entry, chore, transaction).await {
                        let id = &entry.id;
                        let why = refusal.message;
                        gateway.report(&format!("can't sweep the id {id:?}; retrying: {why}"));
                    }
                });
                self.running.insert(id.clone(), task);
            }
        }
        self.trim().await?;
        Ok(true)
    }

    async fn trim(&mut self) -> Result<(), Error> {
        let (offset, marked) = self.mark;
        if marked.elapsed() < HISTORY {
            return Ok(());
        }
        if offset > self.start_offset {
            self.table.client.trim_log(&self.table.name(), offset, self.incarnation).await?;
        }
        self.mark = (self.next_offset, Instant::now());
        Ok(())
    }

    /// Reads the rows that have changed. Returns whether the table exists.
    async fn catch_up(&mut self) -> Result<bool, Error> {
        let usage = &self.gateway.transactions.usage;
        let index = self.table.index;
        let scanner = match self.table.scan(self.next_offset).await {
            // A restored table can be shorter.
            Err(error) if error.kind() == ErrorKind::OutOfRange => None,
            scanner => scanner?,
        };
        let incarnation = scanner.as_ref().map(|scanner| scanner.header().incarnation);
        let is_replaced = self.next_offset > 0 && incarnation != self.incarnation;
        self.incarnation = incarnation;
        let Some(mut scanner) = scanner.filter(|_| !is_replaced) else {
            self.next_offset = 0;
            self.mark = (0, Instant::now());
            self.watched.clear();
            if is_replaced {
                usage.forget(index);
            } else {
                usage.note_complete(index);
            }
            return Ok(is_replaced);
        };
        let incarnation = scanner.header().incarnation;
        let next_offset = scanner.header().next_offset;
        self.start_offset = scanner.header().start_offset;
        while let Some(stored) = scanner.next().await? {
            let Some(id) = names::id_of(&stored.key) else { continue };
            let earlier = self.watched.remove(id);
            if stored.deleted {
                usage.note(index, id, None);
                continue;
            }
            match self.table.decode(&stored, incarnation) {
                Ok(seen) => {
                    usage.note(index, id, Some(&seen.row));
                    let watched = Watched::of(seen, earlier, Instant::now());
                    self.watched.extend(watched.map(|watched| (id.to_owned(), watched)));
                }
                Err(refusal) => self.gateway.report(&refusal.message),
            }
        }
        self.next_offset = next_offset;
        usage.note_complete(index);
        Ok(true)
    }

    /// The size of the staging logs, by principal. Empty unless one has enough open transactions to exceed its limit.
    async fn staged_bytes(&self) -> Result<HashMap<String, u64>, Error> {
        let mut principals = HashMap::new();
        let mut counts = HashMap::<&str, u64>::new();
        for watched in self.watched.values() {
            if let (State::Open | State::Committing, Some(nonce)) = (watched.state, watched.staging)
            {
                principals.insert(self.table.staging_log(nonce), watched.principal.as_str());
                *counts.entry(&watched.principal).or_default() += 1;
            }
        }
        let mut bytes = HashMap::new();
        if counts.values().all(|logs| logs * MAX_STAGED_BYTES <= MAX_STAGED_BYTES_PER_PRINCIPAL) {
            return Ok(bytes);
        }
        let prefix = names::staging_prefix(self.table.index);
        let any = Consistency::eventual();
        let mut token = None;
        loop {
            let client = &self.table.client;
            let page = client.list_available_logs(&prefix, LOGS_PER_PAGE, token.as_deref(), &any);
            let page = page.await?;
            for log in &page.logs {
                if let Some(&principal) = principals.get(&log.name) {
                    *bytes.entry(principal.to_owned()).or_default() += log.stored_bytes;
                }
            }
            token = page.next_page;
            if token.is_none() {
                return Ok(bytes);
            }
        }
    }
}

async fn work(
    gateway: &Arc<Gateway>,
    entry: &Entry,
    chore: Chore,
    transaction: Transaction,
) -> Result<(), Refusal> {
    let seen = entry.read().await?;
    match chore {
        Chore::Finish if seen.row.is_in(State::Committing, transaction) => {
            finish::start(gateway, entry, seen);
            Ok(())
        }
        Chore::Expire if seen.row.is_in(State::Open, transaction) => {
            let producer = seen.row.producer;
            let row = entry.apply(seen, |row| row.abort(transaction)).await?.row;
            if row.is_in(State::Aborted, transaction) && row.producer != producer {
                gateway.report(&format!(
                    "aborted the transaction of {:?}: it was open for longer than its transaction.timeout.ms",
                    entry.id
                ));
            }
            Ok(())
        }
        Chore::Finish | Chore::Expire => Ok(()),
        Chore::StopStaging => {
            entry.apply(seen, |row| row.mark_over_quota(transaction)).await.map(drop)
        }
        Chore::RetireStaging => {
            entry.apply(seen, |row| row.retire_idle_staging(transaction)).await.map(drop)
        }
        Chore::CleanUp => {
            // A row that has moved is stored first, because its leftovers are not final before that.
            let seen = entry.apply(seen, |_| {}).await?;
            let mut deleted = Vec::new();
            let all = &seen.row.leftovers;
            let result = leftovers::delete_all(gateway, &entry.table, all, &mut deleted).await;
            entry.apply(seen, |row| row.forget_leftovers(&deleted)).await?;
            result
        }
    }
}
