//! A transaction is admitted before its decision, and nothing but a fence, a seal or an outage stops it afterwards.

use kafka_protocol::ResponseError::*;
use quorate_local::noise;

use super::{
    BOTH,
    client::{LONG_MS, Producer},
    faults::{commit_half, unblock},
    start, values,
};
use crate::{
    cluster::Cluster,
    kafka::{
        groups::client::{Member, TOPIC},
        tenants::Tenants,
    },
};

#[test]
fn no_revocation_limit_setting_or_cursor_stops_a_decided_commit() {
    let tenants = Tenants::start("e81c5f34-7a09-4d62-93b7-4c0d9a2e6b85");
    let Tenants { cluster, .. } = &tenants;
    let owner = tenants.add("owner", &["--allow", "create,configure,append:*"]);
    for name in ["out", TOPIC] {
        tenants.connect("owner", &owner).create_topic(name, 2, &[]);
    }
    let token = tenants.add("app", &["--allow", "append:out/#", "--allow", "read:orders/#"]);
    let mut producer = Producer::start(tenants.connect("app", &token), "copier");
    let consumer = Member::new(tenants.connect("app", &token), "readers");
    producer.send_offset(&consumer, 0, 7).unwrap();
    commit_half(cluster, &mut producer);

    cluster.ok(&["access", "revoke", "app"]);
    cluster.ok(&["access", "add", "owner", "--stored-bytes", "1B"]);
    cluster.ok(&["log", "retention", "out/1", "--max-records", "1", "--refuse-when-full"]);
    cluster.ok(&[
        "cursor",
        "move",
        TOPIC,
        "kafka:readers",
        "--to",
        "oldest",
        "--shared",
        "--partition",
        "0",
    ]);
    unblock(cluster);
    cluster.wait("the offset", |cluster| {
        let listed = cluster.ok(&["cursor", "list", TOPIC, "--partition", "0"]);
        listed.contains("kafka:readers") && !listed.contains("shared")
    });
    assert_eq!(BOTH.map(|log| values(cluster, log)), ["a b", "a b"]);
    let reader = tenants.add("reader", &["--allow", "read:orders/#"]);
    assert_eq!(Member::new(tenants.connect("reader", &reader), "readers").offset(), 7);
}

#[test]
fn a_transaction_that_exceeds_the_quota_of_its_topics_owner_is_not_decided() {
    let tenants = Tenants::start("27d0b9a5-e463-48f1-8a5c-f19e3b7d0c24");
    let owner =
        tenants.add("owner", &["--allow", "create,configure:*", "--stored-bytes", "100KiB"]);
    tenants.connect("owner", &owner).create_topic("out", 2, &[]);
    let token = tenants.add("app", &["--allow", "append:out/#"]);
    let mut producer = Producer::start(tenants.connect("app", &token), "copier");
    producer.add(&BOTH).unwrap();
    assert_eq!(producer.produce("out", &[&noise(1, 400_000)]), Err(PolicyViolation));
    producer.abort().unwrap();
    producer.init(LONG_MS).unwrap();

    // Each batch fits, but not both.
    producer.write(&BOTH, &noise(2, 60_000));
    assert_eq!(producer.commit(), Err(PolicyViolation));
    tenants.gateway.await_line("storage quota of the principal that has created it");
    producer.abort().unwrap();
    assert_eq!(BOTH.map(|log| tenants.cluster.next_offset(log)), [0, 0]);

    producer.write(&BOTH, &noise(3, 40_000));
    producer.commit().unwrap();
    assert_eq!(BOTH.map(|log| tenants.cluster.next_offset(log)), [1, 1]);
}

#[test]
fn an_offset_that_a_plain_commit_could_not_store_is_refused_at_once() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    cluster.ok(&[
        "cursor",
        "move",
        TOPIC,
        "kafka:workers",
        "--to",
        "oldest",
        "--shared",
        "--partition",
        "0",
    ]);
    let workers = Member::new(gateway.connect(), "workers");
    assert_eq!(producer.send_offset(&workers, 0, 1), Err(PolicyViolation));

    cluster.ok(&["log", "retention", "orders/1", "--trim-acknowledged"]);
    let readers = Member::new(gateway.connect(), "readers");
    assert_eq!(producer.send_offset(&readers, 1, 1), Err(PolicyViolation));
    gateway.await_line("could trim records unread");
}

#[test]
fn a_commit_never_passes_a_fence_and_raises_an_alarm_even_without_a_gateway() {
    let cluster = Cluster::of(1);
    let mut gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    commit_half(&cluster, &mut producer);
    cluster.ok(&["fence", "out/1"]);
    unblock(&cluster);
    gateway.await_line("is fenced at writer epoch");
    gateway.process.kill().unwrap();
    let is_raised = |cluster: &Cluster| {
        let status = cluster.quorate(&["status", "--output", "json"]);
        String::from_utf8_lossy(&status.stdout).contains("transaction_waiting")
    };
    cluster.wait("the alarm", is_raised);
    assert_eq!(values(&cluster, "out/1"), "");

    cluster.ok(&["log", "delete", "out/1", "--yes"]);
    gateway.restart(&cluster);
    cluster.wait("the end of the alarm", |cluster| !is_raised(cluster));
}
