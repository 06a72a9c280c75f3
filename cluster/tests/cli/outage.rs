//! The timestamps of new records after a cluster was down for days.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::{cluster::Cluster, moved_clock::Clock};

const DAY_MS: u64 = 86_400_000;

/// By how many days the timestamp of a record is ahead of the machine's real clock, rounded.
pub fn days_ahead(record: &str) -> u64 {
    let record: Value = serde_json::from_str(record).expect("a record as JSON");
    let timestamp_ms = record["timestamp_ms"].as_u64().expect("a timestamp");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
    (timestamp_ms + DAY_MS / 2 - now.as_millis() as u64) / DAY_MS
}

fn days_ahead_of_a_new_record(cluster: &Cluster) -> u64 {
    assert!(cluster.quorate_with(&["append", "orders"], b"a\n").status.success());
    days_ahead(&cluster.ok(&["read", "orders", "--last", "1", "--format", "json"]))
}

#[test]
fn a_leader_makes_up_only_for_the_latest_outage_and_only_as_far_as_its_setting_allows() {
    let Some(clock) = Clock::new() else {
        return quorate_local::skip("faketime", "libfaketime is not installed (Debian: faketime)");
    };
    let mut cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "orders"]);
    // For each outage of three days: the limit, and the days by which the clock has advanced in all.
    let outages = [(None, 0), (Some("2d"), 2), (Some("30d"), 5)];
    let mut day = 0;
    for (limit, expected_days) in outages {
        cluster.stop_node(1);
        day += 3;
        clock.set(day);
        let mut variables = clock.variables();
        variables.extend(limit.map(|limit| ("QUORATE_STATE_MAX_CLOCK_JUMP_S", limit.to_owned())));
        cluster.restart_in(variables);
        assert_eq!(
            days_ahead_of_a_new_record(&cluster),
            expected_days,
            "with a limit of {limit:?}"
        );
    }
}
