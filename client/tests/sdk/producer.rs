//! Producers append every record once and in order, whatever happens to their streams.

use std::time::Duration;

use quorate_client::{Batch, Effect, ErrorKind, Producer, ProducerId};
use rand::{Rng, SeedableRng, rngs::StdRng};

use crate::sdk::cluster::{Cluster, Fault};

fn numbered(n: u64) -> Vec<String> {
    (0..n).map(|n| n.to_string()).collect()
}

/// Injects faults of every kind at random points, including late deliveries.
pub fn random_faults(seed: u64) -> impl FnMut(usize, u64) -> Option<Fault> + Send {
    let mut dice = StdRng::seed_from_u64(seed);
    move |_, n| {
        if !dice.random_bool(0.15) {
            return None;
        }
        Some(match dice.random_range(0..8) {
            0 => Fault::CutBefore { late: None },
            1 | 2 => Fault::CutBefore { late: Some(n + dice.random_range(1..30)) },
            3 => Fault::CutAfter,
            4 => Fault::Busy,
            5 => Fault::Moved,
            6 => Fault::Ends { applied: dice.random() },
            _ => Fault::Deposed { applied: dice.random() },
        })
    }
}

#[tokio::test]
async fn exactly_once_and_in_order_under_random_faults() {
    let mut duplicates = 0;
    for seed in 0..40 {
        let cluster = Cluster::start().await;
        cluster.on_append(random_faults(seed));
        let producer = cluster.client().producer("l").target_batch_bytes(30).open().await.unwrap();
        let mut tickets = Vec::new();
        for n in 0..500_u64 {
            tickets.push(producer.append([n.to_string()]).await.unwrap());
        }
        producer.flush().await.unwrap();
        for (n, ticket) in (0..).zip(tickets) {
            let appended = ticket.await.unwrap();
            assert_eq!((appended.first_offset, appended.next_offset), (n, n + 1), "seed {seed}");
        }
        assert_eq!(cluster.values(), numbered(500), "seed {seed}");
        duplicates += cluster.shared.state().duplicates;
    }
    assert!(duplicates > 100, "the faults must have made repetitions: {duplicates}");
}

#[tokio::test]
async fn a_producer_waits_for_the_mirror_and_keeps_its_order() {
    let cluster = Cluster::start().await;
    // The first batch is refused, and later ones in the middle of the window.
    let behind = Fault::Refused(quorate_proto::v1::ErrorKind::MirrorBehind);
    cluster.on_append(move |_, n| (n < 3 || n % 50 == 0).then(|| behind.clone()));
    let producer = cluster.client().producer("l").target_batch_bytes(1).open().await.unwrap();
    let mut tickets = Vec::new();
    for value in numbered(100) {
        tickets.push(producer.append([value]).await.unwrap());
    }
    for (offset, ticket) in (0..).zip(tickets) {
        assert_eq!(ticket.await.unwrap().first_offset, offset);
    }
    assert_eq!(cluster.values(), numbered(100));
}

#[tokio::test]
async fn bytes_and_batches_in_flight_are_bounded() {
    let cluster = Cluster::start().await;
    let hold = |hold: bool| {
        cluster.shared.control().hold.send_replace(hold);
    };
    hold(true);
    let producer = cluster.client().producer("l").max_bytes_in_flight(64 * 1024);
    let producer = producer.max_batches_in_flight(8).target_batch_bytes(4000).open().await.unwrap();
    let pump = {
        let producer = producer.clone();
        async move {
            let mut tickets = Vec::new();
            for _ in 0..300 {
                tickets.push(producer.append([vec![7_u8; 1000]]).await.unwrap());
            }
            tickets
        }
    };
    let mut pump = tokio::spawn(pump);
    cluster.until("eight batches", |s| s.control().most_unanswered.1 == 8).await;
    let blocked = tokio::time::timeout(Duration::from_millis(50), &mut pump).await;
    assert!(blocked.is_err(), "300 KB can't be admitted under a bound of 64 KB");
    hold(false);
    for ticket in pump.await.unwrap() {
        ticket.await.unwrap();
    }
    let (bytes, batches) = cluster.shared.control().most_unanswered;
    assert!(bytes <= 64 * 1024 && batches <= 8, "{bytes} bytes, {batches} batches");
    assert_eq!(cluster.shared.state().logs["l"].next, 300);
}

