//! Disks that hang: the node leaves service, and the others continue. The simulation checks how
//! soon that happens, and that a leader without a successor stays.

use std::{fs, path::PathBuf, process::Command};

use quorate_local::until;
use quorate_proto::{
    admin::v1::{DrainRequest, StatusRequest, TransferLeaderRequest},
    v1::{CreateLogRequest, Effect, ErrorKind, Level, Role},
};

use super::{
    all, append, append_here,
    cluster::{Cluster, TIMEOUT, detail},
    create, read, refused,
};

/// Three nodes, on which these `calls` can hang: "durable" or "all".
async fn start(calls: &str, settings: &str) -> Cluster {
    let mut cluster = Cluster::prepared(3);
    // The nodes' folder may not allow executable files.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let source = dir.path().join("hung_disk.c");
    let library = source.with_extension("so");
    fs::write(&source, include_str!("hung_disk.c")).expect("the source");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).arg("-ldl");
    assert!(compiler.status().expect("a C compiler").success());
    for n in 0..3 {
        cluster.write_config(n, settings);
        fs::create_dir_all(cluster.data_dir(n)).expect("a directory");
        let data = cluster.data_dir(n).canonicalize().expect("it exists").join("");
        let switch = switch(&cluster, n);
        let variables = [
            ("LD_PRELOAD", library.to_str().expect("UTF-8")),
            ("HUNG_DIR", data.to_str().expect("UTF-8")),
            ("HUNG_SWITCH", switch.to_str().expect("UTF-8")),
            ("HUNG_CALLS", calls),
        ];
        cluster.run_with(n, &variables);
    }
    for n in 0..3 {
        readiness(&cluster, n, 200, "").await;
    }
    cluster
}

fn switch(cluster: &Cluster, n: usize) -> PathBuf {
    cluster.data_dir(n).with_extension("hung")
}

async fn readiness(cluster: &Cluster, n: usize, code: u16, why: &str) {
    let check = async || match cluster.try_get(n, "/readyz").await {
        Some((found, text)) if found == code && text.contains(why) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    until(TIMEOUT, check).await.expect("the expected readiness");
}

/// The node that leads a group, other than `except`.
async fn leader_of(cluster: &Cluster, group: u32, except: Option<usize>) -> usize {
    let find = async || {
        for n in (0..3).filter(|n| Some(*n) != except) {
            let status = cluster.admin(n).status(StatusRequest {}).await.expect("a status");
            if status.into_inner().groups[group as usize].role() == Role::Leader {
                return Ok(n);
            }
        }
        Err(format!("no other node leads group {group}"))
    };
    until(TIMEOUT, find).await.expect("a leader")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_leader_hands_over_and_sends_its_callers_to_the_next_one() {
    let cluster = start("durable", "[state]\nmemtable_mb = 4").await;
    let old = cluster.leader().await;
    let logs = &mut cluster.logs(old);
    create(logs, "a").await;
    fs::write(switch(&cluster, old), "").expect("the switch");
    // Apply stops when the memtables are full.
    let value = quorate_local::noise(0, 900_000);
    let mut acknowledged = 0;
    let failure = loop {
        match append_here(logs, "a", &[&value]).await {
            Ok(_) => acknowledged += 1,
            Err(status) => break detail(&status),
        }
    };
    assert_eq!(failure.kind(), ErrorKind::NotLeader, "{failure:?}");
    let new = leader_of(&cluster, 0, Some(old)).await;
    let offset = append(&mut cluster.logs(new), "a", &["x"]).await.part.unwrap().first_offset;
    let may_have_one_more = failure.effect() == Effect::Unknown;
    assert!(offset == acknowledged || (may_have_one_more && offset == acknowledged + 1));

    readiness(&cluster, old, 503, "its disk is stalled").await;
    let sends_callers_on = async || {
        let done = append_here(&mut logs.clone(), "a", &["y"]).await;
        let refusal = refused(done, ErrorKind::NotLeader);
        let status = cluster.admin(old).status(StatusRequest {}).await.expect("a status");
        let raises = |name| status.get_ref().alarms.iter().any(|alarm| alarm.name == name);
        let redirects = refusal.effect() == Effect::None && refusal.leader.is_some();
        match redirects && raises("disk_stalled") && !raises("no_leader") {
            true => Ok(()),
            false => Err(format!("{refusal:?} {status:?}")),
        }
    };
    until(TIMEOUT, sends_callers_on).await.expect("a hint and an alarm");
    refused(read(logs, all("a", Level::Linearizable)).await, ErrorKind::Unavailable);

    fs::remove_file(switch(&cluster, old)).expect("the switch");
    readiness(&cluster, old, 200, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_groups_leave_a_node_on_which_every_call_hangs() {
    let cluster = start("all", "groups = 3").await;
    let old = leader_of(&cluster, 0, None).await;
    fs::write(switch(&cluster, old), "").expect("the switch");
    // One entry in any group makes the node write.
    let request = CreateLogRequest { name: "a".into(), if_absent: true, ..Default::default() };
    let write = async |except| {
        for n in (0..3).filter(|n| Some(*n) != except) {
            if cluster.logs(n).create_log(request.clone()).await.is_ok() {
                return Ok(());
            }
        }
        Err("no node accepts it")
    };
    until(TIMEOUT, || write(None)).await.expect("a write");
    for group in 0..3 {
        leader_of(&cluster, group, Some(old)).await;
    }
    until(TIMEOUT, || write(Some(old))).await.expect("a write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_follower_counts_as_down_and_does_not_take_over_when_it_is_back() {
    let cluster = start("durable", "").await;
    let leader = cluster.leader().await;
    let hung = (leader + 1) % 3;
    fs::write(switch(&cluster, hung), "").expect("the switch");
    create(&mut cluster.logs(leader), "a").await;
    readiness(&cluster, hung, 503, "its disk is stalled").await;
    let leader = cluster.leader().await;
    append(&mut cluster.logs(leader), "a", &["x"]).await;
    let is_needed = async || {
        let drain = cluster.admin(leader).drain(DrainRequest::default()).await;
        let why = drain.expect_err("the node is needed").message().to_owned();
        if why.contains("has a stalled disk") { Ok(()) } else { Err(why) }
    };
    until(TIMEOUT, is_needed).await.expect("the reason");

    fs::remove_file(switch(&cluster, hung)).expect("the switch");
    readiness(&cluster, hung, 200, "").await;
    let request = TransferLeaderRequest { group: 0, to: hung as u64 + 1 };
    let refusal = refused(cluster.admin(leader).transfer_leader(request).await, ErrorKind::Invalid);
    assert!(refusal.message.contains("stalled within the last minute"), "{refusal:?}");
}
