//! `quorate topic`, and what a topic's name means in other commands.

mod advice;
mod fences;
mod keys;
mod names;
mod repeating;
mod settings;
mod tables;
mod versions;
mod whole;

use serde_json::{Value, json};

use crate::{cluster::Cluster, kafka::harness::Gateway};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Four groups, and the compacted topic `t` with four partitions, which Kafka's protocol created.
fn with_topic() -> Cluster {
    let cluster = Cluster::another(4);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic("t", 4, &[("cleanup.policy", "compact")]);
    cluster
}

/// One field of each item.
fn column(items: &Value, pointer: &str) -> Value {
    let items = items.as_array().expect("a list").iter();
    items.map(|item| item.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[test]
fn a_topic_is_managed_as_a_whole() {
    let cluster = with_topic();
    let ok = |line: &str| cluster.ok(&words(line));
    let json = |line: &str| cluster.json(&words(line));
    assert!(ok("topic create orders --partitions 2 --max-age 1h").contains(" in group "));
    assert_eq!(json("topic create orders --if-absent")["created"], false);
    assert_eq!(json("topic grow orders --partitions 3")["added"], 1);
    assert_eq!(json("topic grow orders --partitions 3")["added"], 0);
    for (line, message) in [
        ("topic create orders", "already exists"),
        ("topic create a/b", "a topic's name"),
        ("topic grow orders --partitions 2", "can only get more"),
        ("topic configure orders --set retention.days=1", "no setting"),
        ("topic describe typo", "no topic"),
        ("topic lag orders --cursor typo", "no cursor"),
        ("topic delete orders", "--yes"),
        ("topic delete orders/1 --yes", "partition 1"),
    ] {
        assert!(cluster.fails(&words(line), 1).contains(message), "{line}");
    }
    ok("topic configure orders --set retention.bytes=1MiB --unset retention.ms");
    for log in ["orders", "orders/2"] {
        assert!(cluster.quorate_with(&["append", log], b"a\nb\nc\n").status.success());
    }
    ok("cursor move orders billing --to 1 --partition 0");
    cluster.commit_offset("orders/2", "audit", 3);

    let topic = json("topic describe orders");
    assert_eq!(topic["settings"], json!({ "retention.bytes": "1048576" }));
    assert_eq!(column(&topic["partitions"], "/log/retention/max_bytes"), json!(vec![1 << 20; 3]));
    assert_eq!(column(&topic["consumer_groups"], "/name"), json!(["billing", "audit"]));
    assert_eq!(column(&topic["consumer_groups"], "/lag"), json!([5, 3]));
    let billing = json("topic lag orders --cursor billing");
    assert_eq!(column(&billing["consumer_groups"][0]["partitions"], "/lag"), json!([2, 0, 3]));

    ok("log create plain");
    let listed = json("topic list");
    assert_eq!(column(&listed["topics"], "/name"), json!(["orders", "plain", "t"]));
    assert_eq!(column(&listed["topics"], "/records"), json!([6, 0, 0]));
    assert!(ok("topic delete orders --yes").contains("6 records in 3 partitions"));
    assert_eq!(json("log list orders")["logs"], json!([]));
}

#[test]
fn compacted_keys_count_as_lag_in_a_partition_without_the_cursor() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 2 --table");
    for key in ["a", "b", "a"] {
        ok(&format!("put t/1 {key} value"));
    }
    ok("log trim t/1 --before 3");
    ok("cursor move t billing --to oldest --partition 0");
    assert_eq!(cluster.json(&words("topic lag t"))["consumer_groups"][0]["lag"], 2);
}

#[test]
fn a_lost_partition_is_named_and_recreated_only_on_request() {
    let cluster = with_topic();
    let states = || column(&cluster.json(&words("topic describe t"))["partitions"], "/state");
    cluster.ok(&words("put t/3 kept value"));
    cluster.ok(&words("log delete t/2 --yes"));
    for line in ["topic describe t", "topic create t --if-absent", "topic grow t --partitions 4"] {
        assert!(cluster.fails(&words(line), 1).contains("t --partition 2"), "{line}");
    }
    assert_eq!(states(), json!(["ready", "ready", "lost", "ready"]));
    assert!(cluster.fails(&words("topic recreate t --partition 3"), 1).contains("not lost"));

    cluster.ok(&words("log delete t --partition 0 --yes"));
    assert!(cluster.fails(&words("topic create t"), 1).contains("t --partition 0"));
    assert_eq!(cluster.json(&words("topic recreate t --all"))["recreated"], json!([0, 2]));
    assert_eq!(states(), json!(vec!["ready"; 4]));
    assert_eq!(cluster.ok(&words("get t kept")), "value\n");
}

#[test]
fn people_see_internal_logs_only_on_request() {
    let cluster = with_topic();
    assert!(!cluster.ok(&words("log list")).contains("_kafka/"));
    for line in ["log list --all", "log list _kafka/", "log list --output json"] {
        assert!(cluster.ok(&words(line)).contains("_kafka/brokers"), "{line}");
    }
}

#[test]
fn creating_a_topic_with_the_name_of_an_internal_one_of_kafka_warns() {
    let cluster = Cluster::of(1);
    for (name, warns) in [("__consumer_offsets", true), ("__mine", false)] {
        let created = cluster.quorate(&["topic", "create", name]);
        assert!(created.status.success(), "{created:?}");
        let said = crate::cluster::text(&created.stderr);
        assert_eq!(said.contains("Kafka's internal topic"), warns, "{said}");
    }
}
