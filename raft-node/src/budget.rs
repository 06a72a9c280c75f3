//! Bounds what all groups of a node take together: memtables, open files and Raft log.
//!
//! A node's budget is [`FULL_SHARES`] times what one group may take. Up to that many groups get
//! their full amount, and more groups divide the budget evenly. `node::shares` divides the memory
//! again when the number of groups changes.

/// Smaller shares mean more flushes and snapshots, so clusters of a usual size don't get them.
const FULL_SHARES: u64 = 16;

/// Open files of one group's state, at most.
pub const STATE_FILES: u64 = 512;

/// What each of `groups` groups gets of something that one group alone would get `full` of.
#[must_use]
pub fn share(full: u64, groups: u32) -> u64 {
    full.min(full.saturating_mul(FULL_SHARES) / u64::from(groups.max(1)))
}

/// The same as a fraction of the full amount.
#[must_use]
pub fn fraction(groups: u32) -> f64 {
    (FULL_SHARES as f64 / f64::from(groups.max(1))).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_groups_divide_the_budget_of_the_node() {
        assert_eq!([1, 3, 16, 32, 256].map(|groups| share(512, groups)), [512, 512, 512, 256, 32]);
        for groups in 1..=1024 {
            assert!(share(512, groups) * u64::from(groups) <= 512 * FULL_SHARES, "{groups}");
        }
    }
}
