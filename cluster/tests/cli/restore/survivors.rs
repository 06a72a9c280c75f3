//! `quorate restore --survivors`.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use quorate_kit::output::units::now_ms;
use quorate_local::program;
use serde_json::{Value, json};

use super::{append, archive, document, names, ok, read, refused, words};
use crate::cluster::{Cluster, Guard};

/// Salvages a stopped node, and returns the process and its profile.
pub fn salvage(cluster: &Cluster, node: usize) -> (Guard, String) {
    salvage_with(cluster, node, &[])
}

/// The same, with more options.
pub fn salvage_with(cluster: &Cluster, node: usize, options: &[&str]) -> (Guard, String) {
    let mut command = program::command(program::node().expect("the server"));
    command.args(words("salvage --listen 127.0.0.1:0 --output json --config"));
    command.arg(cluster.path(&format!("node{node}.toml"))).args(options).stdout(Stdio::piped());
    let mut process = Guard(command.spawn().expect("it starts"));
    let mut line = String::new();
    BufReader::new(process.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let serving: Value = serde_json::from_str(&line).expect("it serves");
    (process, serving["profile"].as_str().expect("a path").to_owned())
}

/// Returns when every node has applied the record.
fn append_everywhere(cluster: &Cluster, log: &str, record: &str) {
    let line = ["append", log, "--create", "--ack", "all-applied"];
    let done = cluster.quorate_with(&line, record.as_bytes());
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn one_survivor_of_a_secured_cluster_is_enough() {
    let (mut old, new) = (Cluster::secured(), Cluster::another(2));
    append(&old, "l", "a b c");
    ok(&old, "log trim l --before 1");
    ok(&old, "consume l --cursor c --limit 1");
    append_everywhere(&old, "l", "d");
    (1..=3).for_each(|node| old.kill_node(node));
    let ((_one, one), (_two, two)) = (salvage(&old, 1), salvage(&old, 2));

    refused(&new, &format!("restore --yes --survivors {one},{two}"), &["majority", "--force"]);
    assert!(new.fails(&["restore", "--survivors", &format!("{one},{one}")], 2).contains("twice"));
    assert!(new.fails(&["restore", "--survivors", "no/file"], 2).contains("neither a file nor"));
    refused(&new, &format!("restore --survivors {}", new.address(1)), &["a running cluster"]);
    assert!(names(&new).is_empty());

    let plan = &document(&new, &format!("restore --yes --survivors {one}"))["plan"];
    let group = &plan["groups"][0];
    assert_eq!((&group["source"], &group["node"]), (&json!("survivor"), &json!(1)));
    assert!(group["missing_after_ms"].as_u64().unwrap() <= now_ms(), "{group}");
    assert_eq!(read(&new, "l"), "b c d");
    assert_eq!(ok(&new, "consume l --cursor c --limit 1"), "c\n");
    ok(&new, &format!("restore --yes --survivors {one},{two} --force --logs l --prefix both/"));
    assert_eq!(read(&new, "both/l"), "b c d");
}

#[test]
fn a_survivor_that_has_diverged_is_used_only_on_request() {
    let (mut old, new) = (Cluster::start(), Cluster::another(1));
    append_everywhere(&old, "l", "a");
    (1..=3).for_each(|node| old.kill_node(node));
    std::fs::write(old.data_of(1).join("DIFFERS"), "its state differed").unwrap();
    let (_process, survivor) = salvage(&old, 1);

    let restore = format!("restore --yes --survivors {survivor}");
    refused(&new, &restore, &["node 1 has left service", "--force"]);
    assert!(names(&new).is_empty());
    ok(&new, &format!("{restore} --force"));
    assert_eq!(read(&new, "l"), "a");
}

#[test]
fn the_archive_or_a_survivor_is_used_whichever_is_ahead() {
    let (mut old, new) = (Cluster::start(), Cluster::another(2));
    append_everywhere(&old, "only-here", "1");
    append_everywhere(&old, "l", "a");
    let leader = old.leader();
    let behind = leader % 3 + 1;
    old.kill_node(behind);
    append(&old, "l", "b");
    append(&old, "only-here", "2");
    let whole = archive(&old);
    let partial = old.path("partial").display().to_string();
    ok(&old, &format!("archive run --once --logs l --to {partial}"));
    append(&old, "l", "c");
    ok(&old, "log trim l --before 1");
    // The leader has an entry that it can't commit.
    old.kill_node(behind % 3 + 1);
    let lost = old.quorate_with(&["append", "l", "--timeout", "300ms"], b"unconfirmed");
    assert!(!lost.status.success());
    old.kill_node(leader);
    let ((_behind, behind), (_ahead, ahead)) = (salvage(&old, behind), salvage(&old, leader));

    let plan = &document(&new, &format!("{whole} --survivors {behind} --prefix a/"))["plan"];
    assert_eq!(plan["groups"][0]["source"], "archive");
    assert!(
        plan["groups"][0]["missing_after_ms"].as_u64() >= plan["archive"]["requested_ms"].as_u64()
    );
    assert_eq!([read(&new, "a/l"), read(&new, "a/only-here")], ["a b", "1 2"]);

    let shown =
        ok(&new, &format!("restore --yes --from {partial} --survivors {behind} --prefix b/"));
    assert!(shown.contains("for logs outside the archive"), "{shown}");
    assert_eq!([read(&new, "b/l"), read(&new, "b/only-here")], ["a b", "1"]);

    let line = format!("{whole} --survivors {ahead} --prefix c/ --all-history");
    let plan = &document(&new, &line)["plan"];
    assert_eq!(
        (&plan["groups"][0]["node"], &plan["logs"][0]["source"]),
        (&json!(leader), &json!("survivor"))
    );
    // The append may have timed out before it reached the leader's log.
    match read(&new, "c/l").as_str() {
        "a b c" => {}
        "a b c unconfirmed" => assert!(plan["logs"][0]["unconfirmed_from"].as_u64().unwrap() <= 3),
        other => panic!("{other}"),
    }

    let (same_id, foreign) = (Cluster::of(1), archive(&new));
    refused(&same_id, &format!("restore --survivors {ahead}"), &["the survivors' own cluster"]);
    refused(&new, &format!("{foreign} --survivors {ahead}"), &["another cluster"]);
}
