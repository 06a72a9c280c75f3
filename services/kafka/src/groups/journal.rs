//! A log of groups, as seen by the one coordinator that may append to it.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use quorate_client::{
    AppendOptions, Client, Consistency, ErrorKind, MAX_BATCH_BYTES, MAX_RECORD_BYTES, Record,
    Result,
};

use super::stored::{self, Replay, StoredGroup};
use crate::call::Gateway;

/// A coordinator accepts only a writer epoch that is a multiple of this. The numbers up to the next multiple are the
/// epochs of its commits: all above those of its predecessors, and below those of its successors.
const EPOCH_STRIDE: u64 = 1 << 32;
/// Requests wait for this check, and hold up their connection's heartbeats meanwhile.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds the framing of a batch's records.
const RECORD_OVERHEAD_BYTES: usize = 128;
const _: () = assert!(MAX_RECORD_BYTES < MAX_BATCH_BYTES / 2);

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
    /// Fences the log, and reads what earlier coordinators have stored.
    pub async fn take_over(gateway: &Gateway, log: &str) -> Result<(Self, Loaded)> {
        let client = gateway.own.clone();
        let found = client.create_log(log, true).await?.log;
        let (incarnation, mut epoch) = (found.incarnation, found.writer_epoch.unwrap_or(0));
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
            }
        }
        let journal = Self { client, log: log.to_owned(), incarnation, epoch };
        Ok((journal, Loaded { groups: replay.groups, log_bytes }))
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
