//! Transactions in a planned switch.

use std::{fs, thread};

use kafka_protocol::{
    ResponseError::{self, *},
    messages::AddOffsetsToTxnRequest,
};
use quorate_client::{
    Consistency,
    copy::{Change, LinkKey},
};
use quorate_local::Process;
use quorate_proto::kafka::{DRAIN_KEY, transaction_table};
use serde_json::json;

use super::{
    BOTH, OPTION,
    client::Producer,
    faults::{commit_half, unblock},
    values,
};
use crate::{
    cluster::{Cluster, text},
    kafka::{
        groups::client::result,
        harness::{self, Gateway},
        security::log_in,
    },
    sites::{Runner, Site, block_on},
};

/// `us` mirrors the topic `out` of `eu`, and a gateway knows both.
fn linked(eu: &Site, us: &Site) -> (Runner, Gateway) {
    eu.ok(&["topic", "create", "out", "--partitions", "2"]);
    (us.mirror("dr", eu, "out"), Gateway::start(us, &[OPTION, "--other-site", &eu.profile]))
}

fn switch_from<'a>(old: &'a Site, options: &[&'a str]) -> Vec<&'a str> {
    [&["mirror", "switch", "dr", "--from", &old.profile], options].concat()
}

/// Starts a switch, and waits until it has printed these words.
fn begin_switch(new: &Site, old: &Site, words: &str) -> Process {
    let mut switch = Process::new(new.path("switch.log"));
    switch.start(new.command(&switch_from(old, &["--timeout", "2m"]))).unwrap();
    new.wait(words, |_| {
        let is_running = switch.is_running();
        let has_printed = switch.output().unwrap().contains(words);
        assert!(is_running || has_printed, "{}", switch.last_lines(10));
        has_printed
    });
    switch
}

/// Returns all that the switch has printed.
fn end_switch(new: &Site, switch: &Process) -> String {
    new.wait("the end of the switch", |_| !switch.is_running());
    switch.output().unwrap()
}

/// One request, without a retry.
fn try_to_open(producer: &mut Producer) -> Result<(), ResponseError> {
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(producer.id.clone())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.epoch)
        .with_group_id(harness::text("readers").into());
    result(producer.connection.call(3, &request).error_code)
}

/// What an interrupted command leaves behind.
fn seal(site: &Site, groups: &[u32], term: u64) {
    block_on(async {
        let client = site.client();
        let link = quorate_mirror::status(&client).await.unwrap().links.remove(0);
        let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
        for group in groups {
            client.change_link(*group, &key, Change::Seal(term)).await.unwrap();
        }
    });
}

#[test]
fn a_switch_refuses_new_transactions_and_waits_for_the_open_ones() {
    let (eu, us) = Site::pair();
    let (_runner, gateway) = linked(&eu, &us);
    let mut producer = Producer::start(gateway.connect(), "copier");
    let mut late = Producer::start(gateway.connect(), "late");
    producer.write(&BOTH, "eu");
    let drill = |timeout| {
        text(
            &us.quorate(&["drill", "link", "dr", "--from", &eu.profile, "--timeout", timeout])
                .stdout,
        )
    };
    us.wait("the drill's warning", |_| drill("2s").contains("\"copier\" have been unfinished"));
    assert!(!drill("5m").contains("copier"));
    let refusal = us.fails(&switch_from(&eu, &["--timeout", "2s"]), 1);
    assert!(refusal.contains("\"copier\" have not ended within the timeout of 2s"), "{refusal}");
    assert_eq!(
        [try_to_open(&mut late), late.abort()],
        [Ok(()); 2],
        "the drain ends with the command"
    );

    let switch = begin_switch(&us, &eu, "waiting for the Kafka transactions of \"copier\"");
    assert_eq!(try_to_open(&mut late), Err(ConcurrentTransactions));
    producer.produce("out", &["more"]).unwrap();
    producer.commit().unwrap();
    let printed = end_switch(&us, &switch);
    assert!(printed.contains("in term 2") && printed.contains("Nothing was lost"), "{printed}");
    let drain_row = block_on(async {
        eu.client().table(&transaction_table(0)).get(DRAIN_KEY, &Consistency::linearizable()).await
    });
    assert!(drain_row.unwrap().row.is_some(), "a gateway that moves late must open nothing there");

    us.wait("the gateway to move", |_| producer.describe().err() == Some(TransactionalIdNotFound));
    assert_eq!(producer.add(&BOTH), Err(InvalidProducerIdMapping));
    let mut next = Producer::start(gateway.connect(), "copier");
    next.write(&BOTH, "us");
    next.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&us, log)), ["eu more us", "eu us"]);

    // The first site's row knows nothing of the second producer, and must not let the first one back in.
    eu.ok(&switch_from(&us, &[]));
    eu.wait("the gateway to move back", |_| {
        producer.describe().is_ok_and(|described| described.producer_id == producer.producer_id)
    });
    assert_eq!(producer.add(&BOTH), Err(ProducerFenced));
    assert_eq!(try_to_open(&mut Producer::start(gateway.connect(), "copier")), Ok(()));
}

