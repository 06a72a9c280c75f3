//! How far the cursors of a whole group are behind.

use super::Reader;
use crate::{
    keys::{self, CURSOR},
    outcome::LogDescription,
    types::{Incarnation, LogName, TimestampMs},
    view::{View, ViewError},
};

/// A summary of many cursors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CursorLag {
    /// How many it covers.
    pub cursors: u64,
    /// The most records that any of them has yet to acknowledge.
    pub records: u64,
    /// The most bytes from the position of any of them on.
    pub bytes: u64,
    /// When the oldest unacknowledged record was appended.
    pub oldest: Option<TimestampMs>,
    /// Records that were removed before they were acknowledged, summed over the cursors.
    pub missed_records: u64,
}

impl<V: View> Reader<V> {
    /// Summarises up to `limit` cursors, those of the oldest logs first. Logs that never had one are not read.
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn cursor_lag(&self, limit: usize) -> Result<CursorLag, ViewError> {
        let (mut lag, mut left) = (CursorLag::default(), limit);
        let mut from = keys::of_incarnation(CURSOR, Incarnation(0));
        while left > 0
            && let Some(key) = self.view.first_key(&from, &[CURSOR + 1])?
        {
            let log = self.log_of_cursor(&key)?;
            from = keys::after_incarnation(CURSOR, log.incarnation);
            let cursors = self.cursors(&log, None, left)?;
            left -= cursors.len().max(1);
            for found in cursors {
                lag.cursors += 1;
                lag.records = lag.records.max(found.records);
                lag.bytes = lag.bytes.max(found.bytes);
                lag.oldest = lag.oldest.into_iter().chain(found.oldest).min();
                lag.missed_records += found.missed;
            }
        }
        Ok(lag)
    }

    fn log_of_cursor(&self, key: &[u8]) -> Result<LogDescription, ViewError> {
        let orphan = || ViewError::corrupt("the key of a cursor", "it belongs to no log");
        let incarnation = u64::from_be_bytes(*key[1..].first_chunk().ok_or_else(orphan)?);
        let name = self.view.get(&keys::name(Incarnation(incarnation)))?.ok_or_else(orphan)?;
        let name = std::str::from_utf8(&name).ok().and_then(|name| LogName::new(name).ok());
        self.log(&name.ok_or_else(orphan)?)?.ok_or_else(orphan)
    }
}
