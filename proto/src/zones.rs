//! Which groups the loss of a zone would stop.

use std::collections::{BTreeMap, BTreeSet};

/// A sentence names this many groups of a zone, and counts the others.
const GROUPS_NAMED: usize = 12;

/// For each zone, the groups that have no majority without it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CriticalZones {
    /// Zones that no group depends on are left out.
    pub groups: BTreeMap<String, Vec<u32>>,
    /// Whether the voters are in more than one zone.
    pub is_spread: bool,
}

impl CriticalZones {
    /// `zones` has each node's zone, and `voters` each group's voters. A node whose zone is empty
    /// or unknown is lost with no zone.
    #[must_use]
    pub fn of(zones: &BTreeMap<u64, String>, voters: &BTreeMap<u32, Vec<u64>>) -> Self {
        let mut groups: BTreeMap<String, Vec<u32>> = BTreeMap::new();
        let mut used = BTreeSet::new();
        for (group, voters) in voters {
            let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
            let known = voters.iter().filter_map(|voter| zones.get(voter));
            for zone in known.filter(|zone| !zone.is_empty()) {
                *counts.entry(zone).or_default() += 1;
            }
            for (zone, count) in counts {
                used.insert(zone);
                if voters.len() - count <= voters.len() / 2 {
                    groups.entry(zone.clone()).or_default().push(*group);
                }
            }
        }
        Self { groups, is_spread: used.len() > 1 }
    }

    /// One sentence for each zone.
    #[must_use]
    pub fn sentences(&self) -> Vec<String> {
        let sentence = |(zone, groups): (&String, &Vec<u32>)| {
            let noun = if groups.len() == 1 { "group" } else { "groups" };
            let named: Vec<String> = groups.iter().take(GROUPS_NAMED).map(u32::to_string).collect();
            let more = match groups.len() - named.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            format!("The loss of zone {zone} would stop {noun} {}{more}.", named.join(", "))
        };
        self.groups.iter().map(sentence).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_with_half_of_the_voters_is_critical() {
        let zones = (1..).zip(["a", "a", "b", "b", "c", "", ""].map(str::to_owned)).collect();
        let voters = [vec![1, 3, 5], vec![1, 2, 3], vec![1, 2, 3, 4], vec![1, 6, 7]];
        assert_eq!(
            CriticalZones::of(&zones, &(0..).zip(voters).collect()).sentences(),
            [
                "The loss of zone a would stop groups 1, 2.",
                "The loss of zone b would stop group 2."
            ]
        );
        assert!(!CriticalZones::of(&zones, &[(0, vec![1, 2, 6])].into()).is_spread);
    }
}
