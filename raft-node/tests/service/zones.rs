//! Nodes in several zones: everybody knows them, and leaderships go where the cluster prefers them.

use std::time::Duration;

use quorate_local::until;
use quorate_proto::{
    admin::v1::{DrainRequest, PreferLeadersRequest, StatusRequest},
    v1::{DescribeLogRequest, ErrorKind, Role},
};

use super::{
    access::{by, change, closed, principal},
    append,
    cluster::Cluster,
    create, refused,
};

/// Node 1 is in zone-1, and so on.
const ZONES: &str = "zone = \"zone-{id}\"";

/// For several moves, each after its quiet period.
const TIMEOUT: Duration = Duration::from_secs(90);

fn zone(n: usize) -> String {
    format!("zone-{}", n + 1)
}

/// The preference, if these are the numbers of the nodes.
fn prefer(nodes: &[usize]) -> PreferLeadersRequest {
    PreferLeadersRequest { zones: nodes.iter().map(|n| zone(*n)).collect() }
}

async fn leads(cluster: &Cluster, n: usize) {
    let look = async || match cluster.status(n).await {
        Some(group) if group.role() == Role::Leader => Ok(()),
        group => Err(format!("{group:?}")),
    };
    let found = until(TIMEOUT, look).await;
    found.unwrap_or_else(|error| panic!("node {} does not lead: {error}", n + 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_tells_the_zones_of_all() {
    let cluster = Cluster::start(3, ZONES).await;
    let all = [0, 1, 2].map(zone);
    for n in 0..3 {
        let known = |group: &quorate_proto::admin::v1::GroupStatus| {
            let members = group.members.iter().flat_map(|list| &list.nodes);
            members.map(|member| &member.zone).eq(&all)
        };
        cluster.wait_for(n, "knows all zones", known).await;
        let status = cluster.admin(n).status(StatusRequest {}).await.expect("it answers");
        assert_eq!(status.into_inner().zone, all[n]);
        let (_, page) = cluster.get(n, "/overview").await;
        let page: serde_json::Value = serde_json::from_str(&page).expect("JSON");
        let shown = page["nodes"].as_array().expect("a list").iter().map(|node| &node["zone"]);
        assert!(shown.eq(&all), "{page}");
    }
    create(&mut cluster.logs(cluster.leader().await), "a").await;
    let describe = DescribeLogRequest { name: "a".to_owned(), ..Default::default() };
    let described = cluster.logs(1).describe_log(describe).await.expect("any node answers");
    assert_eq!(described.into_inner().header.expect("a header").zone, all[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaderships_go_to_the_preferred_zone_and_come_back_to_it() {
    let mut cluster = Cluster::start(3, ZONES).await;
    let first = cluster.leader().await;
    let (best, second) = ((first + 1) % 3, (first + 2) % 3);
    create(&mut cluster.logs(first), "a").await;
    let request = prefer(&[best, second]);
    let answer = cluster.admin(first).prefer_leaders(request.clone()).await.expect("the leader");
    let members = answer.into_inner().members.expect("the members");
    assert_eq!(members.leaders_in, request.zones);
    leads(&cluster, best).await;
    append(&mut cluster.logs(best), "a", &["1"]).await;

    // The node that is elected while it is down keeps the leadership until all are up again.
    cluster.kill(best);
    cluster.leader().await;
    cluster.run(best);
    leads(&cluster, best).await;
    append(&mut cluster.logs(best), "a", &["2"]).await;

    // The next zone leads while the node is drained.
    let minutes = DrainRequest { for_ms: 600_000, ..DrainRequest::default() };
    cluster.admin(best).drain(minutes).await.expect("all nodes are there");
    leads(&cluster, second).await;
    let end = DrainRequest { end: true, ..DrainRequest::default() };
    cluster.admin(best).drain(end).await.expect("it is taken back");
    leads(&cluster, best).await;

    // All have it on their disks.
    for n in 0..3 {
        cluster.kill(n);
    }
    for n in 0..3 {
        cluster.run(n);
    }
    leads(&cluster, best).await;
    let group = cluster.status(best).await.expect("it answers");
    assert_eq!(group.members.expect("the members").leaders_in, request.zones);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_choose_the_zones_of_leaders() {
    let (cluster, leader) = closed(ZONES).await;
    let operator = principal("operator", &[("operate", "*")]);
    change(&cluster, leader, "root", vec![operator], &[]).await.expect("the administrator");
    let mut admin = cluster.admin(leader);
    let answer = admin.prefer_leaders(by("operator", prefer(&[leader]))).await;
    let members = answer.expect("an operator may").into_inner().members.expect("the members");
    assert_eq!(members.leaders_in, [zone(leader)]);
    let other = (leader + 1) % 3;
    let elsewhere = cluster.admin(other).prefer_leaders(by("operator", prefer(&[]))).await;
    let refusal = refused(elsewhere, ErrorKind::NotLeader);
    assert_eq!(refusal.leader.expect("it knows the leader").node_id, leader as u64 + 1);
    let twice = by("operator", prefer(&[1, 1]));
    refused(admin.prefer_leaders(twice).await, ErrorKind::Invalid);
    let none = admin.prefer_leaders(by("operator", prefer(&[]))).await.expect("an operator may");
    assert!(none.into_inner().members.expect("the members").leaders_in.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_request_does_not_succeed_without_a_quorum() {
    let mut cluster = Cluster::start(3, ZONES).await;
    let leader = cluster.leader().await;
    let mut admin = cluster.admin(leader);
    admin.prefer_leaders(prefer(&[leader])).await.expect("there is a quorum");
    (0..3).filter(|n| *n != leader).for_each(|n| cluster.kill(n));
    for attempt in 1..=2 {
        let mut request = tonic::Request::new(prefer(&[]));
        request.set_timeout(Duration::from_millis(300));
        let answer = admin.prefer_leaders(request).await;
        assert!(answer.is_err(), "attempt {attempt}: {answer:?}");
    }
}
