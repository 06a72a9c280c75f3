//! Transactions in a restore and in a forced promotion.

use std::time::Duration;

use kafka_protocol::ResponseError::*;
use quorate_client::ErrorKind;
use quorate_proto::kafka::{DRAIN_KEY, TRANSACTION_TABLES, transaction_table};
use serde_json::{Value, json};

use super::{
    BOTH, OPTION,
    client::Producer,
    faults::{commit_half, unblock},
    start, values,
};
use crate::{
    cluster::Cluster,
    kafka::harness::Gateway,
    placement_services::group_of,
    sites::{Site, block_on},
};

/// Each candidate as "ID STATE", and how complete the list claims to be.
#[track_caller]
fn doubts(answer: &Value) -> (Vec<String>, &str) {
    let report = &answer["doubtful_transactions"];
    let candidates = report["candidates"].as_array().unwrap_or_else(|| panic!("{answer:#}"));
    // A copy that has a commit's cursor, but none of its records yet, doesn't know the id.
    let line = |it: &Value| ["id", "state"].map(|key| it[key].as_str().unwrap_or("-")).join(" ");
    (candidates.iter().map(line).collect(), report["coverage"].as_str().unwrap())
}

fn archive(cluster: &Cluster) -> String {
    let archive = cluster.path("archive").display().to_string();
    cluster.ok(&["archive", "run", "--once", "--hold-bytes", "0", "--to", &archive]);
    archive
}

#[test]
fn a_restore_finishes_a_decided_commit_and_aborts_an_open_transaction() {
    let old = Cluster::of(1);
    let gateway = start(&old);
    let mut open = Producer::start(gateway.connect(), "open");
    open.write(&["out"], "undecided");
    let mut decided = Producer::start(gateway.connect(), "decided");
    commit_half(&old, &mut decided);
    // A switch is waiting for them. Its rows must expire in the restored tables too.
    block_on(async {
        let client = old.client();
        for table in (0..TRANSACTION_TABLES).map(transaction_table) {
            let put =
                client.table(&table).put_with_ttl(DRAIN_KEY, "", Duration::from_secs(3)).await;
            assert!(put.err().is_none_or(|error| error.kind() == ErrorKind::LogNotFound));
        }
    });
    let archive = archive(&old);
    drop(gateway);

    let new = Cluster::another(1);
    let restored = new.ok(&["restore", "--yes", "--from", &archive]);
    assert!(!restored.contains("Kafka transactions"), "one group tears nothing: {restored}");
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
fn a_restore_names_the_transactions_that_it_may_have_torn() {
    let old = Cluster::another(4);
    let gateway = start(&old);
    assert!(
        ["out/1", "orders", "orders/1"]
            .iter()
            .any(|log| group_of(&old, log) != group_of(&old, "out"))
    );
    let mut open = Producer::start(gateway.connect(), "open");
    open.write(&["out"], "undecided");
    let mut decided = Producer::start(gateway.connect(), "decided");
    commit_half(&old, &mut decided);
    let archive = archive(&old);
    let restore = ["restore", "--yes", "--from", &archive];

    let new = Cluster::another(1);
    let restored = new.json(&restore);
    assert!(restored["plan"]["notes"].to_string().contains("Kafka transactions"), "{restored:#}");
    assert_eq!(
        doubts(&restored["result"]),
        (vec!["decided committing".into(), "open open".into()], "begun_before")
    );

    // Without the tables, only the partitions' cursors tell.
    let restored = new.ok(&[&restore[..], &["--logs", "out", "--prefix", "again."]].concat());
    assert!(restored.contains("  \"decided\", in again.out"), "{restored}");
    assert!(
        restored.contains("It can lack others") && !restored.contains("\"open\""),
        "{restored}"
    );

    // In its own cluster, a topic lacks whatever was committed after the round.
    let mut later = Producer::start(gateway.connect(), "later");
    later.write(&["orders", "orders/1"], "after the round");
    later.commit().unwrap();
    old.ok(&["log", "delete", "orders/1", "--yes"]);
    let restored = old.json(&[&restore[..], &["--logs", "orders"]].concat());
    let (candidates, coverage) = doubts(&restored["result"]);
    assert_eq!((candidates[1].as_str(), coverage), ("later ended", "all"));
}

#[test]
fn a_promotion_and_its_rejoin_name_the_transactions_that_may_be_torn() {
    let (eu, us) = Site::pair();
    let gateway = start(&eu);
    let mut runner = us.mirror("dr", &eu, "*");
    let preview = ["mirror", "promote", "dr"];
    let asking = [&preview[..], &["--other-site", &eu.profile]].concat();
    assert_eq!(us.json(&asking).get("doubtful_transactions"), None, "no id was used yet");

    let _idle = Producer::start(gateway.connect(), "idle");
    let mut decided = Producer::start(gateway.connect(), "decided");
    commit_half(&eu, &mut decided);
    // An id is left out once its row is older than the copy, by more than clocks may differ.
    us.wait("only the unfinished commit", |us| {
        doubts(&us.json(&asking)) == (vec!["decided committing".into()], "all")
    });
    runner.stop();
    let mut lost = Producer::start(gateway.connect(), "lost");
    lost.write(&["orders"], "not copied");
    lost.commit().unwrap();
    let both = vec!["decided committing".to_owned(), "lost ended".to_owned()];
    assert_eq!(doubts(&us.json(&asking)), (both.clone(), "all"));

    eu.pause_node(1);
    let promoted = us.json(&[&asking[..], &["--force"]].concat());
    assert_eq!(promoted["promoted"], true);
    assert_eq!(doubts(&promoted), (vec!["decided -".into()], "cursors"));
    assert_eq!(promoted["doubtful_transactions"]["candidates"][0]["logs"][0], json!("out"));
    assert_eq!(BOTH.map(|log| values(&us, log)), ["a b", ""]);

    eu.resume_node(1);
    let rejoin = ["mirror", "rejoin", "dr", "--from", &eu.profile];
    let preview = us.ok(&[&rejoin[..], &["--dry-run"]].concat());
    assert!(preview.contains("  \"decided\", being committed\n  \"lost\", ended\n"), "{preview}");
    let rejoined = us.json(&[&rejoin[..], &["--discard-lost"]].concat());
    assert_eq!(doubts(&rejoined), (both, "lost_records"));
}
