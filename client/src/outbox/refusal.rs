//! Which records to set aside after the log has refused an append. No I/O.

use quorate_proto::v1::LogInfo;

use super::aside::AsideRecord;
use crate::{
    Error, ErrorKind,
    batch::{Batch, Records},
    table::MAX_TABLE_KEY_BYTES,
};

/// Whether the log might accept other records, or fewer.
pub fn is_about_records(error: &Error) -> bool {
    use ErrorKind as K;
    matches!(
        error.kind(),
        K::Invalid | K::Unsupported | K::LogFull | K::TableFull | K::QuotaExceeded
    )
}

/// The refusal of one staged batch.
pub struct Refusal {
    pub error: Error,
    pub log: LogInfo,
    /// See [`OutboxBuilder::split_batches`](crate::OutboxBuilder::split_batches).
    pub split: bool,
    /// See [`OutboxBuilder::skip_refused`](crate::OutboxBuilder::skip_refused).
    pub skip: bool,
}

impl Refusal {
    /// Why this log will never accept a batch of one record.
    fn defect(&self, batch: &Batch) -> Option<&'static str> {
        let record = Records::of(batch.bytes().clone()).next_wire()?.ok()?;
        let key_bytes = record.key.map_or(0, |key| key.len());
        match self.log.table {
            Some(_) if key_bytes == 0 => Some("a table needs a key"),
            Some(_) if key_bytes > MAX_TABLE_KEY_BYTES => Some("the key is too long for a table"),
            None if record.ttl_ms.is_some() => Some("only a table accepts a time to live"),
            _ => None,
        }
    }

    /// Whether the log would be too full for these records even if it were empty.
    fn never_fits(&self, records: &[(u64, Batch)]) -> bool {
        let Some(retention) = &self.log.retention else { return false };
        let bytes: usize = records.iter().map(|(_, batch)| batch.bytes().len()).sum();
        let exceeds = |size: usize, max: Option<u64>| max.is_some_and(|max| size as u64 > max);
        self.error.kind() == ErrorKind::LogFull
            && (exceeds(bytes, retention.max_bytes)
                || exceeds(records.len(), retention.max_records))
    }

    /// Those of the batch's numbered `records` that are to be set aside.
    pub fn culprits(&self, records: &[(u64, Batch)]) -> Vec<AsideRecord> {
        let defect = records.iter().find_map(|(_, batch)| self.defect(batch));
        let is_malformed = self.error.kind() == ErrorKind::Invalid
            && (self.error.limit().is_some()
                || self.error.message().starts_with("the batch is invalid"));
        let for_others = match defect {
            Some(_) if self.split => None,
            Some(defect) => Some(format!("a record of its batch was refused: {defect}")),
            None => (self.skip || is_malformed || self.never_fits(records))
                .then(|| self.error.message().to_owned()),
        };
        let culprit = |(number, batch): &(u64, Batch)| {
            let reason = self.defect(batch).map(str::to_owned).or_else(|| for_others.clone())?;
            Some(AsideRecord { number: *number, batch: batch.bytes().clone(), reason })
        };
        records.iter().filter_map(culprit).collect()
    }
}
