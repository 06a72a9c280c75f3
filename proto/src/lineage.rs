//! Which records the incarnations of a log have in common.
//!
//! Unrelated clusters may use equal incarnations. Across clusters, also compare
//! [`LogInfo::created_ms`], which every copy keeps.

use crate::v1::{Ancestor, LogInfo};

/// A lineage forgets its oldest ancestor beyond this number.
pub const MAX_ANCESTORS: usize = 32;

/// An incarnation with its lineage.
#[derive(Clone, Copy, Debug)]
pub struct Line<'a> {
    /// As clients see it.
    pub incarnation: u64,
    /// Oldest first.
    pub ancestors: &'a [Ancestor],
}

impl Line<'_> {
    /// The offset below which both have the same records, as far as they have any. It is `u64::MAX`
    /// for the same incarnation, and `None` for unrelated ones.
    #[must_use]
    pub fn agrees_until(self, other: Line<'_>) -> Option<u64> {
        let own = self.ancestors.iter().map(|ancestor| ancestor.incarnation);
        let through = |common| Some(self.shares(common)?.min(other.shares(common)?));
        own.chain([self.incarnation]).filter_map(through).max()
    }

    fn shares(self, incarnation: u64) -> Option<u64> {
        if incarnation == self.incarnation {
            return Some(u64::MAX);
        }
        let found = self.ancestors.iter().find(|ancestor| ancestor.incarnation == incarnation);
        found.map(|ancestor| ancestor.next_offset)
    }
}

impl LogInfo {
    /// Its incarnation and its lineage.
    #[must_use]
    pub fn line(&self) -> Line<'_> {
        Line { incarnation: self.incarnation, ancestors: &self.lineage }
    }

    /// The number of its last fork, or 0.
    #[must_use]
    pub fn fork_number(&self) -> u32 {
        self.lineage.last().map_or(0, |ancestor| ancestor.fork_number)
    }

    /// [`Line::agrees_until`] for an incarnation whose own lineage is unknown.
    #[must_use]
    pub fn inherits_until(&self, incarnation: u64) -> Option<u64> {
        self.line().shares(incarnation)
    }
}

/// The lineage of a log that continues `original` from `next_offset` on. Its fork number is higher
/// than the original's, and than `above`.
#[must_use]
pub fn after_fork(original: Line<'_>, next_offset: u64, above: u32) -> Vec<Ancestor> {
    let kept = &original.ancestors[original.ancestors.len().saturating_sub(MAX_ANCESTORS - 1)..];
    let last = kept.last().map_or(0, |ancestor| ancestor.fork_number);
    let fork_number = last.max(above).saturating_add(1).min(i32::MAX.unsigned_abs());
    let lowered =
        |old: &Ancestor| Ancestor { next_offset: old.next_offset.min(next_offset), ..*old };
    let new = Ancestor { incarnation: original.incarnation, next_offset, fork_number };
    kept.iter().map(lowered).chain([new]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn child(parent: &LogInfo, incarnation: u64, at: u64) -> LogInfo {
        LogInfo { incarnation, lineage: after_fork(parent.line(), at, 0), ..LogInfo::default() }
    }

    #[test]
    fn relatives_agree_until_the_earliest_fork_between_them() {
        let root = LogInfo { incarnation: 1, ..LogInfo::default() };
        let promoted = child(&root, 2, 10);
        let again = child(&promoted, 3, 20);
        let sibling = child(&root, 4, 15);
        let restored = child(&again, 5, 7);
        for (one, other, expected) in [
            (&again, &again, Some(u64::MAX)),
            (&root, &again, Some(10)),
            (&promoted, &again, Some(20)),
            (&sibling, &again, Some(10)),
            (&restored, &root, Some(7)),
            (&restored, &sibling, Some(7)),
            (&restored, &LogInfo::default(), None),
        ] {
            assert_eq!(one.line().agrees_until(other.line()), expected);
            assert_eq!(other.line().agrees_until(one.line()), expected);
        }
    }

    #[test]
    fn a_lineage_keeps_its_latest_ancestors() {
        let last = (1..=40).fold(LogInfo::default(), |parent, n| child(&parent, n, n));
        assert_eq!((last.lineage.len(), last.fork_number()), (MAX_ANCESTORS, 40));
        assert_eq!([7, 8].map(|old| last.inherits_until(old)), [None, Some(9)]);
    }
}
