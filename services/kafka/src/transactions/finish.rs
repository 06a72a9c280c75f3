//! From the decision to the end of a commit. A gateway has at most one task for each commit, which goes on until the
//! commit has ended, whether or not a request waits for it.

use std::{collections::HashMap, convert::Infallible, future::pending, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use quorate_budget::Budget;
use quorate_client::{Backoff, Client, Commit, ErrorKind};
use quorate_kit::{
    shell,
    target::{self, Destructive},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use super::{
    CONCURRENCY, leftovers,
    publish::{self, Obstacle},
    row::{Offset, Row, State, Transaction},
    sequences::Ends,
    store::{Entry, Seen},
};
use crate::{call::Gateway, groups, refusal::Refusal};

/// How long a request waits. Its client then repeats it, and would give up on it after 30 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// A request waits only this long for a commit that has met an obstacle.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// A blocked commit is reported after the first of these times, and then at intervals of the second.
const REPORT_AFTER: Duration = Duration::from_secs(3);
const REPORT_EVERY: Duration = Duration::from_secs(30);
/// For the staged records that commits have in memory.
const BUDGET_BYTES: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finished {
    /// This gateway has seen all records and offsets in their partitions.
    Published,
    /// Another gateway has finished it, or an operator has given it up.
    Otherwise,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Publishing,
    Blocked,
    Ended(Finished),
}

/// The commits that this gateway is working on.
pub struct Commits {
    running: Mutex<HashMap<(String, Transaction), watch::Receiver<Progress>>>,
    memory: Budget,
}

impl Default for Commits {
    fn default() -> Self {
        Self { running: Mutex::default(), memory: Budget::new(BUDGET_BYTES) }
    }
}

/// Works on the commit in this row, and waits a while for its end.
pub async fn wait(gateway: &Arc<Gateway>, entry: &Entry, seen: Seen) -> Result<Finished, Refusal> {
    let mut progress = start(gateway, entry, seen);
    let began = Instant::now();
    loop {
        let limit = match *progress.borrow_and_update() {
            Progress::Ended(finished) => return Ok(finished),
            Progress::Publishing => REQUEST_TIMEOUT,
            Progress::Blocked => BLOCKED_TIMEOUT,
        };
        if !matches!(timeout_at(began + limit, progress.changed()).await, Ok(Ok(()))) {
            let message = "the commit is still being published";
            return Err(Refusal::new(ResponseError::ConcurrentTransactions, message));
        }
    }
}

/// Starts the task for the commit in this row, unless it is running.
pub fn start(gateway: &Arc<Gateway>, entry: &Entry, seen: Seen) -> watch::Receiver<Progress> {
    assert_eq!(seen.row.state(), State::Committing, "only a decided commit is published");
    let key = (entry.id.clone(), seen.row.transaction());
    let mut running = gateway.transactions.commits.running.lock();
    if let Some(outcome) = running.get(&key) {
        return outcome.clone();
    }
    let (sender, outcome) = watch::channel(Progress::Publishing);
    running.insert(key.clone(), outcome.clone());
    let gateway = gateway.clone();
    let entry = entry.clone();
    tokio::spawn(async move {
        let finished = finish(&gateway, &entry, &seen, &sender).await;
        gateway.transactions.commits.running.lock().remove(&key);
        sender.send_replace(Progress::Ended(finished));
    });
    outcome
}

async fn finish(
    gateway: &Gateway,
    entry: &Entry,
    seen: &Seen,
    progress: &watch::Sender<Progress>,
) -> Finished {
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    let mut next_report = Instant::now() + REPORT_AFTER;
    loop {
        let why = match attempt(gateway, entry, seen).await {
            Ok(finished) => return finished,
            Err(why) => why,
        };
        progress.send_replace(Progress::Blocked);
        gateway.transactions.publishers.forget_refusal();
        if Instant::now() >= next_report {
            next_report = Instant::now() + REPORT_EVERY;
            gateway.report(&format!("the commit of {:?} is waiting: {why}", entry.id));
        }
        sleep(backoff.next_pause(rand::random())).await;
    }
}

async fn attempt(gateway: &Gateway, entry: &Entry, seen: &Seen) -> Result<Finished, String> {
    let row = &seen.row;
    let transaction = row.transaction();
    // A busy producer's leftovers are deleted along the way, so that forgetting them takes no write of its own.
    let mut deleted = Vec::new();
    let cleaning = async {
        let cleaned = leftovers::delete_all(gateway, &entry.table, &row.leftovers, &mut deleted);
        if let Err(refusal) = cleaned.await {
            let table = entry.table.name();
            let why = refusal.message;
            let text = format!("can't clean up after a transaction in {table}; retrying: {why}");
            gateway.service.remind(&text);
        }
        pending::<Infallible>().await
    };
    let publish = |client: Client| publish_all(gateway, entry, row, client);
    let not_allowed = |obstacle: &Obstacle| matches!(obstacle, Obstacle::NotAllowed(_));
    let publishers = &gateway.transactions.publishers;
    let published = tokio::select! {
        published = publishers.run(gateway, &row.principal, publish, not_allowed) => published,
        never = cleaning => match never {},
    };
    let (finished, ends) = match published {
        Ok(ends) => (Finished::Published, Some(ends)),
        Err(Obstacle::Overtaken) => return Ok(Finished::Otherwise),
        Err(Obstacle::StagingGone) => (Finished::Otherwise, None),
        Err(Obstacle::Blocked(why) | Obstacle::NotAllowed(why)) => {
            return blocked(entry, row, &why).await;
        }
    };
    let is_given_up = ends.is_none();
    let close = |row: &mut Row| {
        row.forget_leftovers(&deleted);
        match &ends {
            Some(ends) => row.complete(transaction, ends),
            None => row.give_up(transaction),
        }
    };
    let closed = entry.apply(seen.clone(), close).await.map_err(|refusal| refusal.message)?;
    if is_given_up && closed.row.is_in(State::Aborted, transaction) {
        gateway.report(&format!(
            "gave up the commit of {:?}, because its staging log has been deleted: some of its records may \
             be missing",
            entry.id
        ));
    }
    Ok(finished)
}

/// Explains why the commit waits, unless it has ended in the meantime.
async fn blocked(entry: &Entry, row: &Row, why: &str) -> Result<Finished, String> {
    let current = entry.read().await.map_err(|_| why.to_owned())?;
    if !current.row.is_in(State::Committing, row.transaction()) {
        return Ok(Finished::Otherwise);
    }
    let log = row.staging.map(|staging| entry.table.staging_log(staging.nonce));
    let advice = log.map(|log| {
        let delete = target::command(Destructive::LogDelete, &shell::operand(&log));
        format!(". To give it up and lose its unpublished records, run `{delete}`")
    });
    Err(format!("{why}{}", advice.unwrap_or_default()))
}

/// The records come first, so that a consumer that continues at a committed offset has skipped nothing.
async fn publish_all(
    gateway: &Gateway,
    entry: &Entry,
    row: &Row,
    client: Client,
) -> Result<Ends, Obstacle> {
    let tenant = if row.payer.is_empty() { &row.principal } else { &row.payer };
    let memory = gateway.transactions.commits.memory.account(tenant.as_str());
    let ends = publish::records(entry, row, &client, &memory).await?;
    let mut offsets = Vec::new();
    for (group, pending) in &row.groups {
        offsets.extend(pending.offsets.iter().map(|(log, offset)| (group, log, offset)));
    }
    let commits = stream::iter(0..offsets.len()).map(|at| {
        let (group, log, offset) = offsets[at];
        commit_offset(gateway, &client, group, log, offset)
    });
    let results: Vec<_> = commits.buffer_unordered(CONCURRENCY).collect().await;
    let committed = results.into_iter().collect::<Result<(), Obstacle>>();
    // An offset that can't be committed is given up in the same way as records.
    if committed.is_err()
        && let Some(staging) = row.staging
        && matches!(entry.table.end_of(staging).await, Ok(None))
    {
        return Err(Obstacle::StagingGone);
    }
    committed.map(|()| ends)
}

async fn commit_offset(
    gateway: &Gateway,
    client: &Client,
    group: &str,
    log: &str,
    offset: &Offset,
) -> Result<(), Obstacle> {
    let mut commit = Commit {
        offset: offset.offset,
        epoch: offset.epoch,
        state: offset.metadata.clone(),
        incarnation: Some(offset.incarnation),
        owner: offset.owner.clone(),
    };
    let cursor = groups::cursor_name(group);
    let mut replaces_epoch = None;
    // Each of the two corrections is needed at most once.
    for _ in 0..3 {
        let Err(error) = client.commit_decided(log, &cursor, &commit, replaces_epoch).await else {
            return Ok(());
        };
        match error.kind() {
            ErrorKind::LogNotFound => return Ok(()),
            ErrorKind::LogRecreated => {
                commit.incarnation = publish::successor(client, log, offset.incarnation).await?;
                if commit.incarnation.is_none() {
                    return Ok(());
                }
            }
            ErrorKind::ClaimLost => {
                let foreign = groups::foreign_commit_epoch(gateway, client, group, log).await;
                replaces_epoch = foreign.map_err(|error| Obstacle::at(log, &error))?;
                if replaces_epoch.is_none() {
                    return Ok(());
                }
            }
            _ => return Err(Obstacle::at(log, &error)),
        }
    }
    Err(Obstacle::Blocked(format!(
        "{log}: the cursor {cursor} has an epoch that no coordinator of this cluster gave it. The commit \
         replaces it if the gateway has the permission `delegate`"
    )))
}
