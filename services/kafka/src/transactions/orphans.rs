//! Deleting the cursors of finished commits that no row remembers. A gateway leaves one if it dies just after it has
//! begun a commit that another gateway has already finished.
//!
//! A cursor is created only after its commit was decided. So if the tables are read after the cursor was seen, and have
//! no such commit, it has ended. Deleting a cursor any earlier would have its records published again.

use std::{
    collections::{BTreeMap, HashSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, Consistency, Error, ErrorKind, LogInfo};
use quorate_proto::{
    kafka::{TRANSACTION_CURSOR_PREFIX, TRANSACTION_LOG_PREFIX, TRANSACTION_TABLES},
    topics::{Mark, is_topic_name},
};
use tokio::time::sleep;

use super::{
    names,
    row::State,
    store::{CALL_TIMEOUT, Table, unavailable},
};
use crate::{brokers, call::Gateway, refusal::Refusal};

const INTERVAL: Duration = Duration::from_secs(600);
/// Each partition takes a call. So a pass makes about 100 calls a second, however many partitions there are.
const LOGS_PER_PAGE: u32 = 1000;
const PAUSE_BETWEEN_PAGES: Duration = Duration::from_secs(10);
const CALLS_AT_ONCE: usize = 16;
/// A pass stops searching a site when it has found this many cursors.
const MAX_CURSORS: usize = 100_000;

/// The names of the cursors that transactions have at one site, by log.
type Cursors = BTreeMap<String, Vec<String>>;

pub async fn keep_deleting(gateway: &Arc<Gateway>) -> Infallible {
    loop {
        sleep(INTERVAL).await;
        let owner = brokers::owner(&gateway.brokers.live(), TRANSACTION_CURSOR_PREFIX).id;
        if owner == gateway.brokers.own_id()
            && let Err(refusal) = pass(gateway).await
        {
            let why = refusal.message;
            gateway.report(&format!("can't delete the cursors of finished commits yet: {why}"));
        }
    }
}

async fn pass(gateway: &Gateway) -> Result<(), Refusal> {
    let home = gateway.sites.home();
    let mut sites = vec![gateway.sites.client(home).with_timeout(CALL_TIMEOUT)];
    sites.extend(gateway.sites.away_from(home));
    if !has_tables(&sites[0]).await.map_err(unavailable)? {
        return Ok(());
    }
    let mut found = Vec::new();
    for site in &sites {
        found.push(search(site).await.map_err(unavailable)?);
    }
    if found.iter().all(Cursors::is_empty) {
        return Ok(());
    }
    let mut in_use = HashSet::new();
    for site in &sites {
        for index in 0..TRANSACTION_TABLES {
            let mut table = Table::new(gateway, index);
            table.client = site.clone();
            add_cursors_in_use(&table, &mut in_use).await?;
        }
    }
    for (site, cursors) in sites.iter().zip(found) {
        delete_unused(gateway, site, cursors, &in_use).await.map_err(unavailable)?;
    }
    Ok(())
}

async fn has_tables(site: &Client) -> Result<bool, Error> {
    let any = Consistency::eventual();
    let page = site.list_available_logs(TRANSACTION_LOG_PREFIX, 1, None, &any).await?;
    Ok(!page.logs.is_empty())
}

/// Any replica may answer, because an outdated one only shows cursors that did exist.
async fn search(site: &Client) -> Result<Cursors, Error> {
    let any = Consistency::eventual();
    let mut found = Cursors::new();
    let mut token = None;
    loop {
        let page = site.list_available_logs("", LOGS_PER_PAGE, token.as_deref(), &any).await?;
        let partitions: Vec<String> =
            page.logs.into_iter().filter(is_writable_partition).map(|log| log.name).collect();
        let reads = stream::iter(partitions).map(|log| cursors_of(site, log));
        let read: Vec<_> = reads.buffer_unordered(CALLS_AT_ONCE).try_collect().await?;
        found.extend(read.into_iter().filter(|(_, cursors)| !cursors.is_empty()));
        token = page.next_page;
        if token.is_none() || found.values().map(Vec::len).sum::<usize>() >= MAX_CURSORS {
            return Ok(found);
        }
        sleep(PAUSE_BETWEEN_PAGES).await;
    }
}

/// A mirror's copy follows its source, and a restore isn't finished.
fn is_writable_partition(log: &LogInfo) -> bool {
    let topic = Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic);
    is_topic_name(topic) && log.mirror.is_empty() && log.copying.is_empty()
}

async fn cursors_of(site: &Client, log: String) -> Result<(String, Vec<String>), Error> {
    let cursors = match site.cursors_with(&log, &Consistency::eventual()).await {
        Err(error) if matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::NotAllowed) => {
            Vec::new()
        }
        cursors => cursors?,
    };
    let names = cursors.into_iter().map(|cursor| cursor.name);
    Ok((log, names.filter(|name| is_cursor_of_a_commit(name)).collect()))
}

/// Any writer may create cursors with the prefix.
fn is_cursor_of_a_commit(name: &str) -> bool {
    let rebuilt = || {
        let (nonce, number) = name.strip_prefix(TRANSACTION_CURSOR_PREFIX)?.split_once('.')?;
        Some(names::cursor(u64::from_str_radix(nonce, 16).ok()?, number.parse().ok()?))
    };
    rebuilt().is_some_and(|rebuilt| rebuilt == name)
}

/// Adds the cursor of each commit in the table that is decided and unfinished.
async fn add_cursors_in_use(table: &Table, in_use: &mut HashSet<String>) -> Result<(), Refusal> {
    let Some(mut scanner) = table.scan(0).await.map_err(unavailable)? else { return Ok(()) };
    let incarnation = scanner.header().incarnation;
    while let Some(stored) = scanner.next().await.map_err(unavailable)? {
        if stored.deleted || names::id_of(&stored.key).is_none() {
            continue;
        }
        let row = table.decode(&stored, incarnation)?.row;
        if let Some(staging) = row.staging.filter(|_| row.state() == State::Committing) {
            in_use.insert(names::cursor(staging.nonce, row.number));
        }
    }
    Ok(())
}

async fn delete_unused(
    gateway: &Gateway,
    site: &Client,
    found: Cursors,
    in_use: &HashSet<String>,
) -> Result<(), Error> {
    let mut refusal = None;
    for (log, cursors) in found {
        for cursor in cursors.iter().filter(|cursor| !in_use.contains(*cursor)) {
            match site.delete_cursor(&log, cursor).await {
                Ok(_) => {}
                // The log was deleted, or has become a copy.
                Err(error)
                    if matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::ReadOnly) => {}
                Err(error) if error.kind() == ErrorKind::NotAllowed => refusal = Some(error),
                Err(error) => return Err(error),
            }
        }
    }
    if let Some(error) = refusal {
        gateway.report(&format!(
            "some cursors of finished commits stay: {}. The permission delegate is enough to delete them",
            error.message()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_that_gateways_use_are_cursors_of_commits() {
        assert!(is_cursor_of_a_commit(&names::cursor(0xab, 12)));
        for other in ["kafka:g", "_progress.txn.mine", "_progress.txn.ab.12", "_progress.copy.1"] {
            assert!(!is_cursor_of_a_commit(other), "{other}");
        }
    }
}
