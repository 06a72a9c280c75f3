//! What exactly a state lacks. A check only estimates where damage ends, and may pass over intact
//! batches, which must never be given up.

use super::{LogRange, Reader, StoredRow};
use crate::{
    keys::{self, BATCH, BatchKey},
    limits::MAX_BATCH_RECORDS,
    lost::{self, Placeholders},
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

/// What a state has of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding {
    /// It was trimmed, or is not applied yet.
    Absent,
    /// Its batch or its placeholder is intact, and has this key.
    Intact(BatchKey),
    Lost(Loss),
    /// It is lost, with the keys of more records than one batch can have.
    LostWithoutEnd,
}

/// Unreadable records from one offset on: up to the end of their batch, or of the lost keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The key for their placeholders.
    pub key: BatchKey,
    /// That is the stored key of their batch.
    pub has_key: bool,
    /// A batch or the log is known to begin at the offset.
    pub begins_batch: bool,
}

impl Holding {
    /// The first offset for which the answer may be another one, if that is known.
    #[must_use]
    pub fn next_offset(&self) -> Option<Offset> {
        match self {
            Self::Intact(key) => Some(Offset(key.last_offset.0.saturating_add(1))),
            Self::Lost(loss) => Some(loss.next_offset()),
            Self::Absent | Self::LostWithoutEnd => None,
        }
    }
}

impl Loss {
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        Offset(self.key.last_offset.0.saturating_add(1))
    }
}

impl LogRange {
    /// A single record.
    #[must_use]
    pub fn at(log: Incarnation, offset: Offset) -> Self {
        Self { log, offsets: offset..Offset(offset.0.saturating_add(1)) }
    }

    #[must_use]
    pub fn has(&self, log: Incarnation, offset: Offset) -> bool {
        self.log == log && self.offsets.contains(&offset)
    }
}

pub(super) fn unless_damaged<T>(read: Result<T, ViewError>) -> Result<Option<T>, ViewError> {
    match read {
        Err(error) if error.is_damage() => Ok(None),
        read => read.map(Some),
    }
}

impl<V: View> Reader<V> {
    /// The key of the batch that holds a stored record. `None`: it is damaged.
    pub fn key_at(&self, log: Incarnation, offset: Offset) -> Result<Option<BatchKey>, ViewError> {
        let end = keys::after_incarnation(BATCH, log);
        let key = unless_damaged(self.view.first_key(&self.batches_from(log, offset)?, &end))?;
        Ok(key.flatten().and_then(|key| BatchKey::parse(&key).ok()))
    }

    /// The row of the batch that holds a record. `None`: it is damaged or missing.
    pub fn row_at(&self, log: Incarnation, offset: Offset) -> Result<Option<StoredRow>, ViewError> {
        let rows = unless_damaged(self.batch_rows(&LogRange::at(log, offset), 0))?;
        Ok(rows.and_then(|mut rows| rows.pop()))
    }

    /// The batch of placeholders with this record, if it is among the group's latest.
    pub fn placeholders_at(
        &self,
        log: Incarnation,
        offset: Offset,
    ) -> Result<Option<Placeholders>, ViewError> {
        Ok(self.placeholders(log)?.into_iter().rfind(|listed| listed.offsets().contains(&offset)))
    }

    fn placeholders(&self, log: Incarnation) -> Result<Vec<Placeholders>, ViewError> {
        let mut all = lost::decode(self.view.get(&keys::placeholders())?.as_deref())?;
        let shown = self.stored_log(log)?.map(|log| log.shown());
        all.retain(|listed| listed.key.incarnation == log && Some(listed.shown) == shown);
        Ok(all)
    }

    /// What this state has of a record.
    pub fn holding(&self, log: Incarnation, offset: Offset) -> Result<Holding, ViewError> {
        let has_offset = |meta: &LogMeta| (meta.start_offset..meta.next_offset).contains(&offset);
        let Some(meta) = self.stored_log(log)?.filter(has_offset) else {
            return Ok(Holding::Absent);
        };
        let listed = self.placeholders(log)?;
        let listed_at = |at: Offset| listed.iter().rfind(|one| one.offsets().contains(&at));
        let key_at = |at: Offset| match listed_at(at) {
            Some(placeholders) => Ok(Some(placeholders.key)),
            None => self.key_at(log, at),
        };
        if let Some(placeholders) = listed_at(offset) {
            return Ok(Holding::Intact(placeholders.key));
        }
        let begins_batch = offset == meta.start_offset
            || key_at(Offset(offset.0 - 1))?.is_some_and(|key| key.last_offset < offset);
        let lost_before = |end: Offset, next: BatchKey| {
            let key = BatchKey { last_offset: Offset(end.0 - 1), ..next };
            Holding::Lost(Loss { key, has_key: false, begins_batch })
        };
        for probe in (offset.0..=u64::MAX).take(MAX_BATCH_RECORDS + 1).map(Offset) {
            if probe == meta.next_offset {
                return Ok(lost_before(probe, key_after(&meta)));
            }
            let Some(key) = key_at(probe)? else { continue };
            // A search for a batch's first records may pass through the damaged block before it.
            let intact = self.row_at(log, key.last_offset)?;
            return Ok(match intact.map(|row| row.batch(log, key.last_offset)).transpose()? {
                Some(batch) if batch.first_offset <= offset => Holding::Intact(key),
                Some(batch) => lost_before(batch.first_offset, key),
                None if probe > offset => lost_before(probe, key),
                None => Holding::Lost(Loss { key, has_key: true, begins_batch }),
            });
        }
        Ok(Holding::LostWithoutEnd)
    }

    /// Whether [`Self::rescue`] brings back the damaged key of this record.
    pub fn can_rescue(
        &self,
        unverified: &Self,
        log: Incarnation,
        offset: Offset,
    ) -> Result<bool, ViewError> {
        let Some(meta) = self.stored_log(log)? else { return Ok(false) };
        let mut first = offset;
        while first > meta.start_offset && self.key_at(log, Offset(first.0 - 1))?.is_none() {
            first.0 -= 1;
        }
        let rest = LogRange { log, offsets: first..meta.next_offset };
        let Some(damaged) = self.damaged_keys(&rest)? else { return Ok(false) };
        Ok(unless_damaged(self.rescue(unverified, &damaged))?.is_some())
    }
}

/// The earliest key that a log's next batch can get.
fn key_after(log: &LogMeta) -> BatchKey {
    BatchKey {
        incarnation: log.incarnation,
        last_offset: log.next_offset,
        timestamp: log.last_timestamp,
        bytes_before: log.total_bytes,
        saved_before: log.savings.total_bytes,
    }
}
