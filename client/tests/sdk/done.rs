//! Producers that have finished are ended, unless an append could then be repeated.

use std::time::Duration;

use quorate_client::{AppendOptions, Batch, ErrorKind, Producer, ProducerId};

use crate::sdk::cluster::{Cluster, Fault};

fn remembered(cluster: &Cluster) -> usize {
    cluster.shared.state().logs["l"].producers.len()
}

#[tokio::test]
async fn a_closed_producer_is_forgotten() {
    let cluster = Cluster::start().await;
    let producer = cluster.client().producer("l").open().await.unwrap();
    let ticket = producer.append(["a"]).await.unwrap();
    producer.close().await.unwrap();
    assert_eq!((ticket.await.unwrap().first_offset, remembered(&cluster)), (0, 0));
    // A dropped producer ends when it has delivered everything.
    let producer = cluster.client().producer("l").open().await.unwrap();
    drop(producer.append(["b"]).await.unwrap());
    drop(producer);
    cluster
        .until("it is done", |s| {
            let state = s.state();
            state.logs["l"].next == 2 && state.logs["l"].producers.is_empty()
        })
        .await;
}

#[tokio::test]
async fn a_chosen_id_stays_until_it_is_ended() {
    let cluster = Cluster::start().await;
    let (client, id) = (cluster.client(), ProducerId::random());
    let producer = Producer::resume(&client, "l", id, 0).await.unwrap();
    let batch = || Batch::of(["a"]).unwrap();
    producer.append_batch(batch()).await.unwrap();
    producer.close().await.unwrap();
    let again = Producer::resume(&client, "l", id, 0).await.unwrap();
    assert!(again.append_batch(batch()).await.unwrap().await.unwrap().deduplicated);
    assert!(client.end_producer("l", id, None).await.unwrap());
    assert!(!client.end_producer("l", id, None).await.unwrap(), "it is not known any more");
    assert_eq!(remembered(&cluster), 0);
}

/// The late copy would be appended again if the log had forgotten its producer.
#[tokio::test]
async fn a_producer_is_not_ended_while_its_first_batch_may_arrive() {
    let cluster = Cluster::start().await;
    cluster.on_append(|_, n| (n == 1).then_some(Fault::CutBefore { late: Some(3) }));
    let client = cluster.client();
    let producer = client.producer("l").open().await.unwrap();
    producer.append(["a"]).await.unwrap().await.unwrap();
    producer.close().await.unwrap();
    // The late copy arrives with the third append.
    client.append_with("l", ["b"], &AppendOptions::default()).await.unwrap();
    assert_eq!(cluster.values(), ["a", "b"]);
    assert_eq!(cluster.shared.state().duplicates, 1, "the copy has come");
}

#[tokio::test]
async fn short_runs_leave_no_producers() {
    let cluster = Cluster::start().await;
    for n in 0..5_u64 {
        let client = cluster.client();
        client.append("l", [n.to_string()]).await.unwrap();
        client.close().await;
        assert_eq!(remembered(&cluster), 0);
        // The client can still be used.
        client.append("l", [n.to_string()]).await.unwrap();
        drop(client);
        cluster
            .until("the dropped one is done", |s| s.state().logs["l"].producers.is_empty())
            .await;
    }
}

#[tokio::test]
async fn appends_succeed_while_the_client_is_closed() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let closing = async {
        for _ in 0..50 {
            client.close().await;
            tokio::task::yield_now().await;
        }
    };
    let appending = async {
        for n in 0..200_u64 {
            assert_eq!(client.append("l", [n.to_string()]).await.unwrap().first_offset, n);
        }
    };
    tokio::join!(closing, appending);
}

#[tokio::test]
async fn one_append_under_a_condition_survives_a_lost_answer() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let at = |offset| AppendOptions { expected_offset: Some(offset), ..AppendOptions::default() };
    let appended = client.append_once("l", ["a"], &at(0)).await.unwrap();
    client.close().await;
    assert_eq!((appended.first_offset, remembered(&cluster)), (0, 0));
    cluster.on_append(|_, n| (n == 2).then_some(Fault::CutAfter));
    let appended = client.append_once("l", ["b"], &at(1)).await.unwrap();
    assert_eq!((appended.first_offset, appended.deduplicated), (1, false));
    let error = client.append_once("l", ["c"], &at(1)).await.unwrap_err();
    assert_eq!((error.kind(), error.next_offset()), (ErrorKind::OffsetMismatch, Some(2)));
    assert_eq!(cluster.values(), ["a", "b"]);
}

#[tokio::test]
async fn closing_is_quick_even_if_nodes_refuse_or_are_silent() {
    let cluster = Cluster::start().await;
    cluster.shared.control().ends_producers = false;
    let producer = cluster.client().producer("l").open().await.unwrap();
    producer.append(["a"]).await.unwrap().await.unwrap();
    let began = std::time::Instant::now();
    producer.close().await.unwrap();
    cluster.shared.control().down = vec![true; 3];
    cluster.client().close().await;
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    assert_eq!(remembered(&cluster), 1);
}
