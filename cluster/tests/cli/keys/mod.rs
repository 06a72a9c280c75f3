//! Producing by key, and working in order by key: the commands here, and the Rust SDK in `sdk`.

mod sdk;

use std::{collections::BTreeMap, fs};

use quorate_client::topic::partition_for;
use serde_json::Value;

use crate::cluster::{Cluster, Guard};

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// One node with four groups, the topic `orders`, and the log `failed`.
pub fn with_orders(partitions: u32) -> Cluster {
    let cluster = Cluster::another(4);
    create(&cluster, "orders", partitions);
    cluster.ok(&words("log create failed"));
    cluster
}

pub fn create(cluster: &Cluster, topic: &str, partitions: u32) {
    let line = format!("topic create {topic} --partitions {partitions} --if-absent");
    cluster.wait("the topic", |c| c.quorate(&words(&line)).status.success());
}

/// Gives each of twelve keys the values 0 to `rounds`, exclusive.
fn produce(cluster: &Cluster, rounds: u32, options: &str) {
    let input: String = (0..12 * rounds).map(|n| format!("k{}:{}\n", n % 12, n / 12)).collect();
    let line = format!("topic produce orders --key-separator : {options}");
    let done = cluster.quorate_with(&words(&line), input.as_bytes());
    assert!(done.status.success(), "{done:?}");
}

fn cursors(cluster: &Cluster, partitions: u32) -> Vec<Value> {
    let of = |index: u32| {
        cluster.json(&["cursor", "list", "orders", "--partition", &index.to_string()])["cursors"][0]
            .clone()
    };
    (0..partitions).map(of).collect()
}

#[test]
fn a_producer_needs_only_append_and_a_worker_only_read() {
    let cluster = Cluster::secured();
    create(&cluster, "orders", 3);
    let token = |action: &str| {
        cluster.ok(&words(&format!(
            "access add {action} --allow {action}:orders --allow {action}:orders/*"
        )));
        let file = cluster.path(action);
        fs::write(&file, cluster.ok(&["access", "token", action])).unwrap();
        format!("--token-file {}", file.display())
    };
    produce(&cluster, 2, &token("append"));
    let line =
        format!("topic consume orders --cursor c --limit 24 --format json {}", token("read"));
    let mut values = BTreeMap::<String, String>::new();
    for line in cluster.ok(&words(&line)).lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let key = record["key"].as_str().unwrap();
        assert_eq!(record["partition"], partition_for(key.as_bytes(), 3));
        *values.entry(key.to_owned()).or_default() += record["value"].as_str().unwrap();
    }
    assert_eq!(values.into_values().collect::<Vec<_>>(), ["01"; 12]);
}

#[test]
fn concurrent_commands_keep_each_keys_order_and_dead_letters_cross_groups() {
    let cluster = with_orders(4);
    produce(&cluster, 3, "");
    let line = "topic consume orders --cursor c --concurrency 4 --limit 24 --dead-letter failed \
                --attempts 2 --retry-after 1ms -- sh -c";
    let script = r#"printf %s "$1" >> "$QUORATE_RECORD_KEY"; test "$1" != 1"#;
    let mut worker = cluster.command(&words(line));
    let done = worker.args([script, "sh", "{}"]).current_dir(cluster.path("")).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    for key in 0..12 {
        assert_eq!(fs::read_to_string(cluster.path(&format!("k{key}"))).unwrap(), "0112");
    }
    let counts =
        cursors(&cluster, 4).into_iter().map(|cursor| cursor["dead_letters"].as_u64().unwrap());
    assert_eq!(counts.sum::<u64>(), 12);
    assert_eq!(cluster.next_offset("failed"), 12);

    // The dead-letter log ties no partition to its group.
    cluster.ok(&words("group split --until 8"));
    cluster.ok(&words("redrive failed"));
    assert_eq!(cluster.ok(&words("topic consume orders --cursor c --limit 12")), "1\n".repeat(12));
}

#[test]
fn workers_share_evenly_when_one_joins_or_dies_and_when_the_topic_grows() {
    let cluster = with_orders(3);
    let start = |name: &str| {
        let line = format!("topic consume orders --cursor c --lease 3s --worker {name}");
        let said = fs::File::create(cluster.path(name)).unwrap();
        Guard(cluster.command(&words(&line)).stderr(said).spawn().unwrap())
    };
    let held_by = |wanted: &str| {
        cluster.wait(wanted, |c| {
            let cursors = cursors(c, wanted.len() as u32);
            let holders =
                cursors.iter().filter_map(|cursor| cursor["claims"][0]["worker"].as_str());
            let mut holders: Vec<_> = holders.collect();
            holders.sort_unstable();
            holders.concat() == wanted
        });
    };
    let first = start("a");
    held_by("aaa");
    let _others = ["b", "c"].map(start);
    held_by("abc");
    drop(first);
    cluster.ok(&words("topic grow orders --partitions 6"));
    held_by("bbbccc");
    assert!(fs::read_to_string(cluster.path("b")).unwrap().contains("keys have moved"));
}

#[test]
fn what_cannot_keep_its_promise_is_refused() {
    let cluster = with_orders(2);
    cluster.ok(&words("cursor move orders/1 queue --to oldest --shared"));
    for (options, code, why) in [
        ("typo --cursor c", 1, "no topic"),
        ("orders --cursor c --shared", 2, "keeps no order"),
        ("orders --cursor queue", 1, "keeps no order"),
        ("orders --cursor c --start 5", 1, "its own offsets"),
        ("orders --cursor c --dead-letter orders/1", 1, "the records come from"),
    ] {
        let message = cluster.fails(&words(&format!("topic consume {options}")), code);
        assert!(message.contains(why), "{message}");
    }
}
