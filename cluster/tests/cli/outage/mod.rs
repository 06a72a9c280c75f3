//! Dates and ages after a cluster was down for days, or while clocks are wrong.

mod copies;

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

fn clock() -> Option<Clock> {
    let clock = Clock::new();
    if clock.is_none() {
        quorate_local::skip("faketime", "libfaketime is not installed (Debian: faketime)");
    }
    clock
}

/// A node that was down for 60 days. Nobody has accepted that jump, so it dates its records too early.
fn late_cluster() -> Option<Cluster> {
    let clock = clock()?;
    clock.set_back(60);
    let mut cluster = Cluster::founded_in(clock.variables());
    cluster.ok(&["log", "create", "before"]);
    cluster.restart_in(Vec::new());
    wait_for_alarm(&cluster, "clock accept");
    Some(cluster)
}

/// Writes two rows with 12 hours to live, and two records that are kept for a day.
fn fill(cluster: &Cluster) {
    cluster.paste_ok(
        "quorate log create shop/sessions --table --default-ttl 12h
         quorate log create shop/orders --max-age 1d
         quorate put shop/sessions default x
         quorate put shop/sessions own x --ttl 12h
         printf 'a\\nb\\n' | quorate append shop/orders",
    );
}

/// Waits until a new row and a new record have expired in the group of this log. Logs are checked in the order in
/// which they are due, so whatever was due before them is gone by then.
fn wait_for_expiry_next_to(cluster: &Cluster, log: &str) {
    let brief = format!("brief{{{log}}}");
    cluster.ok(&["log", "create", &brief, "--table", "--max-age", "1ms"]);
    cluster.ok(&["put", &brief, "key", "x", "--ttl", "1ms"]);
    cluster.wait("expiry", |cluster| {
        let log = cluster.json(&["log", "describe", &brief]);
        log["table"]["keys"] == 0 && log["start_offset"] != 0
    });
    cluster.ok(&["log", "delete", &brief, "--yes"]);
}

/// The rows and the records of [`fill`] that are still stored once everything due was deleted.
fn survivors(cluster: &Cluster) -> [usize; 2] {
    wait_for_expiry_next_to(cluster, "shop/sessions");
    let rows = &cluster.json(&["log", "describe", "shop/sessions"])["table"]["keys"];
    wait_for_expiry_next_to(cluster, "shop/orders");
    let records = cluster.ok(&["read", "shop/orders"]).lines().count();
    [rows.as_u64().expect("a number") as usize, records]
}

/// The rows of [`fill`] that a scan shows. Gets must agree with it.
fn sessions(cluster: &Cluster, level: &str) -> usize {
    let read = |words: &[&str]| cluster.quorate(&[words, &["--consistency", level]].concat());
    let found = ["default", "own"].map(|key| read(&["get", "shop/sessions", key]).status.code());
    let shown = cluster.ok(&["scan", "shop/sessions", "--consistency", level]).lines().count();
    assert_eq!(found, [Some(if shown == 0 { 6 } else { 0 }); 2]);
    shown
}

fn wait_for_alarm(cluster: &Cluster, words: &str) {
    cluster.wait(words, |cluster| {
        let status = cluster.json(&["status"]).to_string();
        status.contains("clock_wrong") && status.contains(words)
    });
}

#[test]
fn after_an_outage_dates_are_right_at_once_and_nothing_has_aged() {
    let Some(clock) = clock() else { return };
    let mut cluster = Cluster::start();
    cluster.ok(&["log", "create", "orders"]);
    fill(&cluster);
    clock.set(3);
    cluster.restart_in(clock.variables());
    let preview =
        cluster.json(&["log", "retention", "shop/orders", "--max-age", "1d", "--dry-run"]);
    assert_eq!(preview["first_kept_offset"], 0, "{preview}");
    assert_eq!(sessions(&cluster, "linearizable"), 0);
    assert_eq!(days_ahead_of_a_new_record(&cluster), 3);
    assert_eq!(cluster.ok(&["read", "orders", "--from", "1h"]), "a\n");
    assert_eq!(survivors(&cluster), [2, 2]);
    cluster.ok(&["put", "shop/sessions", "own", "y", "--if-absent"]);
}

#[test]
fn the_setting_decides_how_much_of_an_outage_counts_as_age() {
    let Some(clock) = clock() else { return };
    let mut cluster = Cluster::of(1);
    fill(&cluster);
    clock.set(3);
    let limit = ("QUORATE_STATE_MAX_CLOCK_JUMP_S", "18h".to_owned());
    cluster.restart_in([clock.variables(), vec![limit]].concat());
    assert_eq!(survivors(&cluster), [0, 2]);
}

