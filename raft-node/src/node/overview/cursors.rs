//! The cursors that lag most.

use std::{cmp::Reverse, collections::BTreeMap};

use quorate_proto::admin::v1::{GroupCursors, RecentResponse};
use serde::Serialize;

/// Cursors that are shown.
const SHOWN: usize = 10;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Cursors {
    measured: u64,
    /// A group has more cursors than its leader measures.
    truncated: bool,
    /// Groups for which no leader has reported.
    unknown_groups: usize,
    /// Whether names may be shown. If not, `top` has only the worst lag, which the metrics reveal too.
    shown: bool,
    top: Vec<Cursor>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct Cursor {
    log: Option<String>,
    name: Option<String>,
    behind_records: u64,
    behind_bytes: u64,
    oldest_ms: Option<u64>,
    workers: u32,
}

impl Cursors {
    pub(super) fn of<'a>(
        nodes: impl Iterator<Item = &'a RecentResponse>,
        groups: usize,
        names: bool,
    ) -> Self {
        // During a handover, two nodes can report the same group.
        let reported: BTreeMap<u32, &GroupCursors> =
            nodes.flat_map(|node| &node.cursors).map(|group| (group.group, group)).collect();
        let mut lagging: Vec<_> = reported.values().flat_map(|group| &group.lagging).collect();
        lagging.sort_by_key(|cursor| (Reverse(cursor.behind_records), cursor.oldest_ms));
        lagging.truncate(if names { SHOWN } else { 1 });
        let top = lagging.into_iter().map(|cursor| Cursor {
            log: names.then(|| cursor.log.clone()),
            name: names.then(|| cursor.name.clone()),
            behind_records: cursor.behind_records,
            behind_bytes: cursor.behind_bytes,
            oldest_ms: cursor.oldest_ms,
            workers: cursor.workers,
        });
        Self {
            measured: reported.values().map(|group| group.measured).sum(),
            truncated: reported.values().any(|group| group.truncated),
            unknown_groups: groups.saturating_sub(reported.len()),
            shown: names,
            top: top.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::LaggingCursor;

    use super::*;

    fn leader(group: u32, lags: impl Iterator<Item = u64>) -> RecentResponse {
        let lagging = lags.map(|behind_records| LaggingCursor {
            log: "secret-log".to_owned(),
            name: "secret-cursor".to_owned(),
            behind_records,
            ..LaggingCursor::default()
        });
        let lagging = lagging.collect();
        let cursors = vec![GroupCursors { group, measured: 20, truncated: group == 1, lagging }];
        RecentResponse { cursors, ..RecentResponse::default() }
    }

    fn lags(cursors: &Cursors) -> Vec<u64> {
        cursors.top.iter().map(|cursor| cursor.behind_records).collect()
    }

    #[test]
    fn the_worst_of_all_groups_come_first_and_each_group_counts_once() {
        let nodes = [leader(0, 1..=8), leader(1, 20..=23), leader(1, 20..=23)];
        let cursors = Cursors::of(nodes.iter(), 3, true);
        assert_eq!(lags(&cursors), [23, 22, 21, 20, 8, 7, 6, 5, 4, 3]);
        assert_eq!((cursors.measured, cursors.truncated, cursors.unknown_groups), (40, true, 1));
    }

    #[test]
    fn a_secured_cluster_shows_the_worst_lag_without_names() {
        let cursors = Cursors::of([leader(0, 1..=8)].iter(), 1, false);
        assert_eq!(lags(&cursors), [8]);
        assert!(!serde_json::to_string(&cursors).unwrap().contains("secret"));
    }
}
