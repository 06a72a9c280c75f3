//! What a transaction may write. Nothing refuses a decided commit, so the limits of its logs are checked before.
//!
//! The staged bytes count in the caller's quotas like any append. For the partitions, the row records what each could
//! still take when it joined, and a commit is decided only if its records fit into that. Other writers may use the
//! same space meanwhile, so a limit can be exceeded, but by no more than what each transaction was admitted with.

use std::collections::{BTreeMap, HashMap};

use kafka_protocol::ResponseError;
use quorate_client::{
    Client, Consistency, CursorInfo, ErrorKind, LogInfo, OnFull, Retention, RetentionPolicy,
};
use quorate_proto::{
    kafka::{MAX_CURSORS_PER_LOG, MAX_TABLE_KEYS},
    reserved,
    v1::{CleanupPolicy, CursorMode},
};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    names,
    row::{Quota, Row, Target},
    store::{Table, unavailable},
    transitions::StagingEnd,
};
use crate::{produce, refusal::Refusal};

/// The records of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    pub bytes: u64,
    pub records: u64,
}

fn refused(log: &str, why: &str) -> Refusal {
    let message = format!("the transaction can't write to {log}, because {why}; abort it");
    Refusal::new(ResponseError::PolicyViolation, message)
}

impl Target {
    /// Refuses a log that takes no records at the moment.
    pub fn of(log: &LogInfo) -> Result<Self, Refusal> {
        if log.writer_epoch.is_some() {
            return Err(refused(&log.name, "it is fenced for a single writer"));
        }
        if !log.mirror.is_empty() || !log.copying.is_empty() {
            return Err(refused(&log.name, "it is a read-only copy"));
        }
        // Records that replace rows take no space, so a table is refused only when it has passed a limit.
        if let Some(table) = &log.table {
            let max_bytes = table.limits.as_ref().and_then(|limits| limits.max_bytes);
            let cleanup = table.limits.as_ref().and_then(|limits| limits.cleanup.as_ref());
            let keeps_keys = cleanup.is_none_or(|it| it.policy() == CleanupPolicy::Compact);
            if (keeps_keys && table.keys > MAX_TABLE_KEYS)
                || max_bytes.is_some_and(|max| table.bytes > max)
            {
                return Err(refused(&log.name, "its table is full"));
            }
        }
        let limits = Retention::of(log).filter(|limits| limits.on_full == OnFull::RefuseAppends);
        let limits = limits.unwrap_or_default();
        let bytes = log.sent_bytes.unwrap_or(log.stored_bytes);
        let records = log.next_offset - log.start_offset;
        let target = Self {
            incarnation: log.incarnation,
            next_offset: log.next_offset,
            left_bytes: limits.max_bytes.map(|max| max.saturating_sub(bytes)),
            left_records: limits.max_records.map(|max| max.saturating_sub(records)),
            quota: log.quota.as_ref().map(|quota| Quota {
                owner: xxh3_64(quota.owner.as_bytes()),
                left_bytes: quota.left_bytes,
            }),
        };
        target.check(&log.name, Size { bytes: 1, records: 1 }).map(|()| target)
    }

    /// Checks records that the partition would get in any case.
    pub fn check(&self, log: &str, size: Size) -> Result<(), Refusal> {
        let exceeds = |left: Option<u64>, wanted: u64| left.is_some_and(|left| wanted > left);
        if exceeds(self.left_bytes, size.bytes) || exceeds(self.left_records, size.records) {
            return Err(refused(log, "it is full"));
        }
        if exceeds(self.quota.map(|quota| quota.left_bytes), size.bytes) {
            return Err(over_quota(log));
        }
        Ok(())
    }
}

fn over_quota(log: &str) -> Refusal {
    refused(log, "the storage quota of the principal that has created it is used up")
}

/// Checks the records of all partitions. `size_of` may overestimate them.
pub fn check_all(
    targets: &BTreeMap<String, Target>,
    size_of: impl Fn(&str) -> Size,
    total_bytes: u64,
) -> Result<(), Refusal> {
    let mut by_owner = HashMap::<u64, u64>::new();
    let mut left_by_owner = HashMap::<u64, u64>::new();
    for quota in targets.values().filter_map(|target| target.quota) {
        // Later partitions have seen the transaction's own staged bytes, if the owner is its principal.
        let left = left_by_owner.entry(quota.owner).or_default();
        *left = quota.left_bytes.max(*left);
    }
    for (log, target) in targets {
        let size = size_of(log);
        Target { quota: None, ..*target }.check(log, size)?;
        if let Some(Quota { owner, .. }) = target.quota {
            let bytes = by_owner.entry(owner).or_default();
            *bytes += size.bytes;
            if total_bytes.min(*bytes) > left_by_owner[&owner] {
                return Err(over_quota(log));
            }
        }
    }
    Ok(())
}

/// The last check before a decision. It reads the staged records only if they come close to a limit.
pub async fn check_staged(table: &Table, row: &Row, end: StagingEnd) -> Result<(), Refusal> {
    let at_most = Size { bytes: end.stored_bytes, records: end.next_offset - row.staged_from };
    if check_all(&row.targets, |_| at_most, at_most.bytes).is_ok() {
        return Ok(());
    }
    let read = table.client.read(&table.staging_log(end.staging.nonce));
    let read = read.from_offset(row.staged_from).to_offset(end.next_offset);
    let read = read.consistency(Consistency::linearizable()).keep_kafka_batches();
    let mut reader = read.open().await.map_err(unavailable)?;
    let mut sizes = HashMap::<_, Size>::new();
    while let Some(batch) = reader.next_batch().await.map_err(unavailable)? {
        let size = sizes.entry(batch.producer().map(|(producer, _)| producer)).or_default();
        size.bytes += batch.plain_len() as u64;
        size.records += u64::from(batch.count());
    }
    let size_of = |log: &str| {
        let producer = Some(produce::stored_producer(names::tag(log)));
        sizes.get(&producer).copied().unwrap_or_default()
    };
    check_all(&row.targets, size_of, u64::MAX)
}

/// Refuses an offset for which a plain commit would be refused. Returns whether the cursor exists.
pub async fn check_cursor(client: &Client, log: &str, cursor: &str) -> Result<bool, Refusal> {
    let refuse = |why: &str| {
        let message = format!("the transaction can't commit {cursor} of {log}, because {why}");
        Err(Refusal::new(ResponseError::PolicyViolation, message))
    };
    match client.cursor(log, cursor).await {
        Ok(found) if found.mode() == CursorMode::Ordered => return Ok(true),
        Ok(_) => return refuse("it is a shared cursor; delete it"),
        Err(error) if error.kind() == ErrorKind::CursorNotFound => {}
        Err(error) => return Err(error.into()),
    }
    let others = client.cursors(log).await?;
    if others.len() as u64 >= MAX_CURSORS_PER_LOG {
        return refuse(&format!("the log has {MAX_CURSORS_PER_LOG} cursors; delete unused ones"));
    }
    let (info, _) = client.describe_log(log, &Consistency::linearizable()).await?;
    let is_queue = RetentionPolicy::of(&info).is_some_and(|policy| policy.trim_acknowledged);
    let is_consumer = |other: &CursorInfo| reserved::is_consumer(&other.name);
    if is_queue && !others.iter().any(is_consumer) {
        return refuse(
            "as the log's only cursor it could trim records unread; create it first, with `quorate cursor move`",
        );
    }
    Ok(false)
}
