//! Format levels. A group uses a new format once every member supports and accepts it. A node that
//! can't read newer data names the release to install.

use std::time::Duration;

use quorate_local::until;
use quorate_proto::{
    admin::v1::{GroupStatus, RaiseLevelRequest},
    v1::{
        AppendConditions, AppendPart, AppendRequest, CreateLogRequest, Effect, EndProducerRequest,
        EndProducerResponse, ErrorKind, Producer, Record,
    },
};
use quorate_raft_node::runtime;
use quorate_state_machine::level::FormatLevel;
use tonic::Status;

use crate::service::{
    append_if,
    cluster::{Cluster, TIMEOUT, detail},
    create,
    different::rewrite_group,
    refused,
    splits::sdk,
};

const HIGHEST: u32 = FormatLevel::HIGHEST.0;

const ID: [u8; 16] = [9; 16];

async fn end(cluster: &Cluster, n: usize) -> Result<EndProducerResponse, Status> {
    let (log, producer_id) = ("a".to_owned(), ID.to_vec().into());
    let request = EndProducerRequest { log, producer_id, incarnation: None };
    Ok(cluster.logs(n).end_producer(request).await?.into_inner())
}

async fn produce(cluster: &Cluster, n: usize) -> bool {
    let producer = Some(Producer { id: ID.to_vec().into(), sequence: 0, counts_records: None });
    let conditions = AppendConditions { producer, ..AppendConditions::default() };
    let done = append_if(&mut cluster.logs(n), "a", &["x"], conditions).await;
    done.expect("an append").part.expect("its part").deduplicated
}

/// Appends a record that deletes the key "k", with this value.
async fn delete(cluster: &Cluster, n: usize, value: &'static str) -> Result<(), Status> {
    let (key, value) = (Some("k".into()), value.into());
    let records = vec![Record { key, value, deleted: true, ..Record::default() }];
    let part = AppendPart { log: "a".to_owned(), records, ..AppendPart::default() };
    let request = AppendRequest { part: Some(part), ..AppendRequest::default() };
    cluster.logs(n).append(request).await.map(drop)
}

/// Appends a record with a timestamp of its own.
async fn stamp(cluster: &Cluster, n: usize) -> Result<(), Status> {
    let records = vec![Record { timestamp_ms: Some(5), ..Record::default() }];
    let part = AppendPart { log: "a".to_owned(), records, ..AppendPart::default() };
    let request = AppendRequest { part: Some(part), ..AppendRequest::default() };
    cluster.logs(n).append(request).await.map(drop)
}

