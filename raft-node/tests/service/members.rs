//! Members of a group as operators see them: health and log lines.

use std::{collections::BTreeSet, time::Duration};

use quorate_proto::admin::v1::TransferLeaderRequest;
use quorate_raft_node::runtime;

use crate::service::{append, cluster::Cluster, create};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let waited = async {
        while !holds().await {
            runtime::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(runtime::timeout(TIMEOUT, waited).await.is_ok(), "timed out: {what}");
}

#[tokio::test]
async fn one_node_is_a_healthy_cluster() {
    let cluster = Cluster::start(1, "").await;
    let mut logs = cluster.logs(0);
    create(&mut logs, "l").await;
    append(&mut logs, "l", &["a"]).await;
    for path in ["/readyz", "/leader?local=1", "/readyz?max_lag=2s"] {
        until(path, async || cluster.get(0, path).await.0 == 200).await;
    }
    let status = cluster.status(0).await.expect("it answers");
    assert_eq!(status.leader.expect("a leader").node_id, 1);
    assert_eq!(status.quorum_ack_age_ms, Some(0));
}

/// The lines of a node's log that name a leader.
fn leaders(cluster: &Cluster, n: usize) -> Vec<String> {
    let log = cluster.log(n);
    log.lines().filter(|line| line.contains(" leads group=0 ")).map(str::to_owned).collect()
}

#[tokio::test]
async fn each_node_logs_each_change_of_leader_once() {
    let cluster = Cluster::start(3, "").await;
    let first = cluster.leader().await;
    until("all nodes have logged the leader", async || {
        (0..3).all(|n| !leaders(&cluster, n).is_empty())
    })
    .await;
    let hand_over = TransferLeaderRequest { group: 0, to: 0 };
    cluster.admin(first).transfer_leader(hand_over).await.expect("another one leads");
    let next = cluster.leader().await;
    let term = cluster.status(next).await.expect("it answers").term;
    for n in 0..3 {
        let who = match n == next {
            true => "this node leads".to_owned(),
            false => format!("node {} leads", next + 1),
        };
        let now = format!("{who} group=0 term={term} address=");
        until(&now, async || leaders(&cluster, n).iter().any(|line| line.contains(&now))).await;
        let terms = leaders(&cluster, n).into_iter().map(|line| {
            let (_, term) = line.split_once("term=").expect("it says the term");
            term.split(' ').next().expect("a number").to_owned()
        });
        let terms: Vec<String> = terms.collect();
        let once: BTreeSet<&String> = terms.iter().collect();
        assert_eq!(once.len(), terms.len(), "node {}: {terms:?}", n + 1);
    }
}

/// The others have never reached this member since they started. So each attempt fails before
/// its first request.
#[tokio::test]
async fn a_member_that_never_answers_costs_few_attempts_and_lines() {
    /// The time of the measurement, and the most attempts in it. openraft's pauses grow to 500 ms.
    const WINDOW: Duration = Duration::from_secs(3);
    const ATTEMPTS: usize = 40;
    let level = "[log_output]\nlevel = \"info,openraft::replication=debug\"\n";
    let mut cluster = Cluster::start(3, level).await;
    (0..3).for_each(|n| cluster.kill(n));
    let first_lives: Vec<usize> = (0..2).map(|n| cluster.log(n).lines().count()).collect();
    (0..2).for_each(|n| cluster.run(n));
    let leader = cluster.leader().await;
    let before = cluster.log(leader).lines().count();
    // The test measures a rate.
    runtime::sleep(WINDOW).await;
    let log = cluster.log(leader);
    let (details, lines): (Vec<&str>, Vec<&str>) =
        log.lines().skip(before).partition(|line| line.contains(" DEBUG "));
    let attempts = details.iter().filter(|line| line.contains("new stream start")).count();
    assert!((1..ATTEMPTS).contains(&attempts), "{attempts} attempts in {WINDOW:?}");
    assert!(lines.len() < 10, "{lines:#?}");
    let said = || {
        let log = cluster.log(leader);
        let life = log.lines().skip(first_lives[leader]);
        life.filter(|line| line.contains("a peer does not answer")).count()
    };
    until("it is logged", async || said() > 0).await;
    assert_eq!(said(), 1);
}
