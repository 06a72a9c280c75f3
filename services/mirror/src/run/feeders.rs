//! Which groups of the source can have logs for a group of the copy.
//!
//! Both sites route a log by the same hash of its name. So this follows from their layouts, and
//! also holds for logs that the runner has not seen.

use quorate_proto::route::Layout;

/// The hashes of a group's logs leave `residue` when divided by `modulus`.
#[derive(Clone, Copy)]
struct Hashes {
    residue: u32,
    modulus: u32,
}

impl Hashes {
    /// `None` for group 0 after it has given its logs away.
    fn of(layout: Layout, group: u32) -> Option<Self> {
        let residue = layout.residue(group)?;
        let round = layout.modulus();
        let is_split = residue % round < layout.log_groups() - round;
        Some(Self { residue, modulus: if is_split { 2 * round } else { round } })
    }

    /// Whether a hash can be in both, by the Chinese remainder theorem.
    fn overlaps(self, other: Self) -> bool {
        let divisor = greatest_common_divisor(self.modulus, other.modulus);
        self.residue % divisor == other.residue % divisor
    }
}

fn greatest_common_divisor(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

/// The routes of a link's logs at both sites. A split at either site ends the run.
pub(super) struct Feeders<'a> {
    pub source: Layout,
    pub target: Layout,
    pub patterns: &'a [String],
}

impl Feeders<'_> {
    /// Whether the age of the copy's group `to` depends on the source's group `from`. A group 0
    /// without logs is on every node, and has the age of the whole link for that node's alarm.
    pub fn feeds(&self, from: u32, to: u32) -> bool {
        let Some(given) = Hashes::of(self.source, from) else { return false };
        Hashes::of(self.target, to).is_none_or(|taken| taken.overlaps(given))
            && self.patterns.iter().any(|pattern| self.source.may_hold(from, pattern))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_group_feeds_exactly_the_groups_that_its_logs_are_routed_to() {
        let names: Vec<String> = (0..3000).map(|n| format!("log-{n}")).collect();
        let shapes = [(1, 0, 0), (3, 0, 0), (4, 0, 0), (3, 2, 0), (3, 2, 2), (7, 6, 1), (6, 3, 4)];
        let layouts = shapes.map(|(all, splits, heir)| Layout::new(all, splits).with_heir(heir));
        for (source, target) in layouts.into_iter().flat_map(|a| layouts.map(|b| (a, b))) {
            let feeders = Feeders { source, target, patterns: &["*".to_owned()] };
            let routed: BTreeSet<_> =
                names.iter().map(|name| (source.group_of(name), target.group_of(name))).collect();
            let with_logs = (0..target.groups()).filter(|to| target.residue(*to).is_some());
            let pairs = with_logs.flat_map(|to| (0..source.groups()).map(move |from| (from, to)));
            let fed: BTreeSet<_> = pairs.filter(|(from, to)| feeders.feeds(*from, *to)).collect();
            assert_eq!(fed, routed, "{source:?} to {target:?}");
        }
    }

    #[test]
    fn a_group_that_can_have_no_log_of_the_link_feeds_nothing() {
        let source = Layout::new(4, 0);
        let feeders =
            Feeders { source, target: Layout::new(1, 0), patterns: &["{a}/*".to_owned()] };
        let feeding: Vec<u32> = (0..4).filter(|from| feeders.feeds(*from, 0)).collect();
        assert_eq!(feeding, [source.group_of("a")]);
    }
}
