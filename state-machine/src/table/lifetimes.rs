//! Which rows read as absent, because their time to live has passed.
//!
//! This goes by dates, so an outage counts. The deletion of such a row goes by ages (`expiry`), and
//! can come much later. A wrong clock can thus hide a row, but it can't destroy one.

use super::{Row, Table, expiry::after};
use crate::{level::FormatLevel, types::TimestampMs};

/// Judges the rows of one table at one time. The default hides no row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lifetimes {
    /// `None`: every stored row counts.
    now: Option<TimestampMs>,
    default_ttl_ms: Option<u64>,
}

impl Table {
    /// Whether a row of this table can read as absent in a group of `level`. The time to live of a
    /// schedule's row is its delay, and the row waits until it is delivered.
    #[must_use]
    pub fn hides_expired_rows(&self, level: FormatLevel) -> bool {
        let has_ttl = self.limits.default_ttl_ms.is_some() || self.expiry.keys_with_ttl > 0;
        has_ttl && !self.limits.schedule && level >= FormatLevel::V0_11
    }
}

impl Lifetimes {
    #[must_use]
    pub fn at(now: TimestampMs, table: &Table, level: FormatLevel) -> Self {
        Self {
            now: table.hides_expired_rows(level).then_some(now),
            default_ttl_ms: table.limits.default_ttl_ms,
        }
    }

    /// Whether a row that is no deletion has expired.
    #[must_use]
    pub fn hides(self, row: &Row) -> bool {
        self.has_passed(row.timestamp, row.ttl_ms)
    }

    /// The same for a row with this date and this time to live of its own.
    pub(crate) fn has_passed(self, written: TimestampMs, own_ttl_ms: Option<u64>) -> bool {
        let ttl_ms = own_ttl_ms.or(self.default_ttl_ms).filter(|ms| *ms > 0);
        ttl_ms.zip(self.now).is_some_and(|(ttl_ms, now)| after(written, ttl_ms) <= now)
    }
}
