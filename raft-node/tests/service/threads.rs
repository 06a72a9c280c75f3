//! Groups on several threads for consensus.

use std::{collections::BTreeMap, fs, path::PathBuf};

use quorate_proto::v1::{CreateLogRequest, Level};

use super::{all, append, cluster::Cluster, read};

const GROUPS: usize = 3;
const APPENDS: u64 = 200;

/// How often each thread for consensus has gone to sleep.
fn sleeps(cluster: &Cluster) -> BTreeMap<PathBuf, u64> {
    let process = cluster.process(0).id().expect("it runs");
    let threads = fs::read_dir(format!("/proc/{process}/task")).expect("it runs").flatten();
    let counts = threads.filter_map(|thread| {
        let status = fs::read_to_string(thread.path().join("status")).ok()?;
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let count = field("voluntary_ctxt_switches:")?.parse().ok()?;
        (field("Name:")? == "raft").then(|| (thread.path(), count))
    });
    counts.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_group_works_on_its_thread_and_a_restart_may_change_their_number() {
    let settings = |threads| format!("groups = {GROUPS}\n[raft]\nthreads = {threads}");
    let mut cluster = Cluster::start(1, &settings(GROUPS)).await;
    let (mut logs, mut by_group) = (cluster.logs(0), BTreeMap::new());
    for name in (0..32).map(|n| format!("log-{n}")) {
        let request = CreateLogRequest { name: name.clone(), ..Default::default() };
        let log = logs.create_log(request).await.unwrap().into_inner().log.unwrap();
        by_group.insert(log.group, name);
    }
    assert_eq!(by_group.len(), GROUPS);

    let values: Vec<String> = (0..APPENDS).map(|n| n.to_string()).collect();
    let mut busiest = BTreeMap::new();
    for (group, log) in &by_group {
        let before = sleeps(&cluster);
        for value in &values {
            append(&mut logs, log, &[value]).await;
        }
        let during = |(thread, after)| (after - before.get(&thread).unwrap_or(&0), thread);
        let (_, thread) = sleeps(&cluster).into_iter().map(during).max().unwrap();
        assert_eq!(busiest.insert(thread, group), None, "group {group} shares a thread");
    }

    cluster.kill(0);
    cluster.write_config(0, &settings(2));
    cluster.run(0);
    cluster.leader().await;
    for log in by_group.values() {
        let (found, _) = read(&mut cluster.logs(0), all(log, Level::Linearizable)).await.unwrap();
        assert_eq!(found, values);
    }
}
