//! The patterns that select logs for archives, restores and links, and how they relate to topics.
//!
//! A pattern is a name, a prefix followed by `*`, or `T/#` for the log `T` and its partitions.
//! A pattern that selects a log also selects its schedule.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    topics::{self, Mark},
    v1::LogInfo,
};

const TOPIC_SUFFIX: &str = "/#";

/// The pattern for a whole topic.
#[must_use]
pub fn of_topic(topic: &str) -> String {
    format!("{topic}{TOPIC_SUFFIX}")
}

/// The topic, if this is a topic's pattern.
#[must_use]
pub fn topic_in(pattern: &str) -> Option<&str> {
    pattern.strip_suffix(TOPIC_SUFFIX)
}

/// The topics that have a pattern of their own.
#[must_use]
pub fn topics_in(patterns: &[String]) -> BTreeSet<String> {
    patterns.iter().filter_map(|pattern| topic_in(pattern)).map(str::to_owned).collect()
}

/// Whether `pattern` can select a log of this name. A topic's pattern also requires its [`Mark`].
#[must_use]
pub fn matches(pattern: &str, log: &str) -> bool {
    if let Some(topic) = topic_in(pattern) {
        return log == topic || topics::split_name(log).is_some_and(|(of, _)| of == topic);
    }
    pattern.strip_suffix('*').map_or(pattern == log, |prefix| log.starts_with(prefix))
}

/// Like [`matches()`], also for a schedule whose target matches.
#[must_use]
pub fn includes(pattern: &str, log: &LogInfo) -> bool {
    matches(pattern, &log.name) || log.schedule_target().is_some_and(|it| matches(pattern, it))
}

/// Whether `pattern` selects this log.
#[must_use]
pub fn selects(pattern: &str, log: &LogInfo) -> bool {
    let needs_mark = topic_in(pattern).is_some_and(|topic| topic != log.name);
    let is_exempt = Mark::of(log).is_some() || log.schedule_target().is_some();
    includes(pattern, log) && (!needs_mark || is_exempt)
}

/// The topics of which `pattern` may select only a part.
pub fn may_divide(pattern: &str) -> impl Iterator<Item = &str> {
    let first = Some(pattern).filter(|pattern| !pattern.ends_with(['*', '#']));
    let of_partition = topics::split_name(pattern).map(|(topic, _)| topic);
    first.into_iter().chain(of_partition).chain(pattern.strip_suffix("/*"))
}

/// The topic of `log`, if this log shows that `patterns` select only some of its partitions.
#[must_use]
pub fn divided<'a>(patterns: &[String], log: &'a LogInfo) -> Option<&'a str> {
    let selects = |name: &str| patterns.iter().any(|pattern| matches(pattern, name));
    if let Some(Mark { topic, .. }) = Mark::of(log) {
        return (selects(&log.name) && !selects(topic)).then_some(topic);
    }
    let count = topics::partition_count(log).filter(|count| *count > 1)?;
    // A wildcard that selects the second partition selects all later ones.
    let second = topics::log_name(&log.name, 1);
    let is_wildcard = |pattern: &String| pattern.ends_with(['*', '#']) && matches(pattern, &second);
    let count = if patterns.iter().any(is_wildcard) { 2 } else { count };
    let has_first = selects(&log.name);
    let differs = |index| selects(&topics::log_name(&log.name, index)) != has_first;
    (1..count).any(differs).then_some(&log.name)
}

/// The topics that are [`divided`] according to any of `logs`.
pub fn all_divided<'a>(
    patterns: &[String],
    logs: impl IntoIterator<Item = &'a LogInfo>,
) -> BTreeSet<String> {
    logs.into_iter().filter_map(|log| divided(patterns, log)).map(str::to_owned).collect()
}

/// `patterns`, extended to all partitions of `topics`. The order of several extensions doesn't
/// affect the result.
#[must_use]
pub fn extended(patterns: &[String], topics: &BTreeSet<String>) -> Vec<String> {
    let topics = &topics_in(patterns) | topics;
    let stays = |pattern: &&String| topic_in(pattern).is_none() && !topics.contains(*pattern);
    let others = patterns.iter().filter(stays).cloned();
    others.chain(topics.iter().map(|topic| of_topic(topic))).collect()
}

/// The extension that both have in common, unless they select different logs even with whole topics.
#[must_use]
pub fn joined(one: &[String], other: &[String]) -> Option<Vec<String>> {
    let topics = &topics_in(one) | &topics_in(other);
    let has_a_part = |patterns: &[String], topic: &str| {
        patterns
            .iter()
            .flat_map(|pattern| may_divide(pattern).chain(topic_in(pattern)))
            .any(|part| part == topic)
    };
    let are_shared = topics.iter().all(|topic| has_a_part(one, topic) && has_a_part(other, topic));
    let result = extended(one, &topics);
    let is_same = BTreeSet::from_iter(&result) == BTreeSet::from_iter(&extended(other, &topics));
    (are_shared && is_same).then_some(result)
}

