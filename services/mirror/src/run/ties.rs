//! Which logs depend on a missing group of the target, according to the source's ties. No I/O.
//!
//! The source ties each log of an atomic step only to the first one, and either log may hold the
//! tie. So dependence passes along ties in both directions. Logs with a common tag get no ties, and
//! count as one log here.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::route::routing_key;

#[derive(Default)]
pub(super) struct Ties {
    /// By routing key. A tie lasts until the run ends, like the records that it has left out.
    neighbours: BTreeMap<String, BTreeSet<String>>,
    /// For each dependent routing key, a log of a missing group to which its ties lead.
    awaited: BTreeMap<String, String>,
}

impl Ties {
    /// Notes a tie. `is_missing` says whether a log belongs to a missing group.
    pub fn add(&mut self, one: &str, other: &str, is_missing: impl Fn(&str) -> bool) {
        for (from, to) in [(one, other), (other, one)] {
            let neighbours = self.neighbours.entry(routing_key(from).to_owned()).or_default();
            neighbours.insert(routing_key(to).to_owned());
            let awaited = if is_missing(from) { Some(from) } else { self.awaited_by(from) };
            if let Some(awaited) = awaited.map(str::to_owned) {
                self.spread(to, &awaited);
            }
        }
    }

    /// A log of a missing group that may have results of this log's cursors.
    pub fn awaited_by(&self, log: &str) -> Option<&str> {
        self.awaited.get(routing_key(log)).map(String::as_str)
    }

    fn spread(&mut self, log: &str, awaited: &str) {
        let mut reached = vec![routing_key(log)];
        while let Some(key) = reached.pop() {
            if !self.awaited.contains_key(key) {
                self.awaited.insert(key.to_owned(), awaited.to_owned());
                reached.extend(self.neighbours.get(key).into_iter().flatten().map(String::as_str));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependence_follows_ties_and_tags_in_any_order() {
        let mut pairs = [("jobs", "first"), ("gone", "first"), ("jobs", "{a}/out"), ("x", "y")];
        for _ in 0..pairs.len() {
            pairs.rotate_left(1);
            let mut ties = Ties::default();
            for (one, other) in pairs {
                ties.add(one, other, |log| log == "gone");
            }
            for log in ["jobs", "first", "{a}/in"] {
                assert_eq!(ties.awaited_by(log), Some("gone"), "{log} after {pairs:?}");
            }
            assert_eq!(["x", "y", "z"].map(|log| ties.awaited_by(log)), [None; 3]);
        }
    }
}
