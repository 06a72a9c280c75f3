//! Kafka's transactions during a switch. They are stored in tables that belong to no link, so an unfinished one can't
//! follow its partitions.
//!
//! While a table has the drain row, gateways open no transaction in it. That only makes the wait short: a table may
//! be new, and the caller may not be allowed to write the row. The switch is safe because it reads the tables again
//! after the seal.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate_client::{Client, Consistency, ErrorKind, table::Table};
use quorate_proto::kafka::{
    DRAIN_KEY, SHOWN_ID_CHARACTERS, TRANSACTION_KEY_PREFIX, TRANSACTION_TABLES, UNFINISHED,
    transaction_table,
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

use crate::{Error, Event, Mirror, Result, run::Run};

/// How long a killed command keeps producers waiting, and how long gateways have to leave the old site.
const ROW_LIFETIME: Duration = Duration::from_secs(10);
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// For the calls that a switch can do without.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(3);
const _: () = assert!(RENEW_EVERY.as_secs() + OPTIONAL_TIMEOUT.as_secs() < ROW_LIFETIME.as_secs());
/// A gateway that knows both sites asks them for their roles four times a second.
const GATEWAYS_MOVE: Duration = Duration::from_secs(1);
const REPORT_EVERY: Duration = Duration::from_secs(2);
/// A message names this many ids.
const NAMED_IDS: usize = 10;

/// What is known about Kafka's transactions at the old site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transactions {
    /// All have ended, or there never were any.
    Ended,
    /// Those of these transactional ids are open, or are being committed.
    Unfinished(BTreeSet<String>),
    /// Why the tables could not be read.
    Unchecked(String),
}

/// The first ids, for a sentence.
pub(crate) fn name_ids(ids: &BTreeSet<String>) -> String {
    let quote =
        |id: &String| format!("{:?}", String::from_iter(id.chars().take(SHOWN_ID_CHARACTERS)));
    let first: Vec<String> = ids.iter().take(NAMED_IDS).map(quote).collect();
    match ids.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// The transactions at the other site of a [`Mirror`].
pub(crate) struct Drain<'a> {
    mirror: &'a Mirror,
    /// The switch goes on even if transactions are unfinished.
    pub is_optional: bool,
    tables: Mutex<Vec<Watched>>,
    /// The tables may have drain rows.
    has_begun: AtomicBool,
    has_warned: AtomicBool,
}

impl<'a> Drain<'a> {
    pub fn new(mirror: &'a Mirror, is_optional: bool) -> Self {
        let tables = (0..TRANSACTION_TABLES).map(|index| Watched::new(transaction_table(index)));
        Self {
            mirror,
            is_optional,
            tables: Mutex::new(tables.collect()),
            has_begun: AtomicBool::new(false),
            has_warned: AtomicBool::new(false),
        }
    }

    /// Refuses new transactions, and waits for the open ones. It returns right after a catch-up, so that the seal
    /// pauses the writers only briefly.
    pub async fn wait(&self, run: &Run<'_>) -> Result<()> {
        // The first scan reads all rows, so no producer waits for it.
        match self.read(&self.mirror.other).await {
            Ok(_) if self.tables.lock().await.iter().any(Watched::exists) => {}
            Err(error) if error.kind() != ErrorKind::NotAllowed && !self.is_optional => {
                return Err(error.into());
            }
            // The check after the seal reports a failure.
            _ => return Ok(()),
        }
        self.has_begun.store(true, Ordering::Relaxed);
        self.write_rows().await;
        let timeout = self.mirror.other.timeout();
        let began = Instant::now();
        let mut next_report = began;
        while let Transactions::Unfinished(ids) = self.check().await {
            let ids = name_ids(&ids);
            if began.elapsed() >= timeout && self.is_optional {
                break;
            }
            if began.elapsed() >= timeout {
                return Err(Error::Transactions(format!(
                    "the Kafka transactions of {ids} have not ended within the timeout of {timeout:?}"
                )));
            }
            if Instant::now() >= next_report {
                next_report = Instant::now() + REPORT_EVERY;
                self.report(format!("waiting for the Kafka transactions of {ids}"));
            }
            run.catch_up().await?;
        }
        Ok(())
    }

    /// Reflects every change of a transaction that was acknowledged before this call.
    pub async fn check(&self) -> Transactions {
        self.check_with(&self.mirror.other).await
    }

    /// The same, after the new site was opened. A gateway that ignores the drain rows opens transactions at the old
    /// site until it has moved. That site may have been turned off by now.
    pub async fn check_after_move(&self) -> Transactions {
        if self.tables.lock().await.iter().any(Watched::exists) {
            sleep(GATEWAYS_MOVE).await;
        }
        self.check_with(&quick(&self.mirror.other)).await
    }

    async fn check_with(&self, client: &Client) -> Transactions {
        match self.read(client).await {
            Ok(ids) if ids.is_empty() => Transactions::Ended,
            Ok(ids) => Transactions::Unfinished(ids),
            Err(error) if error.kind() == ErrorKind::NotAllowed => {
                Transactions::Unchecked("that needs the permission read:_kafka/* there".to_owned())
            }
            Err(error) => Transactions::Unchecked(error.message().to_owned()),
        }
    }

