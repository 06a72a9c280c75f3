//! Reading, following, scanning and rewinding all partitions. Of four partitions, Java's client sends the key `cy` to
//! partition 0, `ada` to 1, `bob` to 2 and `abc` to 3.

use serde_json::{Value, json};

use super::{column, words};
use crate::{
    cluster::{Cluster, text},
    sites::block_on,
};

fn with_records(lines: &str) -> Cluster {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4 --table"));
    produce(&cluster, lines);
    cluster
}

fn produce(cluster: &Cluster, lines: &str) {
    let produced =
        cluster.quorate_with(&words("topic produce t --key-separator :"), lines.as_bytes());
    assert!(produced.status.success(), "{produced:?}");
}

fn documents(cluster: &Cluster, line: &str) -> Value {
    let printed = cluster.ok(&words(&format!("{line} --output json")));
    printed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect()
}

#[test]
fn a_read_has_all_partitions_and_names_one_that_is_lost() {
    let cluster = with_records("abc:a\ncy:b\nada:c\nabc:d\n");
    produce(&cluster, "cy:e\n");
    let ok = |line: &str| cluster.ok(&words(line));
    let records = documents(&cluster, "topic read t");
    assert_eq!(column(&records, "/partition"), json!([0, 0, 1, 3, 3]));
    assert_eq!(column(&records, "/value"), json!(["b", "e", "c", "a", "d"]));
    assert_eq!(ok("topic read t --limit 4"), "b\ne\nc\na\n");
    assert_eq!(ok("topic read t --last 1"), "e\nc\nd\n");
    let later = format!("@{}", records[1]["timestamp_ms"]);
    assert_eq!(ok(&format!("topic read t --from {later}")), "e\n");
    assert_eq!(ok(&format!("topic read t --to {later}")), "b\nc\na\nd\n");
    assert_eq!(ok(&format!("topic tail t --from {later} --limit 1")), "e\n");
    assert!(cluster.fails(&words("topic read t --from 3"), 2).contains("its own offsets"));

    ok("topic rewind t billing --to end");
    let moved = cluster.json(&words(&format!("topic rewind t billing --to {later}")));
    assert_eq!(column(&moved["partitions"], "/offset"), json!([1, 1, 0, 2]));

    ok("log delete t/2 --yes");
    for line in ["read t", "tail t", "scan t", "rewind t billing --to oldest"] {
        let refusal = cluster.fails(&words(&format!("topic {line}")), 1);
        assert!(refusal.contains("partition 2 of the topic \"t\" is lost"), "{refusal}");
    }
    assert_eq!(cluster.json(&words("cursor show t billing --partition 0"))["offset"], 1);
    ok("log delete t --partition 0 --yes");
    assert!(cluster.fails(&words("topic read t"), 1).contains("partition 0 of the topic"));
}

#[test]
fn a_read_continues_at_its_bookmarks() {
    let cluster = with_records("cy:a\ncy:b\nbob:c\nabc:d\nabc:e\n");
    let values = block_on(async {
        let topics = cluster.client().topics();
        let mut bookmarks = Vec::new();
        let mut values = Vec::new();
        loop {
            let read = topics.read("t").from_bookmarks(bookmarks).max_records(1);
            let mut reader = read.open().await.unwrap();
            let Some(next) = reader.next_batch().await.unwrap() else { return values };
            values.extend(next.batch.records().map(|read| text(&read.unwrap().record.value)));
            bookmarks = reader.bookmarks().to_vec();
        }
    });
    assert_eq!(values, ["a", "b", "c", "d", "e"]);
}

#[test]
fn a_scan_merges_the_pages_of_all_partitions_and_keeps_the_newest_row() {
    let large = "x".repeat(100_000);
    let keys: Vec<String> = (10..70).map(|n| format!("k{n}")).collect();
    let cluster =
        with_records(&keys.iter().map(|key| format!("{key}:{large}\n")).collect::<String>());
    let ok = |line: &str| cluster.ok(&words(line));
    assert_eq!(column(&documents(&cluster, "topic scan t"), "/key"), json!(keys));
    let reversed: Vec<&String> = keys.iter().rev().collect();
    assert_eq!(column(&documents(&cluster, "topic scan t --reverse"), "/key"), json!(reversed));
    assert_eq!(ok("topic scan t --from k20 --to k40 --limit 2 --keys-only"), "k20\nk21\n");

    ok("put t abc older --partition 1");
    ok("put t abc newer --partition 2");
    let rows = documents(&cluster, "topic scan t --prefix a");
    assert_eq!(column(&rows, "/value"), json!(["newer"]));
    assert_eq!(column(&rows, "/partition"), json!([2]));
}

#[test]
fn compacted_keys_reach_readers_and_workers_and_a_failing_one_becomes_a_dead_letter() {
    let cluster = with_records("cy:a\ncy:b\nabc:c\nabc:d\n");
    let ok = |line: &str| cluster.ok(&words(line));
    ok("log trim t --partition 0 --before 2");
    ok("log trim t/3 --before 2");
    assert_eq!(ok("topic read t"), "b\nd\n");
    assert_eq!(ok("read t/3"), "d\n");
    assert_eq!(ok("tail t/3 --compacted --from oldest --limit 1"), "d\n");

    ok("log create dead");
    // The limit counts only successes, and this one follows the dead letter.
    ok("put t later d --partition 0");
    ok(
        "topic consume t --cursor c --attempts 2 --retry-after 1ms --dead-letter dead --limit 2 -- test {} = d",
    );
    assert_eq!(ok("read dead"), "b\n");
    assert_eq!(cluster.json(&words("topic lag t"))["consumer_groups"][0]["lag"], 0);
}
