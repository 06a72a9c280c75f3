//! Joins the last 15 minutes of all nodes.
//!
//! A node keeps its history in memory, so it is lost while the node is down and after a restart. A sum that may
//! lack a node's share is unknown, not smaller.

use std::collections::BTreeMap;

use quorate_proto::admin::v1::RecentResponse;
use serde::Serialize;

use crate::alarms::history::{GROUPS_LED, NODES_SILENT};

const STEP_MS: u64 = 1000;

/// Counts to which only leaders contribute.
const LEADER_SUMS: [&str; 3] = ["appends", "bytes", "refused"];

/// The count to which every running node contributes. All other series are times, of which the worst counts.
const READS: &str = "reads";

/// A node whose clock differs by more than this is assumed to report the same moment.
const SKEW: usize = 10;

/// One value a second for each series.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct History {
    /// Time of the last values.
    pub until_ms: u64,
    pub step_ms: u64,
    /// The newest last. Not a number (`null` in JSON): unknown, or nothing was measured.
    pub series: BTreeMap<String, Vec<f32>>,
}

/// Enough digits for a chart.
fn rounded(value: f32) -> f32 {
    if value.abs() < 1000.0 { (value * 100.0).round() / 100.0 } else { value.round() }
}

/// The series of one node.
struct Reported<'a> {
    series: BTreeMap<&'a str, &'a [f32]>,
    /// Values at the end that other nodes don't have yet.
    ahead: usize,
}

impl Reported<'_> {
    /// The value `age` seconds before the newest joined one.
    fn value(&self, name: &str, age: usize) -> Option<f32> {
        let value = self.series.get(name)?.iter().nth_back(age + self.ahead)?;
        Some(*value).filter(|value| !value.is_nan())
    }
}

/// How many nodes and groups the cluster has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    pub nodes: usize,
    pub groups: usize,
}

fn joined(reports: &[Reported<'_>], size: Size, name: &str, age: usize) -> Option<f32> {
    let values = |name| reports.iter().filter_map(move |report| report.value(name, age));
    if name != READS && !LEADER_SUMS.contains(&name) {
        return values(name).reduce(f32::max);
    }
    let absent = size.nodes.saturating_sub(values(name).count());
    // Without all leaders, the absent nodes may have been working where these could not see them.
    let all_led = values(GROUPS_LED).sum::<f32>() >= size.groups as f32;
    let absent_were_down = values(NODES_SILENT).any(|silent| silent >= absent as f32);
    let complete = absent == 0 || (all_led && (name != READS || absent_were_down));
    values(name).reduce(|sum, value| sum + value).filter(|_| complete)
}

impl History {
    /// Ends with the last second that all of `nodes` have measured.
    pub(super) fn of<'a>(
        nodes: impl Iterator<Item = &'a RecentResponse> + Clone,
        size: Size,
    ) -> Self {
        let newest_ms = nodes.clone().map(|node| node.until_ms).max().unwrap_or_default();
        let behind = |node: &RecentResponse| {
            let steps = ((newest_ms - node.until_ms + STEP_MS / 2) / STEP_MS) as usize;
            if steps > SKEW { 0 } else { steps }
        };
        let slowest = nodes.clone().map(behind).max().unwrap_or_default();
        let reports: Vec<Reported<'_>> = nodes
            .map(|node| Reported {
                series: node.series.iter().map(|one| (&*one.name, &*one.values)).collect(),
                ahead: slowest - behind(node),
            })
            .collect();
        let mut lengths: BTreeMap<&str, usize> = BTreeMap::new();
        for report in &reports {
            for (name, values) in &report.series {
                let length = lengths.entry(name).or_default();
                *length = values.len().saturating_sub(report.ahead).max(*length);
            }
        }
        lengths.retain(|name, _| ![GROUPS_LED, NODES_SILENT].contains(name));
        let series = lengths.into_iter().map(|(name, length)| {
            let value = |age| joined(&reports, size, name, age).map_or(f32::NAN, rounded);
            (name.to_owned(), (0..length).rev().map(value).collect())
        });
        let until_ms = newest_ms.saturating_sub(slowest as u64 * STEP_MS);
        Self { until_ms, step_ms: STEP_MS, series: series.collect() }
    }

    /// Only the values after a given time.
    pub(super) fn after(&self, since_ms: u64) -> Self {
        let new = self.until_ms.saturating_sub(since_ms).div_ceil(STEP_MS) as usize;
        let cut = |values: &Vec<f32>| values[values.len().saturating_sub(new)..].to_vec();
        let series = self.series.iter().map(|(name, values)| (name.clone(), cut(values)));
        Self { series: series.collect(), ..*self }
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::Series;

    use super::*;

    const THREE: Size = Size { nodes: 3, groups: 1 };

    fn node(until_ms: u64, series: &[(&str, &[f32])]) -> RecentResponse {
        let series = series
            .iter()
            .map(|(name, values)| Series { name: (*name).to_owned(), values: values.to_vec() });
        RecentResponse { until_ms, series: series.collect(), ..RecentResponse::default() }
    }

    fn shown(history: &History) -> String {
        serde_json::to_string(&history.series).unwrap()
    }

    #[test]
    fn counts_are_added_and_of_times_the_worst_counts() {
        let nodes = [
            node(10_000, &[("appends", &[1.0, 2.0, 3.0]), ("p99_ms", &[5.0, f32::NAN, 7.0])]),
            // It was asked a second later.
            node(10_998, &[("appends", &[10.0, 20.0, 30.0, 40.0]), ("p99_ms", &[9.0, 1.0])]),
        ];
        let history = History::of(nodes.iter(), Size { nodes: 2, groups: 1 });
        let all = r#"{"appends":[11.0,22.0,33.0],"p99_ms":[5.0,null,9.0]}"#;
        assert_eq!((history.until_ms, shown(&history).as_str()), (9_998, all));
        assert_eq!(shown(&history.after(8_998)), r#"{"appends":[33.0],"p99_ms":[9.0]}"#);
        assert_eq!(shown(&history.after(0)), all);
        assert_eq!(shown(&history.after(12_000)), r#"{"appends":[],"p99_ms":[]}"#);
    }

    #[test]
    fn appends_are_unknown_while_an_absent_node_may_have_led() {
        let successor = node(0, &[("appends", &[0.0, 0.0, 300.0]), (GROUPS_LED, &[0.0, 0.0, 1.0])]);
        let follower = node(0, &[("appends", &[0.0; 3]), (GROUPS_LED, &[0.0; 3])]);
        let restarted = node(0, &[("appends", &[0.0]), (GROUPS_LED, &[0.0])]);
        let gap = r#"{"appends":[null,null,300.0]}"#;
        assert_eq!(shown(&History::of([&successor, &follower].into_iter(), THREE)), gap);
        assert_eq!(
            shown(&History::of([&successor, &follower, &restarted].into_iter(), THREE)),
            gap
        );
        let two_groups =
            History::of([&successor, &follower].into_iter(), Size { groups: 2, ..THREE });
        assert_eq!(shown(&two_groups), r#"{"appends":[null,null,null]}"#);
    }

    #[test]
    fn reads_are_unknown_while_an_absent_node_was_running() {
        let leader =
            node(0, &[("reads", &[5.0; 2]), (GROUPS_LED, &[1.0; 2]), (NODES_SILENT, &[0.0, 1.0])]);
        let follower = node(0, &[("reads", &[2.0; 2])]);
        let history = History::of([&leader, &follower].into_iter(), THREE);
        assert_eq!(shown(&history), r#"{"reads":[null,7.0]}"#);
    }
}
