//! A second table, whose keys expire (P21). No client deletes from it and nothing trims it, so its
//! log alone shows whether each deletion was due. Each put follows a linearizable get of its key, and
//! has that answer as its value. So the log also shows whether rows were absent at the right times.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_client::{
    Client as Sdk, Consistency, ErrorKind,
    table::{Row, TableOptions},
};
use serde::{Deserialize, Serialize};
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
    /// `None` for a deletion.
    seen: Option<Seen>,
}

/// What a get has answered.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Seen {
    /// Where the table ended.
    end: u64,
    /// The offset of the key's row.
    row: Option<u64>,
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
            // The log shows which puts have taken effect.
            let _any_outcome = self.get_and_put(&sdk).await;
        }
    }

    async fn get_and_put(&mut self, sdk: &Sdk) -> Result<()> {
        let key = self.seed.below(KEYS).to_string();
        let newest = Consistency::linearizable();
        let found = sdk.table(EXPIRING).get(key.clone(), &newest).await?;
        let seen = Seen { end: found.header.next_offset, row: found.row.map(|row| row.offset) };
        let table = sdk.table(EXPIRING).incarnation(found.header.incarnation);
        let write = match self.seed.below(5) {
            0 => table.write().never_expire(),
            1 | 2 => table.write(),
            _ => table.write().ttl(Duration::from_millis(1 + self.seed.below(1500))),
        };
        let write = if seen.row.is_none() { write.if_absent(key.clone()) } else { write };
        let put = write.put(key.clone(), serde_json::to_vec(&seen)?).commit().await;
        // Only a put that was delayed can have given the key a row.
        if put.is_err_and(|error| error.kind() == ErrorKind::KeyMismatch)
            && table.get(key.clone(), &newest).await?.header.next_offset == seen.end
        {
            let what =
                format!("a get has missed the row of {key} that a later condition has found");
            self.recorder.found(&Finding { name: "expired-row-back", what });
        }
        Ok(())
    }
}

/// The rows that a table stores, including expired ones, by key. Also returns where the table ends.
pub async fn stored_rows(sdk: &Sdk, table: &str) -> quorate_client::Result<(Vec<Row>, u64)> {
    let scan = sdk.table(table).scan().from_offset(0);
    let scanner = scan.consistency(Consistency::linearizable()).open().await?;
    let end = scanner.header().next_offset;
    let mut rows = scanner.collect().await?;
    rows.retain(|row| !row.deleted);
    rows.sort_by(|a, b| a.key.cmp(&b.key));
    Ok((rows, end))
}

impl State {
    async fn read(sdk: &Sdk) -> Result<Self> {
        let newest = Consistency::linearizable;
        let default_ms = match sdk.describe_log(EXPIRING, &newest()).await {
            // Faults can keep the writer from creating the table.
            Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(Self::default()),
            described => described?.0.default_ttl_ms(),
        };
        let (rows, end) = stored_rows(sdk, EXPIRING).await?;
        let rows = rows.into_iter().map(|row| (row.key, row.offset)).collect();
        let mut reader = sdk.read(EXPIRING).consistency(newest()).open().await?;
        let mut log = Vec::new();
        while let Some(batch) = reader.next_batch().await? {
            for read in batch.detailed_records() {
                let (read, details) = read?;
                let ttl_ms = details.ttl_ms.or(default_ms).filter(|ms| *ms > 0);
                let value = (!details.deleted).then_some(&read.record.value);
                log.push(Change {
                    seen: value.map(|value| serde_json::from_slice(value)).transpose()?,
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
                self.check_get_before(change)?;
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

    /// The get was answered between the date of the last record that it saw, and that of `put`.
    fn check_get_before(&self, put: &Change) -> Result<(), Finding> {
        let Some(seen) = put.seen else { return Ok(()) };
        let before = &self.log[..self.log.partition_point(|change| change.offset < seen.end)];
        let earliest_ms = before.last().map_or(0, |change| change.timestamp_ms);
        let stored = before.iter().rfind(|change| change.key == put.key).filter(|row| !row.deleted);
        let deadline_ms = stored.and_then(|row| row.deadline_ms).unwrap_or(u64::MAX);
        let name = match (seen.row, stored) {
            (Some(offset), _) if stored.is_none_or(|row| row.offset != offset) => {
                "expired-row-back"
            }
            (Some(_), _) if deadline_ms <= earliest_ms => "expired-visible",
            (None, Some(_)) if put.timestamp_ms < deadline_ms => "expired-early",
            _ => return Ok(()),
        };
        let what = format!(
            "a get of {:?} between {earliest_ms} and {} has answered {seen:?}; the deadline was {deadline_ms}",
            put.key, put.timestamp_ms
        );
        Err(Finding { name, what })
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
                seen: None,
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

    #[test]
    fn a_get_shows_a_row_until_its_deadline_and_no_longer() {
        // The row's deadline is 5. The dates are those of the records before and after the get.
        for (before_ms, row, after_ms, expected) in [
            (4, Some(0), 9, Ok(())),
            (5, Some(0), 9, Err("expired-visible")),
            (0, None, 5, Ok(())),
            (0, None, 4, Err("expired-early")),
            (0, Some(1), 4, Err("expired-row-back")),
        ] {
            let put = |key: &'static str, offset, timestamp_ms| Change {
                key: key.into(),
                offset,
                timestamp_ms,
                deleted: false,
                deadline_ms: Some(timestamp_ms + 5),
                seen: None,
            };
            let log = vec![put("k", 0, 0), put("other", 1, before_ms)];
            let next = Change { seen: Some(Seen { end: 2, row }), ..put("k", 2, after_ms) };
            let checked = State { log, ..State::default() }.check_get_before(&next);
            assert_eq!(checked.map_err(|finding| finding.name), expected);
        }
    }
}
