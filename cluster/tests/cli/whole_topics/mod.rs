//! Whatever selects logs takes a topic whole.

mod access;
mod archive;
mod mirror;
mod packed;

use std::ops::Range;

use quorate_client::Attributes;
use quorate_proto::topics::{self, log_name};

use crate::{
    cluster::Cluster,
    sites::{Site, block_on},
    steps,
};

const ID: &str = "5f0c1b0e-7d2a-4c57-9a53-0123456789ab";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

/// Appends a log's name to it. The log is created if it is missing.
#[track_caller]
fn fill(cluster: &Cluster, log: &str) {
    let output = cluster.quorate_with(&["append", log, "--create"], log.as_bytes());
    assert!(output.status.success(), "{output:?}");
}

/// Adds filled partitions to a topic, in the form that release 0.8.0 stores.
fn add_partitions(site: &Site, topic: &str, indexes: Range<u32>) {
    block_on(async {
        let client = site.client();
        let address = site.address(1);
        let count = (topics::PARTITIONS.to_owned(), indexes.end.to_string());
        let first = Attributes::from([(topics::ID.to_owned(), ID.to_owned()), count]);
        steps::create(&address, topic, &first).await;
        steps::set(&address, topic, &first).await;
        let mark = Attributes::from([(topics::PARTITION_OF.to_owned(), ID.to_owned())]);
        for log in indexes.map(|index| log_name(topic, index)) {
            steps::create(&address, &log, &mark).await;
            client.append(&log, [log.clone()]).await.unwrap();
        }
    });
}

/// Whether the log has exactly the record that [`fill`] appends.
fn is_filled(cluster: &Cluster, log: &str) -> bool {
    cluster.quorate(&["read", log, "--partition", "0"]).stdout == format!("{log}\n").as_bytes()
}

fn is_whole(cluster: &Cluster, topic: &str, partitions: u32) -> bool {
    (0..partitions).all(|index| is_filled(cluster, &log_name(topic, index)))
}

fn has_alarm(cluster: &Cluster, name: &str) -> bool {
    let status = cluster.json(&["status"]);
    status["alarms"].as_array().expect("a list").iter().any(|alarm| alarm["name"] == name)
}
