//! Counts the records and rows that are past their age limit by their dates.
//!
//! A site that has been down keeps such data, because an outage doesn't count as age. A copy that knows
//! only the dates deletes it as soon as it becomes writable.

use quorate_client::{Client, Consistency, LogInfo, Result};
use quorate_proto::v1::CleanupPolicy;

/// The records of a log that are past its maximum age at `now_ms`. It may need the permission `read`.
pub async fn records(client: &Client, log: &LogInfo, now_ms: u64) -> Result<u64> {
    let cleanup = log.table.and_then(|table| table.limits?.cleanup);
    let max_age_ms = log.retention.and_then(|retention| retention.max_age_ms);
    // A compacted topic still serves the records that its log has trimmed.
    let (first, max_age_ms) = match cleanup.map(|cleanup| (cleanup.policy(), cleanup)) {
        Some((CleanupPolicy::CompactAndDelete, cleanup)) => {
            (cleanup.first_offset, cleanup.max_age_ms)
        }
        Some((CleanupPolicy::Compact, _)) => return Ok(0),
        _ => (log.start_offset, max_age_ms),
    };
    let kept_from_ms = max_age_ms.map_or(0, |age| now_ms.saturating_sub(age));
    if kept_from_ms <= log.created_ms || first >= log.next_offset {
        return Ok(0);
    }
    if log.last_timestamp_ms < kept_from_ms {
        return Ok(log.next_offset - first);
    }
    let read = client.read(&log.name).from_timestamp_ms(kept_from_ms).max_records(1);
    let kept = read.consistency(Consistency::eventual()).open().await?.collect().await?;
    let first_kept = kept.first().map_or(log.next_offset, |record| record.offset);
    let mut records = first_kept.saturating_sub(log.start_offset);
    if first < log.start_offset {
        let scan = client.table(&log.name).scan().from_offset(first).keys_only();
        let mut rows = scan.consistency(Consistency::eventual()).open().await?;
        while let Some(row) = rows.next().await?
            && row.offset < log.start_offset
            && row.timestamp_ms < kept_from_ms
        {
            records += 1;
        }
    }
    Ok(records)
}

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
    let mut scan =
        client.table(&log.name).scan().keys_only().consistency(consistency).open().await?;
    let mut overdue = 0;
    while let Some(rows) = scan.next_rows().await? {
        overdue +=
            rows.iter().filter(|row| is_overdue(row.timestamp_ms, row.ttl_ms)).count() as u64;
    }
    Ok(overdue)
}