#[test]
fn an_idle_log_removes_its_expired_producers() {
    let Some(clock) = clock() else { return };
    let mut cluster = Cluster::of(1);
    let append =
        ["append", "orders", "--create", "--producer-id", "0123456789abcdef0123456789abcdef"];
    assert!(cluster.quorate_with(&append, b"a\n").status.success());
    let producers =
        |cluster: &Cluster| cluster.json(&["log", "describe", "orders"])["producers"].clone();
    assert_eq!(producers(&cluster), 1);
    clock.set(3);
    let limit = ("QUORATE_STATE_MAX_CLOCK_JUMP_S", "30d".to_owned());
    cluster.restart_in([clock.variables(), vec![limit]].concat());
    cluster.wait("the sweep", |cluster| producers(cluster) == 0);
}

#[test]
fn after_an_outage_a_topic_can_get_a_longer_retention_before_it_is_trimmed() {
    let Some(clock) = clock() else { return };
    let mut cluster = Cluster::of(1);
    cluster.paste_ok(
        "quorate topic create sales --partitions 2 --set retention.ms=300000
         quorate log create plain --max-age 5min
         echo a | quorate append sales/1
         echo a | quorate append plain",
    );
    clock.set(3);
    cluster.restart_in(clock.variables());
    // The partition was due first.
    cluster.wait("the trim of a plain log", |c| {
        c.json(&["log", "describe", "plain"])["start_offset"] == 1
    });
    cluster.ok(&["topic", "configure", "sales", "--set", "retention.ms=86400000"]);
    assert_eq!(cluster.ok(&["read", "sales/1"]), "a\n");
}

#[test]
fn a_running_node_follows_its_corrected_clock_but_a_year_has_to_be_accepted() {
    let Some(clock) = clock() else { return };
    let mut cluster = Cluster::of(1);
    cluster.restart_in(clock.variables());
    cluster.ok(&["log", "create", "orders"]);
    fill(&cluster);
    clock.set(3);
    assert_eq!(days_ahead_of_a_new_record(&cluster), 3);
    assert!(cluster.ok(&["clock", "accept"]).contains("No group is waiting"));

    clock.set(365);
    wait_for_alarm(&cluster, "clock accept");
    assert!(cluster.fails(&["clock", "accept"], 1).contains("--yes"));
    assert_eq!(days_ahead_of_a_new_record(&cluster), 3);
    for key in ["default", "own"] {
        cluster.ok(&["put", "shop/sessions", key, "renewed"]);
    }
    for level in ["eventual", "linearizable"] {
        assert_eq!(sessions(&cluster, level), 2, "a jump that waits hides no row");
    }
    assert_eq!(cluster.json(&["clock", "accept", "--yes"])["accepted_groups"][0], 0);
    assert_eq!(days_ahead_of_a_new_record(&cluster), 365);
    assert_eq!(survivors(&cluster), [2, 2]);
}

#[test]
fn a_leader_whose_clock_is_ahead_moves_no_date_and_ends_no_credential() {
    let Some(clock) = clock() else { return };
    let mut cluster = Cluster::secured();
    cluster.ok(&["log", "create", "orders"]);
    cluster.ok(&["access", "add", "shop", "--allow", "read:orders"]);
    let path = |name: &str| cluster.path(name).to_str().expect("UTF-8").to_owned();
    let token = path("token");
    let certificate = path("certs/client-shop.pem");
    let key = path("certs/client-shop.key");
    cluster.ok(&["access", "token", "shop", "--valid", "4h", "--save", &token]);
    cluster.ok(&["log", "create", "shop/sessions", "--table"]);
    cluster.ok(&["put", "shop/sessions", "own", "x", "--ttl", "12h"]);
    cluster.ok(&["cert", "client", "shop", "--days", "1", "--dir", &path("certs")]);
    clock.set(3);
    cluster.restart_node_in(1, clock.variables());
    wait_for_alarm(&cluster, "The clock of node 1 is 3 days ahead");
    cluster.wait("node 1 to lead", |cluster| {
        cluster.quorate(&["member", "lead", "1"]).status.success()
    });

    assert_eq!(days_ahead_of_a_new_record(&cluster), 0);
    for level in ["eventual", "linearizable"] {
        let get = ["get", "shop/sessions", "own", "--consistency", level];
        assert_eq!(cluster.ok(&[&get[..], &["--node", &cluster.address(1)]].concat()), "x\n");
    }
    let read = ["read", "orders", "--node", &cluster.address(1)];
    for credentials in [
        vec![("QUORATE_TOKEN_FILE", token)],
        vec![("QUORATE_CERTIFICATE", certificate), ("QUORATE_KEY", key)],
    ] {
        let mut command = cluster.command(&read);
        command.env_remove("QUORATE_CERTIFICATE").env_remove("QUORATE_KEY").envs(credentials);
        let output = command.output().expect("quorate runs");
        assert!(output.status.success(), "{output:?}");
    }
}
