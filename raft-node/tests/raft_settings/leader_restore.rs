//! A leader need not belong to the quorum that commits an entry. If it restarts without entries
//! that it had not written yet, it must be elected again. Restored as the leader of its old term,
//! it would use their log indexes for other writes.

use quorate_raft_node::raft::settings::Timing;

use crate::raft_settings::cluster::{Cluster, Damage, NODES};

/// Attempts until the leader is back before the followers elect another one.
const ATTEMPTS: usize = 5;

const TIMING: Timing = Timing { heartbeat_ms: 100, election_min_ms: 1500, election_max_ms: 2500 };

/// The leader's disk stalls, and the followers commit a write without it. The leader crashes, loses
/// what it had not written, and is back before the followers elect another one.
async fn scenario() -> Damage {
    for _ in 0..ATTEMPTS {
        let mut cluster = Cluster::start(TIMING, |_| {}).await;
        let at = cluster.write(1, "written").await.expect("a healthy cluster");
        for id in NODES {
            cluster.applied(id, at).await;
        }
        cluster.disk(1).stall();
        let at = cluster.write(1, "not-written-by-the-leader").await;
        let at = at.expect("the followers are a quorum");
        cluster.crash(1).await;
        cluster.restart(1).await;
        let in_time = cluster.term(2) == at.term.0 && cluster.term(3) == at.term.0;
        let (_, at) = cluster.write_by(&NODES, "after").await.expect("a leader writes");
        if in_time {
            return cluster.damage(at).await;
        }
    }
    panic!("in {ATTEMPTS} runs the leader was never back in time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_leader_gives_no_index_to_two_writes() {
    assert_eq!(scenario().await, Damage::default());
}
