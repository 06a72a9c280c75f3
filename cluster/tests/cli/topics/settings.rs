//! Settings that a single partition has, or has lost.

use serde_json::{Value, json};

use super::{column, words};
use crate::cluster::{Cluster, text};

fn max_ages(cluster: &Cluster) -> Value {
    column(&cluster.json(&words("topic describe t"))["partitions"], "/log/retention/max_age_ms")
}

#[test]
fn the_retention_of_one_partition_is_reported_and_spreads_only_if_a_change_names_it() {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 3"));
    cluster.ok(&words("log retention t --partition 0 --max-age 1h"));
    let difference = "retention.ms is 3600000 in partition 0, but -1 in partition 1";
    assert!(cluster.ok(&words("topic describe t")).contains(difference));
    let unrelated = cluster.quorate(&words("topic configure t --set max.message.bytes=5000"));
    assert!(unrelated.status.success() && text(&unrelated.stderr).contains(difference));

    assert!(cluster.fails(&words("topic configure t --max-bytes 1GiB"), 1).contains(difference));
    assert_eq!(max_ages(&cluster), json!([3_600_000, null, null]));
    let grown = cluster.quorate(&words("topic grow t --partitions 4"));
    assert!(text(&grown.stderr).contains(difference), "{grown:?}");

    cluster.ok(&words("topic configure t --max-bytes 1GiB --max-age 2h"));
    assert_eq!(max_ages(&cluster), json!(vec![7_200_000; 4]));
    assert_eq!(cluster.json(&words("topic configure t"))["differences"], Value::Null);
}

#[test]
fn a_recreated_first_partition_has_the_latest_settings() {
    let cluster = Cluster::another(4);
    let settings = || cluster.json(&words("topic describe t"))["settings"].take();
    let lose_and_recreate = |logs: &[&str]| {
        let before = settings();
        for log in logs {
            cluster.ok(&["log", "delete", log, "--partition", "0", "--yes"]);
        }
        cluster.ok(&words("topic recreate t --all"));
        assert_eq!(settings(), before);
    };
    cluster.ok(&words("topic create t --partitions 6 --table --set compression.type=zstd"));
    lose_and_recreate(&["t"]);
    cluster.ok(&words("topic configure t --unset compression.type --set segment.ms=1h"));
    lose_and_recreate(&["t", "t/1", "t/2"]);
    // A table that is not known as a topic's would refuse this.
    cluster.ok(&words("topic configure t --set cleanup.policy=compact,delete"));
}

#[test]
fn an_outdated_copy_of_the_settings_deletes_nothing() {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 2 --max-age 1h"));
    for log in ["t", "t/1"] {
        cluster.ok(&["log", "retention", log, "--partition", "0", "--max-age", "2h"]);
    }
    cluster.ok(&words("log delete t --partition 0 --yes"));
    cluster.ok(&words("topic recreate t --all"));
    assert_eq!(max_ages(&cluster), json!(vec![7_200_000; 2]));
}