#[tokio::test]
async fn a_final_refusal_fails_all_later_appends() {
    let cluster = Cluster::start().await;
    let shared = cluster.shared.clone();
    cluster.on_append(move |_, n| {
        (n == 3).then(|| shared.state.lock().unwrap().logs.get_mut("l").unwrap().epoch = Some(9));
        None
    });
    let producer = cluster.client().producer("l").open().await.unwrap();
    let mut tickets = Vec::new();
    for n in 0..20_u64 {
        let batch = Batch::of([n.to_string()]).unwrap();
        match producer.append_batch(batch).await {
            Ok(ticket) => tickets.push(ticket),
            // The producer may have failed before it accepted all batches.
            Err(error) => {
                assert_eq!((error.kind(), error.effect()), (ErrorKind::Fenced, Effect::None))
            }
        }
    }
    for (n, ticket) in tickets.into_iter().enumerate() {
        match ticket.await {
            Ok(_) => assert!(n < 2),
            Err(error) => {
                assert!(n >= 2);
                assert_eq!((error.kind(), error.effect()), (ErrorKind::Fenced, Effect::None));
                assert_eq!(error.stamp().is_some(), n == 2, "only the first was decided");
            }
        }
    }
    assert_eq!(producer.failure().unwrap().kind(), ErrorKind::Fenced);
    assert_eq!(producer.flush().await.unwrap_err().kind(), ErrorKind::Fenced);
    let error = producer.append(["late"]).await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::Fenced, Effect::None));
    assert_eq!(cluster.values(), numbered(2));
}

/// Sending it again would only end the next stream, too.
#[tokio::test]
async fn a_batch_that_a_node_cannot_read_is_not_sent_again() {
    const TIMEOUT: Duration = Duration::from_secs(20);
    let cluster = Cluster::start().await;
    cluster.on_append(|_, n| (n > 2).then_some(Fault::CannotRead));
    let producer = cluster.client().producer("l").open().await.unwrap();
    cluster.shared.control().hold.send_replace(true);
    let mut tickets = Vec::new();
    for n in 0..4_u64 {
        let batch = Batch::of([n.to_string()]).unwrap();
        tickets.push(producer.append_batch(batch).await.unwrap());
    }
    cluster.until("four batches", |s| s.control().most_unanswered.1 == 4).await;
    cluster.shared.control().hold.send_replace(false);
    for (n, ticket) in tickets.into_iter().enumerate() {
        let answer = tokio::time::timeout(TIMEOUT, ticket).await.expect("long before the deadline");
        match answer {
            Ok(appended) => assert_eq!((appended.first_offset, n < 2), (n as u64, true)),
            Err(error) => {
                assert!(n >= 2, "{error:?}");
                let said = (error.kind(), error.is_retryable(), error.effect());
                assert_eq!(said, (ErrorKind::Invalid, false, Effect::None), "batch {n}");
                assert_eq!(error.message().contains("earlier append"), n == 3, "{error:?}");
            }
        }
    }
    assert_eq!(producer.failure().unwrap().kind(), ErrorKind::Invalid);
    assert_eq!((cluster.appends(), cluster.values()), (3, numbered(2)));
}

/// The node's error concerns only this stream. A copy on an earlier stream may be in the log.
#[tokio::test]
async fn a_batch_that_a_node_cannot_read_may_have_arrived_before() {
    let cluster = Cluster::start().await;
    cluster.on_append(|_, n| match n {
        1 => Some(Fault::CutBefore { late: None }),
        _ => Some(Fault::CannotRead),
    });
    let producer = cluster.client().producer("l").open().await.unwrap();
    let error = producer.append(["a"]).await.unwrap().await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::Invalid, Effect::Unknown));
    assert_eq!(cluster.appends(), 2);
}

#[tokio::test]
async fn the_delivery_timeout_fails_the_producer() {
    let cluster = Cluster::start().await;
    cluster.on_append(|_, n| (n > 1).then_some(Fault::Mute));
    let timeout = Some(Duration::from_millis(200));
    let producer = cluster.client().producer("l").delivery_timeout(timeout).open().await.unwrap();
    producer.append(["a"]).await.unwrap().await.unwrap();
    let lost = producer.append(["b"]).await.unwrap().await.unwrap_err();
    assert_eq!((lost.kind(), lost.effect()), (ErrorKind::Deadline, Effect::Unknown));
    let after = producer.append(["c"]).await.unwrap_err();
    assert_eq!((after.kind(), after.effect()), (ErrorKind::Deadline, Effect::None));
}

/// The end of a stream is neither an acknowledgement nor a refusal.
#[tokio::test]
async fn unanswered_batches_are_in_doubt_when_a_stream_ends() {
    for applied in [true, false] {
        let cluster = Cluster::start().await;
        cluster.on_append(move |_, _| Some(Fault::Ends { applied }));
        let timeout = Some(Duration::from_millis(200));
        let producer = cluster.client().producer("l").delivery_timeout(timeout);
        let producer = producer.open().await.unwrap();
        let error = producer.append(["a"]).await.unwrap().await.unwrap_err();
        assert_eq!((error.kind(), error.effect()), (ErrorKind::Deadline, Effect::Unknown));
        assert!(cluster.appends() > 1, "it was sent again");
        assert_eq!(cluster.values(), if applied { vec!["a"] } else { vec![] });
    }
}

