//! How far the cursors of a whole group are behind.

use std::cmp::Reverse;

use super::{CursorDescription, Reader};
use crate::{
    cursor::is_consumer,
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

/// The cursors of a group that lag most.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LaggingCursors {
    /// How many cursors were measured.
    pub measured: u64,
    /// The limit was reached, and cursors may have been left out.
    pub truncated: bool,
    /// Cursors with unacknowledged records, worst first, each with its log.
    pub worst: Vec<(LogName, CursorDescription)>,
}

impl<V: View> Reader<V> {
    /// Summarises up to `limit` cursors, those of the oldest logs first. Logs that never had one are not read.
    pub fn cursor_lag(&self, limit: usize) -> Result<CursorLag, ViewError> {
        let mut lag = CursorLag::default();
        self.visit_cursors(limit, |_, found| {
            lag.cursors += 1;
            lag.records = lag.records.max(found.records);
            lag.bytes = lag.bytes.max(found.bytes);
            lag.oldest = lag.oldest.into_iter().chain(found.oldest).min();
            lag.missed_records = lag.missed_records.saturating_add(found.missed);
        })?;
        Ok(lag)
    }

    /// Of the cursors that [`Self::cursor_lag`] covers, the `top` with the most unacknowledged records.
    pub fn lagging_cursors(&self, limit: usize, top: usize) -> Result<LaggingCursors, ViewError> {
        let (mut measured, mut worst) = (0, Vec::<(LogName, CursorDescription)>::new());
        let rank = |cursor: &CursorDescription| (Reverse(cursor.records), cursor.oldest);
        let truncated = self.visit_cursors(limit, |log, found| {
            measured += 1;
            let at = worst.partition_point(|(_, other)| rank(other) <= rank(&found));
            if found.records > 0 && at < top {
                worst.insert(at, (log.name.clone(), found));
                worst.truncate(top);
            }
        })?;
        Ok(LaggingCursors { measured, truncated, worst })
    }

    /// Visits up to `limit` cursors. Returns whether it stopped at the limit.
    fn visit_cursors(
        &self,
        limit: usize,
        mut visit: impl FnMut(&LogDescription, CursorDescription),
    ) -> Result<bool, ViewError> {
        let mut left = limit;
        let mut from = keys::of_incarnation(CURSOR, Incarnation(0));
        while left > 0
            && let Some(key) = self.view.first_key(&from, &[CURSOR + 1])?
        {
            let (incarnation, log) = self.log_of_cursor(&key)?;
            from = keys::after_incarnation(CURSOR, incarnation);
            let Some(log) = log else { continue };
            let cursors = self.cursors(&log, None, left)?;
            left -= cursors.len().max(1);
            // Archivers are no consumers, and have alarms of their own.
            for found in cursors.into_iter().filter(|c| is_consumer(c.name.as_str())) {
                visit(&log, found);
            }
        }
        Ok(left == 0)
    }

    /// Without a description if a split has given the log to another group.
    fn log_of_cursor(
        &self,
        key: &[u8],
    ) -> Result<(Incarnation, Option<LogDescription>), ViewError> {
        let orphan = || ViewError::corrupt("the key of a cursor", "it belongs to no log");
        let incarnation =
            Incarnation(u64::from_be_bytes(*key[1..].first_chunk().ok_or_else(orphan)?));
        let name = self.name_of(incarnation)?.ok_or_else(orphan)?;
        match self.log(&name)? {
            None if self.owns(&name) => Err(orphan()),
            log => Ok((incarnation, log)),
        }
    }
}
