//! A lost partition stays lost.

use kafka_protocol::ResponseError::*;
use quorate_client::Attributes;

use super::{RETENTION, Site, admin::*};

const ID: &str = "0b9d6a52-3c1e-4f77-8a20-5e4c7d9b1f63";

/// Stores a topic of three partitions as release 0.8.0 does, with the logs of these later ones.
fn store_as_released(logs: &Logs, name: &str, created: &[u32]) {
    let entry = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    logs.create(name, &Attributes::from([entry("kafka.id", ID), entry("kafka.partitions", "3")]));
    for index in created {
        logs.create(
            &format!("{name}/{index}"),
            &Attributes::from([entry("kafka.partition_of", ID)]),
        );
    }
}

#[test]
fn no_request_recreates_a_lost_partition() {
    let Site { a, b, logs, gateways, cluster } = &mut Site::start();
    assert_eq!(a.create("new", 3, &[]), Ok(()));
    store_as_released(logs, "released", &[1, 2]);
    assert_eq!(a.produce("released", 0), Ok(0));
    for name in ["new", "released"] {
        let lost = format!("{name}/2");
        assert_eq!(a.produce(name, 2), Ok(0));
        logs.delete(&lost);
        assert_eq!(b.produce(name, 2), Err(KafkaStorageError));
        assert_eq!(b.trim(name, 2, -1), Err(KafkaStorageError));
        assert_eq!(b.create(name, 3, &[]), Err(TopicAlreadyExists));
        assert_eq!(b.grow(name, 3), Err(InvalidPartitions));
        assert_eq!(b.grow(name, 4), Ok(()));
        assert_eq!(b.alter(name, &[(RETENTION, SET, "700000")]), Ok(()));
        assert!(!logs.names(name).contains(&lost));
        assert_eq!([b.produce(name, 1), b.produce(name, 3)], [Ok(0); 2]);

        cluster.ok(&["topic", "recreate", name, "--partition", "2"]);
        assert_eq!(b.produce(name, 2), Ok(0));
        assert_eq!(logs.retention(name), [(Some(700_000), None); 4]);
    }
    cluster.wait("the gateway's report", |_| {
        gateways[1].process.output().unwrap().contains("partition 2 of the topic \"new\" is lost")
    });
}

#[test]
fn no_creation_replaces_a_lost_first_partition() {
    let Site { a, logs, .. } = &mut Site::start();
    assert_eq!(a.create("t", 3, &[]), Ok(()));
    logs.delete("t");
    assert_eq!(a.count("t", true), Err(UnknownTopicOrPartition));
    assert_eq!(a.create("t", 3, &[]), Err(PolicyViolation));
    assert_eq!(logs.names("t"), ["t/1", "t/2"]);
}

#[test]
fn a_partition_that_release_0_8_has_not_created_counts_as_lost() {
    let Site { a, logs, cluster, .. } = &mut Site::start();
    store_as_released(logs, "t", &[2]);
    assert_eq!(a.create("t", 3, &[]), Err(TopicAlreadyExists));
    assert_eq!(logs.names("t"), ["t", "t/2"]);
    cluster.ok(&["topic", "recreate", "t", "--partition", "1"]);
    assert_eq!(a.produce("t", 1), Ok(0));
}
