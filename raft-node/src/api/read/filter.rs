//! Which records a filtered tail sends.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_proto::v1::{self as wire, KeyFilter};
use quorate_state_machine::{
    batch, limits,
    table::Row,
    types::{Offset, TimestampMs},
};

use crate::api::{errors::ApiError, tables::wire_row};

pub(super) struct Filter {
    keys: BTreeSet<Bytes>,
    /// Sorted, and none starts with another. So only the last one at or before a key can match it.
    prefixes: Vec<Bytes>,
}

impl Filter {
    pub(super) fn of(KeyFilter { keys, prefixes }: &KeyFilter) -> Result<Self, ApiError> {
        limits::check_keys(keys.iter().chain(prefixes).map(AsRef::as_ref))?;
        let mut prefixes = prefixes.clone();
        prefixes.sort();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        Ok(Self { keys: keys.iter().cloned().collect(), prefixes })
    }

    fn matches(&self, key: &[u8]) -> bool {
        let before = &self.prefixes[..self.prefixes.partition_point(|prefix| **prefix <= *key)];
        self.keys.contains(key) || before.last().is_some_and(|prefix| key.starts_with(prefix))
    }

    /// The visible records that match.
    pub(super) fn rows(&self, batches: &[wire::StoredBatch]) -> Result<Vec<wire::Row>, ApiError> {
        let mut rows = Vec::new();
        for stored in batches {
            let end = if stored.visible_to == 0 { u64::MAX } else { stored.visible_to };
            for (record, offset) in batch::records(&stored.batch).zip(stored.first_offset..end) {
                let damaged = |why| ApiError::corrupt(format!("record {offset} is damaged: {why}"));
                let record = record.map_err(damaged)?;
                let Some(key) = record.key.filter(|key| self.matches(key)) else { continue };
                if offset < stored.visible_from {
                    continue;
                }
                rows.push(wire_row(Row {
                    offset: Offset(offset),
                    timestamp: TimestampMs(stored.timestamp_ms),
                    key: stored.batch.slice_ref(key),
                    deleted: record.deleted,
                    ttl_ms: record.ttl_ms,
                    record: stored.batch.slice_ref(record.bytes()),
                })?);
            }
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn a_key() -> impl Strategy<Value = Bytes> {
        vec(0..3_u8, 0..4).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn a_filter_matches_its_keys_and_prefixes(
            keys in vec(a_key(), 0..3),
            prefixes in vec(a_key(), 1..5),
            key in a_key(),
        ) {
            let expected = keys.contains(&key) || prefixes.iter().any(|p| key.starts_with(p));
            let filter = Filter::of(&KeyFilter { keys, prefixes }).expect("within the limits");
            prop_assert_eq!(filter.matches(&key), expected);
        }
    }
}
