//! A node that is out of use for a while.

use std::time::Duration;

use quorate_proto::{
    admin::v1::{DrainRequest, DrainResponse},
    v1::{ErrorKind, Role},
};
use quorate_raft_node::runtime;
use tonic::Status;

use super::{append, cluster::Cluster, create, refused};

async fn drain(
    cluster: &Cluster,
    n: usize,
    request: DrainRequest,
) -> Result<DrainResponse, Status> {
    Ok(cluster.admin(n).drain(request).await?.into_inner())
}

fn minutes(minutes: u64) -> DrainRequest {
    DrainRequest { for_ms: minutes * 60_000, ..DrainRequest::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_leads_nothing_until_it_is_back() {
    let mut cluster = Cluster::start(3, "").await;
    let drained = cluster.leader().await;
    create(&mut cluster.logs(drained), "a").await;
    let answer = drain(&cluster, drained, minutes(10)).await.expect("all nodes are there");
    assert!(answer.until_ms > 0);
    let leader = cluster.leader().await;
    assert_ne!(leader, drained);
    for path in ["/readyz", "/replica"] {
        let (status, why) = cluster.get(drained, path).await;
        assert!(status == 503 && why.starts_with("drained\n"), "{path}: {why}");
    }
    // It still stores: with it, the third node is not needed.
    let third = 3 - drained - leader;
    cluster.kill(third);
    append(&mut cluster.logs(leader), "a", &["x"]).await;
    // It would be the only one left to lead.
    runtime::sleep(Duration::from_secs(3)).await;
    assert_eq!(cluster.leader().await, leader);
    // The other node is needed now.
    cluster.run(third);
    cluster.wait_for(third, "is back", |group| group.leader.is_some()).await;

    let end = DrainRequest { end: true, ..DrainRequest::default() };
    assert_eq!(drain(&cluster, drained, end).await.expect("it is taken back").until_ms, 0);
    for _ in 0..100 {
        if cluster.get(drained, "/readyz").await.0 == 200 {
            return;
        }
        runtime::sleep(Duration::from_millis(100)).await;
    }
    panic!("not ready within 10 s");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_needed_is_not_drained() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let lost = (leader + 1) % 3;
    cluster.kill(lost);
    let detail = refused(drain(&cluster, leader, minutes(10)).await, ErrorKind::Conflict);
    assert!(detail.message.contains(&format!("node {} does not answer", lost + 1)), "{detail:?}");
    let too_long = refused(drain(&cluster, leader, minutes(11_000)).await, ErrorKind::Invalid);
    assert!(too_long.message.contains("at most"), "{}", too_long.message);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drained_nodes_lead_while_no_other_can() {
    let mut cluster = Cluster::start(3, "").await;
    let lost = cluster.leader().await;
    create(&mut cluster.logs(lost), "a").await;
    for n in (0..3).filter(|n| *n != lost) {
        drain(&cluster, n, DrainRequest { force: true, ..minutes(10) }).await.expect("forced");
    }
    cluster.kill(lost);
    let leader = cluster.leader().await;
    let term = cluster.status(leader).await.expect("it runs").term;
    // It hands over neither to the lost node nor to the other drained one.
    for _ in 0..20 {
        append(&mut cluster.logs(leader), "a", &["x"]).await;
        runtime::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(cluster.status(leader).await.expect("it runs").term, term);
    cluster.run(lost);
    cluster.wait_for(lost, "takes over", |group| group.role() == Role::Leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_drains_at_once_one_succeeds_and_a_restart_ends_it() {
    let mut cluster = Cluster::start(3, "").await;
    let highest = quorate_state_machine::level::FormatLevel::HIGHEST.0;
    for n in 0..3 {
        cluster.wait_for(n, "has the highest level", |group| group.level == highest).await;
    }
    for _ in 0..3 {
        let (a, b) = tokio::join!(drain(&cluster, 1, minutes(10)), drain(&cluster, 2, minutes(10)));
        assert!(a.is_err() || b.is_err(), "both can be stopped");
        for n in [1, 2] {
            cluster.kill(n);
            cluster.run(n);
            let ready = async || {
                cluster
                    .try_get(n, "/readyz")
                    .await
                    .filter(|(code, _)| *code == 200)
                    .ok_or("not ready")
            };
            quorate_local::until(Duration::from_secs(30), ready).await.expect("it is in use again");
        }
    }
    let next = async || drain(&cluster, 0, minutes(10)).await;
    quorate_local::until(Duration::from_secs(30), next).await.expect("no drain is left over");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_of_two_voters_can_be_stopped() {
    let cluster = Cluster::start(2, "").await;
    let leader = cluster.leader().await;
    let detail = refused(drain(&cluster, leader, minutes(10)).await, ErrorKind::Conflict);
    assert!(detail.message.contains("a majority of 2 voters"), "{detail:?}");
}
