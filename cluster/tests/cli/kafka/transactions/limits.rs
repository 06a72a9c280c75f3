//! The limits of staging logs, and the expiry of ids. The real limits are gigabytes and weeks, so each test checks
//! what the gateway has stored, and then changes that to reach the limit.

use std::time::Duration;

use kafka_protocol::ResponseError::*;
use quorate_client::{Consistency, OnFull, Retention, table::Row};

use super::{
    client::{LONG_MS, Producer},
    staging_logs, start, values,
};
use crate::{cluster::Cluster, sites::block_on};

const ID: &str = "123456789";
/// The table and the key of that id's row.
const TABLE: &str = "_kafka/txn/{3}";
const KEY: &str = "id/123456789";
const TWO_WEEKS_MS: u64 = 14 * 24 * 3_600_000;
/// The field `is_over_quota` of a row, set to `true`.
const OVER_QUOTA: &[u8] = b"\x90\x01\x01";

fn row(cluster: &Cluster) -> Row {
    let table = cluster.client().table(TABLE);
    block_on(table.get(KEY, &Consistency::linearizable())).unwrap().row.unwrap()
}

fn expires_after_ms(cluster: &Cluster) -> Option<u64> {
    row(cluster).ttl_ms.filter(|ttl_ms| *ttl_ms > 0)
}

#[test]
fn a_full_staging_log_refuses_batches_until_the_producer_aborts() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), ID);
    producer.write(&["out"], "fits");
    let staging = staging_logs(&cluster).remove(0);
    let described = block_on(cluster.client().describe_log(&staging, &Consistency::linearizable()));
    let limits = Retention::of(&described.unwrap().0).unwrap();
    assert_eq!((limits.max_bytes, limits.on_full), (Some(1 << 30), OnFull::RefuseAppends));

    cluster.ok(&["log", "retention", &staging, "--max-records", "1", "--refuse-when-full"]);
    assert_eq!(producer.produce("out", &["too much"]), Err(KafkaStorageError));
    assert_eq!(values(&cluster, &staging), "fits", "nothing is trimmed to make space");
    producer.abort().unwrap();
    producer.init(LONG_MS).unwrap();
    producer.write(&["out"], "next");
    producer.commit().unwrap();
    assert_eq!(values(&cluster, "out"), "next");
    cluster.wait("its deletion", |cluster| !staging_logs(cluster).contains(&staging));
}

#[test]
fn a_transaction_over_its_principals_quota_stages_no_more_but_the_next_one_does() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), ID);
    producer.write(&["out"], "staged");
    // As the sweep does when the principal's staging logs exceed 4 GiB.
    let marked = [&row(&cluster).value[..], OVER_QUOTA].concat();
    block_on(cluster.client().table(TABLE).write().put(KEY, marked).commit()).unwrap();

    assert_eq!(producer.on(gateway.connect()).produce("out", &["more"]), Err(PolicyViolation));
    producer.abort().unwrap();
    producer.write(&["out"], "next");
    producer.commit().unwrap();
    assert_eq!(values(&cluster, "out"), "next");
}

#[test]
fn an_id_expires_only_when_nothing_depends_on_it_and_is_then_unknown() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), ID);
    assert_eq!(expires_after_ms(&cluster), Some(TWO_WEEKS_MS));
    producer.write(&["out"], "old");
    assert_eq!(expires_after_ms(&cluster), None, "its transaction is open");
    producer.commit().unwrap();
    assert_eq!(expires_after_ms(&cluster), None, "it has a staging log");
    producer.init(LONG_MS).unwrap();
    cluster
        .wait("the row to be at rest", |cluster| expires_after_ms(cluster) == Some(TWO_WEEKS_MS));
    assert!(staging_logs(&cluster).is_empty());

    let table = cluster.client().table(TABLE);
    let shortened = table.write().ttl(Duration::from_secs(1)).put(KEY, row(&cluster).value);
    block_on(shortened.commit()).unwrap();
    cluster.wait("the expiry", |_| producer.describe().err() == Some(TransactionalIdNotFound));
    assert_eq!(producer.add(&["out"]), Err(InvalidProducerIdMapping));
    let expired_id = producer.producer_id;
    producer.init(LONG_MS).unwrap();
    assert!(producer.producer_id != expired_id && producer.epoch == 0);
    producer.write(&["out"], "new");
    producer.commit().unwrap();
    assert_eq!(values(&cluster, "out"), "old new");
}
