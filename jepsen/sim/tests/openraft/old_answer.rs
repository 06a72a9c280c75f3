//! A leader must not count a late answer to an old append as the answer to a request that it has only
//! just sent. It would confirm its leadership with it, and serve a stale linearizable read.
//!
//! The answers are easy to confuse: a request that carries only a new commit index ends at the same log
//! id as the append before it, however much later it was sent.

use openraft::{LinearizerOption, ReadPolicy};

use crate::openraft::cluster::{Cluster, LEASE, until};

#[tokio::test(start_paused = true)]
async fn an_old_answer_never_counts_for_a_later_request() {
    let cluster = Cluster::start(|_| ()).await;
    let network = &cluster.network;
    cluster.write(1, "one").await;
    cluster.applied_everywhere("one").await;

    // Both followers store "two", but their answers are late. From then on, so is everything else between
    // node 1 and the others, in both directions.
    network.delay_answers((2, 1));
    network.delay_answers((3, 1));
    let old_leader = cluster.node(1);
    let two = tokio::spawn(async move { old_leader.client_write("two".to_owned()).await });
    until("both have it", || cluster.log(2).has("two") && cluster.log(3).has("two")).await;
    for way in [(1, 2), (1, 3), (2, 1), (3, 1)] {
        network.delay_calls(way);
    }

    // The others elect node 2, and it acknowledges "three".
    tokio::time::sleep(2 * LEASE).await;
    cluster.lead(2).await;
    cluster.write(2, "three").await;

    // After that, a client reads at node 1, which asks for a confirmation and gets none.
    let before = network.heartbeats((1, 3));
    let old_leader = cluster.node(1);
    let read = tokio::spawn(async move {
        let confirmed = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(10 * LEASE);
        let linearizer =
            old_leader.get_read_linearizer(confirmed).await.map_err(|e| e.to_string())?;
        linearizer.await_ready(&old_leader).await.map_err(|e| e.to_string())
    });
    until("it asks", || network.heartbeats((1, 3)) > before).await;
    assert!(!read.is_finished());

    // One old answer commits "two" at node 1, which tells node 3 the new commit index in an empty append.
    // Then node 3's old answer arrives, to the append before that.
    let before = network.appends((1, 3));
    network.deliver_answers((2, 1));
    until("it tells the new commit index", || network.appends((1, 3)) > before).await;
    assert!(!read.is_finished(), "one answer to an old request is no quorum");
    network.deliver_answers((3, 1));

    let read = read.await.expect("no panic");
    assert!(read.is_err(), "the read lacks \"three\", which had been acknowledged: {read:?}");
    two.await.expect("no panic").expect("it was committed");
}
