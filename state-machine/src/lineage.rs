//! The incarnations that a log continues. `quorate_proto::lineage` compares them.

use std::{ops::Deref, sync::Arc};

use crate::{
    codec::{Input, Malformed, Output, list, put_varint},
    types::{Incarnation, Offset, TimestampMs},
};

/// A lineage forgets its oldest ancestor beyond this number. Every append rewrites it with the row
/// of its log.
pub const MAX_ANCESTORS: usize = 32;

/// Fork numbers are Kafka's leader epochs.
const MAX_FORK_NUMBER: u32 = i32::MAX.unsigned_abs();

/// A fork's number is at least the seconds since this time, the start of 2025. Two forks of one
/// ancestor know nothing of each other, and Kafka's clients ignore the later one unless it is higher.
const NUMBERS_BEGIN_MS: u64 = 1_735_689_600_000;

/// A clock that is far ahead leaves this many numbers for later forks.
const SPARE_NUMBERS: u32 = 1 << 24;

/// An earlier incarnation of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ancestor {
    /// As clients saw it.
    pub incarnation: Incarnation,
    /// The log has the same records below this offset.
    pub next_offset: Offset,
    pub fork_number: u32,
}

/// Ancestors, oldest first. Neither their offsets nor their numbers fall. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(Option<Arc<[Ancestor]>>);

impl Deref for Lineage {
    type Target = [Ancestor];

    fn deref(&self) -> &[Ancestor] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl Lineage {
    /// # Errors
    /// [`Malformed`] if no log can have these ancestors.
    pub fn new(ancestors: Vec<Ancestor>) -> Result<Self, Malformed> {
        let is_valid = ancestors.len() <= MAX_ANCESTORS
            && ancestors.is_sorted_by_key(|ancestor| ancestor.next_offset)
            && ancestors.is_sorted_by_key(|ancestor| ancestor.fork_number)
            && ancestors.last().is_none_or(|last| last.fork_number <= MAX_FORK_NUMBER);
        if !is_valid {
            return Err(Malformed(
                "a lineage has at most 32 ancestors, in order, with fork numbers below 2^31",
            ));
        }
        Ok(Self((!ancestors.is_empty()).then(|| ancestors.into())))
    }

    /// The lineage of a log that continues `incarnation`, which has this one, at `next_offset`.
    pub(crate) fn forked(&self, incarnation: Incarnation, next_offset: Offset) -> Self {
        let mut all =
            self.until(next_offset)[self.len().saturating_sub(MAX_ANCESTORS - 1)..].to_vec();
        let fork_number = self.last().map_or(1, |last| last.fork_number + 1).min(MAX_FORK_NUMBER);
        all.push(Ancestor { incarnation, next_offset, fork_number });
        Self::new(all).expect("a fork keeps the order")
    }

    /// The same ancestors, of which the log has no records from `end` on.
    pub(crate) fn until(&self, end: Offset) -> Self {
        let lowered = |old: &Ancestor| Ancestor { next_offset: old.next_offset.min(end), ..*old };
        Self::new(self.iter().map(lowered).collect()).expect("lowering keeps the order")
    }

    /// Raises the last number to that of a fork at the time `now`.
    pub(crate) fn dated(&self, now: TimestampMs) -> Self {
        let seconds = now.0.saturating_sub(NUMBERS_BEGIN_MS) / 1000;
        let least = u32::try_from(seconds).unwrap_or(u32::MAX).min(MAX_FORK_NUMBER - SPARE_NUMBERS);
        let mut all = self.to_vec();
        if let Some(last) = all.last_mut() {
            last.fork_number = last.fork_number.max(least);
        }
        Self::new(all).expect("raising the last number keeps the order")
    }

    pub(crate) fn encode(&self, out: &mut impl Output) {
        put_varint(out, self.len() as u64);
        for ancestor in self.iter() {
            put_varint(out, ancestor.incarnation.0);
            put_varint(out, ancestor.next_offset.0);
            out.extend_from_slice(&ancestor.fork_number.to_le_bytes());
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Self::new(list(input, |input| {
            Ok(Ancestor {
                incarnation: Incarnation(input.varint()?),
                next_offset: Offset(input.varint()?),
                fork_number: input.u32()?,
            })
        })?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fork(of: &Lineage, now_ms: u64) -> Lineage {
        of.forked(Incarnation(1), Offset(5)).dated(TimestampMs(now_ms))
    }

    #[test]
    fn the_later_of_two_siblings_has_the_higher_number() {
        let root = Lineage::default();
        let first = fork(&fork(&root, NUMBERS_BEGIN_MS + 5000), NUMBERS_BEGIN_MS + 5000);
        let second = fork(&root, NUMBERS_BEGIN_MS + 9000);
        assert_eq!([first[0], first[1], second[0]].map(|it| it.fork_number), [5, 6, 9]);
    }

    #[test]
    fn numbers_rise_along_a_lineage_whatever_the_clocks_show() {
        let times = [0, u64::MAX, NUMBERS_BEGIN_MS].into_iter().cycle().take(40);
        let last = times.fold(Lineage::default(), |of, now_ms| fork(&of, now_ms));
        assert_eq!(last.len(), MAX_ANCESTORS);
        assert!(last.is_sorted_by(|a, b| a.fork_number < b.fork_number));
    }
}
