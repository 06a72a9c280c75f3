//! `Client::append`: all callers share one producer for each log.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_client::{Effect, ErrorKind};
use quorate_proto::v1 as wire;

use crate::sdk::{
    cluster::{Cluster, Fault},
    producer::random_faults,
};

#[tokio::test]
async fn many_callers_share_one_stream() {
    let cluster = Cluster::start().await;
    cluster.on_append(random_faults(7));
    let client = cluster.client();
    let mut calls: FuturesUnordered<_> = (0..400)
        .map(|n| {
            let client = client.clone();
            async move { (n, client.append("l", [format!("{n}.a"), format!("{n}.b")]).await) }
        })
        .collect();
    let mut expected = vec![String::new(); 800];
    while let Some((n, appended)) = calls.next().await {
        let appended = appended.unwrap();
        assert_eq!(appended.next_offset, appended.first_offset + 2);
        let at = appended.first_offset as usize;
        (expected[at], expected[at + 1]) = (format!("{n}.a"), format!("{n}.b"));
    }
    assert_eq!(cluster.values(), expected);
    let batches = cluster.shared.state().logs["l"].batches.len();
    assert!(batches < 100, "the appends of 400 callers are combined: {batches} batches");
}

#[tokio::test]
async fn more_producers_than_a_connection_has_streams_hold_nothing_up() {
    let cluster = Cluster::start().await;
    let (client, mut producers) = (cluster.client(), Vec::new());
    for n in 0..1100 {
        let append = async {
            let producer = client.producer("l").open().await.unwrap();
            assert_eq!(producer.append(["x"]).await.unwrap().await.unwrap().first_offset, n);
            producers.push(producer);
        };
        // After a minute, idle producers would close their streams and let it through.
        tokio::time::timeout(Duration::from_secs(20), append).await.expect("a stream is free");
    }
}

/// Callers that append again and again, but are not all ready at the same time.
#[tokio::test]
async fn callers_answered_together_share_the_next_batch() {
    const CALLERS: usize = 12;
    const ROUNDS: usize = 50;
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let calls = (0..CALLERS).map(|n| {
        let client = client.clone();
        async move {
            for round in 0..ROUNDS {
                client.append("l", [format!("{n} {round}")]).await.unwrap();
                for _ in 0..n % 3 {
                    tokio::task::yield_now().await;
                }
            }
        }
    });
    // One task for each caller, all on one thread.
    let tasks: Vec<_> = calls.map(tokio::spawn).collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(cluster.values().len(), CALLERS * ROUNDS);
    let batches = cluster.shared.state().logs["l"].batches.len();
    assert!(batches < 2 * ROUNDS, "{ROUNDS} rounds in {batches} batches");
}

#[tokio::test]
async fn a_refusal_concerns_only_one_caller() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    client.append("l", ["0"]).await.unwrap();
    cluster.on_append(|_, n| (n == 3).then_some(Fault::Refused(wire::ErrorKind::Invalid)));
    {
        let mut control = cluster.shared.control();
        control.most_unanswered = (0, 0);
        control.hold.send_replace(true);
    }
    let mut calls = Vec::new();
    for n in 1..=4_usize {
        let client = client.clone();
        calls.push(tokio::spawn(async move { client.append("l", [n.to_string()]).await }));
        cluster.until("one more batch", |s| s.control().most_unanswered.1 == n).await;
    }
    cluster.shared.control().hold.send_replace(false);
    for (n, call) in (1..).zip(calls) {
        let appended = call.await.unwrap();
        match n {
            2 => assert_eq!(appended.unwrap_err().kind(), ErrorKind::Invalid),
            _ => drop(appended.unwrap()),
        }
    }
    let mut values = cluster.values();
    values.sort();
    assert_eq!(values, ["0", "1", "3", "4"]);
}

#[tokio::test]
async fn a_new_log_under_the_old_name() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let bound = client.producer("l").open().await.unwrap();
    client.append("l", ["a"]).await.unwrap();
    cluster.shared.state().create("l");
    // A producer belongs to one incarnation of the log. `Client::append` only names the log.
    let error = bound.append(["b"]).await.unwrap().await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::LogRecreated, Effect::None));
    let appended = client.append("l", ["c"]).await.unwrap();
    assert_eq!((appended.first_offset, appended.incarnation), (0, 2));
    assert_eq!(cluster.values(), ["c"]);
}

#[tokio::test]
async fn the_shared_producer_recovers_from_its_failures() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let error = client.append("nope", ["a"]).await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::LogNotFound, Effect::None));
    client.create_log("nope", false).await.unwrap();
    client.append("nope", ["a"]).await.unwrap();
    cluster.on_append(|_, _| Some(Fault::Refused(wire::ErrorKind::TooManyProducers)));
    let error = client.append("l", ["a"]).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TooManyProducers);
    cluster.on_append(|_, _| None);
    client.append("l", ["a"]).await.unwrap();
    assert_eq!(cluster.values(), ["a"]);
    // The deadline of one caller does not concern the others.
    cluster.shared.control().hold.send_replace(true);
    let hasty = client.with_timeout(Duration::from_millis(50));
    let error = hasty.append("l", ["b"]).await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::Deadline, Effect::Unknown));
    cluster.shared.control().hold.send_replace(false);
    client.append("l", ["c"]).await.unwrap();
    assert_eq!(cluster.values(), ["a", "b", "c"]);
}