fn raised(group: &GroupStatus) -> bool {
    group.level == HIGHEST && group.held_back_by.is_empty()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_level_is_held_until_it_is_raised_by_hand() {
    let cluster = Cluster::start(3, "[upgrade]\nhold = true\n").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    assert!(!produce(&cluster, leader).await);
    // Each node knows about the others, not only the leader.
    for n in 0..3 {
        let held = |group: &GroupStatus| {
            let by = &group.held_back_by;
            by.len() == 3 && by.iter().all(|by| by.hold && by.supported_level == HIGHEST)
        };
        cluster.wait_for(n, "knows which members hold the level back", held).await;
        let group = cluster.status(n).await.expect("it answers");
        assert_eq!((group.level, group.possible_level), (1, HIGHEST));
    }
    let detail = refused(end(&cluster, leader).await, ErrorKind::Unsupported);
    assert_eq!(detail.effect(), Effect::None);
    assert!(detail.message.contains("node 1 runs"), "{}", detail.message);
    assert!(detail.message.contains("upgrade.hold"), "{}", detail.message);
    assert!(produce(&cluster, leader).await, "it had no effect");
    refused(delete(&cluster, leader, "").await, ErrorKind::Unsupported);
    let detail = refused(stamp(&cluster, leader).await, ErrorKind::Unsupported);
    assert!(detail.message.contains("a timestamp or a null value needs level 12"), "{detail:?}");
    refused(end(&cluster, (leader + 1) % 3).await, ErrorKind::NotLeader);

    let by_hand = cluster.admin(leader).raise_level(RaiseLevelRequest { group: 0 }).await;
    assert_eq!(by_hand.expect("every member supports it").into_inner().level, HIGHEST);
    for n in 0..3 {
        cluster.wait_for(n, "has the new level", raised).await;
    }
    assert!(end(&cluster, leader).await.expect("it is supported").known);
    assert!(!end(&cluster, leader).await.expect("once more does no harm").known);
    assert!(!produce(&cluster, leader).await, "the log has forgotten the producer");
    delete(&cluster, leader, "").await.expect("it is supported");
    stamp(&cluster, leader).await.expect("it is supported");
    let detail = refused(delete(&cluster, leader, "a value").await, ErrorKind::Invalid);
    assert!(detail.message.contains("deletes its key and has a value"), "{}", detail.message);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_waits_for_a_level_that_is_about_to_be_reached() {
    let mut cluster = Cluster::start(3, "[upgrade]\nhold = true\n").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    for n in 0..3 {
        cluster.stop(n).await;
        cluster.write_config(n, "");
    }
    cluster.run(0);
    cluster.run(1);
    let silent = |group: &GroupStatus| matches!(&group.held_back_by[..], [one] if one.node_id == 3 && one.version.is_empty());
    let leader = cluster.leader().await;
    cluster.wait_for(leader, "hears nothing of node 3", silent).await;
    let mut logs = cluster.logs(leader);
    let deleted = runtime::spawn(async move {
        let (key, deleted) = (Some("k".into()), true);
        let records = vec![Record { key, deleted, ..Record::default() }];
        let part = AppendPart { log: "a".to_owned(), records, ..AppendPart::default() };
        logs.append(AppendRequest { part: Some(part), ..AppendRequest::default() }).await
    });
    cluster.run(2);
    deleted.await.expect("no panic").expect("the third node was there in time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_is_raised_when_its_last_member_is_there() {
    let mut cluster = Cluster::begin(3, &[0, 1, 2]);
    for n in 0..3 {
        cluster.wait_for(n, "has the newest level", raised).await;
    }
    // Data of a later release is not reported as damage, and stays as it is.
    cluster.stop(2).await;
    rewrite_group(&cluster, 2, |_| {
        [&[2, 99, 5][..], b"9.8.7", b"whatever that version has"].concat()
    });
    cluster.run(2);
    let (code, last) = cluster.ended(2).await;
    assert_eq!(code, Some(78), "{last}");
    assert!(last.contains("written by a newer version; install at least 9.8.7"), "{last}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_creates_no_log_before_it_has_its_level() {
    // The hold keeps the cluster as it is in its first moment.
    let mut cluster = Cluster::start(3, "[upgrade]\nhold = true\n").await;
    for n in 0..3 {
        cluster.wait_for(n, "knows the members", |group| group.held_back_by.len() == 3).await;
    }
    for n in 0..3 {
        cluster.stop(n).await;
        cluster.write_config(n, "");
    }
    cluster.run(0);
    cluster.run(1);
    let early = async || {
        let name = "a".to_owned();
        let mut request = tonic::Request::new(CreateLogRequest { name, ..Default::default() });
        request.set_timeout(Duration::from_secs(2));
        let answer = cluster.logs(cluster.leader().await).create_log(request).await;
        let status = answer.expect_err("the group has level 1");
        if status.message().contains("node 3 does not answer") { Ok(status) } else { Err(status) }
    };
    let why = detail(&until(TIMEOUT, early).await.unwrap());
    assert_eq!((why.kind(), why.effect()), (ErrorKind::Unavailable, Effect::None));
    cluster.run(2);
    sdk(&cluster).create_log("a", true).await.unwrap();
    cluster.wait_for(0, "has the log", |group| group.logs == 1).await;
    assert_eq!(cluster.status(0).await.unwrap().level, HIGHEST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_has_gone_down_does_not_hold_a_new_cluster_back() {
    let mut cluster = Cluster::prepared(5);
    for n in 0..5 {
        cluster.write_config(n, if n == 4 { "[upgrade]\nhold = true\n" } else { "" });
        cluster.run(n);
    }
    for n in 0..3 {
        cluster.wait_for(n, "has heard all founders", |group| group.held_back_by.len() == 1).await;
    }
    cluster.kill(3);
    cluster.kill(4);
    cluster.leader().await;
    cluster.write_config(4, "");
    cluster.run(4);
    cluster.wait_for(0, "has the newest level", raised).await;
}
