//! Counts the rows that have expired, and are still stored.
//!
//! A restored table deletes them as soon as its expiry is turned on.

use quorate_client::{Client, Consistency, LogInfo, Result};

/// The rows of a table that are past their time to live at `now_ms`. It may need the permission `read`.
pub async fn rows(client: &Client, log: &LogInfo, now_ms: u64) -> Result<u64> {
    let Some(table) = log.table.filter(|_| log.has_ttl() && log.created_ms < now_ms) else {
        return Ok(0);
    };
    let is_overdue = |date_ms: u64, own_ttl_ms: Option<u64>| {
        let ttl_ms = own_ttl_ms.or(log.default_ttl_ms()).filter(|ms| *ms > 0);
        ttl_ms.is_some_and(|ms| date_ms.saturating_add(ms) <= now_ms)
    };
    if table.keys_with_ttl == 0 && !is_overdue(log.created_ms, None) {
        return Ok(0);
    }
    // A mirror without its source can prove no age, and any other log can be read at its latest state.
    let consistency =
        if log.mirror.is_empty() { Consistency::linearizable() } else { Consistency::eventual() };
    // A scan by key would leave them out.
    let scan = client.table(&log.name).scan().from_offset(0).keys_only();
    let mut scan = scan.consistency(consistency).open().await?;
    let mut overdue = 0;
    while let Some(rows) = scan.next_rows().await? {
        let stored = rows.iter().filter(|row| !row.deleted);
        overdue += stored.filter(|row| is_overdue(row.timestamp_ms, row.ttl_ms)).count() as u64;
    }
    Ok(overdue)
}
