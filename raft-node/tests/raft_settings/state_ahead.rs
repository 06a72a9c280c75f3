//! Other nodes may commit an entry that this node's log has not written yet. Once applied, it may
//! become durable in the node's state first. A crash then leaves a state that is ahead of the log.

use quorate_raft_node::raft::settings::Timing;

use crate::raft_settings::cluster::{Cluster, Damage, NODES};

/// A node with a stalled disk can't win an election, so a pause of the machine must not cause one.
const TIMING: Timing = Timing { heartbeat_ms: 100, election_min_ms: 1500, election_max_ms: 2500 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_ahead_of_its_log_is_no_loss() {
    let mut cluster = Cluster::start(TIMING, |_| {}).await;
    let at = cluster.write_as_leader(1, "before").await;
    for id in NODES {
        cluster.applied(id, at).await;
    }
    cluster.disk(1).stall();
    let mut ahead = at;
    for n in 0..5 {
        ahead = cluster.write(1, &format!("ahead-{n}")).await.expect("2 and 3 are a quorum");
    }
    cluster.applied(1, ahead).await;
    let durable = cluster.group(1).store().flush().expect("the state's own disk is well");
    assert_eq!(durable, Some(ahead), "the state is ahead of the log");

    // Twice, because the first start repairs the log and the second one reads the result.
    for round in 0..2 {
        cluster.crash(1).await;
        cluster.restart(1).await;
        let (_, at) = cluster.write_by(&NODES, &format!("after-{round}")).await.expect("a quorum");
        assert_eq!(cluster.damage(at).await, Damage::default(), "round {round}");
    }
    // It can lead, and bring a node up to date that was away.
    cluster.crash(3).await;
    let at = cluster.write_as_leader(1, "by-node-1").await;
    cluster.restart(3).await;
    assert_eq!(cluster.damage(at).await, Damage::default());
}
