//! Where counted metrics keep their values. Finding a series takes a few loads: no lock, no
//! hashing, and no allocation after its first use.

use std::sync::{
    OnceLock,
    atomic::{AtomicU64, Ordering},
};

use quorate_state_machine::{limits::MAX_GROUPS, types::GroupId};

use super::{
    histogram::Histogram,
    scrape::Value,
    table::{Kind, Name, TABLE},
};

/// Series of one metric, within one group. Far more than the code has label values.
const MAX_SERIES: usize = 32;

/// The label's value for everything beyond that bound.
const OTHER: &str = "other";

/// Values of labels that are words; a metric has at most two of them.
pub(super) type Words = [&'static str; 2];

/// The values of a metric's labels, in the order of its row.
#[derive(Clone, Copy, Debug)]
pub struct Labels {
    group: Option<GroupId>,
    words: Words,
}

impl From<()> for Labels {
    fn from((): ()) -> Self {
        Self { group: None, words: [""; 2] }
    }
}

impl From<&'static str> for Labels {
    fn from(word: &'static str) -> Self {
        Self { group: None, words: [word, ""] }
    }
}

impl From<[&'static str; 2]> for Labels {
    fn from(words: [&'static str; 2]) -> Self {
        Self { group: None, words }
    }
}

impl From<GroupId> for Labels {
    fn from(group: GroupId) -> Self {
        Self { group: Some(group), words: [""; 2] }
    }
}

impl From<(GroupId, &'static str)> for Labels {
    fn from((group, word): (GroupId, &'static str)) -> Self {
        Self { group: Some(group), words: [word, ""] }
    }
}

/// A value that changes where something happens.
#[derive(Debug)]
pub(super) enum Cell {
    Number(AtomicU64),
    Histogram(Histogram),
}

impl Cell {
    fn value(&self) -> Value {
        match self {
            Self::Number(n) => Value::Whole(n.load(Ordering::Relaxed)),
            Self::Histogram(h) => Value::Histogram(h.sample()),
        }
    }
}

/// The series of one metric within one group, in the order of their first use.
#[derive(Debug)]
struct Chain(OnceLock<Box<Series>>);

#[derive(Debug)]
struct Series {
    words: Words,
    cell: Cell,
    next: Chain,
}

impl Chain {
    fn get(&self, name: Name, labels: Labels) -> &Cell {
        let mut chain = self;
        for _ in 0..MAX_SERIES {
            let series = chain.0.get_or_init(|| Series::first(name, labels));
            if series.words == labels.words {
                return &series.cell;
            }
            chain = &series.next;
        }
        let words = labels.words.map(|word| if word.is_empty() { "" } else { OTHER });
        &chain.0.get_or_init(|| Series::first(name, Labels { words, ..labels })).cell
    }

    fn iter(&self) -> impl Iterator<Item = &Series> {
        std::iter::successors(self.0.get(), |series| series.next.0.get()).map(|series| &**series)
    }
}

impl Series {
    fn first(name: Name, Labels { group, words }: Labels) -> Box<Self> {
        let row = name.declared();
        let labels = words.iter().filter(|word| !word.is_empty()).count();
        let labels = labels + usize::from(group.is_some());
        assert_eq!(labels, row.labels.len(), "{name:?} has the labels of its row");
        let cell = match row.kind {
            Kind::Counter | Kind::Gauge => Cell::Number(AtomicU64::new(0)),
            Kind::Histogram => Cell::Histogram(Histogram::of(name)),
            Kind::Info => unreachable!("{name:?} has no value to count"),
        };
        Box::new(Self { words, cell, next: Chain(OnceLock::new()) })
    }
}

/// All metrics within one group, or without one, by row of the table.
type Rows = [Chain; TABLE.len()];

fn no_series() -> Rows {
    [const { Chain(OnceLock::new()) }; TABLE.len()]
}

/// The series of all metrics.
#[derive(Debug)]
pub(super) struct AllSeries {
    without_group: Rows,
    /// By number.
    groups: Box<[OnceLock<Box<Rows>>]>,
}

impl Default for AllSeries {
    fn default() -> Self {
        Self {
            without_group: no_series(),
            groups: (0..MAX_GROUPS).map(|_| OnceLock::new()).collect(),
        }
    }
}

impl AllSeries {
    pub(super) fn get(&self, name: Name, labels: Labels) -> &Cell {
        let rows = match labels.group {
            None => &self.without_group,
            Some(group) => self.groups[group.0 as usize].get_or_init(|| Box::new(no_series())),
        };
        rows[name as usize].get(name, labels)
    }

    /// The series of a metric without groups.
    pub(super) fn of(&self, name: Name) -> impl Iterator<Item = (Words, &Cell)> {
        self.without_group[name as usize].iter().map(|series| (series.words, &series.cell))
    }

    /// Every series that was used, with the values of its labels. Of the groups, only those that run here.
    pub(super) fn iter(
        &self,
        runs: impl Fn(GroupId) -> bool,
    ) -> impl Iterator<Item = (Name, Vec<String>, Value)> {
        let numbered = (0..).zip(&self.groups).filter_map(move |(number, rows)| {
            let rows = rows.get().filter(|_| runs(GroupId(number)))?;
            Some((Some(number.to_string()), &**rows))
        });
        std::iter::once((None, &self.without_group)).chain(numbered).flat_map(|(group, rows)| {
            let each = Name::ALL.iter().zip(rows);
            each.flat_map(move |(name, chain)| {
                let group = group.clone();
                chain.iter().map(move |series| {
                    let words = series.words.iter().filter(|word| !word.is_empty());
                    let words = words.map(|word| (*word).to_owned());
                    (*name, group.iter().cloned().chain(words).collect(), series.cell.value())
                })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(series: &AllSeries, name: Name, labels: impl Into<Labels>) {
        match series.get(name, labels.into()) {
            Cell::Number(n) => n.fetch_add(1, Ordering::Relaxed),
            Cell::Histogram(_) => panic!("{name:?} is no counter"),
        };
    }

    fn counted(series: &AllSeries) -> Vec<(String, u64)> {
        let each = series.iter(|group| group != GroupId(7)).map(|(_, labels, value)| match value {
            Value::Whole(n) => (labels.join(" "), n),
            other => panic!("no counter: {other:?}"),
        });
        each.collect()
    }

    #[test]
    fn words_keep_their_series_and_the_surplus_shares_one() {
        let series = AllSeries::default();
        let words: Vec<&'static str> = (0..MAX_SERIES + 2)
            .map(|i| &*Box::leak(format!("word-{i}").into_boxed_str()))
            .collect();
        for _ in 0..2 {
            words.iter().for_each(|word| count(&series, Name::ReadBatches, *word));
        }
        let seen = counted(&series);
        assert_eq!(seen.len(), MAX_SERIES + 1);
        assert!(seen[..MAX_SERIES].iter().zip(&words).all(|((l, n), word)| l == word && *n == 2));
        assert_eq!(seen[MAX_SERIES], (OTHER.to_owned(), 4));
    }

    #[test]
    fn one_word_from_many_threads_is_one_series() {
        let series = AllSeries::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..1_000 {
                        count(&series, Name::ReadBatches, "a");
                        count(&series, Name::ReadBatches, "b");
                    }
                });
            }
        });
        let mut seen = counted(&series);
        seen.sort_unstable();
        assert_eq!(seen, [("a".to_owned(), 4_000), ("b".to_owned(), 4_000)]);
    }

    #[test]
    fn groups_are_named_by_their_number_until_they_leave() {
        let series = AllSeries::default();
        for id in [0, 2, 2, 7, MAX_GROUPS - 1] {
            count(&series, Name::SnapshotBytes, (GroupId(id), "built"));
        }
        let want = [("0 built", 1), ("2 built", 2), ("1023 built", 1)];
        assert_eq!(counted(&series), want.map(|(labels, n)| (labels.to_owned(), n)));
    }
}
