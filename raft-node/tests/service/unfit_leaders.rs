//! A leader that can't serve gives way, but only to a node that can.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_local::{
    forward::{self, Direction, Policy, Transit},
    until,
};
use quorate_proto::{
    admin::v1::{Alarm, DrainRequest, StatusRequest, TransferLeaderRequest},
    v1::{AppendConditions, Level, Role},
};
use quorate_raft_node::runtime::{self, Task};
use tokio::net::{TcpListener, TcpStream};

use super::{
    all, append, append_if,
    cluster::{Cluster, TIMEOUT},
    create,
    proxy::Proxy,
    read,
};

/// Longer than it takes an unfit leader to give way.
const VERDICT_WITHIN: Duration = Duration::from_secs(8);

/// A busy machine causes no election with these.
const PATIENT: &str = "[raft]\nheartbeat_ms = 100\nelection_min_ms = 2000\nelection_max_ms = 3000";

/// The end of the path `/quorate.raft.v1.PeerService/Append`, as HTTP/2 compresses it.
const APPEND_PATH: [u8; 6] = [0x62, 0x1a, 0xeb, 0x2d, 0x52, 0x7f];

/// The state of the links between the nodes.
#[derive(Default)]
struct Network {
    /// The nodes whose calls lose large packets.
    wrong_mtu: Vec<usize>,
    /// The nodes whose append lanes deliver nothing, while all their checks succeed.
    loses_entries: Vec<usize>,
    latency: Duration,
    per_byte: Duration,
}

struct Connection {
    network: Arc<Mutex<Network>>,
    loses_large: AtomicBool,
    is_append_lane: AtomicBool,
}

impl Policy for Connection {
    const CHUNK_BYTES: usize = 4096;

    fn transit(&self, length: usize) -> Transit {
        let network = self.network.lock();
        Transit { latency: network.latency, transmission: network.per_byte * length as u32 }
    }

    async fn admit(&self, direction: Direction, chunk: &[u8]) -> bool {
        // The encoding of `Identity.from`, followed by the tag of `Identity.target`.
        let is_from = |n: &usize| chunk.windows(3).any(|bytes| bytes == [0x18, *n as u8 + 1, 0x20]);
        if direction == Direction::Requests && self.network.lock().wrong_mtu.iter().any(is_from) {
            self.loses_large.store(true, Ordering::Relaxed);
        }
        if chunk.windows(APPEND_PATH.len()).any(|bytes| bytes == APPEND_PATH) {
            self.is_append_lane.store(true, Ordering::Relaxed);
        }
        let is_lost_entry = direction == Direction::Requests
            && self.is_append_lane.load(Ordering::Relaxed)
            && self.network.lock().loses_entries.iter().any(is_from);
        if is_lost_entry || (chunk.len() > 1_400 && self.loses_large.load(Ordering::Relaxed)) {
            std::future::pending::<()>().await;
        }
        true
    }
}

async fn on_a_network() -> (Cluster, Arc<Mutex<Network>>) {
    let network = Arc::<Mutex<Network>>::default();
    let proxy = async |from: u16, to: u16| {
        let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
        let network = network.clone();
        runtime::spawn(forward::serve(listener, move |caller, _| {
            let connection = Connection {
                network: network.clone(),
                loses_large: false.into(),
                is_append_lane: false.into(),
            };
            async move {
                let node = TcpStream::connect(("127.0.0.1", to)).await?;
                forward::carry(caller, node, &connection).await
            }
        }));
    };
    let (cluster, _) = Cluster::start_behind(3, PATIENT, proxy).await;
    (cluster, network)
}

/// Creates the log `a`, and returns the leader.
async fn with_a_log(cluster: &Cluster) -> usize {
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    leader
}

/// It compresses to no less than half.
fn incompressible(bytes: usize) -> String {
    (0..bytes / 32).map(|_| uuid::Uuid::new_v4().simple().to_string()).collect()
}

/// The task returns whether the record was acknowledged.
fn append_large(cluster: &Cluster, n: usize, bytes: usize) -> Task<bool> {
    let mut logs = cluster.logs(n);
    let value = incompressible(bytes);
    runtime::spawn(async move {
        append_if(&mut logs, "a", &[&value], AppendConditions::default()).await.is_ok()
    })
}

