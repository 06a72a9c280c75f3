//! What a write level and a read level promise together (docs/reference/levels.md has the table).

use std::time::{Duration, Instant};

use quorate_client::{AckLevel, Client, Consistency, Level, Route};
use quorate_local::until;
use quorate_proto::v1::{
    Ack, AppendRequest, AppendStreamRequest, Effect, ErrorKind, Level as WireLevel,
    append_stream_response::Result as Answer,
};

use crate::service::{
    all, append_if,
    cluster::{Cluster, TIMEOUT},
    create, part, read,
};

fn client(cluster: &Cluster) -> Client {
    let endpoints = (0..3).map(|n| cluster.addresses(n).1);
    Client::builder().endpoints(endpoints).build().expect("a client")
}

fn request(value: &str, ack: Ack) -> AppendRequest {
    let part = part("l", &[value], Default::default());
    AppendRequest { part: Some(part), ack: ack.into(), receipt: true, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_pair_of_levels_keeps_its_promise() {
    let cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "l").await;
    let client = client(&cluster);
    let mut appended = 0;
    for write in [AckLevel::Quorum, AckLevel::All, AckLevel::AllApplied] {
        let writer = client.with_acknowledgement(write);
        for level in
            [Level::Linearizable, Level::Bounded(Duration::from_millis(1)), Level::Eventual]
        {
            for n in 0..3 {
                let done = writer.append("l", ["v"]).await.expect("an append");
                appended += 1;
                assert_eq!(done.next_offset, appended);
                // An eventual read finds everything only if the writer has waited for all replicas, or with
                // the position of the append.
                let sure = write == AckLevel::AllApplied || level != Level::Eventual;
                let plain = Consistency::new(level);
                let asked = if sure { plain } else { plain.at_least(done.position) };
                let node = client.node_at(&cluster.addresses(n).1).expect("an address");
                // So that a bound of a millisecond has passed.
                std::thread::sleep(Duration::from_millis(2));
                let reader =
                    client.with_route(Route::Spread).read("l").consistency(asked).at(&node);
                let found =
                    reader.open().await.expect("an answer").collect().await.expect("records");
                assert_eq!(found.len() as u64, appended, "{write:?} {level:?} on node {}", n + 1);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_level_that_is_not_reached_says_so_and_names_who_is_missing() {
    let cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let logs = &mut cluster.logs(leader);
    create(logs, "l").await;
    let all_three = logs.append(request("a", Ack::All)).await.expect("all are there").into_inner();
    assert_eq!(all_three.durable_on, [1, 2, 3]);

    let silent = (leader + 1) % 3;
    cluster.pause(silent);
    let began = Instant::now();
    for (value, ack) in [("b", Ack::All), ("c", Ack::AllApplied)] {
        let mut late = tonic::Request::new(request(value, ack));
        late.set_timeout(Duration::from_secs(2));
        let status = logs.append(late).await.expect_err("one is missing");
        let error = crate::service::detail(&status);
        assert_eq!((error.kind(), error.effect()), (ErrorKind::Deadline, Effect::Applied));
        assert!(
            !error.retryable && error.message.contains(&format!("node {}", silent + 1)),
            "{error:?}"
        );
    }
    assert!(began.elapsed() < Duration::from_secs(20));
    let two = logs.append(request("d", Ack::Quorum)).await.expect("a quorum").into_inner();
    assert_eq!(two.durable_on.len(), 2);
    assert!(!two.durable_on.contains(&(silent as u64 + 1)));
    cluster.resume(silent);
    logs.append(request("e", Ack::AllApplied)).await.expect("all are there again");
    let there =
        read(&mut cluster.logs(silent), all("l", WireLevel::Eventual)).await.expect("a read").0;
    assert_eq!(there, ["a", "b", "c", "d", "e"], "what was late is there, once");
    append_if(logs, "l", &["f"], Default::default()).await.expect("an append");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_names_the_missing_node_and_waits_for_one_that_returns() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "l").await;
    let missing = (leader + 1) % 3;
    cluster.kill(missing);
    let client = client(&cluster).with_acknowledgement(AckLevel::All);
    let patient = client.producer("l").open().await.expect("a producer");
    let waiting = patient.append(["a"]).await.expect("a ticket");

    let hasty = client.producer("l").delivery_timeout(Some(Duration::from_secs(4)));
    let hasty = hasty.open().await.expect("a producer");
    let error = hasty.append(["b"]).await.expect("a ticket").await.expect_err("one is missing");
    let expected = (quorate_client::ErrorKind::Deadline, quorate_client::Effect::Applied);
    assert_eq!((error.kind(), error.effect()), expected, "{error}");
    assert!(error.message().contains(&format!("on node {}", missing + 1)), "{error}");

    cluster.run(missing);
    waiting.await.expect("all are there again");
    let (log, _) = client.describe_log("l", &Consistency::linearizable()).await.expect("a log");
    assert_eq!(log.next_offset, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_all_have_applied_is_shown_right_after_a_crash() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "l").await;
    // The raise of the format level is an entry that could follow the append by chance.
    let highest = quorate_state_machine::level::FormatLevel::HIGHEST.0;
    cluster.wait_for(leader, "has the highest level", |group| group.level == highest).await;
    cluster.logs(leader).append(request("a", Ack::AllApplied)).await.expect("all are there");
    (0..3).for_each(|n| cluster.kill(n));
    // Alone, so that no leader can tell it what is committed.
    for n in 0..3 {
        cluster.run(n);
        let found = async || read(&mut cluster.logs(n), all("l", WireLevel::Eventual)).await;
        let (values, ..) = until(Duration::from_secs(30), found).await.expect("an answer");
        assert_eq!(values, ["a"], "on node {}", n + 1);
        cluster.kill(n);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_all_have_applied_survives_two_crashes_of_a_follower() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "l").await;
    let highest = quorate_state_machine::level::FormatLevel::HIGHEST.0;
    for n in 0..3 {
        cluster.wait_for(n, "has the highest level", |group| group.level == highest).await;
    }
    let (slow, crashes) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.pause(slow);
    let before = cluster.applied(crashes).await;
    let mut logs = cluster.logs(leader);
    let append = quorate_raft_node::runtime::spawn(async move {
        logs.append(request("a", Ack::AllApplied)).await
    });
    cluster.wait_for(crashes, "has applied it", |group| group.applied_index > before).await;
    cluster.kill(crashes);
    cluster.resume(slow);
    cluster.run(crashes);
    if append.await.expect("it ends").is_err() {
        // The leader has changed, and nothing was promised.
        return;
    }
    (0..3).for_each(|n| cluster.kill(n));
    cluster.run(crashes);
    let found = async || read(&mut cluster.logs(crashes), all("l", WireLevel::Eventual)).await;
    let (values, ..) = until(Duration::from_secs(30), found).await.expect("an answer");
    assert_eq!(values, ["a"]);
}

#[tokio::test]
async fn a_leader_that_has_handed_over_gives_a_full_receipt() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let successor = (leader + 1) % 3;
    create(&mut cluster.logs(leader), "l").await;
    cluster.kill((leader + 2) % 3);
    // The first append holds back the answer to the second for as long as this node leads.
    let appends = [(0, Ack::All), (1, Ack::Quorum)].map(|(tag, ack)| AppendStreamRequest {
        tag,
        append: Some(request("v", ack)),
        redirect: false,
    });
    let answers = cluster.logs(leader).append_stream(tokio_stream::iter(appends)).await;
    let mut answers = answers.expect("a stream").into_inner();
    let applied =
        async || match read(&mut cluster.logs(leader), all("l", WireLevel::Eventual)).await {
            Ok((values, _)) if values.len() == 2 => Ok(()),
            other => Err(format!("{other:?}")),
        };
    until(TIMEOUT, applied).await.expect("both appends");
    let client = client(&cluster).with_timeout(TIMEOUT);
    let admin = client.admin(&client.endpoints()[leader]);
    admin.transfer_leader(0, Some(successor as u64 + 1)).await.expect("a new leader");

    answers.message().await.expect("the first answer");
    let second = answers.message().await.expect("no error").and_then(|answer| answer.result);
    let Some(Answer::Ok(appended)) = second else { panic!("{second:?}") };
    let mut running = [leader as u64 + 1, successor as u64 + 1];
    running.sort_unstable();
    assert_eq!(appended.durable_on, running);
}
