//! When the records of a log expire.
//!
//! Apply decides everything at one log index: the leader only proposes that a log is checked. Ages are
//! measured on the group's clock ([`crate::clock`]), and a wrong wall clock adds only minutes to them.

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod commands;
pub mod lock;
pub mod savings;

use crate::{
    clock::Ages,
    codec::{Input, Malformed, Output, put_option},
    keys::BatchKey,
    level::FormatLevel,
    types::{Offset, TimestampMs},
    values::LogMeta,
    view::ViewError,
};

/// What happens to an append to a full log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnFull {
    /// It is accepted, and the oldest records are trimmed.
    #[default]
    TrimOldest,
    /// It is refused.
    RefuseAppends,
}

/// Limits of a log. Whole batches are trimmed, oldest first, when one limit is exceeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Retention {
    /// Older records expire.
    pub max_age_ms: Option<u64>,
    /// Plain bytes of the batches, less the [`savings`] in a topic. The newest batch stays, whatever its size.
    pub max_bytes: Option<u64>,
    /// Number of records. The newest batch stays, whatever its size.
    pub max_records: Option<u64>,
    /// For the limits of bytes and records.
    pub on_full: OnFull,
    /// An empty log is deleted when nothing was appended for this long.
    pub delete_idle_ms: Option<u64>,
    /// Records that all cursors have acknowledged are trimmed, also in the middle of a batch. It is not among the
    /// encoded limits: the kind of the command or the form of the row carries it.
    pub trim_acknowledged: bool,
}

/// Whether an append of this size exceeds a limit however much is deleted. A limit of zero is a way to
/// suspend all writes, and says nothing about any one append.
pub(crate) fn exceeds_whole(size: u64, limit: u64) -> bool {
    limit > 0 && size > limit
}

/// The limit that an append would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has {has} of at most {max} {unit}, and the append has {more}{}", self.outlook())]
pub struct Full {
    unit: &'static str,
    has: u64,
    more: u64,
    max: u64,
}

impl Full {
    /// The name of the limit, and its value.
    #[must_use]
    pub fn limit(&self) -> (&'static str, u64) {
        (if self.unit == "records" { "max_records" } else { "max_bytes" }, self.max)
    }

    pub(crate) fn never_fits(&self) -> bool {
        exceeds_whole(self.more, self.max)
    }

    /// Warns a caller that would wait for space in vain.
    fn outlook(&self) -> &'static str {
        if self.never_fits() { ", which would not fit into the empty log either" } else { "" }
    }
}

/// Retention of a log, with what is needed to enforce it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retained {
    pub retention: Retention,
    /// When they were set. In a lock, until when it was in use.
    pub since: TimestampMs,
    /// When the log has to be checked next: its key in the table of due logs. `None`: not before
    /// something is appended.
    pub due: Option<TimestampMs>,
}

/// The due time of logs that exceed a limit.
pub(crate) const AT_ONCE: TimestampMs = TimestampMs(0);

/// A log is checked when it has passed a limit by this fraction, so that a busy log is not checked
/// for every batch.
const STEPS: u64 = 100;

/// The shortest time between two such checks, milliseconds.
const SHORTEST_STEP_MS: u64 = 1000;

/// How far a log may pass its limits on bytes and records before it is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slack {
    None,
    OneStep,
}

impl Slack {
    pub(crate) fn at(level: FormatLevel) -> Self {
        if level >= FormatLevel::V0_10 { Self::OneStep } else { Self::None }
    }

    fn added_to(self, max: u64) -> u64 {
        match self {
            Self::None => max,
            Self::OneStep => max.saturating_add(max / STEPS),
        }
    }
}

impl Retention {
    /// The limit for which an append of `records` records and `bytes` bytes has to be refused, if any.
    pub(crate) fn refuses(&self, log: &LogMeta, records: u64, bytes: u64) -> Option<Full> {
        let over = |unit, has: u64, more: u64, max: Option<u64>| {
            max.filter(|max| has.saturating_add(more) > *max).map(|max| Full {
                unit,
                has,
                more,
                max,
            })
        };
        let by_records = over("records", log.records(), records, self.max_records);
        let by_bytes = over("bytes", log.counted_bytes(), bytes, self.max_bytes);
        let full = by_bytes.filter(Full::never_fits).or(by_records).or(by_bytes);
        full.filter(|_| self.on_full == OnFull::RefuseAppends)
    }

