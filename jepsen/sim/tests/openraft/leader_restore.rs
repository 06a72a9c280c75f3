//! A leader that restarts must win an election, even with `Config::enable_leader_restore`. It need not have
//! been in the quorum that committed its last entries. If it had not flushed them, they are lost, and in
//! the same term it would use their log ids again.

use crate::openraft::cluster::{Cluster, LEASE};

#[tokio::test(start_paused = true)]
async fn a_leader_that_lost_entries_is_not_restored() {
    let mut cluster = Cluster::start(|_| ()).await;
    cluster.write(1, "one").await;
    cluster.applied_everywhere("one").await;

    // The followers are the quorum that stores "two"; the leader's own disk is slow.
    cluster.log(1).stick();
    let two = cluster.write(1, "two").await;
    cluster.crash(1).await;
    assert_eq!(cluster.log(1).at(two.index), None, "it was not flushed");

    cluster.switch_on(1).await;
    tokio::time::sleep(2 * LEASE).await;
    assert!(!cluster.leads(1), "it lacks a committed entry");

    cluster.lead(2).await;
    cluster.write(2, "three").await;
    cluster.applied_everywhere("three").await;
    assert_eq!(cluster.values(1), ["one", "two", "three"]);
}
