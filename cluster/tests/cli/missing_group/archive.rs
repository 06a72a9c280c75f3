//! Backups and restores.

use std::fs;

use quorate_kit::output::units::now_ms;
use quorate_local::Process;
use serde_json::{Value, json};

use super::{append, fails_with, lose_group, with_logs};
use crate::{cluster::Cluster, placement_services::group_of};

/// The problems that `quorate status` shows for the archive, during an outage too.
fn problems(cluster: &Cluster) -> Vec<String> {
    let status = cluster.quorate(&["status", "--output", "json"]);
    let status: Value = serde_json::from_slice(&status.stdout).expect("a document");
    let shortfalls = status["protection"][0]["shortfalls"].as_array().into_iter().flatten();
    shortfalls.map(|one| one["problem"].as_str().expect("a text").to_owned()).collect()
}

#[test]
fn a_run_without_a_group_protects_only_after_a_run_with_it() {
    const LACKING: [&str; 1] = ["It lacks records of group 2."];
    let mut cluster = with_logs();
    crate::large_records::await_level(&cluster);
    lose_group(&mut cluster);
    let folder = cluster.path("archive").display().to_string();
    let once = ["archive", "run", "--to", &folder, "--once"];
    fails_with(&cluster, &[&once[..], &["--timeout", "3s"]].concat(), "group 2 is unavailable");
    cluster.wait("the shortfall", |c| problems(c) == LACKING);
    let target = Cluster::another(1);
    let restore = ["restore", "--from", &folder, "--yes"];
    let refusal = target.fails(&restore, 1);
    assert!(refusal.contains("group 2 was unavailable, so this chain has none"), "{refusal}");
    target.fails(&["read", "here"], 1);
    target.ok(&[&restore[..], &["--skip-damaged"]].concat());
    assert_eq!(target.ok(&["read", "here"]), "before\n");

    cluster.start_node(4);
    cluster.wait("the group", |c| c.quorate(&["read", "yonder"]).status.success());
    assert_eq!(problems(&cluster), LACKING);
    cluster.wait("a whole run", |c| c.quorate(&once).status.success());
    cluster.wait("the protection", |c| problems(c).is_empty());
}

#[test]
fn the_other_groups_are_archived_and_the_missing_one_keeps_its_last_copy() {
    let mut cluster = with_logs();
    let target = Cluster::another(1);
    let folder = cluster.path("archive").display().to_string();
    let run = ["archive", "run", "--to", &folder, "--timeout", "3s"];
    cluster.ok(&["archive", "run", "--to", &folder, "--once"]);
    let mut archiver = Process::new(cluster.path("archiver.log"));
    archiver.start(cluster.command(&[&run[..], &["--every", "200ms"]].concat())).unwrap();
    cluster.wait("a round", |_| archiver.output().unwrap().contains("of chain 1"));

    lose_group(&mut cluster);
    let lost_ms = now_ms();
    cluster.wait("a warning", |_| archiver.output().unwrap().contains("group 2 is unavailable"));
    archiver.kill().unwrap();
    append(&cluster, "here", "during");
    let once = [&run[..], &["--once", "--keep", "1s"]].concat();
    fails_with(&cluster, &once, "group 2 is unavailable, so only");
    let status = cluster.json(&["archive", "status", &folder]);
    assert_eq!(status["missing_groups"], json!([2]));
    assert_eq!(status["chains"].as_array().unwrap().len(), 1, "{status}");
    assert!(status["complete_until_ms"].as_u64().unwrap() <= lost_ms, "{status}");
    let plan = target.ok(&["restore", "--from", &folder, "--dry-run"]);
    assert!(plan.contains("group 2 was unavailable, so its logs are as of"), "{plan}");
    target.ok(&["restore", "--from", &folder, "--yes"]);
    assert_eq!(target.ok(&["read", "here"]), "before\nduring\n");
    assert_eq!(target.ok(&["read", "yonder"]), "before\n");
    cluster.ok(&["restore", "--from", &folder, "--logs", "here", "--prefix", "{here}", "--yes"]);
    assert_eq!(cluster.ok(&["read", "{here}here"]), "before\nduring\n");
}

#[test]
fn an_archive_that_begins_without_a_group_gets_it_when_it_returns() {
    let mut cluster = with_logs();
    append(&cluster, "yonder", "kept");
    cluster.ok(&["log", "trim", "yonder", "--before", "1"]);
    lose_group(&mut cluster);
    let folder = cluster.path("archive").display().to_string();
    let run = ["archive", "run", "--to", &folder, "--every", "200ms", "--timeout", "3s"];
    let mut archiver = Process::new(cluster.path("archiver.log"));
    archiver.start(cluster.command(&run)).unwrap();
    cluster.wait("a warning", |_| archiver.output().unwrap().contains("group 2 is unavailable"));
    assert!(cluster.json(&["archive", "status", &folder])["complete_until_ms"].is_null());

    cluster.start_node(4);
    // The status also fails if the record that was trimmed beforehand counts as a gap.
    cluster
        .wait("a whole archive", |c| c.quorate(&["archive", "status", &folder]).status.success());
    cluster.ok(&["archive", "verify", &folder]);
    cluster.ok(&["restore", "--from", &folder, "--logs", "yonder", "--prefix", "old/", "--yes"]);
    assert_eq!(cluster.ok(&["read", "old/yonder"]), "kept\n");
}

#[test]
fn a_record_without_an_intact_copy_stops_only_the_backup_of_its_log() {
    let mut cluster = Cluster::another(2);
    // A batch of this size is stored once, in a segment.
    append(&cluster, "rotten", &format!("markerx{}", quorate_local::noise(0, 40_000)));
    append(&cluster, "rotten", "later");
    let group = group_of(&cluster, "rotten");
    let mut logs = (0..).map(|n| format!("log{n}")).inspect(|log| append(&cluster, log, "well"));
    let healthy = logs.find(|log| group_of(&cluster, log) != group).unwrap();
    cluster.stop_node(1);
    for entry in fs::read_dir(cluster.path(&format!("node1/groups/{group}/state-1"))).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = memchr::memmem::find(&bytes, b"markerx") {
            bytes[at] = b'?';
            fs::write(&path, bytes).unwrap();
        }
    }
    cluster.start_node(1);

    let folder = cluster.path("archive").display().to_string();
    let once = ["archive", "run", "--to", &folder, "--once"];
    fails_with(&cluster, &once, "can't archive log \"rotten\"");
    assert_eq!(cluster.json(&["archive", "status", &folder])["missing_groups"], json!([group]));
    let refusal = cluster.fails(&["restore", "--from", &folder, "--prefix", "old/", "--yes"], 1);
    assert!(refusal.contains("\"rotten\" had records without an intact copy"), "{refusal}");
    cluster.ok(&["restore", "--from", &folder, "--logs", &healthy, "--prefix", "old/", "--yes"]);
    assert_eq!(cluster.ok(&["read", &format!("old/{healthy}")]), "well\n");

    cluster.ok(&["log", "trim", "rotten", "--before", "1"]);
    cluster.ok(&once);
    assert_eq!(cluster.json(&["archive", "status", &folder])["missing_groups"], json!([]));
}
