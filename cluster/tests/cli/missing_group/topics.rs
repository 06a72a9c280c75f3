//! Topics with partitions in the missing group.

use std::thread;

use serde_json::{Value, json};

use super::{apart, fails_with, lose_group};
use crate::cluster::Cluster;

#[test]
fn a_topic_shows_the_partitions_that_answer_and_no_key_is_reported_absent() {
    let mut cluster = apart();
    // Partition 0 of the second topic is in the missing group.
    let before = ["here", "yonder"].map(|name| {
        cluster.ok(&["topic", "create", name, "--partitions", "12", "--table"]);
        cluster.json(&["topic", "describe", name])
    });
    lose_group(&mut cluster);
    let cluster = &cluster;
    thread::scope(|scope| {
        for topic in &before {
            scope.spawn(move || only_the_missing_group_is_left_out(cluster, topic));
        }
        for (line, message) in [
            ("get here k", "may be in partition"),
            ("delete-key here k", "may be in partition"),
            ("topic delete here --yes", "nothing was deleted"),
            ("topic list", "group 2 is unavailable"),
        ] {
            let args: Vec<_> = line.split(' ').chain(["--timeout", "4s"]).collect();
            scope.spawn(move || fails_with(cluster, &args, message));
        }
    });
}

fn only_the_missing_group_is_left_out(cluster: &Cluster, before: &Value) {
    let name = before["name"].as_str().unwrap();
    let missing: Vec<_> =
        (0..12_usize).filter(|index| before["partitions"][index]["log"]["group"] == 2).collect();
    assert!((1..12).contains(&missing.len()), "{before}");
    cluster.wait("the other partitions", |cluster| {
        let output =
            cluster.quorate(&["topic", "describe", name, "--timeout", "4s", "--output", "json"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let topic = serde_json::from_slice::<Value>(&output.stdout);
        topic.is_ok_and(|topic| topic["uncounted_partitions"] == json!(missing))
    });
}
