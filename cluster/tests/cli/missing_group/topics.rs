//! Topics with partitions in the missing group.

use std::{thread, time::Duration};

use quorate_client::CursorQuery;
use serde_json::{Value, json};

use super::{apart, fails_with, lose_group};
use crate::{cluster::Cluster, sites::block_on};

#[test]
fn a_topic_shows_the_partitions_that_answer_and_no_key_is_reported_absent() {
    let mut cluster = apart();
    // Partition 0 of the second topic is in the missing group.
    let before = ["here", "yonder"].map(|name| {
        cluster.ok(&["topic", "create", name, "--partitions", "12", "--table"]);
        cluster.json(&["topic", "describe", name])
    });
    for log in (1..12).map(|index| format!("here/{index}")) {
        cluster.ok(&["cursor", "move", &log, "w", "--to", "oldest"]);
    }
    lose_group(&mut cluster);
    let cluster = &cluster;
    thread::scope(|scope| {
        for topic in &before {
            scope.spawn(move || only_the_missing_group_is_left_out(cluster, topic));
        }
        scope.spawn(move || a_list_of_cursors_names_the_missing_group_or_fails(cluster));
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

fn a_list_of_cursors_names_the_missing_group_or_fails(cluster: &Cluster) {
    let list = |allow_partial| {
        let query = CursorQuery::default().topic("here").allow_partial(allow_partial);
        let timeout = Duration::from_secs(4);
        block_on(async { cluster.client().with_timeout(timeout).list_cursors(&query, None).await })
    };
    cluster.wait("the cursors of the other groups", |_| {
        list(true).is_ok_and(|page| page.missing_groups == [2] && !page.cursors.is_empty())
    });
    assert!(list(false).unwrap_err().is_retryable());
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
