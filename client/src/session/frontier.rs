//! The newest points that a session has seen, for each log and each group. No I/O.
//!
//! The logs of a group share one history, so the newest point of a group covers everything that was
//! seen in it. A log's own point also shows the log's incarnation. The newest point of a group is
//! stored separately, because it must stay when the log is forgotten. Only a newer point replaces
//! it.

use std::collections::BTreeMap;

use crate::position::Position;

/// Maximum number of logs that are remembered individually. For the others, only the newest point of each group
/// remains, which is what reads need.
const MAX_LOGS: usize = 1024;

/// A point of a group's history at which a log was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) group: u32,
    /// Index in the group's history. Orders the points of one group.
    pub(super) log_index: u64,
    /// The log's incarnation.
    pub(super) incarnation: u64,
    pub(super) position: Position,
}

/// A group of one site. Only its points can be compared with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    cluster: Option<[u8; 16]>,
    group: u32,
}

impl Seen {
    fn history(&self) -> History {
        History { cluster: self.position.cluster(), group: self.group }
    }
}

/// The newest point of each log and of each group that a session has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Frontier {
    logs: BTreeMap<String, Seen>,
    /// By group. With the name of the log that was read then, which may have been forgotten.
    newest: BTreeMap<History, (String, Seen)>,
}

/// What a read of one log must include.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Needs {
    /// The newest point of the log itself.
    pub(super) own: Option<Position>,
    /// Newer points, which were seen at other logs. At most one for each group.
    pub(super) foreign: Vec<(String, Seen)>,
    /// Only a linearizable read is sure to include everything.
    pub(super) linearizable: bool,
}

impl Frontier {
    /// Adds a point at which `log` was seen.
    pub(super) fn observe(&mut self, log: &str, seen: Seen) {
        self.reached(log, seen.clone());
        match self.logs.get_mut(log) {
            // A point in another group is from the other side of a split or a switch. Either point
            // is enough, because nodes serve a read with the earlier one linearizably.
            Some(known)
                if known.history() == seen.history() && known.log_index >= seen.log_index => {}
            Some(known) => *known = seen,
            None => {
                if self.logs.len() >= MAX_LOGS {
                    self.evict();
                }
                self.logs.insert(log.to_owned(), seen);
            }
        }
    }

    /// Adds a point of the group, seen in a read of `log`. The log need not exist.
    pub(super) fn reached(&mut self, log: &str, seen: Seen) {
        match self.newest.get_mut(&seen.history()) {
            Some((_, known)) if known.log_index >= seen.log_index => {}
            Some(known) => *known = (log.to_owned(), seen),
            None => drop(self.newest.insert(seen.history(), (log.to_owned(), seen))),
        }
    }

    /// Adds everything that `other` has seen.
    pub(super) fn join(&mut self, other: &Self) {
        for (log, seen) in &other.logs {
            self.observe(log, seen.clone());
        }
        for (log, seen) in other.newest.values() {
            self.reached(log, seen.clone());
        }
    }

    /// Forgets the point of a log. The newest point of its group stays.
    pub(super) fn forget(&mut self, log: &str) {
        self.logs.remove(log);
    }

    /// What a read of `log` must include.
    pub(super) fn needs(&self, log: &str) -> Needs {
        let own = self.logs.get(log);
        let mut clusters = self.newest.keys().map(|history| history.cluster);
        if own.is_none() && clusters.next().is_some_and(|one| clusters.any(|other| other != one)) {
            // Nodes would refuse the other site's points once the link has ended.
            return Needs { linearizable: true, ..Needs::default() };
        }
        let newer = |seen: &Seen| match own {
            Some(own) => own.history() == seen.history() && own.log_index < seen.log_index,
            // The log's group is not known.
            None => true,
        };
        let foreign = self.newest.values().filter(|(_, seen)| newer(seen)).cloned().collect();
        Needs { own: own.map(|seen| seen.position.clone()), foreign, linearizable: false }
    }

    /// The incarnation in which `log` was seen last.
    pub(super) fn incarnation(&self, log: &str) -> Option<u64> {
        self.logs.get(log).map(|seen| seen.incarnation)
    }

    /// All points. First the newest of each group, which must not be left out.
    pub(super) fn by_weight(&self) -> Vec<(&str, &Seen)> {
        let newest = self.newest.values().map(|(log, seen)| (log.as_str(), seen));
        let is_newest = |log: &str, seen: &Seen| {
            self.newest
                .get(&seen.history())
                .is_some_and(|(name, newest)| name == log && newest == seen)
        };
        let logs = self.logs.iter().map(|(log, seen)| (log.as_str(), seen));
        let mut others: Vec<_> = logs.filter(|(log, seen)| !is_newest(log, seen)).collect();
        others.sort_by_key(|(_, seen)| std::cmp::Reverse(seen.log_index));
        newest.chain(others).collect()
    }

