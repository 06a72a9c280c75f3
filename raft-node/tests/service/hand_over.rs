//! A leader gives up its term only for a voter that can win.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use quorate_local::{
    forward::{self, Direction, Policy},
    until,
};
use quorate_proto::{
    admin::v1::{
        DrainMemberRequest, DrainRequest, RecentRequest, StatusRequest, TransferLeaderRequest,
    },
    raft::v1::{TransferLeader, Vote},
    v1::{Effect, ErrorKind},
};
use quorate_raft_node::runtime;
use tokio::net::{TcpListener, TcpStream};

use super::{
    alarms, append,
    cluster::{Cluster, TIMEOUT},
    create, refused,
};

/// A proxy for a peer port that closes the connection of each request with certain bytes.
#[derive(Clone, Default)]
struct Firewall(Arc<Mutex<Option<Bytes>>>);

impl Policy for Firewall {
    async fn admit(&self, direction: Direction, chunk: &[u8]) -> bool {
        let occurs = |bytes: &Bytes| chunk.windows(bytes.len()).any(|part| part == &bytes[..]);
        direction == Direction::Answers || !self.0.lock().as_ref().is_some_and(occurs)
    }
}

impl Firewall {
    async fn start(from: u16, to: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
        let this = Self::default();
        let policy = this.clone();
        runtime::spawn(forward::serve(listener, move |caller, _| {
            let policy = policy.clone();
            async move {
                let node = TcpStream::connect(("127.0.0.1", to)).await?;
                forward::carry(caller, node, &policy).await
            }
        }));
        this
    }

    /// Every frame has the identity of its sender's disk.
    async fn block(&self, cluster: &Cluster, caller: usize) {
        let status = cluster.admin(caller).status(StatusRequest {}).await.expect("it runs");
        *self.0.lock() = Some(status.into_inner().node_uuid);
    }
}

fn id(n: usize) -> u64 {
    n as u64 + 1
}

fn transfer_to(n: usize) -> TransferLeaderRequest {
    TransferLeaderRequest { group: 0, to: id(n) }
}

async fn term(cluster: &Cluster, n: usize) -> u64 {
    cluster.status(n).await.expect("it runs").term
}

