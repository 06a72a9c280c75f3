//! What the description of a log says about its rows.

use crate::{
    topics::{COMPACTS, PARTITION_OF, attribute},
    v1::{CleanupPolicy, LogInfo},
};

impl LogInfo {
    /// The size to show for it: that of its records and, for a table, that of its rows.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.stored_bytes.saturating_add(self.table.as_ref().map_or(0, |table| table.bytes))
    }

    /// The lag of a consumer that has no cursor here yet. In a compacted topic's partition, it includes an estimate of
    /// the compacted records: one for each key, as far as the offsets before the log's start allow.
    #[must_use]
    pub fn lag_without_cursor(&self) -> u64 {
        let records = self.next_offset - self.start_offset;
        let Some(table) = &self.table else { return records };
        let cleanup = table.limits.and_then(|limits| limits.cleanup).unwrap_or_default();
        let is_topic = [COMPACTS, PARTITION_OF].iter().any(|name| attribute(self, name).is_some());
        if !is_topic || cleanup.policy() == CleanupPolicy::Delete {
            return records;
        }
        records + table.keys.min(self.start_offset.saturating_sub(cleanup.first_offset))
    }

    /// The age at which rows without a time to live of their own expire.
    #[must_use]
    pub fn default_ttl_ms(&self) -> Option<u64> {
        self.table.as_ref()?.limits.as_ref()?.default_ttl_ms
    }

    /// Whether it is a table with a default time to live, or with rows that have their own.
    #[must_use]
    pub fn has_ttl(&self) -> bool {
        self.default_ttl_ms().is_some()
            || self.table.as_ref().is_some_and(|table| table.keys_with_ttl > 0)
    }
}
