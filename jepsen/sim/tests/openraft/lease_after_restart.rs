//! A follower may have confirmed a leader's lease just before it restarts. So it must not vote for
//! another node until a whole lease has passed.

use openraft::ReadPolicy;

use crate::openraft::cluster::{Cluster, LEASE};

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_a_followers_restart() {
    let mut cluster = Cluster::start(|config| config.enable_heartbeat = true).await;
    cluster.write(1, "one").await;
    cluster.applied_everywhere("one").await;

    // Node 3 hears nothing from the leader for longer than a lease; node 2 keeps renewing the lease.
    for (one, other) in [(1, 3), (3, 1)] {
        cluster.network.delay_calls((one, other));
        cluster.network.delay_answers((one, other));
    }
    tokio::time::sleep(2 * LEASE).await;
    assert!(cluster.leads(1));

    cluster.crash(2).await;
    cluster.network.delay_calls((1, 2));
    cluster.switch_on(2).await;
    let restarted = tokio::time::Instant::now();
    cluster.lead(3).await;
    cluster.write(3, "two").await;
    assert!(restarted.elapsed() >= LEASE, "a vote took only {:?}", restarted.elapsed());

    let read = cluster.node(1).get_read_linearizer(ReadPolicy::LeaseRead).await;
    assert!(read.is_err(), "the read lacks \"two\", which had been acknowledged");
}
