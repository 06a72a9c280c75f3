//! Adds up the cursors of partitions to the lag of each consumer group in each topic.
//!
//! The sums are kept apart for each Raft group. A Raft group that is down accepts neither appends
//! nor commits, so its last sums stay right, and an outage doesn't look like consumers catching up.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Pairs of a consumer group and a topic that are exported. Those that lag most come first.
const MAX_EXPORTED: usize = 5_000;

/// Sums that are kept for one round: one for each consumer group, topic and Raft group. Each takes
/// about 200 bytes.
const MAX_SUMS: usize = 200_000;

/// Why a report may lack lag, or have old values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    /// Some partitions could not be read.
    Unavailable,
    /// The gateway's principal may not view all logs.
    Permission,
    /// There are more consumer groups or series than the limits allow.
    Limit,
}

impl Gap {
    pub const ALL: [Self; 3] = [Self::Unavailable, Self::Permission, Self::Limit];

    pub fn name(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Permission => "permission",
            Self::Limit => "limit",
        }
    }
}

/// A consumer group's cursor on one partition.
pub(super) struct Position<'a> {
    pub consumer_group: &'a str,
    pub behind_records: u64,
    /// The age of the oldest record that the group has not committed.
    pub age: Duration,
}

/// What a consumer group has done in some partitions of a topic.
#[derive(Clone, Copy, Default)]
struct Progress {
    done_records: u64,
    age: Duration,
}

impl Progress {
    fn add(&mut self, other: Self) {
        self.done_records += other.done_records;
        self.age = self.age.max(other.age);
    }
}

/// The partitions of one topic that are in one Raft group.
#[derive(Default)]
struct TopicSums {
    records: u64,
    consumer_groups: BTreeMap<String, Progress>,
}

/// The lag of one consumer group in one topic.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Series {
    pub consumer_group: String,
    pub topic: String,
    pub records: u64,
    pub age: Duration,
}

/// What is exported.
#[derive(Debug)]
pub(super) struct Report {
    pub series: Vec<Series>,
    pub gaps: BTreeSet<Gap>,
    /// How long the round took.
    pub took: Duration,
}

/// The sums of one round.
#[derive(Default)]
pub(super) struct Tally {
    /// By Raft group and topic.
    sums: BTreeMap<u32, BTreeMap<String, TopicSums>>,
    count: usize,
    pub gaps: BTreeSet<Gap>,
    pub took: Duration,
}