async fn alarms(cluster: &Cluster, n: usize) -> Vec<Alarm> {
    cluster.admin(n).status(StatusRequest {}).await.expect("a status").into_inner().alarms
}

async fn raised(cluster: &Cluster, n: usize, name: &str) -> Alarm {
    let find = async || {
        let alarms = alarms(cluster, n).await;
        alarms.iter().find(|alarm| alarm.name == name).cloned().ok_or(format!("{alarms:?}"))
    };
    until(TIMEOUT, find).await.expect(name)
}

async fn term(cluster: &Cluster, n: usize) -> u64 {
    cluster.status(n).await.expect("it answers").term
}

/// Waits until another node than `old` leads, and blames it for this fault.
async fn successor(cluster: &Cluster, old: usize, fault: &str) -> usize {
    cluster.wait_for(old, "gives way", |group| group.role() != Role::Leader).await;
    let new = cluster.leader().await;
    assert_ne!(new, old);
    let alarm = raised(cluster, new, "node_unfit").await;
    assert_eq!((alarm.node_id, alarm.critical), (old as u64 + 1, true));
    assert!(alarm.text.contains(fault), "{alarm:?}");
    new
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_loses_large_packets_gives_way() {
    let (cluster, network) = on_a_network().await;
    let old = with_a_log(&cluster).await;
    network.lock().wrong_mtu = vec![old];
    let stuck = append_large(&cluster, old, 8_000);
    let new = successor(&cluster, old, "large packets").await;
    assert!(append_large(&cluster, new, 8_000).await.unwrap());
    assert!(!stuck.await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fault_that_all_nodes_share_raises_an_alarm_and_moves_no_leader() {
    let (cluster, network) = on_a_network().await;
    let leader = with_a_log(&cluster).await;
    let before = term(&cluster, leader).await;
    network.lock().wrong_mtu = vec![0, 1, 2];
    let _stuck = append_large(&cluster, leader, 8_000);
    let (alarm, ()) =
        tokio::join!(raised(&cluster, leader, "commits_stalled"), runtime::sleep(VERDICT_WITHIN));
    assert!(alarm.text.contains(&format!("the entries of node {}", leader + 1)), "{alarm:?}");
    assert_eq!(term(&cluster, leader).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_entry_on_a_slow_line_commits_and_moves_no_leader() {
    let (cluster, network) = on_a_network().await;
    let leader = with_a_log(&cluster).await;
    let before = term(&cluster, leader).await;
    network.lock().per_byte = Duration::from_micros(50);
    let slow = append_large(&cluster, leader, 440_000);
    runtime::sleep(VERDICT_WITHIN).await;
    assert!(!slow.is_finished());
    assert!(slow.await.unwrap());
    assert_eq!(term(&cluster, leader).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_round_trip_above_the_heartbeat_interval_only_slows_reads_and_elections() {
    let (mut cluster, network) = on_a_network().await;
    let leader = with_a_log(&cluster).await;
    let before = term(&cluster, leader).await;
    network.lock().latency = Duration::from_millis(100);
    for n in 0..3 {
        read(&mut cluster.logs(n), all("a", Level::Linearizable)).await.expect("a proof");
    }
    assert_eq!(term(&cluster, leader).await, before);
    cluster.kill(leader);
    append(&mut cluster.logs(cluster.leader().await), "a", &["after"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_clients_cannot_reach_gives_way_until_it_has_recovered() {
    let (cluster, proxies) = Cluster::start_with_client_proxies(3, PATIENT).await;
    let old = with_a_log(&cluster).await;
    proxies[old].cut().await;
    let new = successor(&cluster, old, "address for clients").await;

    let request = || TransferLeaderRequest { group: 0, to: old as u64 + 1 };
    let hand_back = async || cluster.admin(new).transfer_leader(request()).await;
    let refusal = hand_back().await.expect_err("it is unfit");
    assert!(refusal.message().contains("unfit to lead"), "{refusal}");
    let drain = cluster.admin(new).drain(DrainRequest::default()).await;
    let refusal = drain.expect_err("the group can't rely on the old leader");
    assert!(refusal.message().contains("unfit to lead"), "{refusal}");
    proxies[old].reconnect();
    until(TIMEOUT, hand_back).await.expect("it has recovered");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_followers_cannot_call_gives_way_and_reports_no_outage() {
    let (cluster, proxies) = Cluster::start_behind(3, PATIENT, Proxy::start).await;
    let old = with_a_log(&cluster).await;
    proxies[old].cut().await;
    let new = successor(&cluster, old, "address for peers").await;
    let follower = 3 - old - new;
    read(&mut cluster.logs(follower), all("a", Level::Linearizable)).await.expect("a proof");

    // The old leader never hears the new one, and the alarm's delay is 3 s.
    runtime::sleep(Duration::from_secs(5)).await;
    let alarms = alarms(&cluster, old).await;
    assert!(alarms.iter().all(|alarm| alarm.name != "no_leader"), "{alarms:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_that_use_up_the_leaders_connections_cause_no_election() {
    let mut cluster = Cluster::start_with_files(3, 400).await;
    let leader = with_a_log(&cluster).await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    // The only witness has to connect anew, when no place is left.
    followers.iter().for_each(|n| cluster.kill(*n));
    let mut callers = Vec::new();
    loop {
        let mut caller = cluster.admin(leader);
        if caller.status(StatusRequest {}).await.is_err() {
            break;
        }
        callers.push(caller);
    }
    cluster.run(followers[0]);
    runtime::sleep(VERDICT_WITHIN).await;
    let status = callers[0].status(StatusRequest {}).await.expect("a status").into_inner();
    assert!(status.alarms.iter().all(|alarm| alarm.name != "node_unfit"), "{:?}", status.alarms);
    assert!(!cluster.log(leader).contains("gave way"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_commits_nothing_gives_way_although_all_checks_succeed() {
    let (cluster, network) = on_a_network().await;
    let first = with_a_log(&cluster).await;
    // Not even the first entry of its term gets through.
    let faulty = (first + 1) % 3;
    network.lock().loses_entries = vec![faulty];
    let request = TransferLeaderRequest { group: 0, to: faulty as u64 + 1 };
    cluster.admin(first).transfer_leader(request).await.expect("it can be elected");
    cluster.wait_for(faulty, "leads", |group| group.role() == Role::Leader).await;
    let new = successor(&cluster, faulty, "did not reach the other nodes").await;
    append(&mut cluster.logs(new), "a", &["after"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unexplained_stall_that_all_nodes_share_moves_the_leader_only_once() {
    let (cluster, network) = on_a_network().await;
    let old = with_a_log(&cluster).await;
    network.lock().loses_entries = vec![0, 1, 2];
    let _stuck = append_large(&cluster, old, 100);
    cluster.wait_for(old, "gives way", |group| group.role() != Role::Leader).await;
    let other_leader = async || {
        let leader = cluster.status(old).await.and_then(|group| group.leader);
        leader.filter(|leader| leader.node_id != old as u64 + 1).ok_or("no other node leads")
    };
    let leader = until(TIMEOUT, other_leader).await.expect("a successor");
    let new = leader.node_id as usize - 1;
    raised(&cluster, new, "commits_stalled").await;
    runtime::sleep(VERDICT_WITHIN).await;
    network.lock().loses_entries.clear();
    append(&mut cluster.logs(new), "a", &["after"]).await;
    assert_eq!(term(&cluster, new).await, leader.term);
}

mod long_running {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn clients_wait_for_a_slow_line_between_the_nodes_and_send_nothing_twice() {
        let (cluster, network) = on_a_network().await;
        let leader = with_a_log(&cluster).await;
        let timeout = Duration::from_secs(6);
        let client = crate::service::splits::sdk(&cluster).with_timeout(timeout);
        let producer = client.producer("a").delivery_timeout(Some(timeout)).open().await.unwrap();
        network.lock().per_byte = Duration::from_micros(50);
        let began = runtime::now();
        let batch = quorate_client::Batch::of([incompressible(220_000)]).unwrap();
        let (single, produced) =
            tokio::join!(client.append("a", [incompressible(220_000)]), async {
                producer.append_batch(batch).await?.await
            });
        assert!(!single.unwrap().deduplicated && !produced.unwrap().deduplicated);
        assert!(began.elapsed() > timeout);
        network.lock().per_byte = Duration::ZERO;
        assert_eq!(
            read(&mut cluster.logs(leader), all("a", Level::Linearizable)).await.unwrap().0.len(),
            2
        );
    }
}
