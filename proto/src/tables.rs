//! What the description of a log says about its rows.

use crate::v1::LogInfo;

impl LogInfo {
    /// The size to show for it: that of its records and, for a table, that of its rows.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.stored_bytes.saturating_add(self.table.as_ref().map_or(0, |table| table.bytes))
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
