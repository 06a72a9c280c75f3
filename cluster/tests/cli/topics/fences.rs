//! A fence closes all partitions of a topic to earlier writers.

use std::process::Output;

use serde_json::{Value, json};

use super::{column, words};
use crate::cluster::{Cluster, text};

/// Java's client sends these keys to the four partitions.
const ONE_FOR_EACH: &[u8] = b"cy:0\nada:1\nbob:2\nabc:3\n";

fn with_topic() -> Cluster {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4"));
    cluster
}

fn produce(cluster: &Cluster, options: &str) -> Output {
    cluster.quorate_with(&words(&format!("append t --key-separator :{options}")), ONE_FOR_EACH)
}

fn epochs(cluster: &Cluster) -> Value {
    column(&cluster.json(&words("topic describe t"))["partitions"], "/log/writer_epoch")
}

fn fence(cluster: &Cluster) -> u64 {
    cluster.ok(&words("fence t --epoch-only")).trim().parse().unwrap()
}

#[test]
fn no_earlier_writer_appends_to_any_partition_of_a_fenced_topic() {
    let cluster = with_topic();
    let old = fence(&cluster);
    assert!(produce(&cluster, &format!(" --writer-epoch {old}")).status.success());
    // A writer has one epoch for the whole topic, also if a partition was ahead.
    cluster.ok(&words("fence t/2 --min-epoch 9"));
    let new = fence(&cluster);
    assert_eq!(epochs(&cluster), json!(vec![new; 4]));
    assert!(new > 9);

    cluster.ok(&words("topic grow t --partitions 6"));
    assert_eq!(epochs(&cluster), json!(vec![new; 6]));
    for options in [String::new(), format!(" --writer-epoch {old}")] {
        let refused = produce(&cluster, &options);
        assert!(text(&refused.stderr).contains("epoch"), "{refused:?}");
    }
    assert_eq!(cluster.ok(&words("read t")), "0\n1\n2\n3\n");
    assert!(produce(&cluster, &format!(" --writer-epoch {new}")).status.success());
}

#[test]
fn concurrent_fences_and_a_growth_leave_one_epoch() {
    let cluster = with_topic();
    let mut granted = std::thread::scope(|scope| {
        let fences: Vec<_> = (0..6).map(|_| scope.spawn(|| fence(&cluster))).collect();
        cluster.ok(&words("topic grow t --partitions 24"));
        fences.into_iter().map(|fence| fence.join().unwrap()).collect::<Vec<_>>()
    });
    granted.sort_unstable();
    granted.dedup();
    assert_eq!(granted.len(), 6);
    assert_eq!(epochs(&cluster), json!(vec![granted[5]; 24]));
}

#[test]
fn a_fence_changes_nothing_while_a_record_waits_for_one_partition() {
    let cluster = with_topic();
    let later = words("append t --after 1h --id a --key-separator :");
    assert!(cluster.quorate_with(&later, b"abc:3\n").status.success());
    assert!(cluster.fails(&words("fence t"), 1).contains("scheduled records wait"));
    assert_eq!(epochs(&cluster), json!(vec![Value::Null; 4]));
    cluster.ok(&words("delete-key t a --scheduled"));
    fence(&cluster);
}
