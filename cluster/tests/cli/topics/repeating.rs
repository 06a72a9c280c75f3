//! What is repeated after an interruption reaches a topic, or its dead-letter log, only once.

use std::fs;

use quorate_client::{
    Acknowledgement, AppendOptions, Batch, ClaimOptions, Client, CursorMode, CursorPlace,
    DeadLetter, ProducerId, Record,
};
use serde_json::json;

use super::words;
use crate::{cluster::Cluster, gateway::client::Gateway, sites::block_on};

fn with_topic() -> Cluster {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4"));
    cluster
}

async fn claim(client: &Client, log: &str, cursor: &str) -> Acknowledgement {
    let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
    let options = ClaimOptions { create, ..ClaimOptions::default() };
    let claimed = client.claim(log, cursor, &options).await.unwrap();
    Acknowledgement {
        log: log.to_owned(),
        cursor: cursor.to_owned(),
        claim: claimed.claim.unwrap(),
        incarnation: Some(claimed.incarnation),
        ..Acknowledgement::default()
    }
}

#[test]
fn a_resumed_produce_does_not_repeat_a_part_whose_answer_was_lost() {
    let cluster = with_topic();
    cluster.ok(&words("log delete t/2 --yes"));
    fs::write(cluster.path("input"), "cy:a\nbob:b\n").unwrap();
    let line = format!("topic produce t {} --key-separator :", cluster.path("input").display());
    let message = cluster.fails(&words(&line), 3);
    let (_, place) = message.split_once("--resume-from ").expect(&message);
    cluster.ok(&words("topic recreate t --partition 2"));
    let elsewhere =
        format!("{} --resume-from {}", line.replace("produce t", "produce u"), place.trim());
    assert!(cluster.fails(&words(&elsewhere), 1).contains("another topic"));
    // The second run is in the position of one whose first attempt has arrived.
    for _ in 0..2 {
        cluster.ok(&words(&format!("{line} --resume-from {}", place.trim())));
    }
    assert_eq!(cluster.ok(&words("topic read t")), "a\nb\n");
}

#[test]
fn an_append_that_is_repeated_after_growth_adds_nothing() {
    let cluster = with_topic();
    block_on(async {
        let topics = cluster.client().topics();
        let batch = Batch::of((0..20).map(|n| Record::new("v").with_key(n.to_string()))).unwrap();
        let id = Some(ProducerId::random());
        for count in [4, 5, 7] {
            topics.grow("t", count).await.unwrap();
            topics.append(&topics.find("t").await.unwrap(), &batch, id).await.unwrap();
        }
        let topic = topics.find("t").await.unwrap();
        let other = topics.append(&topic, &batch, Some(ProducerId::random())).await.unwrap();
        assert!(
            other.keys().any(|partition| *partition >= 5),
            "new records use the new partitions"
        );
    });
    assert_eq!(cluster.ok(&words("topic read t")).lines().count(), 40);
}

#[test]
fn the_next_workers_copy_of_a_dead_letter_is_recognised() {
    let cluster = with_topic();
    cluster.ok(&words("log create dead"));
    block_on(async {
        let client = cluster.client();
        client.append("t/1", ["poison"]).await.unwrap();
        let mut reader = client.read("t/1").open().await.unwrap();
        let batch = reader.next_batch().await.unwrap().unwrap();
        for attempts in [3, 4] {
            // The cursor is where a worker leaves it that dies before its acknowledgement.
            let start = Some(CursorPlace::Oldest);
            client.set_cursor("t/1", "c", CursorMode::Ordered, start, None).await.unwrap();
            let claim = claim(&client, "t/1", "c").await;
            let letter = DeadLetter { offset: 0, log: "dead".into(), attempts, error: "no".into() };
            client.move_dead_letter_in_steps(&claim, &batch, &letter).await.unwrap();
            assert_eq!(client.cursor("t/1", "c").await.unwrap().offset, 1);
        }
    });
    assert_eq!(cluster.ok(&words("read dead")), "poison\n");
}

#[test]
fn a_redrive_finishes_the_append_of_an_interrupted_one_without_repeating_it() {
    let cluster = with_topic();
    cluster.ok(&words("log create dead"));
    block_on(async {
        let client = cluster.client();
        let letter = |value| Record::new(value).with_header("dead-letter-log", "t/1");
        client.append("dead", ["a", "b", "c"].map(letter)).await.unwrap();
        // A run has sent the first two, and has not acknowledged them.
        let id = ProducerId::random();
        let intent = json!({
            "from_offset": 0, "to_offset": 2, "log": "t/1", "producer": id.to_string(), "sequence": 0,
        });
        let state = Some(intent.to_string().into());
        let claim = claim(&client, "dead", "redrive").await;
        client.acknowledge(&Acknowledgement { state, release: true, ..claim }).await.unwrap();
        let options = AppendOptions { producer: Some((id, 0)), ..AppendOptions::default() };
        client.append_with("t/1", ["a", "b"], &options).await.unwrap();
    });
    cluster.ok(&words("redrive dead"));
    assert_eq!(cluster.ok(&words("read t/1")), "a\nb\nc\n");
}

#[test]
fn a_scheduled_record_that_is_repeated_after_its_delivery_and_a_growth_arrives_once() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["topic", "create", "t", "--partitions", "2"]);
    let schedule_all = || {
        for number in 0..8 {
            let key = format!("order-{number}");
            let headers =
                [("idempotency-key", key.as_str()), ("content-type", "application/octet-stream")];
            gateway.send("POST", "/v1/logs/t/scheduled?after=1ms", &headers, b"v").with(200);
        }
    };
    let delivered = || {
        cluster
            .wait("the deliveries", |cluster| cluster.ok(&["scan", "t", "--scheduled"]).is_empty());
        cluster.ok(&["read", "t"]).lines().count()
    };
    schedule_all();
    assert_eq!(delivered(), 8);
    cluster.ok(&["topic", "grow", "t", "--partitions", "7"]);
    schedule_all();
    assert_eq!(delivered(), 8);
}
