//! Transactions in a restore and in a planned switch.

use kafka_protocol::ResponseError::*;

use super::{
    BOTH, OPTION,
    client::Producer,
    faults::{commit_half, unblock},
    start, values,
};
use crate::{cluster::Cluster, kafka::harness::Gateway, sites::Site};

#[test]
fn a_restore_finishes_a_decided_commit_and_aborts_an_open_transaction() {
    let old = Cluster::of(1);
    let gateway = start(&old);
    let mut open = Producer::start(gateway.connect(), "open");
    open.write(&["out"], "undecided");
    let mut decided = Producer::start(gateway.connect(), "decided");
    commit_half(&old, &mut decided);
    let archive = old.path("archive").display().to_string();
    old.ok(&["archive", "run", "--once", "--hold-bytes", "0", "--to", &archive]);
    drop(gateway);

    let new = Cluster::another(1);
    new.ok(&["restore", "--yes", "--from", &archive]);
    assert_eq!(BOTH.map(|log| values(&new, log)), ["a b", ""]);
    unblock(&new);
    let gateway = Gateway::start(&new, &[OPTION]);
    new.wait("the second partition", |new| new.next_offset("out/1") > 0);
    // It may have had later transactions, which the restored row doesn't know.
    let mut open = open.on(gateway.connect());
    assert_eq!([open.add(&["out/1"]), open.commit()], [Err(ProducerFenced); 2]);

    let mut next = Producer::start(gateway.connect(), "decided");
    next.write(&BOTH, "c");
    next.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&new, log)), ["a b c", "a b c"]);
}

#[test]
fn a_switch_is_refused_while_a_transaction_is_unfinished() {
    let (eu, us) = Site::pair();
    eu.ok(&["topic", "create", "out", "--partitions", "2"]);
    let _runner = us.mirror("dr", &eu, "out");
    let gateway = Gateway::start(&us, &[OPTION, "--other-site", &eu.profile]);
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.write(&BOTH, "eu");
    let switch = ["mirror", "switch", "dr", "--from", &eu.profile];
    let refusal = us.fails(&switch, 1);
    assert!(refusal.contains("unfinished") && refusal.contains("copier"), "{refusal}");

    producer.commit().unwrap();
    us.ok(&switch);
    us.wait("the gateway to move", |_| producer.describe().err() == Some(TransactionalIdNotFound));
    assert_eq!(producer.add(&BOTH), Err(InvalidProducerIdMapping));
    let mut next = Producer::start(gateway.connect(), "copier");
    next.write(&BOTH, "us");
    next.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&us, log)), ["eu us", "eu us"]);

    // The first site's row knows nothing of the second producer, and must not let the first one back in.
    eu.ok(&["mirror", "switch", "dr", "--from", &us.profile]);
    eu.wait("the gateway to move back", |_| {
        producer.describe().is_ok_and(|described| described.producer_id == producer.producer_id)
    });
    assert_eq!(producer.add(&BOTH), Err(ProducerFenced));
}
