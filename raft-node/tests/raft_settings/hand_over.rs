//! A candidate marks an election that its leader has asked for with a flag, in every release. The
//! flag must end that leader's lease, even on a voter that the leader's own message has not reached.

use quorate_proto::raft::v1 as pb;
use quorate_raft_node::{
    peer::{handler::PeerHandler, wire},
    raft::settings::Timing,
};

use crate::raft_settings::cluster::{Cluster, NODES};

/// The lease outlasts the test.
const TIMING: Timing =
    Timing { heartbeat_ms: 100, election_min_ms: 60_000, election_max_ms: 60_001 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_current_leaders_hand_over_ends_its_lease() {
    let mut cluster = Cluster::start(TIMING, |_| {}).await;
    let at = cluster.write(1, "before").await.expect("a healthy cluster");
    for id in NODES {
        cluster.applied(id, at).await;
    }
    // Node 1 must not learn of the new term from node 2.
    cluster.isolate(1);
    for voter in [1, 2] {
        let grants = async |term, leadership_transfer| {
            let frame = pb::VoteRequest {
                vote: Some(pb::Vote { term, node_id: 3, committed: false }),
                last_log: Some(pb::RaftLogId { term: at.term.0, index: at.index.0 }),
                leadership_transfer,
            };
            let request = wire::vote_request(&frame).expect("a valid frame");
            let answer = PeerHandler::vote(cluster.group(voter).raft(), request).await;
            answer.expect("the core runs").vote_granted
        };
        assert!(!grants(at.term.0 + 1, false).await, "node {voter}: an ordinary election");
        assert!(!grants(at.term.0 + 2, true).await, "node {voter}: another leader's hand-over");
        assert!(grants(at.term.0 + 1, true).await, "node {voter}: this leader's hand-over");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_recovers_from_a_transfer_to_a_node_that_is_down() {
    let timing = Timing { heartbeat_ms: 100, election_min_ms: 500, election_max_ms: 1000 };
    let mut cluster = Cluster::start(timing, |_| {}).await;
    cluster.crash(3).await;
    let (leader, before) = cluster.write_by(&[1, 2], "before").await.expect("a quorum");
    cluster.group(leader).transfer_leadership(3).await.expect("the core runs");
    let (_, after) = cluster.write_by(&[1, 2], "after").await.expect("a leader accepts writes");
    assert!(after.term > before.term);
}