#[test]
fn a_producer_that_keeps_running_gets_exactly_its_acknowledged_commits() {
    let (eu, us) = Site::pair();
    let (_runner, gateway) = linked(&eu, &us);
    let mut producer = Producer::start(gateway.connect(), "copier");
    let mut committed = Vec::new();
    let mut transact = |producer: &mut Producer| {
        let value = committed.len().to_string();
        producer.add(&BOTH)?;
        // Only the start of a transaction may fail.
        for log in BOTH {
            producer.produce(log, &[&value]).unwrap();
        }
        producer.commit().unwrap();
        committed.push(value);
        Ok::<(), ResponseError>(())
    };
    transact(&mut producer).unwrap();
    let mut command = us.command(&switch_from(&eu, &["--timeout", "2m"]));
    let switch = thread::spawn(move || command.output().unwrap());
    us.wait("the producer to be refused", |_| (0..20).any(|_| transact(&mut producer).is_err()));
    let switched = switch.join().unwrap();
    assert!(text(&switched.stdout).contains("Nothing was lost"), "{switched:?}");
    us.wait("the gateway to move", |_| producer.describe().err() == Some(TransactionalIdNotFound));
    transact(&mut Producer::start(gateway.connect(), "copier")).unwrap();
    assert_eq!(BOTH.map(|log| values(&us, log)), [committed.join(" "), committed.join(" ")]);
}

#[test]
fn a_switch_lifts_its_seal_for_a_commit_that_is_unfinished() {
    let (eu, us) = Site::pair();
    let (_runner, mut gateway) = linked(&eu, &us);
    let mut producer = Producer::start(gateway.connect(), "copier");
    commit_half(&eu, &mut producer);
    gateway.process.kill().unwrap();
    seal(&eu, &[0, 1], 2);

    let switch =
        begin_switch(&us, &eu, "lifted the seal, so that the Kafka transactions of \"copier\"");
    unblock(&eu);
    gateway.restart(&us);
    let printed = end_switch(&us, &switch);
    assert!(printed.contains("in term 4") && printed.contains("lost nothing"), "{printed}");
    assert_eq!(BOTH.map(|log| values(&us, log)), ["a b", "a b"]);

    // The switch back was interrupted while it lifted its seal.
    seal(&us, &[0], 5);
    seal(&eu, &[1], 6);
    let refusal = eu.fails(&switch_from(&us, &[]), 1);
    assert!(refusal.contains("run the switch at the other site first"), "{refusal}");
    assert_eq!(us.json(&switch_from(&eu, &[]))["term"], 6);
    assert_eq!(BOTH.map(|log| values(&us, log)), ["a b", "a b"]);
}

#[test]
fn a_switch_claims_no_more_than_it_has_checked() {
    let [eu, us] = ['a', 'b'].map(|id| {
        let cluster = Cluster::secured_as(&format!("{id}d1c3b52-0a9e-4f6b-8c27-5e4a9b1d6f31"), 1);
        cluster.ok(&[
            "access",
            "add",
            "operator",
            "--allow",
            "replicate:out/#",
            "--allow",
            "operate",
        ]);
        fs::write(cluster.path("token"), cluster.ok(&["access", "token", "operator"])).unwrap();
        Site::of(cluster, "ca = \"certs/ca.pem\"\ntoken_file = \"token\"\n")
    });
    eu.ok(&["topic", "create", "out", "--partitions", "2"]);
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "out"]);
    let unchecked = us.ok(&switch_from(&eu, &[]));
    assert!(
        unchecked.contains("not checked: that needs the permission read:_kafka/*"),
        "{unchecked}"
    );
    assert!(!unchecked.contains("Nothing was lost"), "{unchecked}");

    us.ok(&["access", "add", "operator", "--allow", "read:_kafka/*"]);
    let gateway = Gateway::start(&us, &[OPTION, "--require-token"]);
    us.ok(&["access", "add", "billing", "--allow", "append:out/#"]);
    let token = us.ok(&["access", "token", "billing"]);
    let mut producer =
        Producer::start(log_in(&gateway, "billing", token.trim()).unwrap(), "copier");
    producer.write(&BOTH, "open");
    let refusal = eu.fails(&switch_from(&us, &["--timeout", "2s"]), 1);
    assert!(refusal.contains("append:_kafka/*") && refusal.contains("\"copier\""), "{refusal}");
    let switched = eu.json(&switch_from(&us, &["--timeout", "2s", "--skip-checks"]));
    assert_eq!(
        [&switched["term"], &switched["unfinished_transactions"]],
        [&json!(3), &json!(["copier"])]
    );
}
