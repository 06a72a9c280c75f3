//! The bytes that Kafka's producers have saved by compressing their batches.
//!
//! Kafka's `retention.bytes` counts batches in the size in which they were sent. So the retention
//! of a topic's partition leaves these savings out, and so do the holds that extend it. Quotas, and
//! the limits of all other logs, count plain bytes.
//!
//! The sent size is in a batch's header, and stays the same however a copy of the batch is packed.
//! Apply reads only the keys of batches, so each key has the sum of the savings before it.

use crate::{
    apply::Session,
    attributes,
    codec::{Input, Malformed, put_varint},
    keys::BatchKey,
    topic,
    values::LogMeta,
    view::{View, ViewError},
};

/// The savings of a log. The default takes no space in the log's row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Savings {
    /// The savings of all batches ever appended.
    pub total_bytes: u64,
    /// The savings of the batches that are entirely below the start offset.
    pub trimmed_bytes: u64,
    /// The log's attributes make it a part of a topic. This is kept up to date only while there are
    /// savings, so that the rows of lower format levels don't change.
    pub in_topic: bool,
}

impl Savings {
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        put_varint(out, self.total_bytes);
        put_varint(out, self.trimmed_bytes);
        out.push(u8::from(self.in_topic));
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let this = Self {
            total_bytes: input.varint()?,
            trimmed_bytes: input.varint()?,
            in_topic: input.flag()?,
        };
        if this == Self::default() || this.trimmed_bytes > this.total_bytes {
            return Err(Malformed("savings that no build writes"));
        }
        Ok(this)
    }
}

/// Whether the log's limit on its size leaves savings out.
pub(crate) fn are_deducted<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
) -> Result<bool, ViewError> {
    if log.savings.total_bytes > 0 {
        return Ok(log.savings.in_topic);
    }
    Ok(attributes::load(session, log)?.is_some_and(|found| topic::is_part(&found.attributes)))
}

/// Adds the savings of a new batch. The caller stores the log.
pub(crate) fn add<V: View>(
    session: &Session<'_, V>,
    log: &mut LogMeta,
    saved_bytes: u64,
) -> Result<(), ViewError> {
    if saved_bytes > 0 {
        log.savings.in_topic = are_deducted(session, log)?;
        log.savings.total_bytes = log.savings.total_bytes.saturating_add(saved_bytes);
    }
    Ok(())
}

impl LogMeta {
    /// The size that the log's retention limits.
    pub(crate) fn counted_bytes(&self) -> u64 {
        self.counted_after(self.trimmed_bytes, self.savings.trimmed_bytes)
    }

    /// [`Self::counted_bytes`] without the batches before `first`.
    pub(crate) fn counted_bytes_from(&self, first: &BatchKey) -> u64 {
        self.counted_after(first.bytes_before, first.saved_before)
    }

    fn counted_after(&self, bytes_before: u64, saved_before: u64) -> u64 {
        let plain = self.total_bytes.saturating_sub(bytes_before);
        let saved = self.savings.total_bytes.saturating_sub(saved_before);
        if self.savings.in_topic { plain.saturating_sub(saved) } else { plain }
    }

    /// The plain size that corresponds to `counted_bytes`, at the mean ratio of all its batches.
    pub(crate) fn plain_equivalent(&self, counted_bytes: u64) -> u64 {
        let product = u128::from(counted_bytes) * u128::from(self.total_bytes);
        let plain = product.checked_div(u128::from(self.counted_after(0, 0)));
        plain.map_or(counted_bytes, |plain| u64::try_from(plain).unwrap_or(u64::MAX))
    }
}
