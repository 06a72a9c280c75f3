//! A node that was away while its replica moved serves nothing from that replica.

use std::time::Duration;

use quorate_local::until;
use quorate_proto::v1::{Ack, AppendRequest, Level, OnUnmet};
use tonic::{Request, Status};

use super::{
    all,
    cluster::{Cluster, TIMEOUT},
    part,
    placement::{placed, roles},
    read,
};

/// The node returns while it can reach no other, so nobody tells it about the move.
async fn check_return(leave: fn(&mut Cluster, usize), come_back: fn(&mut Cluster, usize)) {
    let (mut cluster, _) = placed("[membership]\nreplace_after_s = 3").await;
    let [_, away, _] = roles(&cluster).await;
    append_everywhere(&cluster, None, "before").await;
    leave(&mut cluster, away);
    let others = (0..4).filter(|n| *n != away);
    // This can succeed only when the replica has left the group.
    append_everywhere(&cluster, Some(away), "during").await;
    let end = append_everywhere(&cluster, Some(away), "after").await;
    others.clone().for_each(|n| cluster.pause(n));
    come_back(&mut cluster, away);

    let eventual = async || {
        let mut request = Request::new(all("a", Level::Eventual));
        request.set_timeout(Duration::from_secs(4));
        let mut answers = cluster.logs(away).read(request).await?.into_inner();
        Ok::<_, Status>(answers.message().await?.unwrap().header.unwrap().next_offset)
    };
    // An error without details means that the node is not listening yet.
    let answer = async || match eventual().await {
        Err(status) if status.details().is_empty() => Err(status),
        answer => Ok(answer.ok()),
    };
    let shown = until(TIMEOUT, answer).await.unwrap();
    assert!(shown.is_none_or(|shown| shown >= end), "it shows {shown:?} of {end} records");

    others.for_each(|n| cluster.resume(n));
    assert!(until(TIMEOUT, eventual).await.unwrap() >= end);
}

/// Returns the log's next offset.
async fn append_everywhere(cluster: &Cluster, away: Option<usize>, value: &str) -> u64 {
    let request = AppendRequest {
        part: Some(part("a", &[value], Default::default())),
        ack: Ack::AllApplied.into(),
        ..Default::default()
    };
    let attempt = async || {
        for n in (0..4).filter(|n| Some(*n) != away) {
            if let Ok(answer) = cluster.logs(n).append(request.clone()).await {
                return Ok(answer.into_inner().part.unwrap().next_offset);
            }
        }
        Err("no node has acknowledged it")
    };
    until(TIMEOUT, attempt).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_misses_no_append_that_all_members_have_applied() {
    check_return(Cluster::kill, Cluster::run).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_node_misses_no_append_that_all_members_have_applied() {
    check_return(|cluster, n| cluster.pause(n), |cluster, n| cluster.resume(n)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_cut_off_serves_only_callers_that_accept_a_marked_answer() {
    let (mut cluster, _) = placed("").await;
    let [_, alone, _] = roles(&cluster).await;
    append_everywhere(&cluster, None, "second").await;
    (0..4).filter(|n| *n != alone).for_each(|n| cluster.kill(n));
    let mut request = all("a", Level::Eventual);
    let refusal =
        async || read(&mut cluster.logs(alone), request.clone()).await.err().ok_or("it serves");
    let why = until(TIMEOUT, refusal).await.unwrap();
    assert!(why.message().contains("moved away"), "{why}");
    request.consistency.as_mut().unwrap().set_on_unmet(OnUnmet::ServeAndMark);
    assert_eq!(read(&mut cluster.logs(alone), request).await.unwrap().0[..2], ["first", "second"]);
}