/// Returns the leader, once all `nodes` have its entries.
async fn settled(cluster: &Cluster, nodes: usize) -> usize {
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    let index = cluster.applied(leader).await;
    for n in 0..nodes {
        cluster.wait_for(n, "has caught up", |group| group.applied_index >= index).await;
    }
    leader
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_cannot_call_or_is_down_causes_no_election() {
    let (mut cluster, firewalls) = Cluster::start_behind(3, "", Firewall::start).await;
    let leader = settled(&cluster, 3).await;
    let before = term(&cluster, leader).await;
    let target = (leader + 1) % 3;
    for firewall in &firewalls {
        firewall.block(&cluster, target).await;
    }
    let answer = cluster.admin(leader).transfer_leader(transfer_to(target)).await;
    let refusal = answer.expect_err("it could not ask for votes");
    assert!(refusal.message().contains("still leads"), "{refusal:?}");

    cluster.kill(target);
    let answer = cluster.admin(leader).transfer_leader(transfer_to(target)).await;
    let refusal = refused(answer, ErrorKind::Unavailable);
    assert_eq!(refusal.effect(), Effect::None);
    assert!(refusal.message.contains("does not answer"), "{refusal:?}");
    append(&mut cluster.logs(leader), "a", &["x"]).await;
    assert_eq!(term(&cluster, leader).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_needed_while_the_others_cannot_reach_each_other() {
    let (cluster, firewalls) = Cluster::start_behind(3, "", Firewall::start).await;
    let leader = settled(&cluster, 3).await;
    let caller = (leader + 1) % 3;
    let called = (leader + 2) % 3;
    firewalls[called].block(&cluster, caller).await;
    let link = format!("node {} can't reach node {}", id(caller), id(called));
    let names_the_link = async || {
        let answer = cluster.admin(leader).drain(DrainRequest::default()).await;
        let refusal = answer.expect_err("the node is needed");
        if refusal.message().contains(&link) { Ok(()) } else { Err(refusal) }
    };
    until(TIMEOUT, names_the_link).await.expect("the reason");
    let text = format!("Node {} can't reach node {}, which is up.", id(caller), id(called));
    let page = alarms::until(&cluster, leader, "names the link", |page| {
        page["verdict"]["text"].as_str().is_some_and(|verdict| verdict.starts_with(&text))
    })
    .await;
    assert_eq!(page["verdict"]["level"], "warning", "{page}");
    let drain = async || cluster.admin(caller).drain(DrainRequest::default()).await;
    until(TIMEOUT, drain).await.expect("the others don't need that link");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_passes_over_a_voter_that_is_down() {
    let mut cluster = Cluster::start(5, "").await;
    let old = settled(&cluster, 5).await;
    let before = term(&cluster, old).await;
    // Its log is as long as any other.
    cluster.kill(if old == 4 { 3 } else { 4 });
    cluster.stop(old).await;
    let new = cluster.leader().await;
    assert_eq!(term(&cluster, new).await, before + 1);
    let recent = cluster.admin(new).recent(RecentRequest {}).await.expect("it runs").into_inner();
    let change = recent.leader_changes.iter().find(|change| change.term == before + 1);
    assert!(change.is_some_and(|change| change.handed_over), "{change:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_passed_on_without_the_client_ports_of_other_nodes() {
    let (cluster, proxies) = Cluster::start_with_client_proxies(3, "").await;
    let old = settled(&cluster, 3).await;
    let asked = (old + 1) % 3;
    let target = (old + 2) % 3;
    for proxy in &proxies {
        proxy.cut().await;
    }
    let anyone = TransferLeaderRequest { group: 0, to: 0 };
    refused(cluster.admin(asked).transfer_leader(anyone).await, ErrorKind::NotLeader);
    let transfer = async || cluster.admin(asked).transfer_leader(transfer_to(target)).await;
    until(TIMEOUT, transfer).await.expect("a hand-over");
    assert_eq!(cluster.leader().await, target);

    let request = DrainMemberRequest { node_id: id(target), drain: None };
    until(TIMEOUT, async || cluster.admin(asked).drain_member(request).await)
        .await
        .expect("a drain");
    assert_ne!(cluster.leader().await, target);
    let second = DrainMemberRequest { node_id: id(old), drain: None };
    let is_refused = async || {
        let refusal = cluster.admin(asked).drain_member(second).await.expect_err("it is needed");
        if refusal.message().contains("is drained") { Ok(()) } else { Err(refusal) }
    };
    until(TIMEOUT, is_refused).await.expect("the reason");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_elected_again_reports_its_failed_handover() {
    let (cluster, firewalls) = Cluster::start_behind(3, "", Firewall::start).await;
    let leader = settled(&cluster, 3).await;
    let vote = Vote { term: term(&cluster, leader).await, node_id: id(leader), committed: true };
    // The others start no election for a while, and the request for one never arrives.
    for n in (0..3).filter(|n| *n != leader) {
        let forced = DrainRequest { force: true, ..DrainRequest::default() };
        cluster.admin(n).drain(forced).await.expect("it is forced");
        let request = TransferLeader { from_leader: Some(vote), to: id(n), last_log: None };
        *firewalls[n].0.lock() = Some(request.encode_to_vec().into());
    }
    let anyone = TransferLeaderRequest { group: 0, to: 0 };
    let refusal = refused(cluster.admin(leader).transfer_leader(anyone).await, ErrorKind::Invalid);
    assert!(refusal.message.contains("did not win its election"), "{refusal:?}");
    append(&mut cluster.logs(leader), "a", &["x"]).await;
}