    /// The ids with an unfinished transaction.
    async fn read(&self, client: &Client) -> Result<BTreeSet<String>, quorate_client::Error> {
        let mut tables = self.tables.lock().await;
        let mut scans = Vec::new();
        for table in tables.iter_mut() {
            scans.push(table.catch_up(client));
        }
        try_join_all(scans).await?;
        Ok(tables.iter().flat_map(|table| table.unfinished.keys()).cloned().collect())
    }

    /// Keeps the drain rows from expiring, and adds them to new tables.
    pub async fn keep_renewing(&self) -> Infallible {
        loop {
            sleep(RENEW_EVERY).await;
            if self.has_begun.load(Ordering::Relaxed) {
                self.write_rows().await;
            }
        }
    }

    async fn write_rows(&self) {
        let put = |table: Table| async move {
            table.put_with_ttl(DRAIN_KEY, Bytes::new(), ROW_LIFETIME).await.map(drop)
        };
        let Some(error) = first_failure(join_all(handles(&self.mirror.other).map(put)).await)
        else {
            return;
        };
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            let why = match error.kind() {
                ErrorKind::NotAllowed => {
                    "that needs the permission append:_kafka/* at the other site"
                }
                _ => error.message(),
            };
            self.report(format!(
                "can't refuse new Kafka transactions, so the switch needs a moment without any: {why}"
            ));
        }
    }

    /// Lets producers open transactions at the site that writes. After a switch, it may have the rows of the previous
    /// one. The old site's rows are left to expire: a gateway that has not moved yet would decide a transaction there,
    /// and no other gateway would finish it.
    pub async fn end(&self, source: &Client) {
        if !self.has_begun.load(Ordering::Relaxed) {
            return;
        }
        let delete = |table: Table| async move { table.delete(DRAIN_KEY).await.map(drop) };
        let failure = first_failure(join_all(handles(source).map(delete)).await);
        // Without the permission, no row was written.
        if let Some(error) = failure.filter(|error| error.kind() != ErrorKind::NotAllowed) {
            self.report(format!(
                "the source may refuse new Kafka transactions for another {ROW_LIFETIME:?}: {}",
                error.message()
            ));
        }
    }

    fn report(&self, text: String) {
        self.mirror.emit(Event::Draining(text));
    }
}

/// The ids whose transactions are unfinished, and have not changed since `time_ms`.
pub(crate) async fn unfinished_since(
    site: &Client,
    time_ms: u64,
) -> Result<BTreeSet<String>, quorate_client::Error> {
    let read = |index| async move {
        let mut table = Watched::new(transaction_table(index));
        table.catch_up(site).await.map(|()| table.unfinished)
    };
    let all = try_join_all((0..TRANSACTION_TABLES).map(read)).await?.into_iter().flatten();
    Ok(all.filter(|(_, changed_ms)| *changed_ms < time_ms).map(|(id, _)| id).collect())
}

fn quick(site: &Client) -> Client {
    site.with_timeout(OPTIONAL_TIMEOUT.min(site.timeout()))
}

fn handles(site: &Client) -> impl Iterator<Item = Table> {
    let client = quick(site);
    (0..TRANSACTION_TABLES).map(move |index| client.table(&transaction_table(index)))
}

/// A gateway creates a table for its first id, so a missing one is no failure.
fn first_failure(results: Vec<Result<(), quorate_client::Error>>) -> Option<quorate_client::Error> {
    results.into_iter().filter_map(Result::err).find(|error| error.kind() != ErrorKind::LogNotFound)
}

/// One table, of which each scan reads only the changes.
struct Watched {
    name: String,
    /// `None`: no scan has found the table.
    incarnation: Option<u64>,
    /// `unfinished` reflects the rows before this offset.
    next_offset: u64,
    /// The ids, each with the time of its row.
    unfinished: BTreeMap<String, u64>,
}

impl Watched {
    fn new(name: String) -> Self {
        Self { name, incarnation: None, next_offset: 0, unfinished: BTreeMap::new() }
    }

    fn exists(&self) -> bool {
        self.incarnation.is_some()
    }

    fn forget(&mut self) {
        *self = Self::new(self.name.clone());
    }

    async fn catch_up(&mut self, client: &Client) -> Result<(), quorate_client::Error> {
        let mut scanner = loop {
            let scan = client.table(&self.name).scan().from_offset(self.next_offset);
            match scan.consistency(Consistency::linearizable()).open().await {
                Ok(scanner)
                    if self.incarnation.is_none_or(|it| it == scanner.header().incarnation) =>
                {
                    break scanner;
                }
                Ok(_) => self.forget(),
                Err(error) if error.kind() == ErrorKind::OutOfRange && self.exists() => {
                    self.forget()
                }
                // A gateway creates a table for its first id.
                Err(error) if error.kind() == ErrorKind::LogNotFound => {
                    self.forget();
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        };
        self.incarnation = Some(scanner.header().incarnation);
        let next_offset = scanner.header().next_offset;
        while let Some(row) = scanner.next().await? {
            let Some(id) = row.key.strip_prefix(TRANSACTION_KEY_PREFIX.as_bytes()) else {
                continue;
            };
            let id = String::from_utf8_lossy(id).into_owned();
            if !row.deleted && row.headers.iter().any(|(name, _)| name == UNFINISHED) {
                self.unfinished.insert(id, row.timestamp_ms);
            } else {
                self.unfinished.remove(&id);
            }
        }
        self.next_offset = next_offset;
        Ok(())
    }
}
