//! A log of groups, as seen by the one coordinator that may append to it.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use quorate_client::{
    AppendOptions, Attributes, Client, Consistency, ErrorKind, LogInfo, MAX_BATCH_BYTES,
    MAX_SMALL_RECORD_BYTES, Record, Result,
};

use super::stored::{self, Replay, StoredGroup};
use crate::call::Gateway;

/// A coordinator accepts only a writer epoch that is a multiple of this. The numbers up to the next multiple are the
/// epochs of its commits: all above those of its predecessors, and below those of its successors.
pub const EPOCH_STRIDE: u64 = 1 << 32;
/// Requests wait for this check, and hold up their connection's heartbeats meanwhile.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds the framing of a batch's records.
const RECORD_OVERHEAD_BYTES: usize = 128;
const _: () = assert!(MAX_SMALL_RECORD_BYTES < MAX_BATCH_BYTES / 2);

pub struct Journal {
    client: Client,
    log: String,
    incarnation: u64,
    epoch: u64,
}

/// What a new coordinator finds.
pub struct Loaded {
    pub groups: BTreeMap<String, StoredGroup>,
    pub log_bytes: usize,
}

fn size(record: &Record) -> usize {
    RECORD_OVERHEAD_BYTES + record.key.as_ref().map_or(0, |key| key.len()) + record.value.len()
}

impl Journal {
    /// Fences the log, and reads what earlier coordinators have stored. The epoch is past `above`.
    pub async fn take_over(
        gateway: &Gateway,
        site: &Client,
        log: &str,
        above: u64,
    ) -> Result<(Self, Loaded)> {
        let client = site.clone();
        let found = client.create_log(log, true).await?.log;
        let incarnation = found.incarnation;
        let mut epoch = found.writer_epoch.unwrap_or(0).max(above);
        let restored_until = found.lineage.last().map(|fork| fork.next_offset);
        let fenced = loop {
            let wanted = (epoch / EPOCH_STRIDE + 1).saturating_mul(EPOCH_STRIDE);
            let fenced = client.fence(log, Some(wanted), Some(incarnation)).await?;
            epoch = fenced.writer_epoch;
            if epoch.is_multiple_of(EPOCH_STRIDE) {
                break fenced;
            }
        };
        let consistency = Consistency::eventual().at_least(fenced.position);
        let read = client.read(log).incarnation(incarnation).consistency(consistency);
        let mut reader = read.open().await?;
        let (mut replay, mut log_bytes) = (Replay::default(), 0);
        while let Some(batch) = reader.next_batch().await? {
            for record in batch.records() {
                let record = record?;
                log_bytes += size(&record.record);
                // Stopping here would take all groups of the log down. Their offsets are stored elsewhere.
                if let Err(error) = replay.push(&record.record) {
                    gateway.report(&format!("skipped record {} of {log}: {error}", record.offset));
                }
                // The members in a restored log may have read past the restored records.
                if Some(record.offset + 1) == restored_until {
                    replay.dismiss_members();
                }
            }
        }
        let journal = Self { client, log: log.to_owned(), incarnation, epoch };
        Ok((journal, Loaded { groups: replay.groups, log_bytes }))
    }

    pub async fn describe(&self) -> Result<LogInfo> {
        Ok(self.client.describe_log(&self.log, &Consistency::linearizable()).await?.0)
    }

    pub async fn set_attributes(&self, attributes: &Attributes) -> Result<()> {
        self.client
            .set_attributes(&self.log, attributes, Some(self.incarnation), None)
            .await
            .map(drop)
    }

    pub fn commit_epochs(&self) -> Range<u64> {
        self.epoch..self.epoch + EPOCH_STRIDE
    }

    /// Whether no other coordinator had taken over when this call began.
    pub async fn is_current(&self) -> Result<bool> {
        let client = self.client.with_timeout(CHECK_TIMEOUT);
        match client.describe_log(&self.log, &Consistency::linearizable()).await {
            Ok((log, _)) => {
                Ok((log.incarnation, log.writer_epoch) == (self.incarnation, Some(self.epoch)))
            }
            Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Appends the groups, and returns the bytes that they take. If they are `all` groups, trims the earlier records.
    pub async fn store(
        &self,
        groups: &[(String, Option<StoredGroup>)],
        all: bool,
    ) -> Result<usize> {
        let options = AppendOptions {
            writer_epoch: Some(self.epoch),
            incarnation: Some(self.incarnation),
            ..AppendOptions::default()
        };
        let records = groups.iter().flat_map(|(name, group)| stored::records(name, group.as_ref()));
        let mut records = records.peekable();
        let (mut first_offset, mut total) = (None, 0);
        while records.peek().is_some() {
            let (mut batch, full) = (Vec::new(), total + MAX_BATCH_BYTES / 2);
            while let Some(record) = records.next_if(|_| total < full) {
                total += size(&record);
                batch.push(record);
            }
            let appended = self.client.append_once(&self.log, batch, &options).await?;
            first_offset.get_or_insert(appended.first_offset);
        }
        // Safe even if a successor has taken over by now: the log has every group from this offset on.
        if let Some(offset) = first_offset.filter(|_| all) {
            self.client.trim_log(&self.log, offset, Some(self.incarnation)).await?;
        }
        Ok(total)
    }
}
