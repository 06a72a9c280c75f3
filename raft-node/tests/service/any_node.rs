//! Any node serves a write: it forwards it to the leader, for the caller's principal.

use futures::StreamExt;
use quorate_client::{Client, Consistency};
use quorate_local::until;
use quorate_proto::{
    ACTING_FOR, FORWARDED_TO,
    admin::v1::{ChangeAccessRequest, DrainRequest},
    v1::{append_stream_response::Result as Answer, *},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{
    access::{by, change, closed, principal},
    all, append, append_if,
    cluster::{Cluster, TIMEOUT, detail},
    create, part, read, redirected, refused,
};

fn one(log: &str, value: &str) -> AppendRequest {
    AppendRequest { part: Some(part(log, &[value], Default::default())), ..Default::default() }
}

/// The request of a stream whose tag is its record.
fn numbered(log: &str, tag: u64) -> AppendStreamRequest {
    AppendStreamRequest { tag, append: Some(one(log, &tag.to_string())), redirect: false }
}

/// A cluster with the log `a`, its leader, and a follower that forwards.
async fn cluster_with_log() -> (Cluster, usize, usize) {
    let cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let request = CreateLogRequest { name: "a".to_owned(), if_absent: true, ..Default::default() };
    let created = async || cluster.logs(follower).create_log(request.clone()).await;
    until(TIMEOUT, created).await.expect("a follower creates a log");
    (cluster, leader, follower)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_writes_and_names_the_leader_unless_it_is_asked_for_a_redirect() {
    let (cluster, leader, follower) = cluster_with_log().await;
    let logs = &mut cluster.logs(follower);
    let answer = logs.append(one("a", "x")).await.expect("it is forwarded");
    let named = answer.metadata().get(FORWARDED_TO).expect("the leader").to_str().unwrap();
    assert_eq!(format!("http://{named}"), cluster.url(leader));
    let direct = cluster.logs(leader).append(one("a", "y")).await.expect("an append");
    assert!(!direct.metadata().contains_key(FORWARDED_TO));

    let fence = FenceRequest { log: "a".to_owned(), ..Default::default() };
    assert_eq!(logs.fence(fence).await.expect("a fence").into_inner().next_offset, 2);
    let fenced = refused(logs.append(one("a", "late")).await, ErrorKind::Fenced);
    assert_eq!(fenced.effect(), Effect::None);

    let hint = refused(logs.append(redirected(one("a", "z"))).await, ErrorKind::NotLeader);
    assert_eq!(hint.leader.expect("a hint").address, cluster.url(leader));
    let by_header = redirected(futures::stream::iter([numbered("a", 0)]));
    let by_field = AppendStreamRequest { redirect: true, ..numbered("a", 0) };
    for call in [by_header, tonic::Request::new(futures::stream::iter([by_field]))] {
        let answer = logs.append_stream(call).await.unwrap().into_inner().message().await.unwrap();
        let Some(Answer::Error(refusal)) = answer.unwrap().result else {
            panic!("it is forwarded")
        };
        assert_eq!(refusal.kind(), ErrorKind::NotLeader);
    }
    // A call is forwarded once.
    let mut again = tonic::Request::new(one("a", "z"));
    again.metadata_mut().insert("quorate-relayed", "1 0".parse().unwrap());
    refused(logs.append(again).await, ErrorKind::NotLeader);
    assert_eq!(read(logs, all("a", Level::Linearizable)).await.unwrap().0, ["x", "y"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_write_has_its_callers_permissions_and_no_others() {
    let (cluster, leader) = closed("").await;
    let follower = (leader + 1) % 3;
    let logs = &mut cluster.logs(follower);
    logs.append(by("billing", one("orders/eu", "x"))).await.expect("it may append");
    refused(logs.append(by("guest", one("orders/eu", "y"))).await, ErrorKind::NotAllowed);
    refused(logs.append(one("orders/eu", "y")).await, ErrorKind::NotAuthenticated);

    // Only apply knows who owns a cursor, so the leader must have got the principal.
    let claim = |attempt: u8| ClaimRequest {
        log: "orders/eu".to_owned(),
        cursor: "c".to_owned(),
        attempt: vec![attempt; 16].into(),
        create: Some(NewCursor::default()),
        ..Default::default()
    };
    logs.claim(by("billing", claim(1))).await.expect("the first claim");
    refused(logs.claim(by("giver", claim(2))).await, ErrorKind::NotAllowed);

    // The headers of a forwarded call count only from a node.
    let mut forged = by("guest", one("orders/eu", "y"));
    forged.metadata_mut().insert(ACTING_FOR, "root".parse().unwrap());
    forged.metadata_mut().insert("quorate-relayed", "1 0".parse().unwrap());
    refused(cluster.logs(leader).append(forged).await, ErrorKind::NotAllowed);
    let change_of_access = by("root", ChangeAccessRequest::default());
    refused(cluster.admin(follower).change_access(change_of_access).await, ErrorKind::NotLeader);

    // The leader sees no token, so the follower has to notice that it is revoked.
    let (requests, unsent) = mpsc::unbounded_channel();
    let stream = logs.append_stream(by("billing", UnboundedReceiverStream::new(unsent))).await;
    let mut answers = stream.expect("a stream").into_inner();
    requests.send(numbered("orders/eu", 0)).unwrap();
    assert!(matches!(answers.message().await.unwrap().unwrap().result, Some(Answer::Ok(_))));
    let mut revoked = principal("billing", &[("append,read", "orders/*")]);
    revoked.tokens.clear();
    change(&cluster, leader, "root", vec![revoked], &[]).await.expect("a revocation");
    requests.send(numbered("orders/eu", 1)).unwrap();
    let Some(Answer::Error(refusal)) = answers.message().await.unwrap().unwrap().result else {
        panic!("a revoked token has appended");
    };
    assert_eq!(refusal.kind(), ErrorKind::NotAuthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_write_without_an_answer_has_an_unknown_effect() {
    let (cluster, leader, follower) = cluster_with_log().await;
    let logs = &mut cluster.logs(follower);
    append(logs, "a", &["first"]).await;
    cluster.pause(leader);
    let lost = append_if(logs, "a", &["second"], Default::default()).await;
    let lost = detail(&lost.expect_err("the leader is silent"));
    assert_eq!((lost.effect(), lost.retryable), (Effect::Unknown, true), "{lost:?}");
    cluster.resume(leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_write_that_never_reaches_the_leader_has_no_effect() {
    let cluster = Cluster::start_unreachable(3).await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    let logs = &mut cluster.logs((leader + 1) % 3);
    let is_unavailable = async || {
        let refusal = detail(&logs.clone().append(one("a", "x")).await.expect_err("no way there"));
        (refusal.kind() == ErrorKind::Unavailable && refusal.effect() == Effect::None)
            .then_some(())
            .ok_or(format!("{refusal:?}"))
    };
    until(TIMEOUT, is_unavailable).await.expect("a refusal without effect");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_stream_keeps_its_order_and_tells_the_truth_when_the_leader_is_killed() {
    const IN_FLIGHT: u64 = 50;
    let (mut cluster, leader, follower) = cluster_with_log().await;
    let (requests, unsent) = mpsc::unbounded_channel();
    let stream = cluster.logs(follower).append_stream(UnboundedReceiverStream::new(unsent)).await;
    let mut answers = stream.expect("a stream").into_inner();
    (0..IN_FLIGHT).for_each(|tag| requests.send(numbered("a", tag)).unwrap());
    let mut acknowledged = Vec::new();
    let mut unknown = Vec::new();
    for tag in 0.. {
        let answer = answers.next().await.expect("the stream stays open").expect("an answer");
        assert_eq!(answer.tag, tag);
        match answer.result.expect("a result") {
            Answer::Ok(done) => acknowledged.push((done.part.unwrap().first_offset, tag)),
            Answer::Error(error) => {
                assert!(error.retryable && tag > 200, "{error:?}");
                if cluster.is_running(leader) {
                    cluster.kill(leader);
                }
                unknown.extend((error.effect() == Effect::Unknown).then_some(tag));
            }
        }
        // The kill follows the first failure, so that appends are sure to be on their way.
        if tag == 200 {
            cluster.pause(leader);
        }
        if acknowledged.len() == 600 {
            break;
        }
        requests.send(numbered("a", tag + IN_FLIGHT)).unwrap();
    }
    assert!(!unknown.is_empty(), "the appends that were on their way may have arrived");
    assert!(acknowledged.is_sorted(), "offsets rise with the order of the requests");
    let (stored, _) =
        read(&mut cluster.logs(follower), all("a", Level::Linearizable)).await.unwrap();
    let (last_offset, _) = acknowledged[acknowledged.len() - 1];
    for (offset, value) in (0..=last_offset).zip(stored) {
        let tag = value.parse().unwrap();
        assert!(
            acknowledged.contains(&(offset, tag)) || unknown.contains(&tag),
            "{tag} at {offset}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_appends_do_not_hold_up_a_drain() {
    let (cluster, leader, follower) = cluster_with_log().await;
    // This append is in flight for as long as the third node is silent.
    cluster.pause(3 - leader - follower);
    let mut logs = cluster.logs(follower);
    let appending = logs.append(AppendRequest { ack: Ack::All.into(), ..one("a", "x") });
    let draining = async {
        let is_forwarded = async || {
            let (values, _) =
                read(&mut cluster.logs(leader), all("a", Level::Eventual)).await.unwrap();
            (values == ["x"]).then_some(()).ok_or("the leader lacks the record")
        };
        until(TIMEOUT, is_forwarded).await.expect("it is forwarded");
        let drain = DrainRequest { for_ms: 60_000, force: true, ..Default::default() };
        cluster.admin(follower).drain(drain).await
    };
    tokio::select! {
        biased;
        appended = appending => panic!("the drain has waited for the append: {appended:?}"),
        drained = draining => assert!(drained.expect("a drain").get_ref().until_ms > 0),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sdk_works_behind_one_address_and_calls_the_leader_once_it_can() {
    let (cluster, proxies) = Cluster::start_with_client_proxies(3, "").await;
    let leader = cluster.leader().await;
    proxies.iter().for_each(|proxy| proxy.hide(true));
    let entrance = (leader + 1) % 3;
    let connect = || Client::builder().endpoints([cluster.url(entrance)]).build().unwrap();

    let client = connect();
    client.create_log("a", true).await.expect("a log");
    // Its first call opens the stream that appends share, before it knows that it can't follow redirects.
    connect().append("a", ["first"]).await.expect("an append");
    let appends = (0..20).map(|_| client.append("a", ["more"]));
    futures::future::try_join_all(appends).await.expect("concurrent appends");
    let fenced = client.fence("a", None, None).await.expect("a fence");
    let (log, header) = client.describe_log("a", &Consistency::linearizable()).await.unwrap();
    assert_eq!((log.next_offset, log.writer_epoch), (21, Some(fenced.writer_epoch)));
    assert_eq!(header.served_by, entrance as u64 + 1);

    proxies.iter().for_each(|proxy| proxy.hide(false));
    let reads_at_leader = async || {
        client.create_log("a", true).await.expect("a write");
        let (_, header) = client.describe_log("a", &Consistency::linearizable()).await.unwrap();
        (header.served_by == leader as u64 + 1).then_some(()).ok_or("it uses the entrance")
    };
    until(TIMEOUT, reads_at_leader).await.expect("it has probed the leader");
}
