//! `Group::end_lease` tells the core of a hand-over from the leader to itself. openraft does not
//! document what that does, so this pins it.

use quorate_raft_node::{
    member::NodeId,
    peer::wire::VoteRequest,
    raft::{group::Leader, settings::Timing, types::alias::Vote},
};
use quorate_state_machine::types::Term;

use crate::raft_settings::cluster::Cluster;

/// No lease expires during the test.
const TIMING: Timing =
    Timing { heartbeat_ms: 100, election_min_ms: 300_000, election_max_ms: 400_000 };

/// Whether the core of `voter` grants a pre-vote to a candidate with the same log.
async fn grants(cluster: &Cluster, voter: NodeId, candidate: NodeId) -> bool {
    let raft = cluster.group(voter).raft();
    let last = raft.with_raft_state(|state| state.log_ids.last().copied()).await;
    let vote = Vote::new(cluster.term(voter) + 1, candidate);
    let request = VoteRequest::new(vote, last.expect("its core runs"));
    raft.pre_vote(request).await.expect("its core runs").vote_granted
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_ends_only_its_own_lease_and_for_the_rest_of_the_term() {
    let mut cluster = Cluster::start(TIMING, |_| {}).await;
    let before = cluster.write(1, "before").await.expect("a healthy cluster");
    cluster.applied(2, before).await;
    cluster.applied(3, before).await;
    let leader = Leader { id: 1, client_address: String::new(), term: before.term };

    let earlier = Leader { term: Term(before.term.0 - 1), ..leader.clone() };
    cluster.group(2).end_lease(&earlier).await.expect("its core runs");
    assert!(!grants(&cluster, 2, 3).await, "the call was about another term");

    cluster.group(2).end_lease(&leader).await.expect("its core runs");
    assert!(grants(&cluster, 2, 3).await);
    assert!(!grants(&cluster, 3, 2).await, "the other follower keeps its lease");

    let after = cluster.write(1, "after").await.expect("node 1 still leads");
    cluster.applied(2, after).await;
    cluster.applied(3, after).await;
    assert_eq!(cluster.term(2), before.term.0);
    assert!(grants(&cluster, 2, 3).await, "the leader's messages don't renew the lease");

    cluster.crash(1).await;
    cluster.group(3).end_lease(&leader).await.expect("its core runs");
    cluster.group(3).raft().trigger().elect(true).await.expect("its core runs");
    cluster.leader(&[3]).await;
    let next = cluster.write(3, "next").await.expect("node 3 leads");
    cluster.applied(2, next).await;
    assert!(!grants(&cluster, 2, 1).await, "the next leader has a lease");
}