#[tokio::test]
async fn a_silent_leader_is_left_for_another() {
    let cluster = Cluster::start().await;
    cluster.on_append(|_, n| (n == 1).then_some(Fault::Mute));
    let producer = cluster.client().producer("l").open().await.unwrap();
    let ticket = producer.append(["a"]).await.unwrap();
    cluster.until("it was applied", |s| s.state().decided == 1).await;
    cluster.shared.control().leader = Some(1);
    let appended = ticket.await.unwrap();
    assert!(appended.deduplicated);
    assert_eq!(cluster.values(), ["a"]);
}

#[tokio::test]
async fn a_rerun_with_the_same_batches_repeats_nothing() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let id = ProducerId::random();
    let batch = |n: u64| Batch::of([format!("{}", 2 * n), format!("{}", 2 * n + 1)]).unwrap();
    let first = Producer::resume(&client, "l", id, 0).await.unwrap();
    for n in 0..20 {
        first.append_batch(batch(n)).await.unwrap().await.unwrap();
    }
    assert_eq!(first.next_sequence(), 20);
    drop(first);
    // Start again from the beginning. The log still remembers these batches.
    let second = Producer::resume(&client, "l", id, 0).await.unwrap();
    for n in 0..100 {
        let appended = second.append_batch(batch(n)).await.unwrap().await.unwrap();
        assert_eq!(appended.deduplicated, n < 20);
        assert_eq!(appended.first_offset, 2 * n);
    }
    second.close().await.unwrap();
    // The log no longer has the offsets of older batches. The error says where to continue, and
    // does not fail the producer.
    let third = Producer::resume(&client, "l", id, 0).await.unwrap();
    let stale = third.append_batch(batch(0)).await.unwrap().await.unwrap_err();
    assert_eq!((stale.kind(), stale.effect()), (ErrorKind::SequenceStale, Effect::Applied));
    assert_eq!(stale.next_sequence(), Some(100));
    let stale = third.append_batch(batch(1)).await.unwrap().await.unwrap_err();
    assert_eq!(stale.kind(), ErrorKind::SequenceStale);
    assert!(third.failure().is_none());
    // Continue there.
    let fourth = Producer::resume(&client, "l", id, 99).await.unwrap();
    assert!(fourth.append_batch(batch(99)).await.unwrap().await.unwrap().deduplicated);
    assert!(!fourth.append_batch(batch(100)).await.unwrap().await.unwrap().deduplicated);
    assert_eq!(cluster.values(), numbered(202));
    // Another batch with a sequence that was used is refused.
    let other = Producer::resume(&client, "l", id, 100).await.unwrap();
    let reused = other.append_batch(batch(7)).await.unwrap().await.unwrap_err();
    assert_eq!(reused.kind(), ErrorKind::SequenceReused);
    // So is a sequence that is too high.
    let ahead = Producer::resume(&client, "l", id, 500).await.unwrap();
    let gap = ahead.append_batch(batch(7)).await.unwrap().await.unwrap_err();
    assert_eq!((gap.kind(), gap.next_sequence()), (ErrorKind::SequenceGap, Some(101)));
}

#[tokio::test]
async fn dropped_tickets_and_a_dropped_producer_still_deliver() {
    let cluster = Cluster::start().await;
    let producer = cluster.client().producer("l").open().await.unwrap();
    for n in 0..50_u64 {
        drop(producer.append([n.to_string()]).await.unwrap());
    }
    drop(producer);
    cluster.until("all of it", |s| s.state().logs["l"].next == 50).await;
    assert_eq!(cluster.values(), numbered(50));
}

#[tokio::test]
async fn close_delivers_and_ends() {
    let cluster = Cluster::start().await;
    let producer = cluster.client().producer("l").open().await.unwrap();
    let ticket = producer.append(["a"]).await.unwrap();
    producer.close().await.unwrap();
    ticket.await.unwrap();
    let error = producer.append(["b"]).await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::ShuttingDown, Effect::None));
    producer.close().await.unwrap();
}

#[tokio::test]
async fn closing_waits_for_the_delivery() {
    let cluster = Cluster::start().await;
    cluster.shared.control().hold.send_replace(true);
    let producer = cluster.client().producer("l").open().await.unwrap();
    let ticket = producer.append(["a"]).await.unwrap();
    cluster.until("it was sent", |s| s.control().most_unanswered.1 == 1).await;
    let closing = |producer: Producer| tokio::spawn(async move { producer.close().await });
    let mut closes = [closing(producer.clone()), closing(producer.clone())];
    for close in &mut closes {
        let early = tokio::time::timeout(Duration::from_millis(50), close).await;
        assert!(early.is_err(), "nothing is delivered yet");
    }
    // A flush waits, too, even if the producer is already closing.
    let mut flush = tokio::spawn(async move { producer.flush().await });
    let early = tokio::time::timeout(Duration::from_millis(50), &mut flush).await;
    assert!(early.is_err(), "nothing is delivered yet");
    cluster.shared.control().hold.send_replace(false);
    for close in closes {
        close.await.unwrap().unwrap();
    }
    flush.await.unwrap().unwrap();
    ticket.await.unwrap();
}
