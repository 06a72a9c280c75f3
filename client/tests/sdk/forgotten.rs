//! Producers that the log has forgotten.

use std::time::Duration;

use quorate_client::{Batch, Effect, ErrorKind, Producer, ProducerId};

use crate::sdk::cluster::{Cluster, Fault};

fn forget(cluster: &Cluster) {
    cluster.shared.state().logs.get_mut("l").unwrap().producers.clear();
}

fn numbered(n: u64) -> Vec<String> {
    (0..n).map(|n| n.to_string()).collect()
}

#[tokio::test]
async fn a_forgotten_producer_goes_on_under_another_id() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let producer = client.producer("l").target_batch_bytes(1).open().await.unwrap();
    producer.append(["0"]).await.unwrap().await.unwrap();
    forget(&cluster);
    let mut tickets = Vec::new();
    for n in 1..20_u64 {
        tickets.push(producer.append([n.to_string()]).await.unwrap());
    }
    for (n, ticket) in (1..).zip(tickets) {
        assert_eq!(ticket.await.unwrap().first_offset, n);
    }
    // The same for the shared producer of `Client::append`.
    client.append("l", ["20"]).await.unwrap();
    forget(&cluster);
    client.append("l", ["21"]).await.unwrap();
    assert_eq!(cluster.values(), numbered(22));
}

/// The caller that chose the id has to decide, because an earlier run may have appended the same
/// batch.
#[tokio::test]
async fn a_given_id_is_not_replaced() {
    let cluster = Cluster::start().await;
    let resumed = Producer::resume(&cluster.client(), "l", ProducerId::random(), 0).await.unwrap();
    resumed.append(["0"]).await.unwrap().await.unwrap();
    forget(&cluster);
    let error = resumed.append(["no"]).await.unwrap().await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::ProducerUnknown, Effect::Unknown));
    assert_eq!(cluster.values(), numbered(1));
}

/// The first copy of a batch is lost, and when the second one arrives, the log has forgotten the
/// producer: after the first copy, or before it?
#[tokio::test]
async fn what_may_be_in_the_log_is_not_sent_under_another_id() {
    // Fault of the first copy, whether there are other appends in the meantime => whether the
    // producer can continue.
    let table = [
        (Fault::CutBefore { late: None }, false, true),
        (Fault::CutBefore { late: None }, true, false),
        (Fault::CutAfter, false, false),
    ];
    for (fault, others, goes_on) in table {
        let cluster = Cluster::start().await;
        let producer = cluster.client().producer("l").open().await.unwrap();
        producer.append(["0"]).await.unwrap().await.unwrap();
        let (shared, lost) = (cluster.shared.clone(), fault.clone());
        cluster.on_append(move |_, n| {
            let mut state = shared.state();
            if n == 3 {
                if others {
                    let batch = Batch::of(["other"]).unwrap();
                    let part = quorate_proto::v1::AppendPart {
                        log: "l".to_owned(),
                        batch: batch.bytes().clone(),
                        batch_crc32c: Some(batch.crc32c()),
                        ..Default::default()
                    };
                    let request =
                        quorate_proto::v1::AppendRequest { part: Some(part), ..Default::default() };
                    state.append(&request).unwrap();
                }
                state.logs.get_mut("l").unwrap().producers.clear();
            }
            (n == 2).then(|| lost.clone())
        });
        let answer = producer.append(["1"]).await.unwrap().await;
        match answer {
            Ok(_) => assert!(goes_on, "{fault:?} {others}"),
            Err(error) => {
                assert!(!goes_on, "{fault:?} {others}: {error}");
                let said = (error.kind(), error.effect());
                assert_eq!(said, (ErrorKind::ProducerUnknown, Effect::Unknown));
            }
        }
        let copies = cluster.values().iter().filter(|value| *value == "1").count();
        assert!(copies <= 1 && (copies == 1 || !goes_on), "{fault:?} {others}: {copies}");
    }
}

/// The next append must survive the loss of an answer, too. For that, the log has to know its
/// producer.
#[tokio::test]
async fn after_a_day_of_silence_an_answer_may_be_lost() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    client.append("l", ["0"]).await.unwrap();
    cluster.fill(1, 1);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(25 * 60 * 60)).await;
    tokio::time::resume();
    forget(&cluster);
    let next = cluster.appends() + 1;
    cluster.on_append(move |_, n| (n == next).then_some(Fault::CutAfter));
    let appended = client.append("l", ["2"]).await.unwrap();
    assert_eq!((appended.first_offset, appended.deduplicated), (2, true));
    assert_eq!(cluster.values(), ["0", "1", "2"]);
}