/// A topic of which only some partitions are present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incomplete {
    /// Its name.
    pub topic: String,
    /// Sorted. Without partition 0, those after the last present one are unknown.
    pub missing: Vec<u32>,
}

impl Incomplete {
    /// The incomplete topics among `logs`, sorted by name.
    pub fn among<'a>(logs: impl IntoIterator<Item = &'a LogInfo>) -> Vec<Self> {
        #[derive(Default)]
        struct Found<'a> {
            first: Option<&'a LogInfo>,
            /// The topic ids of the other partitions.
            marks: BTreeMap<u32, &'a str>,
        }
        let mut all = BTreeMap::<&str, Found<'_>>::new();
        for log in logs {
            if let Some(mark) = Mark::of(log) {
                all.entry(mark.topic).or_default().marks.insert(mark.index, mark.id);
            } else if topics::attribute(log, topics::ID).is_some() {
                all.entry(&log.name).or_default().first = Some(log);
            }
        }
        let incomplete = all.into_iter().filter_map(|(topic, Found { first, marks })| {
            let missing: Vec<u32> = match first {
                Some(first) => {
                    let id = topics::attribute(first, topics::ID);
                    let others = 1..topics::partition_count(first)?;
                    others.filter(|index| marks.get(index).copied() != id).collect()
                }
                None => {
                    let last = *marks.keys().next_back()?;
                    (0..last).filter(|index| !marks.contains_key(index)).collect()
                }
            };
            (!missing.is_empty()).then(|| Self { topic: topic.to_owned(), missing })
        });
        incomplete.collect()
    }
}

/// `topic orders lacks partitions 1, 3 to 7`.
impl std::fmt::Display for Incomplete {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let runs = self.missing.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
            [first, _, .., last] => format!("{first} to {last}"),
            few => few.iter().map(u32::to_string).collect::<Vec<_>>().join(", "),
        });
        let plural = if self.missing.len() == 1 { "" } else { "s" };
        let list = runs.collect::<Vec<_>>().join(", ");
        write!(f, "topic {} lacks partition{plural} {list}", self.topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{Attribute, Attributes};

    fn log(name: &str, attributes: &[(&str, &str)]) -> LogInfo {
        let entry =
            |&(name, value): &(&str, &str)| Attribute { name: name.into(), value: value.into() };
        let attributes = Attributes { entries: attributes.iter().map(entry).collect(), version: 1 };
        LogInfo { name: name.to_owned(), attributes: Some(attributes), ..LogInfo::default() }
    }

    fn list(patterns: &str) -> Vec<String> {
        patterns.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_topic_is_divided_if_only_some_partitions_are_selected() {
        let first = log("t", &[(topics::ID, "x"), (topics::PARTITIONS, "3")]);
        for patterns in ["t", "t/*", "t/2", "t t/1"] {
            assert_eq!(divided(&list(patterns), &first), Some("t"), "{patterns}");
        }
        for patterns in ["*", "t/#", "t t/*", "t t/1 t/2", "u", "t/7"] {
            assert_eq!(divided(&list(patterns), &first), None, "{patterns}");
        }
        assert_eq!(divided(&list("t/*"), &log("t/1", &[(topics::PARTITION_OF, "x")])), Some("t"));
        assert_eq!(divided(&list("t/*"), &log("t/1", &[])), None);
    }

    #[test]
    fn patterns_join_only_if_they_differ_in_whole_topics() {
        for (one, other, expected) in [
            ("t a", "a t/#", Some("a t/#")),
            ("u/# t", "t/# u", Some("t/# u/#")),
            ("t/*", "t/* t/#", Some("t/* t/#")),
            ("t/#", "u/#", None),
            ("a", "a t/#", None),
            ("t", "t t/*", None),
        ] {
            assert_eq!(joined(&list(one), &list(other)), expected.map(list), "{one} and {other}");
        }
    }

    #[test]
    fn only_logs_with_the_topics_mark_count_as_present() {
        let logs = [
            log("t", &[(topics::ID, "x"), (topics::PARTITIONS, "6")]),
            log("t/1", &[]),
            log("t/2", &[(topics::PARTITION_OF, "x")]),
            log("t/3", &[(topics::PARTITION_OF, "earlier")]),
            log("u/1", &[(topics::PARTITION_OF, "y")]),
            log("v/1", &[]),
        ];
        let found: Vec<_> = Incomplete::among(&logs).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["topic t lacks partitions 1, 3 to 5", "topic u lacks partition 0"]);
    }
}
