//! Scheduled records on real nodes: the commands, a restart, a mirror and an archive.

use std::time::Duration;

use quorate_client::{ErrorKind, Record, schedule::When};
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, text},
    sites::{Site, block_on},
};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns the ids.
#[track_caller]
fn schedule(cluster: &Cluster, arguments: &str, input: &str) -> String {
    let output = cluster.quorate_with(&words(&format!("append {arguments}")), input.as_bytes());
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

fn waiting(cluster: &Cluster, log: &str) -> Vec<Value> {
    let lines = cluster.ok(&["scan", log, "--scheduled", "--output", "json"]);
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[track_caller]
fn await_values(cluster: &Cluster, log: &str, expected: &str) {
    cluster.wait("the delivery", |c| text(&c.quorate(&["read", log]).stdout) == expected);
}

#[test]
fn records_are_scheduled_listed_replaced_and_cancelled() {
    let cluster = Cluster::of(1);
    let far = "--at 2100-01-01T00:00:00Z";
    assert_eq!(schedule(&cluster, &format!("jobs --create {far} --id a"), "draft\n"), "a\n");
    schedule(&cluster, &format!("jobs {far} --id a --key-separator :"), "ada:final\n");
    let listed = json!({"id": "a", "due_ms": 4_102_444_800_000_u64, "partition": 0, "key": "ada", "value": "final"});
    assert_eq!(waiting(&cluster, "jobs"), [listed]);
    assert_eq!(schedule(&cluster, "jobs --after 0s", "1\n2\n3\n").lines().count(), 3);
    await_values(&cluster, "jobs", "1\n2\n3\n");

    let several = cluster.quorate_with(&words("append jobs --after 1h --id b"), b"1\n2\n");
    assert_eq!(several.status.code(), Some(2), "{several:?}");
    for age in ["3d", "08:30", "100"] {
        assert!(cluster.fails(&["append", "jobs", "--at", age], 2).contains("use --after"));
    }
    let refusal = cluster.fails(&words("log delete jobs --yes"), 1);
    assert!(refusal.contains("{jobs}-later"), "{refusal}");
    cluster.ok(&words("delete-key jobs a --scheduled"));
    cluster.fails(&words("delete-key jobs a --scheduled"), 6);
    cluster.ok(&words("log delete jobs --yes"));
    assert!(!cluster.ok(&["log", "list"]).contains("jobs"));
}

#[test]
fn a_topic_keeps_one_record_of_an_id_and_is_not_deleted_while_it_waits() {
    let cluster = Cluster::of(1);
    cluster.ok(&words("topic create t --partitions 4"));
    for key in ["cy", "ada", "gus"] {
        schedule(&cluster, "t --after 1d --id a --key-separator :", &format!("{key}:x\n"));
    }
    schedule(&cluster, "t --after 1d", &"x\n".repeat(20));
    assert_eq!(waiting(&cluster, "t").len(), 21);
    block_on(async {
        let schedule = cluster.client().schedule("t");
        let first = schedule.list_from("", 20).await.unwrap();
        let rest = schedule.list_from(first.next_id.unwrap(), 20).await.unwrap();
        assert_eq!([first.records, rest.records].concat(), schedule.list().await.unwrap());
        let elsewhere = cluster.client().schedule("missing");
        let refusal = elsewhere.append("x", When::After(Default::default()), None).await;
        assert_eq!(refusal.unwrap_err().kind(), ErrorKind::LogNotFound);
    });
    assert!(cluster.fails(&words("topic delete t --yes"), 1).contains("wait for it (21)"));
    assert_eq!(waiting(&cluster, "t").len(), 21);
}

#[test]
fn concurrent_callers_leave_one_record_of_an_id() {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4"));
    let later = When::After(Duration::from_secs(3600));
    block_on(async {
        let schedule = cluster.client().schedule("t");
        for id in 0..20 {
            let calls = ["cy", "ada", "bob", "abc"].map(|key| {
                schedule.append(Record::new("x").with_key(key), later, Some(id.to_string().into()))
            });
            for scheduled in futures::future::join_all(calls).await {
                scheduled.unwrap();
            }
        }
    });
    // A list shows each id once, so this counts the rows themselves.
    let logs = cluster.json(&words("log list {t"));
    let rows = logs["logs"].as_array().unwrap().iter().map(|log| log["table"]["keys"].as_u64());
    assert_eq!(rows.sum::<Option<u64>>(), Some(20), "{logs}");
}

#[test]
fn a_page_of_large_records_is_bounded_in_bytes() {
    let cluster = Cluster::of(1);
    cluster.ok(&words("topic create t --partitions 4"));
    schedule(&cluster, "t --after 1d", &format!("{}\n", "x".repeat(500_000)).repeat(24));
    let page = block_on(cluster.client().schedule("t").list_from("", 1000)).unwrap();
    assert_eq!(page.records.len(), 9);
    assert_eq!(waiting(&cluster, "t").len(), 24);
}

#[test]
fn a_lost_partition_is_restored_with_its_schedule_and_the_others_keep_theirs() {
    let cluster = Cluster::of(1);
    cluster.ok(&words("topic create t --partitions 3"));
    for (log, id) in [("t/1", "cancelled"), ("t/2", "lost")] {
        schedule(&cluster, &format!("{log} --after 1d --id {id}"), "x\n");
    }
    let archive = cluster.path("archive").display().to_string();
    cluster.ok(&["archive", "run", "--once", "--to", &archive]);
    cluster.ok(&words("delete-key t cancelled --scheduled"));
    for log in ["{t/2}-later", "t/2"] {
        cluster.ok(&["log", "delete", log, "--yes"]);
    }
    cluster.ok(&["restore", "--from", &archive, "--logs", "t", "--yes"]);
    let ids: Vec<Value> = waiting(&cluster, "t").iter().map(|it| it["id"].clone()).collect();
    assert_eq!(ids, ["lost"]);
}

#[test]
fn a_full_log_raises_an_alarm_and_gets_its_records_after_a_restart() {
    let mut cluster = Cluster::of(1);
    cluster.ok(&words("log create jobs --max-records 1 --refuse-when-full"));
    schedule(&cluster, "jobs --after 0s", "1\n2\n");
    schedule(&cluster, "other --create --after 1ms", "passes\n");
    await_values(&cluster, "other", "passes\n");
    cluster.wait("the alarm", |c| text(&c.quorate(&["status"]).stdout).contains("{jobs}-later"));
    cluster.kill_node(1);
    cluster.start_node(1);
    await_values(&cluster, "jobs", "1\n");
    cluster.ok(&words("log trim jobs --before 1"));
    await_values(&cluster, "jobs", "2\n");
}

#[test]
fn a_record_that_is_too_large_for_its_log_holds_up_no_other() {
    let cluster = Cluster::of(1);
    let large = format!("{}\n", "x".repeat(2000));
    schedule(&cluster, "jobs --create --after 1d", "tomorrow\n");
    cluster.ok(&words("log table-limits {jobs}-later --expiry off"));
    schedule(&cluster, "jobs --after 0s", &format!("{large}small\n"));
    cluster.ok(&words("log retention jobs --max-bytes 1000B --refuse-when-full"));
    cluster.ok(&words("log table-limits {jobs}-later --expiry on"));
    await_values(&cluster, "jobs", "small\n");
    cluster.wait("the alarm", |c| text(&c.quorate(&["status"]).stdout).contains("{jobs}-later"));

    let refused = cluster.quorate_with(&words("append jobs --after 1h"), large.as_bytes());
    let said = text(&refused.stderr);
    assert!(refused.status.code() == Some(1) && said.contains("at most 1000 bytes"), "{said}");
    cluster.ok(&words("log retention --max-bytes 1MiB jobs"));
    await_values(&cluster, "jobs", &format!("small\n{large}"));
}

#[test]
fn a_link_copies_the_schedule_of_its_log_and_only_the_source_delivers() {
    let (eu, us) = Site::pair();
    eu.ok(&words("log create jobs --max-records 1 --refuse-when-full"));
    let mut runner = us.mirror("dr", &eu, "jobs");
    schedule(&eu, "jobs --after 0s", "1\n2\n");
    await_values(&us, "jobs", "1\n");
    assert_eq!(waiting(&us, "jobs"), waiting(&eu, "jobs"));
    us.ok(&["mirror", "verify", "dr", "--from", &eu.profile]);
    runner.stop();
    let _runner = us.run("dr", &eu, &[]);
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    us.ok(&words("log trim jobs --before 1"));
    await_values(&us, "jobs", "2\n");
    await_values(&eu, "jobs", "2\n");
    assert_eq!(eu.next_offset("jobs"), 2);
    us.ok(&words("log delete jobs --yes"));
    eu.wait("the deletion of both", |c| !c.ok(&["log", "list"]).contains("jobs"));
}

#[test]
fn a_restore_counts_overdue_records_and_delivers_them_to_the_copy_alone() {
    let cluster = Cluster::of(1);
    cluster.ok(&words("log create jobs --max-records 1 --refuse-when-full"));
    schedule(&cluster, "jobs --after 0s", "1\n2\n");
    schedule(&cluster, "jobs --after 1d --id tomorrow", "3\n");
    await_values(&cluster, "jobs", "1\n");
    cluster.ok(&words("log trim {jobs}-later --before 2"));
    let archive = cluster.path("archive").display().to_string();
    for _ in 0..2 {
        cluster.ok(&["archive", "run", "--once", "--logs", "jobs", "--to", &archive]);
    }
    let restore = ["restore", "--from", &archive, "--logs", "jobs", "--prefix", "r/", "--yes"];
    assert_eq!(cluster.json(&restore)["plan"]["overdue_scheduled_records"], 1);
    await_values(&cluster, "r/jobs", "1\n2\n");
    assert_eq!(waiting(&cluster, "r/jobs")[0]["id"], "tomorrow");
    assert_eq!((waiting(&cluster, "jobs").len(), cluster.next_offset("jobs")), (2, 1));
    cluster.ok(&["drill", "archive", &archive]);
}
