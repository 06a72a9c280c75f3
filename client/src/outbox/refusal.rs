//! Which records to set aside after the log has refused an append. No I/O.

use quorate_proto::v1::LogInfo;

use super::aside::AsideRecord;
use crate::{
    Error, ErrorKind, ErrorReason,
    batch::{Batch, Records},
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
    /// Why this log will never accept a batch of one record. Only the node knows which keys a table
    /// accepts, so a key counts if it has the defect that the refusal names.
    fn defect(&self, batch: &Batch) -> Option<&'static str> {
        let record = Records::of(batch.bytes().clone()).next_wire()?.ok()?;
        let needs_key = self.error.reason() == Some(&ErrorReason::MissingKey);
        let refuses_ttl = self.log.table.is_none() && record.ttl_ms.is_some();
        match (record.key, self.error.limit()) {
            (None, _) if needs_key => Some("a table needs a key"),
            (Some(key), Some(("table_key_bytes", max))) if key.len() as u64 > max => {
                Some("the key is too long for a table")
            }
            (_, Some((limit, max)))
                if self.error.never_fits()
                    && limit != "max_records"
                    && batch.bytes().len() as u64 > max =>
            {
                Some("the record is larger than the whole limit of the log, table or storage quota")
            }
            _ if refuses_ttl => Some("only a table accepts a time to live"),
            _ => None,
        }
    }

    /// Those of the batch's numbered `records` that are to be set aside.
    pub fn culprits(&self, records: &[(u64, Batch)]) -> Vec<AsideRecord> {
        let defect = records.iter().find_map(|(_, batch)| self.defect(batch));
        let is_malformed = self.error.kind() == ErrorKind::Invalid
            && (self.error.limit().is_some()
                || self.error.reason() == Some(&ErrorReason::MalformedBatch));
        let for_others = match defect {
            Some(_) if self.split => None,
            Some(defect) => Some(format!("a record of its batch was refused: {defect}")),
            None => (self.skip || is_malformed || self.error.never_fits())
                .then(|| self.error.message().to_owned()),
        };
        let culprit = |(number, batch): &(u64, Batch)| {
            let reason = self.defect(batch).map(str::to_owned).or_else(|| for_others.clone())?;
            Some(AsideRecord { number: *number, batch: batch.bytes().clone(), reason })
        };
        records.iter().filter_map(culprit).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1 as wire;

    use super::*;
    use crate::Record;

    #[test]
    fn only_records_with_the_defect_that_the_node_names_are_set_aside() {
        let keyed = |key: &'static str| Record::new("v").with_key(key);
        let records = [keyed(""), Record::new("v"), keyed("long"), Record::new("v")];
        let records: Vec<_> = (0..).zip(records.map(|one| Batch::of([one]).unwrap())).collect();
        let culprits = |mut detail: wire::ErrorDetail| -> Vec<u64> {
            detail.set_kind(wire::ErrorKind::Invalid);
            let log = LogInfo { table: Some(Default::default()), ..LogInfo::default() };
            let refusal =
                Refusal { error: Error::from_detail(detail), log, split: true, skip: false };
            refusal.culprits(&records).iter().map(|record| record.number).collect()
        };
        let because = |reason: wire::ErrorReason| wire::ErrorDetail {
            reason: reason.into(),
            ..Default::default()
        };
        assert_eq!(culprits(because(wire::ErrorReason::MissingKey)), [1, 3]);
        assert_eq!(culprits(because(wire::ErrorReason::MalformedBatch)), [0, 1, 2, 3]);
        assert!(culprits(because(wire::ErrorReason::Unspecified)).is_empty());
        let limit = "table_key_bytes".to_owned();
        assert_eq!(
            culprits(wire::ErrorDetail { limit, limit_value: 3, ..Default::default() }),
            [2]
        );
    }
}
