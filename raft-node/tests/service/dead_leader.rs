//! A leader whose process is gone is replaced without any timeout.

use quorate_proto::v1::Level;

use super::{all, append, cluster::Cluster, create, read};

/// Much longer than the test waits for a leader.
const NO_TIMEOUTS: &str = "[raft]\nelection_min_ms = 300000\nelection_max_ms = 400000";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_long_before_its_lease_ends() {
    let mut cluster = Cluster::start(3, NO_TIMEOUTS).await;
    let old = cluster.leader().await;
    create(&mut cluster.logs(old), "a").await;
    append(&mut cluster.logs(old), "a", &["before"]).await;
    for n in 0..3 {
        read(&mut cluster.logs(n), all("a", Level::Linearizable)).await.expect("it follows");
    }

    cluster.kill(old);
    let logs = &mut cluster.logs(cluster.leader().await);
    append(logs, "a", &["after"]).await;
    let (values, _) = read(logs, all("a", Level::Linearizable)).await.expect("a read");
    assert_eq!(values, ["before", "after"]);
}
