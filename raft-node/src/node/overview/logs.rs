//! The busiest and the largest logs.

use std::{collections::HashMap, time::Duration};

use quorate_proto::{admin::v1::LogActivity, v1::Retention};
use serde::Serialize;

use super::Answer;
use crate::runtime::Instant;

/// Logs that are shown.
const SHOWN: usize = 20;

/// Rates cover the time since the last check, unless that is too short.
const LEAST: Duration = Duration::from_secs(2);

/// A log that no leader reports, as during an election, keeps its baseline for this long.
const BASELINE_KEPT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Logs {
    /// How many there are.
    pub count: u64,
    /// Groups whose logs are not counted, because none of their replicas answers.
    pub unknown_groups: usize,
    /// Whether names may be shown.
    pub shown: bool,
    pub top: Vec<Log>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Log {
    pub name: String,
    /// `None`: not known yet.
    pub records_per_s: Option<f64>,
    /// From the mean size of its records.
    pub bytes_per_s: Option<f64>,
    /// Of its records, and of a table's rows.
    pub bytes: u64,
    pub records: u64,
    /// Empty without limits.
    pub retention: String,
    pub cursors: u32,
}

/// A log's group and incarnation.
type Id = (u32, u64);

/// Remembers where the logs ended, for their rates.
#[derive(Default)]
pub(super) struct Rates {
    ends: HashMap<Id, (Instant, u64)>,
}

impl Rates {
    pub(super) fn shown(&mut self, answers: &[Answer], now: Instant, names: bool) -> Logs {
        let statuses = answers.iter().filter_map(|answer| answer.status.as_ref());
        let counts: Vec<Option<u64>> = quorate_proto::groups::joined(statuses)
            .iter()
            .map(|group| {
                // A replica that lags may still count the logs that a split has moved away.
                let newest = group.reports.values().max_by_key(|report| report.applied_index);
                newest.map(|report| report.logs).or(group.voters.is_empty().then_some(0))
            })
            .collect();
        let count = counts.iter().flatten().sum();
        let unknown_groups = counts.iter().filter(|count| count.is_none()).count();
        if !names {
            return Logs { count, unknown_groups, ..Logs::default() };
        }
        let logs: Vec<&LogActivity> = answers
            .iter()
            .filter_map(|answer| answer.recent.as_ref())
            .flat_map(|r| &r.logs)
            .collect();
        let mut top: Vec<Log> = logs
            .iter()
            .filter_map(|activity| {
                let log = activity.log.as_ref()?;
                let ended = self.ends.get(&(log.group, log.incarnation));
                let records = log.next_offset - log.start_offset;
                let rate = ended.filter(|(at, _)| *at < now).map(|(at, ended)| {
                    let seconds = now.duration_since(*at).as_secs_f64();
                    log.next_offset.saturating_sub(*ended) as f64 / seconds
                });
                let size =
                    if records == 0 { 0.0 } else { log.stored_bytes as f64 / records as f64 };
                Some(Log {
                    name: log.name.clone(),
                    records_per_s: rate.map(tenths),
                    bytes_per_s: rate.map(|rate| tenths(rate * size)),
                    bytes: log.total_bytes(),
                    records,
                    retention: log.retention.as_ref().map(in_words).unwrap_or_default(),
                    cursors: activity.cursors,
                })
            })
            .collect();
        self.ends.retain(|_, (at, _)| now.duration_since(*at) < BASELINE_KEPT);
        for log in logs.iter().filter_map(|activity| activity.log.as_ref()) {
            let end = (now, log.next_offset);
            let known = self.ends.entry((log.group, log.incarnation)).or_insert(end);
            if now.duration_since(known.0) >= LEAST {
                *known = end;
            }
        }
        let rate = |log: &Log| log.bytes_per_s.unwrap_or_default();
        top.sort_by(|a, b| rate(b).total_cmp(&rate(a)).then(b.bytes.cmp(&a.bytes)));
        top.truncate(SHOWN);
        Logs { count, unknown_groups, shown: true, top }
    }
}

fn tenths(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

fn in_words(retention: &Retention) -> String {
    let age = |ms: u64| match ms {
        ms if ms.is_multiple_of(86_400_000) => format!("{} d", ms / 86_400_000),
        ms if ms.is_multiple_of(3_600_000) => format!("{} h", ms / 3_600_000),
        ms if ms.is_multiple_of(60_000) => format!("{} min", ms / 60_000),
        ms => format!("{} s", ms as f64 / 1000.0),
    };
    let size = |bytes: u64| match bytes {
        bytes if bytes >= 1 << 30 => format!("{} GiB", tenths(bytes as f64 / (1_u64 << 30) as f64)),
        bytes if bytes >= 1 << 20 => format!("{} MiB", tenths(bytes as f64 / (1_u64 << 20) as f64)),
        bytes => format!("{bytes} B"),
    };
    let limits = [
        retention.max_age_ms.map(age),
        retention.max_bytes.map(size),
        retention.max_records.map(|records| format!("{records} records")),
        retention.trim_acknowledged.then(|| "until acknowledged".to_owned()),
        retention.delete_idle_ms.map(|ms| format!("deleted when idle for {}", age(ms))),
    ];
    limits.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use quorate_proto::{
        admin::v1::{GroupStatus, RecentResponse, StatusResponse},
        v1::LogInfo,
    };

    use super::*;
    use crate::runtime;

    fn answers(next: u64) -> Vec<Answer> {
        let log = |name: &str, incarnation, next_offset, stored_bytes| LogActivity {
            log: Some(LogInfo {
                name: name.to_owned(),
                incarnation,
                next_offset,
                stored_bytes,
                ..LogInfo::default()
            }),
            cursors: 2,
        };
        let logs = vec![log("large", 1, 10, 9_000), log("busy", 2, next, next * 10)];
        let group = GroupStatus { logs: 7, voters: vec![0], ..GroupStatus::default() };
        let status = StatusResponse { groups: vec![group], ..StatusResponse::default() };
        let recent = RecentResponse { logs, ..RecentResponse::default() };
        vec![Answer { id: 1, client: String::new(), status: Some(status), recent: Some(recent) }]
    }

    #[test]
    fn the_busiest_come_first_and_then_the_largest() {
        let (mut rates, start) = (Rates::default(), runtime::now());
        let names = |logs: &Logs| logs.top.iter().map(|log| log.name.clone()).collect::<Vec<_>>();
        let first = rates.shown(&answers(100), start, true);
        assert_eq!((first.count, names(&first)), (7, vec!["large".into(), "busy".into()]));
        assert_eq!(first.top[0].records_per_s, None);
        let later = rates.shown(&answers(500), start + Duration::from_secs(4), true);
        assert_eq!(names(&later), ["busy", "large"]);
        assert_eq!(
            (later.top[0].records_per_s, later.top[0].bytes_per_s),
            (Some(100.0), Some(1000.0))
        );
        let hidden = rates.shown(&answers(500), start, false);
        assert_eq!(hidden, Logs { count: 7, unknown_groups: 0, shown: false, top: Vec::new() });
    }

    #[test]
    fn rates_survive_a_time_without_a_leader() {
        let (mut rates, start) = (Rates::default(), runtime::now());
        rates.shown(&answers(100), start, true);
        rates.shown(&[], start + Duration::from_secs(2), true);
        let later = rates.shown(&answers(500), start + Duration::from_secs(4), true);
        assert_eq!(later.top[0].records_per_s, Some(100.0));
    }

    #[test]
    fn limits_are_in_words() {
        let retention = Retention {
            max_age_ms: Some(7 * 86_400_000),
            max_bytes: Some(50 << 30),
            max_records: Some(5),
            delete_idle_ms: Some(90_000),
            trim_acknowledged: true,
            ..Retention::default()
        };
        assert_eq!(
            in_words(&retention),
            "7 d, 50 GiB, 5 records, until acknowledged, deleted when idle for 90 s"
        );
    }
}
