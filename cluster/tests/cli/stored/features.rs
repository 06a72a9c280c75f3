//! What the stored sets have in addition to plain logs. A set has the features of its level, and of all lower ones.

use std::fs;

use super::{assert_lines, feed, numbers, run, sorted};
use crate::cluster::Cluster;

const DAY_MS: u64 = 86_400_000;

/// The set of level 15 has its new features twice: from before a clean stop, and from before `kill -9`.
pub const PREFIXES: [&str; 2] = ["flushed", "logged"];

/// Cursors and limits.
pub fn of_level_7(cluster: &Cluster) {
    assert_eq!(run(cluster, "consume jobs --cursor ordered --limit 1"), "31\n");
    assert_eq!(run(cluster, "consume jobs --cursor shared --shared --limit 1"), "46\n");
    let appended = cluster.quorate_with(&["append", "full", "--timeout", "1s"], b"11\n");
    assert!(!appended.status.success(), "{appended:?}");
    assert_eq!(cluster.next_offset("full"), 10);
}

/// Tables, an archive, an outbox, and the offsets of a Kafka group.
pub fn of_level_13(cluster: &Cluster) {
    let archive = cluster.path("backup");
    let archive = archive.to_str().expect("UTF-8");
    cluster.ok(&["restore", "--archive", archive, "--prefix", "back/", "--yes"]);
    for table in ["rows", "back/rows"] {
        let values = run(cluster, &format!("scan {table} --format value"));
        assert_eq!(values, expected(cluster, "rows.values"), "{table}");
    }
    assert!(run(cluster, "read back/bulk") == run(cluster, "read bulk"), "a restored log differs");

    let outbox = cluster.path("outbox");
    cluster.ok(&["append", "staged", "--create", "--outbox", outbox.to_str().expect("UTF-8")]);
    assert_eq!(run(cluster, "read staged"), numbers(1..=30));

    // Before a gateway runs, because it deletes groups that have been empty for a week.
    assert_eq!(cluster.json(&["cursor", "show", "topic", "kafka:billing"])["offset"], 50);
}

/// Topics and locks.
pub fn of_level_14(cluster: &Cluster) {
    let lag = run(cluster, "topic lag parts");
    let waits = |line: &str| line.contains("keyed") && line.split(' ').any(|word| word == "50");
    assert!(lag.lines().any(waits), "{lag}");
    for number in 55..=60 {
        let value = run(cluster, &format!("get compacted k{}", number % 6));
        assert_eq!(value.trim_end(), format!("v{number}"));
    }
    assert_token_rises(cluster, "nightly", "lock.token");
}

/// Schedules, large records, pages of retries, and topics that inherit settings.
pub fn of_level_15(cluster: &Cluster) {
    let large = |mib: usize| "0123456789abcdef".repeat(65_536 * mib);
    for prefix in ["flushed", "logged", "back/flushed"] {
        let waiting = run(cluster, &format!("scan {prefix}-later --scheduled --output json"));
        let file = format!("expected/{}.scheduled", prefix.trim_start_matches("back/"));
        assert_lines(&waiting, &cluster.path(&file));

        let records = run(cluster, &format!("read {prefix}/large"));
        assert!(
            records == format!("{}\nsmall\n{}\n", large(2), large(10)),
            "{prefix}/large differs"
        );
        let row = run(cluster, &format!("scan {prefix}/rows --format value"));
        assert!(row.trim_end() == large(2), "{prefix}/rows differs");

        let cursor = cluster.json(&["cursor", "show", &format!("{prefix}-retried"), "senders"]);
        let count = |state: &str| cursor["jobs"][state].as_u64().expect("a number");
        assert_eq!(count("delayed") + count("ready"), 1500, "{cursor}");
    }
    // A restore makes all retries due.
    let retried =
        run(cluster, "consume back/flushed-retried --cursor senders --shared --limit 1500");
    assert_eq!(sorted(&retried), numbers((1..3000).step_by(2)));

    for prefix in PREFIXES {
        let log = format!("{prefix}-later");
        feed(cluster, &format!("append {log} --after 1s --id a"), "moved\n");
        cluster.wait("the scheduled record", |cluster| cluster.next_offset(&log) == 2);
        assert_eq!(run(cluster, &format!("read {log} --from 1")), "moved\n");
        let waiting = run(cluster, &format!("scan {log} --scheduled"));
        assert!(waiting.starts_with("b\t") && waiting.lines().count() == 1, "{waiting}");

        let deleted = cluster.quorate(&["get", &format!("{prefix}-compacted"), "k1"]);
        assert!(!deleted.status.success(), "a deleted key is back: {deleted:?}");
        assert_inherits_the_default(cluster, &format!("{prefix}-follows"));
        assert_eq!(
            retention_ms(cluster, &format!("{prefix}-declares"), "declared"),
            36_400 * DAY_MS
        );
        assert_token_rises(cluster, prefix, &format!("{prefix}.token"));
    }
}

/// Turns access control on, and tries the stored login and token.
pub fn principals(cluster: &Cluster) {
    let file = |name: &str| cluster.path(name).to_str().expect("UTF-8").to_owned();
    run(cluster, "log create orders/eu");
    run(cluster, "log create reports-2027");
    run(cluster, "access add root --allow admin");
    cluster.ok(&["access", "token", "root", "--save", &file("root.token")]);
    cluster.ok(&["access", "enforce", "--token-file", &file("root.token")]);

    let append = ["append", "orders/eu", "--token-file", &file("billing.jwt")];
    let appended = cluster.quorate_with(&append, b"x\n");
    assert!(appended.status.success(), "{appended:?}");
    cluster.ok(&["read", "reports-2027", "--token-file", &file("reports.token")]);
    let other = cluster.quorate(&["read", "plain", "--token-file", &file("reports.token")]);
    assert!(!other.status.success(), "a rule allows more than it did");
}

pub fn assert_inherits_the_default(cluster: &Cluster, topic: &str) {
    assert_eq!(retention_ms(cluster, topic, "inherited"), 36_500 * DAY_MS, "{topic}");
}

fn retention_ms(cluster: &Cluster, topic: &str, source: &str) -> u64 {
    let described = cluster.json(&["topic", "describe", topic]);
    let setting = described[source]["retention.ms"].as_str();
    setting.unwrap_or_else(|| panic!("{described}")).parse().expect("a number")
}

fn assert_token_rises(cluster: &Cluster, lock: &str, file: &str) {
    let token = |line: String| line.trim().parse::<u64>().expect("a number");
    let now = run(cluster, &format!("lock {lock} --wait 1m -- printenv QUORATE_LOCK_TOKEN"));
    assert!(token(now) > token(expected(cluster, file)), "the token of {lock} did not rise");
}

fn expected(cluster: &Cluster, file: &str) -> String {
    fs::read_to_string(cluster.path("expected").join(file)).expect("it was in the set")
}
