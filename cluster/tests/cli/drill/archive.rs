//! `quorate drill archive`.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command, time::SystemTime};

use quorate_client::Client;
use quorate_local::Process;

use super::{answer, append, finding, run};
use crate::{
    archived_reads::files,
    cluster::{Cluster, text},
    sites::block_on,
};

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).expect("a folder").next().is_none()
}

#[test]
fn a_drill_restores_verifies_and_leaves_nothing_behind() {
    let cluster = Cluster::of(1);
    append(&cluster, "orders", "1\n2\n3\n");
    let archive = cluster.path("archive").display().to_string();
    run(
        &cluster,
        &format!(
            "cursor move orders billing --to 2
             topic create clicks --partitions 2
             log create prices --table
             put prices tea 1
             put prices milk 2
             log trim prices --before 2
             put prices tea 3
             archive run --once --to {archive}
             log delete orders --yes"
        ),
    );
    let temp = cluster.path("temp");
    fs::create_dir(&temp).expect("a folder");
    let drill = ["drill", "archive", &archive, "--temp-dir", temp.to_str().expect("UTF-8")];
    let passed = answer(&cluster, &[&drill[..], &["--strict", "--max-age", "1h"]].concat(), 0);
    assert_eq!([&passed["logs"], &passed["records"]], [4, 4], "{passed}");
    assert!(passed["recovery_point_ms"].is_u64() && passed["restore_ms"].is_u64(), "{passed}");
    // The environment names this cluster, and nothing was restored into it.
    cluster.fails(&["log", "describe", "orders"], 1);

    let limits = ["--max-age", "1ms", "--max-time", "1ms"];
    let failed = answer(&cluster, &[&drill[..], &limits].concat(), 4);
    finding(&failed, "age", "--max-age");
    finding(&failed, "time", "--max-time");

    fs::remove_dir_all(cluster.path("archive/000001/data")).expect("the chain has data");
    assert_eq!(answer(&cluster, &drill, 4)["findings"][0]["check"], "restore");
    assert!(is_empty(&temp));

    // With a node that never gets ready, the signal comes while the drill runs.
    let node = cluster.path("slow-node");
    // A file that this process writes could still be open in a child of another test.
    let write = format!("printf '#!/bin/sh\\nexec sleep 100\\n' >{node:?}; chmod +x {node:?}");
    assert!(cluster.shell(&write).status().expect("a shell").success());
    for signal in [libc::SIGINT, libc::SIGKILL] {
        let mut command = cluster.command(&drill);
        command.env("QUORATE_NODE_BIN", &node);
        let mut process = Process::new(cluster.path("drill.log"));
        process.start(command).expect("quorate starts");
        cluster.wait("the temporary folder", |_| !is_empty(&temp));
        let folder = fs::read_dir(&temp).expect("a folder").flatten().next().expect("an entry");
        assert_eq!(folder.metadata().expect("it exists").permissions().mode() & 0o777, 0o700);
        process.signal(signal).expect("it runs");
        cluster.wait("the cleanup", |_| is_empty(&temp) && !process.is_running());
    }
}

#[test]
fn a_drill_fails_for_a_topic_that_lacks_a_partition() {
    let cluster = Cluster::of(1);
    let archive = cluster.path("archive").display().to_string();
    run(&cluster, "topic create clicks --partitions 3");
    block_on(async {
        let client = Client::builder().endpoints([cluster.address(1)]).build().expect("a client");
        client.delete_log("clicks/2", None).await.expect("it exists");
    });
    run(&cluster, &format!("archive run --once --to {archive}"));
    let failed = answer(&cluster, &["drill", "archive", &archive], 4);
    finding(&failed, "completeness", "clicks lacks partitions: 2");
}

#[test]
fn keep_spares_the_older_chain_that_a_drill_reads() {
    let cluster = Cluster::of(1);
    let archive = cluster.path("archive").display().to_string();
    let rotate = ["archive", "run", "--once", "--no-verify", "--keep", "1s", "--to", &archive];
    append(&cluster, "l", "1\n");
    cluster.ok(&rotate);
    let at = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_millis().to_string();
    let object = files(&cluster.path("archive/000001/data")).remove(0);
    cluster.wait("a second chain", |c| {
        c.ok(&rotate);
        c.path("archive/000002").exists()
    });
    let drill = ["drill", "archive", &archive, "--at", &at];
    let is_pinned = || {
        let marks = files(&cluster.path("archive/marks"));
        marks.iter().any(|mark| mark.to_string_lossy().contains("000001.restoring-"))
    };
    assert_eq!(answer(&cluster, &drill, 0)["chain"], 1);
    assert!(!is_pinned());

    // Reading a pipe without a writer never ends.
    fs::remove_file(&object).expect("it exists");
    assert!(Command::new("mkfifo").arg(&object).status().expect("mkfifo runs").success());
    let mut process = Process::new(cluster.path("drill.log"));
    process.start(cluster.command(&drill)).expect("quorate starts");
    cluster.wait("the pin", |_| is_pinned());
    cluster.wait("the archiver spares the chain", |c| {
        let said = text(&c.quorate(&rotate).stderr);
        assert!(object.exists(), "{said}");
        said.contains("Keeping chain 1")
    });
}