impl Tally {
    /// Counts a partition that has this many records.
    pub fn add<'a>(
        &mut self,
        raft_group: u32,
        topic: &str,
        records: u64,
        positions: impl Iterator<Item = Position<'a>>,
    ) {
        if self.count >= MAX_SUMS {
            // Without its cursors, the partition's records would count as lag of every group.
            self.gaps.insert(Gap::Limit);
            return;
        }
        let positions: Vec<Position<'_>> = positions.collect();
        // The cursors may have been read after the log was listed, and have seen more records.
        let records = positions.iter().map(|at| at.behind_records).fold(records, u64::max);
        let sums = self.sums.entry(raft_group).or_default().entry(topic.to_owned()).or_default();
        sums.records += records;
        let known = sums.consumer_groups.len();
        for Position { consumer_group, behind_records, age } in positions {
            let progress = sums.consumer_groups.entry(consumer_group.to_owned()).or_default();
            progress.add(Progress { done_records: records - behind_records, age });
        }
        self.count += sums.consumer_groups.len() - known;
    }

    /// Uses the sums of the previous round for a Raft group that could not be read completely.
    pub fn carry_over(&mut self, raft_group: u32, previous: &mut Self) {
        self.gaps.insert(Gap::Unavailable);
        // Some of its partitions may have been counted without their cursors.
        self.sums.remove(&raft_group);
        let Some(topics) = previous.sums.remove(&raft_group) else { return };
        self.count += topics.values().map(|sums| sums.consumer_groups.len()).sum::<usize>();
        self.sums.insert(raft_group, topics);
    }

    /// As in `quorate topic lag`, a partition in which a group has no offset yet counts in full.
    pub fn report(&self) -> Report {
        let mut records = BTreeMap::<&str, u64>::new();
        let mut progress = BTreeMap::<(&str, &str), Progress>::new();
        for (topic, sums) in self.sums.values().flatten() {
            *records.entry(topic).or_default() += sums.records;
            for (consumer_group, part) in &sums.consumer_groups {
                progress.entry((consumer_group, topic)).or_default().add(*part);
            }
        }
        let lag = |((consumer_group, topic), progress): ((&str, &str), Progress)| {
            assert!(progress.done_records <= records[topic], "only existing records are done");
            Series {
                consumer_group: consumer_group.to_owned(),
                topic: topic.to_owned(),
                records: records[topic] - progress.done_records,
                age: progress.age,
            }
        };
        let mut series: Vec<Series> = progress.into_iter().map(lag).collect();
        let mut gaps = self.gaps.clone();
        if series.len() > MAX_EXPORTED {
            series.sort_by_key(|series| Reverse(series.records));
            series.truncate(MAX_EXPORTED);
            gaps.insert(Gap::Limit);
        }
        Report { series, gaps, took: self.took }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The oldest record is as many seconds old as the group is records behind.
    fn add(tally: &mut Tally, raft_group: u32, topic: &str, records: u64, behind: &[(&str, u64)]) {
        let positions = behind.iter().map(|&(consumer_group, behind_records)| Position {
            consumer_group,
            behind_records,
            age: Duration::from_secs(behind_records),
        });
        tally.add(raft_group, topic, records, positions);
    }

    fn lines(tally: &Tally) -> Vec<String> {
        let line = |Series { consumer_group, topic, records, age }| {
            format!("{consumer_group} {topic} {records} {age:?}")
        };
        tally.report().series.into_iter().map(line).collect()
    }

    #[test]
    fn lag_is_summed_over_partitions_and_one_without_an_offset_counts_in_full() {
        let mut tally = Tally::default();
        add(&mut tally, 0, "orders", 10, &[("billing", 3), ("audit", 0)]);
        add(&mut tally, 1, "orders", 20, &[("billing", 4)]);
        add(&mut tally, 1, "unread", 30, &[]);
        // Records were appended between the listing and the reading of the cursors.
        add(&mut tally, 1, "busy", 5, &[("billing", 8), ("audit", 1)]);
        let expected =
            ["audit busy 1 1s", "audit orders 20 0ns", "billing busy 8 8s", "billing orders 7 4s"];
        assert_eq!(lines(&tally), expected);
        assert!(tally.report().gaps.is_empty());
    }

    #[test]
    fn a_raft_group_that_is_down_keeps_its_lag_while_the_others_change() {
        let mut previous = Tally::default();
        add(&mut previous, 0, "orders", 10, &[("billing", 3)]);
        add(&mut previous, 1, "orders", 20, &[("billing", 15)]);
        for behind in [5, 7] {
            let mut tally = Tally::default();
            add(&mut tally, 0, "orders", 10, &[("billing", behind)]);
            // The Raft group has failed after one of its partitions was read.
            add(&mut tally, 1, "orders", 2, &[("billing", 1)]);
            tally.carry_over(1, &mut previous);
            assert_eq!(lines(&tally), [format!("billing orders {} 15s", 15 + behind)]);
            assert_eq!(tally.report().gaps, BTreeSet::from([Gap::Unavailable]));
            previous = tally;
        }
    }

    #[test]
    fn series_and_memory_are_bounded_and_the_worst_lag_is_kept() {
        let names: Vec<String> = (0..1_000).map(|number| format!("group-{number}")).collect();
        let behind: Vec<(&str, u64)> = names.iter().map(String::as_str).zip(0..).collect();
        let mut tally = Tally::default();
        for topic in 0..10_000 {
            add(&mut tally, topic % 16, &format!("topic-{topic}"), 1_000, &behind);
        }
        assert_eq!(tally.count, MAX_SUMS);
        let report = tally.report();
        assert_eq!(report.series.len(), MAX_EXPORTED);
        assert!(report.series.iter().all(|series| series.records >= 975));
        assert_eq!(report.gaps, BTreeSet::from([Gap::Limit]));
    }
}