    /// Whether this is only a point of the group, because its log was forgotten.
    pub(super) fn is_forgotten(&self, log: &str, seen: &Seen) -> bool {
        self.logs.get(log) != Some(seen)
    }

    /// Number of groups with a point.
    pub(super) fn groups(&self) -> usize {
        self.newest.len()
    }

    /// Forgets the log that has not been seen for the longest time.
    fn evict(&mut self) {
        let oldest = self.logs.iter().min_by_key(|(_, seen)| seen.log_index);
        if let Some(log) = oldest.map(|(log, _)| log.clone()) {
            self.logs.remove(&log);
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(in crate::session) fn seen(group: u32, log_index: u64) -> Seen {
        let token = [&[1][..], &[7; 16], &group.to_be_bytes(), &log_index.to_be_bytes()].concat();
        Seen { group, log_index, incarnation: 3, position: Position::from_bytes(token.into()) }
    }

    fn frontier(entries: &[(&str, u32, u64)]) -> Frontier {
        let mut frontier = Frontier::default();
        entries.iter().for_each(|(log, group, index)| frontier.observe(log, seen(*group, *index)));
        frontier
    }

    #[test]
    fn answers_may_arrive_in_any_order() {
        let mut forth = frontier(&[("a", 0, 5), ("a", 0, 7)]);
        assert_eq!(forth, frontier(&[("a", 0, 7), ("a", 0, 5)]));
        forth.join(&frontier(&[("a", 0, 6), ("b", 1, 3)]));
        assert_eq!(forth, frontier(&[("a", 0, 7), ("b", 1, 3)]));
    }

    #[test]
    fn a_forgotten_log_leaves_what_its_group_had_come_to() {
        let mut frontier = frontier(&[("a", 0, 5), ("gone", 0, 9), ("b", 1, 3)]);
        frontier.forget("gone");
        for log in ["a", "gone", "new"] {
            let needs = frontier.needs(log);
            let at_9 = needs.foreign.iter().any(|(name, at)| name == "gone" && at.log_index == 9);
            assert!(at_9, "{log}: {needs:?}");
        }
        assert_eq!(frontier.needs("gone").own, None);
        // An older answer does not replace it, a newer one does.
        frontier.observe("a", seen(0, 8));
        assert_eq!(frontier.needs("a").foreign.len(), 1);
        frontier.observe("a", seen(0, 10));
        assert_eq!(frontier.needs("a").foreign, []);
        // "No such log" is a state that was seen, too.
        frontier.reached("none", seen(0, 11));
        assert_eq!(frontier.needs("a").foreign.len(), 1);
        assert_eq!(frontier.needs("none").own, None);
    }

    #[test]
    fn a_lower_index_at_another_site_is_not_an_older_point() {
        let mut frontier = frontier(&[("a", 0, 900)]);
        let position = Position::from_bytes(vec![1; 29].into());
        frontier.observe("a", Seen { position: position.clone(), ..seen(0, 5) });
        assert_eq!(frontier.needs("a"), Needs { own: Some(position), ..Needs::default() });
        assert!(frontier.needs("b").linearizable);
    }

    #[test]
    fn what_a_read_needs() {
        let frontier = frontier(&[("a", 0, 5), ("b", 0, 9), ("c", 1, 4)]);
        // log => own index, foreign logs
        let table: [(&str, Option<u64>, &[&str]); 4] = [
            ("a", Some(5), &["b"]),
            ("b", Some(9), &[]),
            ("c", Some(4), &[]),
            // Its group is not known.
            ("new", None, &["b", "c"]),
        ];
        for (log, own, foreign) in table {
            let needs = frontier.needs(log);
            let group = if log == "c" { 1 } else { 0 };
            assert_eq!(needs.own, own.map(|index| seen(group, index).position), "{log}");
            let names: Vec<_> = needs.foreign.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, foreign, "{log}");
        }
    }

    proptest! {
        // Each case is long, because it needs more logs than are remembered.
        #![proptest_config(ProptestConfig::with_cases(20))]

        /// A read of any log includes everything that was seen in its group, however many logs
        /// there are and whichever of them are forgotten.
        #[test]
        fn nothing_seen_is_lost(
            steps in prop::collection::vec((0..1500_u32, 0..1000_u64, prop::bool::weighted(0.1)), 0..3000)
        ) {
            let mut frontier = Frontier::default();
            let mut newest = BTreeMap::<u32, u64>::new();
            for (log, index, forget) in steps {
                let group = log % 3;
                frontier.observe(&log.to_string(), seen(group, index));
                let known = newest.entry(group).or_default();
                *known = index.max(*known);
                if forget {
                    frontier.forget(&log.to_string());
                }
            }
            prop_assert!(frontier.logs.len() <= MAX_LOGS);
            for (group, index) in newest {
                let unseen = frontier.needs("unseen").foreign;
                prop_assert!(unseen.iter().any(|(_, s)| s.group == group && s.log_index == index));
            }
        }
    }
}
