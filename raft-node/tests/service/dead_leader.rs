//! A leader whose process is gone is replaced without any timeout.

use std::time::Duration;

use quorate_local::until;
use quorate_proto::v1::{Effect, ErrorKind, Level};
use quorate_raft_node::runtime;

use super::{
    all, append, append_here,
    cluster::{Cluster, TIMEOUT},
    create, read, refused,
};

/// Much longer than the test waits for a leader.
const NO_TIMEOUTS: &str = "[raft]\nelection_min_ms = 300000\nelection_max_ms = 400000";

/// A cluster whose nodes all have one record, and its leader.
async fn with_a_record() -> (Cluster, usize) {
    let cluster = Cluster::start(3, NO_TIMEOUTS).await;
    let old = cluster.leader().await;
    create(&mut cluster.logs(old), "a").await;
    append(&mut cluster.logs(old), "a", &["before"]).await;
    for n in 0..3 {
        read(&mut cluster.logs(n), all("a", Level::Linearizable)).await.expect("it follows");
    }
    (cluster, old)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_long_before_its_lease_ends() {
    let (mut cluster, old) = with_a_record().await;
    cluster.kill(old);
    let logs = &mut cluster.logs(cluster.leader().await);
    append(logs, "a", &["after"]).await;
    let (values, _) = read(logs, all("a", Level::Linearizable)).await.expect("a read");
    assert_eq!(values, ["before", "after"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_waits_for_a_successor_and_is_refused_if_there_is_none() {
    /// A little less than the time for which a node holds commands.
    const HELD_FOR: Duration = Duration::from_millis(200);
    let (mut cluster, old) = with_a_record().await;
    let survivor = (old + 1) % 3;
    cluster.kill((old + 2) % 3);
    let before_kill = runtime::now();
    cluster.kill(old);
    let has_noticed = async || match cluster.log(survivor).contains("a leader's process is gone") {
        true => Ok(()),
        false => Err("it has not noticed"),
    };
    until(TIMEOUT, has_noticed).await.expect("its connection is refused");

    let logs = &mut cluster.logs(survivor);
    let answer = append_here(logs, "a", &["held"]).await;
    assert_eq!(refused(answer, ErrorKind::NotLeader).effect(), Effect::None);
    assert!(before_kill.elapsed() >= HELD_FOR);
}
