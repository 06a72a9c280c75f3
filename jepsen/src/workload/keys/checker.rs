//! The rules for work in order by key (docs/guarantees.md, "Key order").
//!
//! The records of a key are numbered from 0, in the order in which they were sent.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::finding::Finding;

/// A record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Item {
    pub key: String,
    pub number: u64,
}

/// What the clients have seen.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Evidence {
    /// The cluster has confirmed their appends.
    pub produced: Vec<Item>,
    /// For each partition, the results that the first cursor's workers have appended in the same
    /// step as their acknowledgements. This is the exact order of those acknowledgements.
    pub acknowledged: Vec<Vec<Item>>,
    /// What the second cursor's workers have finished, in real time. Records may repeat.
    pub finished: Vec<Item>,
    /// The second cursor's dead letters.
    pub dead: BTreeSet<Item>,
}

fn broken(name: &'static str, item: &Item, what: &str) -> Result<(), Finding> {
    Err(Finding { name, what: format!("record {} of the key {} {what}", item.number, item.key) })
}

impl Evidence {
    /// Checks the order, which must hold whether or not the workers have caught up.
    pub fn check_order(&self) -> Result<(), Finding> {
        let mut homes = BTreeMap::new();
        let mut due = BTreeMap::new();
        for (partition, items) in self.acknowledged.iter().enumerate() {
            for item in items {
                let home = *homes.entry(&item.key).or_insert(partition);
                if home != partition {
                    return broken(
                        "key-scattered",
                        item,
                        &format!("is in partition {partition}, and others in {home}"),
                    );
                }
                let due = due.entry(&item.key).or_insert(0);
                if item.number != *due {
                    return broken(
                        "key-reordered",
                        item,
                        &format!("was acknowledged when record {due} was due"),
                    );
                }
                *due += 1;
            }
        }
        let mut finished = BTreeSet::new();
        for item in &self.finished {
            let mut earlier = (0..item.number).rev().map(|number| Item { number, ..item.clone() });
            let previous = earlier.find(|earlier| !self.dead.contains(earlier));
            if let Some(previous) = previous.filter(|previous| !finished.contains(previous)) {
                return broken(
                    "key-reordered",
                    item,
                    &format!("was finished before record {}", previous.number),
                );
            }
            finished.insert(item.clone());
        }
        Ok(())
    }

    /// Checks that nothing is lost, once both cursors are at the end of all partitions.
    pub fn check_complete(&self) -> Result<(), Finding> {
        let acknowledged: BTreeSet<_> = self.acknowledged.iter().flatten().collect();
        let handled: BTreeSet<_> = self.finished.iter().chain(&self.dead).collect();
        for item in &self.produced {
            if !acknowledged.contains(item) {
                return broken("key-record-lost", item, "has no result");
            }
            if !handled.contains(item) {
                return broken("key-record-lost", item, "was not finished, and is no dead letter");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(text: &str) -> Vec<Item> {
        let item =
            |word: &str| Item { key: word[..1].to_owned(), number: word[1..].parse().unwrap() };
        text.split_whitespace().map(item).collect()
    }

    /// The verdict after a0, a1, a2 and b0 were produced. `|` separates partitions.
    fn verdict(acknowledged: &str, finished: &str, dead: &str) -> &'static str {
        let evidence = Evidence {
            produced: items("a0 a1 a2 b0"),
            acknowledged: acknowledged.split('|').map(items).collect(),
            finished: items(finished),
            dead: items(dead).into_iter().collect(),
        };
        evidence
            .check_order()
            .and(evidence.check_complete())
            .map_or_else(|found| found.name, |()| "valid")
    }

    #[test]
    fn a_key_is_acknowledged_in_order_once_and_in_one_partition() {
        for (acknowledged, expected) in [
            ("a0 b0 a1 a2", "valid"),
            ("a0 a1 a2 a3 | b0", "valid"),
            ("a0 a2 a1 | b0", "key-reordered"),
            ("a0 a1 a1 a2 | b0", "key-reordered"),
            ("a1 a2 | b0", "key-reordered"),
            ("a0 a1 | b0 a2", "key-scattered"),
            ("a0 a1 | b0", "key-record-lost"),
            ("a0 a1 a2 |", "key-record-lost"),
        ] {
            assert_eq!(verdict(acknowledged, "a0 a1 a2 b0", ""), expected, "{acknowledged}");
        }
    }

    #[test]
    fn work_may_repeat_but_skips_only_dead_letters() {
        for (finished, dead, expected) in [
            ("a0 a1 a0 b0 a1 a2", "", "valid"),
            ("a0 a2", "a1 b0", "valid"),
            ("a0 a2 a1 a2 b0", "", "key-reordered"),
            ("a2 a0 b0", "a1", "key-reordered"),
            ("a0 a1 b0", "", "key-record-lost"),
        ] {
            assert_eq!(verdict("a0 a1 a2 b0", finished, dead), expected, "{finished}");
        }
    }
}
