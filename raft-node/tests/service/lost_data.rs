//! A node that lost a part of its Raft log has forgotten promises, so it must not come back.
//! It exits with the reason, and the others continue without it.

use std::fs;

use crate::service::{append, cluster::Cluster, create};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_raft_log_refuses_to_start() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let victim = (leader + 1) % 3;
    create(&mut cluster.logs(leader), "a").await;
    append(&mut cluster.logs(leader), "a", &["0"]).await;
    let data = cluster.data_dir(victim);
    let aside = data.with_extension("aside");
    let done = append(&mut cluster.logs(leader), "a", &["all have it"]).await;
    let index = done.stamp.expect("where it is").log_index;
    cluster.wait_for(victim, "has it too", |g| g.applied_index >= index).await;
    cluster.kill(victim);
    let lost = data.join("log");
    fs::rename(&lost, &aside).expect("taking it away");
    fs::create_dir(&lost).expect("an empty one");
    cluster.run(victim);
    let (code, last) = cluster.ended(victim).await;
    assert!(code.is_some_and(|code| code == 78 || code == 74), "{code:?} {last}");
    assert!(last.contains("quorate-node rebuild"), "no advice in the message: {last}");

    let leader = cluster.leader().await;
    append(&mut cluster.logs(leader), "a", &["without it"]).await;
    fs::remove_dir(&lost).expect("nothing was written there");
    fs::rename(&aside, &lost).expect("putting it back");
    cluster.run(victim);
    let leader = cluster.leader().await;
    let done = append(&mut cluster.logs(leader), "a", &["whole again"]).await;
    let index = done.stamp.expect("where it is").log_index;
    cluster.wait_for(victim, "has it too", |g| g.applied_index >= index).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_only_its_newest_segment_refuses_to_start() {
    let mut cluster = Cluster::start(1, "").await;
    cluster.leader().await;
    create(&mut cluster.logs(0), "a").await;
    // Each start begins a segment.
    cluster.kill(0);
    cluster.run(0);
    cluster.leader().await;
    append(&mut cluster.logs(0), "a", &["only in the newest segment"]).await;
    cluster.kill(0);

    let files = fs::read_dir(cluster.data_dir(0).join("log")).unwrap().map(|it| it.unwrap().path());
    let newest = files.filter(|path| path.extension().is_some_and(|it| it == "seg")).max().unwrap();
    fs::remove_file(&newest).unwrap();
    cluster.run(0);
    let (code, last) = cluster.ended(0).await;
    assert_eq!(code, Some(74), "{last}");
    assert!(last.contains(newest.to_str().unwrap()) && last.contains("is missing"), "{last}");
}
