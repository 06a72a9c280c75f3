//! A second table, whose keys expire (P21). No client deletes from it and nothing trims it, so its
//! log alone shows whether each deletion was due.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_client::{Client as Sdk, Consistency, ErrorKind, table::TableOptions};
use tokio::time::sleep;

use super::Client;
use crate::{
    finding::{Finding, Unhealthy},
    wait::{TIMEOUT, until},
};

/// The table whose keys expire. Its writer only puts.
const EXPIRING: &str = "expiring";
const DEFAULT_TTL: Duration = Duration::from_millis(700);
const PUT_EVERY: Duration = Duration::from_millis(50);

/// With this many keys, some are renewed just in time and others expire.
const KEYS: u64 = 24;

/// A record of the table.
struct Change {
    key: Bytes,
    offset: u64,
    timestamp_ms: u64,
    deleted: bool,
    /// `None`: it must never expire.
    deadline_ms: Option<u64>,
}

/// A state of the table, as its log and as the offsets of its rows.
#[derive(Default)]
struct State {
    log: Vec<Change>,
    rows: BTreeMap<Bytes, u64>,
}

impl Client {
    /// Puts keys that expire by the default, by a time of their own, or never.
    pub(super) async fn put_expiring_keys(mut self, sdk: Sdk) {
        let options = TableOptions { if_absent: true, ..TableOptions::default() };
        let mut exists = false;
        while !self.stopped() {
            sleep(PUT_EVERY).await;
            if !exists {
                exists = sdk.create_table_with_ttl(EXPIRING, &options, DEFAULT_TTL).await.is_ok();
                continue;
            }
            let write = sdk.table(EXPIRING).write();
            let write = match self.seed.below(5) {
                0 => write.never_expire(),
                1 | 2 => write,
                _ => write.ttl(Duration::from_millis(1 + self.seed.below(1500))),
            };
            // The log shows which puts have taken effect.
            let _any_outcome = write.put(self.seed.below(KEYS).to_string(), "").commit().await;
        }
    }
}

impl State {
    async fn read(sdk: &Sdk) -> Result<Self> {
        let newest = Consistency::linearizable;
        let default_ms = match sdk.describe_log(EXPIRING, &newest()).await {
            // Faults can keep the writer from creating the table.
            Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(Self::default()),
            described => described?.0.default_ttl_ms(),
        };
        let scanner = sdk.table(EXPIRING).scan().consistency(newest()).open().await?;
        let end = scanner.header().next_offset;
        let rows = scanner.collect().await?.into_iter().map(|row| (row.key, row.offset)).collect();
        let mut reader = sdk.read(EXPIRING).consistency(newest()).open().await?;
        let mut log = Vec::new();
        while let Some(batch) = reader.next_batch().await? {
            for read in batch.detailed_records() {
                let (read, details) = read?;
                let ttl_ms = details.ttl_ms.or(default_ms).filter(|ms| *ms > 0);
                log.push(Change {
                    key: read.record.key.unwrap_or_default(),
                    offset: read.offset,
                    timestamp_ms: read.timestamp_ms,
                    deleted: details.deleted,
                    deadline_ms: ttl_ms.map(|ms| read.timestamp_ms + ms),
                });
            }
        }
        log.retain(|change| change.offset < end);
        Ok(Self { log, rows })
    }

    /// Returns the number of rows that have yet to expire.
    fn check(&self) -> Result<usize, Finding> {
        let mut fold: BTreeMap<&Bytes, &Change> = BTreeMap::new();
        for change in &self.log {
            let Change { key, offset, timestamp_ms, .. } = change;
            if !change.deleted {
                fold.insert(key, change);
                continue;
            }
            let deadline_ms = fold.remove(key).and_then(|row| row.deadline_ms);
            if deadline_ms.is_none_or(|deadline_ms| *timestamp_ms < deadline_ms) {
                let what = format!(
                    "offset {offset} deletes {key:?} at {timestamp_ms}; its deadline was {deadline_ms:?}"
                );
                return Err(Finding { name: "expired-early", what });
            }
        }
        if !fold.iter().map(|(key, row)| (*key, &row.offset)).eq(&self.rows) {
            let what =
                format!("the rows {:?} of {EXPIRING} are not the fold of its log", self.rows);
            return Err(Finding { name: "expired-silently", what });
        }
        Ok(fold.values().filter(|row| row.deadline_ms.is_some()).count())
    }
}

/// The offset after the last put in a copy of the table. Only deletions follow it.
pub async fn end_of_puts(sdk: &Sdk, copy: &str) -> Result<u64> {
    let mut reader = sdk.read(copy).consistency(Consistency::linearizable()).open().await?;
    let mut end = 0;
    while let Some(batch) = reader.next_batch().await? {
        for read in batch.detailed_records() {
            let (read, details) = read?;
            if !details.deleted {
                end = read.offset + 1;
            }
        }
    }
    Ok(end)
}

/// Checks the table after its writer has ended. After a wrong clock, the group's clock may stand
/// still for minutes, so only with right clocks must all deadlines pass.
pub(super) async fn check(sdk: &Sdk, has_right_clocks: bool) -> Result<()> {
    let checked = until("waiting for keys to expire", TIMEOUT, || async move {
        let checked = State::read(sdk).await?.check();
        ensure!(!(has_right_clocks && matches!(checked, Ok(1..))), "rows outlive their deadlines");
        Ok(checked)
    });
    let waiting = checked.await.map_err(|why| Unhealthy(format!("{why:#}")))??;
    if waiting > 0 {
        // Later checks compare copies of all logs, so the table must not change any more.
        sdk.table(EXPIRING).delete_prefix("").await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_disappears_only_by_a_deletion_after_its_deadline() {
        for (deadline_ms, deleted_ms, expected) in [
            (Some(5), Some(5), Ok(0)),
            (Some(5), Some(4), Err("expired-early")),
            (None, Some(9), Err("expired-early")),
            (Some(5), None, Err("expired-silently")),
        ] {
            let put = || Change {
                key: "k".into(),
                offset: 0,
                timestamp_ms: 0,
                deleted: false,
                deadline_ms,
            };
            let deletion = deleted_ms.map(|timestamp_ms| Change {
                offset: 1,
                timestamp_ms,
                deleted: true,
                ..put()
            });
            let state =
                State { log: [put()].into_iter().chain(deletion).collect(), ..State::default() };
            assert_eq!(state.check().map_err(|finding| finding.name), expected);
        }
    }
}