    /// Whether the log exceeds a limit, so that its oldest records have to be trimmed.
    fn is_exceeded(&self, log: &LogMeta, slack: Slack) -> bool {
        self.on_full == OnFull::TrimOldest
            && (self.max_bytes.is_some_and(|max| log.counted_bytes() > slack.added_to(max))
                || self.max_records.is_some_and(|max| log.records() > slack.added_to(max)))
    }

    /// When the log has to be checked next. `oldest`: its first batch.
    pub(crate) fn due(
        &self,
        log: &LogMeta,
        since: TimestampMs,
        oldest: Option<&BatchKey>,
        ages: Ages<'_>,
        slack: Slack,
    ) -> Option<TimestampMs> {
        let Some(oldest) = oldest else {
            let quiet = log.created.max(log.last_timestamp).max(since);
            let is_empty = log.table.as_ref().is_none_or(|table| table.keys == 0);
            return self.delete_idle_ms.filter(|_| is_empty).map(|idle| ages.reaches(quiet, idle));
        };
        if self.is_exceeded(log, slack) && !is_newest(log, oldest) {
            return Some(AT_ONCE);
        }
        self.max_age_ms.map(|age| ages.reaches(oldest.timestamp, checked_at_age(age)))
    }

    /// Whether a batch expires at the time `now`, once all older ones are gone. `first`: its first record that is
    /// still there.
    pub(crate) fn expires(
        &self,
        log: &LogMeta,
        (now, ages): (TimestampMs, Ages<'_>),
        first: Offset,
        batch: &BatchKey,
    ) -> bool {
        let bytes = log.counted_bytes_from(batch);
        let too_much = self.max_bytes.is_some_and(|max| bytes > max)
            || self.max_records.is_some_and(|max| log.next_offset.0.saturating_sub(first.0) > max);
        self.max_age_ms.is_some_and(|age| ages.reaches(batch.timestamp, age) <= now)
            || self.on_full == OnFull::TrimOldest && too_much && !is_newest(log, batch)
    }

    /// The first offset that is kept at the time `now`. `batch` finds the batch of an offset.
    pub(crate) fn first_kept(
        &self,
        log: &LogMeta,
        time: (TimestampMs, Ages<'_>),
        batch: impl Fn(Offset) -> Result<BatchKey, ViewError>,
    ) -> Result<Offset, ViewError> {
        // No search is needed to pass the records that are too many, up to the batch of the newest of them.
        let mut from = log.start_offset;
        if let Some(max) = self.max_records.filter(|max| log.records() > *max) {
            let newest = Offset(log.next_offset.0 - max - 1);
            if self.expires(log, time, newest, &batch(newest)?) {
                from = newest;
            }
        }
        search(log, from, &batch, |offset, batch| self.expires(log, time, offset, batch))
    }

    fn numbers(&self) -> [Option<u64>; 4] {
        [self.max_age_ms, self.max_bytes, self.max_records, self.delete_idle_ms]
    }

    pub(crate) fn encode_to(&self, out: &mut impl Output) {
        out.push(u8::from(self.on_full == OnFull::RefuseAppends));
        self.numbers().into_iter().for_each(|number| put_option(out, number));
    }

    pub(crate) fn read(input: &mut Input<'_>, trim_acknowledged: bool) -> Result<Self, Malformed> {
        let on_full = match input.u8()? {
            0 => OnFull::TrimOldest,
            1 => OnFull::RefuseAppends,
            _ => return Err(Malformed("a full log does something that this build does not know")),
        };
        Ok(Self {
            on_full,
            max_age_ms: input.option()?,
            max_bytes: input.option()?,
            max_records: input.option()?,
            delete_idle_ms: input.option()?,
            trim_acknowledged,
        })
    }
}

/// How old the oldest batch of a log with this limit is at the log's next check.
pub(crate) fn checked_at_age(max_age_ms: u64) -> u64 {
    max_age_ms.saturating_add((max_age_ms / STEPS).max(SHORTEST_STEP_MS))
}

fn is_newest(log: &LogMeta, batch: &BatchKey) -> bool {
    batch.last_offset.0.checked_add(1) == Some(log.next_offset.0)
}

/// The first offset from `from` on whose batch stays. All expired batches are older than those that stay.
/// `expired` may be false for a later offset of an expired batch: the search then meets that batch again.
/// Usually only a few expire, so the search begins at the start and takes longer and longer steps.
fn search(
    log: &LogMeta,
    from: Offset,
    batch: &impl Fn(Offset) -> Result<BatchKey, ViewError>,
    expired: impl Fn(Offset, &BatchKey) -> bool,
) -> Result<Offset, ViewError> {
    let (mut low, mut high, mut reach) = (from.0, log.next_offset.0, 0_u64);
    while low < high {
        let middle = low + reach.min((high - low) / 2);
        let batch = batch(Offset(middle))?;
        if expired(Offset(middle), &batch) {
            low = batch.last_offset.0 + 1;
            reach = reach.saturating_mul(4).max(u64::from(reach < u64::MAX));
        } else {
            high = middle;
            reach = u64::MAX;
        }
    }
    Ok(Offset(low))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};

    use super::*;
    use crate::types::Incarnation;

    /// Batches as (records, bytes, milliseconds after the one before), and how many records were trimmed.
    fn log(batches: &[(u64, u64, u64)], trimmed: u64) -> (LogMeta, Vec<BatchKey>) {
        let mut log = LogMeta::new(Incarnation(1), TimestampMs(0));
        let mut keys = Vec::new();
        for (records, bytes, ms) in batches {
            log.last_timestamp.0 += ms;
            log.next_offset.0 += records;
            keys.push(BatchKey {
                incarnation: log.incarnation,
                last_offset: Offset(log.next_offset.0 - 1),
                timestamp: log.last_timestamp,
                bytes_before: log.total_bytes,
                saved_before: 0,
            });
            log.total_bytes += bytes;
        }
        log.start_offset = Offset(trimmed.min(log.next_offset.0));
        let first = keys.iter().find(|key| key.last_offset >= log.start_offset);
        log.trimmed_bytes = first.map_or(log.total_bytes, |key| key.bytes_before);
        (log, keys)
    }

    proptest! {
        /// The search finds what going through all batches finds.
        #[test]
        fn the_oldest_batches_go_while_a_limit_is_exceeded(
            batches in vec((1_u64..5, 1_u64..9, 0_u64..5), 0..40),
            trimmed in 0_u64..100,
            later in 0_u64..20,
            age in option::of(0_u64..60),
            bytes in option::of(0_u64..150),
            records in option::of(0_u64..80),
        ) {
            let (log, keys) = log(&batches, trimmed);
            let retention = Retention {
                max_age_ms: age,
                max_bytes: bytes,
                max_records: records,
                ..Retention::default()
            };
            let now = TimestampMs(log.last_timestamp.0 + later);
            let mut first = log.start_offset.0;
            for key in keys.iter().filter(|key| key.last_offset >= log.start_offset) {
                let newest = key.last_offset.0 + 1 == log.next_offset.0;
                let old = age.is_some_and(|age| key.timestamp.0 + age <= now.0);
                let large = bytes.is_some_and(|max| log.total_bytes - key.bytes_before > max);
                let many = records.is_some_and(|max| log.next_offset.0 - first > max);
                if !old && (newest || !(large || many)) {
                    break;
                }
                first = key.last_offset.0 + 1;
            }
            let group = crate::values::GroupMeta::default();
            let find = |offset: Offset| {
                let found = keys.iter().find(|key| key.last_offset >= offset);
                Ok(*found.expect("offsets of the log only"))
            };
            let kept = retention.first_kept(&log, (now, group.ages()), find).expect("nothing is missing");
            prop_assert_eq!(kept, Offset(first));
            let oldest = keys.iter().find(|key| key.last_offset >= kept);
            let mut after = log;
            after.start_offset = kept;
            after.trimmed_bytes = oldest.map_or(after.total_bytes, |key| key.bytes_before);
            let due = retention.due(&after, now, oldest, group.ages(), Slack::None);
            prop_assert!(due.is_none_or(|due| due > now), "it would be checked again at once");
        }
    }
}
