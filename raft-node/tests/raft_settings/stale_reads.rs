//! A lease holds only if the followers wait for it to end, which depends on their clocks. So a lease
//! proves nothing, and a read index needs a quorum that answers *now*.

use std::time::Duration;

use openraft::{ReadPolicy, errors::RaftError, raft::linearizable_read::LinearizerOption};
use quorate_raft_node::{
    member::NodeId,
    peer::wire::TransferRequest,
    raft::{group::ReadIndexFailure, settings::Timing, types::alias::Vote},
};
use quorate_state_machine::types::LogPoint;

use crate::raft_settings::cluster::{Cluster, NODES};

/// The lease is long enough for everything that has to happen in it.
const TIMING: Timing = Timing { heartbeat_ms: 100, election_min_ms: 500, election_max_ms: 3000 };

/// Attempts until one is quicker than the old leader's lease.
const ATTEMPTS: usize = 5;

/// The log index of a lease read on node 1, if it returns one.
async fn lease_read(cluster: &Cluster) -> Option<u64> {
    let option = LinearizerOption::from(ReadPolicy::LeaseRead);
    match cluster.group(1).raft().get_read_linearizer(option).await {
        Ok(linearizer) => Some(linearizer.read_log_id().log_id().index()),
        Err(RaftError::APIError(_)) => None,
        Err(RaftError::Fatal(fatal)) => panic!("the core stopped: {fatal}"),
    }
}

/// Node 1 is cut off, and the others elect a leader at once, as if their clocks had jumped. A
/// hand-over of which node 1 knows nothing has that effect. Returns the new leader and a write that
/// it acknowledged.
async fn a_leader_is_replaced_within_its_lease(cluster: &mut Cluster) -> (NodeId, LogPoint) {
    cluster.isolate(1);
    let request = TransferRequest::new(Vote::new_committed(cluster.term(1), 1), 3, None);
    let answer = cluster.group(3).raft().handle_transfer_leader(request).await;
    answer.expect("the core runs").expect("node 3 follows node 1");
    cluster.write_by(&[2, 3], "new").await.expect("nodes 2 and 3 are a quorum")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_read_is_stale_after_an_early_election_and_read_index_is_not() {
    for _ in 0..ATTEMPTS {
        let mut cluster = Cluster::start(TIMING, |_| {}).await;
        let old = cluster.write(1, "old").await.expect("a healthy cluster");
        for id in NODES {
            cluster.applied(id, old).await;
        }
        let (leader, new) = a_leader_is_replaced_within_its_lease(&mut cluster).await;
        let (by_lease, group) = (lease_read(&cluster).await, cluster.group(1));
        let ours = group.read_index(Duration::from_millis(200)).await;
        let never_below = |ours: &Result<LogPoint, ReadIndexFailure>| {
            assert!(ours.as_ref().map_or(true, |at| *at >= new), "stale: {ours:?} before {new:?}");
        };
        never_below(&ours);
        let Some(by_lease) = by_lease else {
            // The lease had expired, so nothing was shown.
            continue;
        };
        assert!(
            by_lease < new.index.0,
            "{by_lease} includes {new:?}: the scenario does not show the problem"
        );
        assert_eq!(ours, Err(ReadIndexFailure::NoQuorum), "at the same moment");

        // A read under way while the old leader learns about the new one.
        let reading = group.read_index(Duration::from_secs(10));
        let healing = async { cluster.network.heal() };
        let (ours, ()) = tokio::join!(reading, healing);
        never_below(&ours);
        // The new leader's reads include it.
        let ours = cluster.group(leader).read_index(Duration::from_secs(10)).await;
        assert!(ours.as_ref().is_ok_and(|at| *at >= new), "{ours:?}");
        return;
    }
    panic!("none of {ATTEMPTS} attempts was quicker than the lease");
}
