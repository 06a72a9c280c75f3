//! This version opens the data of each release, and continues to work with it.
//!
//! `tests/stored` has these sets, each with the answers that it must give in the folder `expected`:
//! - `format-N`: three nodes of the release with that format level. Later sets also have an archive and an outbox.
//! - `unapplied-N`: three nodes that were killed at that level. Their last entries are only in the Raft logs of two of
//!   them, and would have other outcomes at a later level.
//! - `archive-*`: only what `quorate archive run` wrote.

mod features;
mod kafka;

use std::{fs, path::Path, process::Command, time::SystemTime};

use quorate_local::{Process, program};
use serde_json::Value;

use crate::{
    cluster::{Cluster, text},
    moved_clock::Clock,
};

#[test]
fn format_1_opens() {
    opens("format-1", 1);
}

#[test]
fn format_7_opens() {
    opens("format-7", 7);
}

#[test]
fn format_13_opens() {
    opens("format-13", 13);
}

#[test]
fn format_14_opens() {
    opens("format-14", 14);
}

#[test]
fn format_15_opens() {
    opens("format-15", 15);
}

#[test]
fn unapplied_entries_of_level_1_are_replayed() {
    opens("unapplied-1", ONLY_LOGS);
}

#[test]
fn unapplied_entries_of_level_7_are_replayed() {
    opens("unapplied-7", ONLY_LOGS);
}

#[test]
fn unapplied_entries_of_level_13_are_replayed() {
    opens("unapplied-13", ONLY_LOGS);
}

#[test]
fn unapplied_entries_of_level_14_are_replayed() {
    opens("unapplied-14", ONLY_LOGS);
}

#[test]
fn data_of_earlier_releases_can_be_salvaged() {
    for set in ["format-1", "format-7", "unapplied-1", "unapplied-13"] {
        let cluster = Cluster::unpacked(set);
        let mut command = program::command(program::node().expect("the server"));
        command.args(["salvage", "--listen", "127.0.0.1:0", "--config"]);
        command.arg(cluster.path("node1.toml"));
        let mut salvage = Process::new(cluster.path("salvage.log"));
        salvage.start(command).expect("it starts");
        cluster.wait("the salvaged node", |_| {
            assert_eq!(salvage.exited(), None, "{}", salvage.last_lines(5));
            salvage
                .last_lines(9)
                .contains("quorate restore --profile NEW_CLUSTER --no-env --survivors")
        });
        let profile = cluster.path("node1/salvage/client/profile.toml");
        let expected = cluster.path("expected");
        for log in logs(&expected) {
            let mut read = cluster.command(&["read", &log, "--output", "json", "--profile"]);
            let read =
                read.arg(&profile).env_remove("QUORATE_ENDPOINTS").output().expect("it runs");
            assert!(read.status.success(), "{log} of {set}: {}", text(&read.stderr));
            assert_lines(&text(&read.stdout), &expected.join(format!("{log}.records.json")));
        }
    }
}

/// It has two groups, an index with rounds after it, a deleted log, an accepted gap, cursors and a principal.
#[test]
fn an_archive_of_release_0_8_is_restored() {
    let cluster = Cluster::of(1);
    let packed = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/archive-0.8.0.tar.gz");
    let unpacked = Command::new("tar").args(["xzf", packed, "-C"]).arg(cluster.path("")).status();
    assert!(unpacked.expect("tar runs").success());
    let (archive, expected) = (cluster.path("archive"), cluster.path("expected"));
    let archive = archive.to_str().expect("UTF-8");
    cluster.ok(&["archive", "verify", archive]);
    let status = cluster.json(&["archive", "status", archive, "--alarm-after", "36500d"]);
    assert_eq!(status["gaps"][0]["accepted"], true, "{status}");

    let printed = cluster.ok(&["restore", "--from", archive, "--yes"]);
    assert!(printed.contains(&format!("{} billing", cluster.printed("access add"))), "{printed}");
    for log in logs(&expected) {
        let records = fs::read(expected.join(format!("{log}.records.json"))).expect("readable");
        assert!(cluster.ok_bytes(&["read", &log, "--output", "json"]) == records, "{log} differs");
    }
    let then = document(&expected.join("cursors.json"));
    let now = cluster.json(&["cursor", "list", "jobs"]);
    assert!(includes(&now, &then), "{now} lacks something of {then}");
    cluster.fails(&["log", "describe", "deleted"], 1);
}

/// In place of a format level, for a set that has answers only about its logs.
const ONLY_LOGS: u32 = 0;

/// Checks a set with the real clock, and with one that is 60 days ahead. It has the features of `level`.
fn opens(set: &str, level: u32) {
    opens_with(set, level, 0, Vec::new());
    let Some(clock) = Clock::new() else {
        return quorate_local::skip("faketime", "libfaketime is not installed (Debian: faketime)");
    };
    clock.set(60);
    let mut variables = clock.variables();
    // The clock is set only once, and reading its file for every call slows the nodes down.
    variables.retain(|(name, _)| *name != "FAKETIME_NO_CACHE");
    opens_with(set, level, 60, variables);
}

/// The `variables` put the nodes' clocks `days_ahead`.
fn opens_with(set: &str, level: u32, days_ahead: u64, mut variables: Vec<(&'static str, String)>) {
    let mut cluster = Cluster::unpacked(set);
    variables.push(("QUORATE_DISK_RESERVE_MB", "1".to_owned()));
    for node in 1..=3 {
        let path = cluster.path(&format!("node{node}.toml"));
        let settings = fs::read_to_string(&path).expect("it was in the set");
        let keys = format!("{:?}", cluster.path("issuer.json"));
        fs::write(&path, settings.replace("\"issuer.json\"", &keys)).expect("a file");
        cluster.start_node_in(node, variables.clone());
    }
    // These sets have `upgrade.hold`, which keeps them at the floor.
    if set.starts_with("unapplied") {
        cluster.wait("the upgrade's end", |it| it.quorate(&["upgrade", "finish"]).status.success());
    }
    // That set's last entries came 22 days after the producers', and level 1 forgets them after one.
    let keeps_producers = set != "unapplied-1";
    // `status` can fail until the time is accepted.
    cluster.wait("the newest format level", has_newest_level);
    has_its_logs(&cluster, keeps_producers);
    if run(&cluster, "clock accept --yes").starts_with("New records") {
        has_its_logs(&cluster, keeps_producers);
    }

    if keeps_producers {
        knows_its_producer(&cluster);
    }
    knows_its_fence(&cluster);
    dates_are_corrected(&cluster, days_ahead);
    if level >= 7 {
        features::of_level_7(&cluster);
    }
    if level >= 13 {
        features::of_level_13(&cluster);
    }
    if level >= 14 {
        features::of_level_14(&cluster);
    }
    if level >= 15 {
        features::of_level_15(&cluster);
    }
    if level >= 13 {
        kafka::topics(&cluster, level);
    }
    cluster.ok(&["verify", "--deep"]);
    // Last, because it closes the cluster.
    if level >= 15 {
        features::principals(&cluster);
    }
}

fn has_newest_level(cluster: &Cluster) -> bool {
    let status = cluster.quorate(&["status", "--output", "json"]);
    // There is no document before a node listens.
    let status: Value = serde_json::from_slice(&status.stdout).unwrap_or_default();
    let is_raised = |node: &&Value| {
        let groups = node["groups"].as_array().filter(|groups| !groups.is_empty());
        groups.is_some_and(|all| all.iter().all(|group| group["level"] == node["supported_level"]))
    };
    status["nodes"].as_array().into_iter().flatten().filter(is_raised).count() == 3
}

fn has_its_logs(cluster: &Cluster, keeps_producers: bool) {
    let expected = cluster.path("expected");
    for log in logs(&expected) {
        for node in 1..=3 {
            let node = cluster.address(node);
            let read = format!("read {log} --node {node} --consistency linearizable --output json");
            assert_lines(&run(cluster, &read), &expected.join(format!("{log}.records.json")));
        }
        let mut then = document(&expected.join(format!("{log}.json")));
        if !keeps_producers {
            // The leader removes expired producers at a time of its own.
            then.as_object_mut().expect("a description").remove("producers");
        }
        let now = cluster.json(&["log", "describe", &log]);
        assert!(includes(&now, &then), "{now} lacks something of {then}");
    }
}

fn knows_its_producer(cluster: &Cluster) {
    let resumed = "append resumed --producer-id 00112233445566778899aabbccddeeff";
    feed(cluster, resumed, &numbers(1..=300));
    assert_eq!(cluster.next_offset("resumed"), 300, "a known producer repeats nothing");
}

fn knows_its_fence(cluster: &Cluster) {
    let fenced = cluster.quorate_with(&["append", "fenced", "--writer-epoch", "1"], b"three\n");
    assert!(text(&fenced.stderr).contains("epoch 2"), "{fenced:?}");
}

/// A new record gets the nodes' time, and not that at which the set was stored.
fn dates_are_corrected(cluster: &Cluster, days_ahead: u64) {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970");
    let earliest_ms = (now.as_secs() + days_ahead * 86_400 - 60) * 1000;
    let before = cluster.next_offset("plain");
    feed(cluster, "append plain", "more\n");
    let log = cluster.json(&["log", "describe", "plain"]);
    assert_eq!(log["next_offset"], before + 1);
    assert!(log["last_timestamp_ms"].as_u64() >= Some(earliest_ms), "{log}");
}

/// The logs for which a set has answers. `parts` is a topic, whose partitions `kafka` compares.
fn logs(expected: &Path) -> Vec<String> {
    let files = fs::read_dir(expected).expect("a folder");
    let names = files.map(|file| file.expect("readable").file_name().into_string().expect("UTF-8"));
    let mut logs: Vec<_> =
        names.filter_map(|name| Some(name.strip_suffix(".records.json")?.to_owned())).collect();
    logs.retain(|log| log != "parts");
    logs.sort();
    assert!(!logs.is_empty(), "there are logs to compare");
    logs
}

/// Runs `quorate` with the words of `line`. It must succeed.
#[track_caller]
fn run(cluster: &Cluster, line: &str) -> String {
    cluster.ok(&line.split(' ').collect::<Vec<_>>())
}

/// The same, with an input.
#[track_caller]
fn feed(cluster: &Cluster, line: &str, input: &str) {
    let output = cluster.quorate_with(&line.split(' ').collect::<Vec<_>>(), input.as_bytes());
    assert!(output.status.success(), "{line}: {output:?}");
}

/// A line for each number.
fn numbers(range: impl IntoIterator<Item = u32>) -> String {
    range.into_iter().map(|number| format!("{number}\n")).collect()
}

/// The same lines, each of which is a number, in their numeric order.
fn sorted(lines: &str) -> String {
    let mut all: Vec<u32> = lines.lines().map(|line| line.parse().expect("a number")).collect();
    all.sort_unstable();
    numbers(all)
}

fn document(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("readable")).expect("JSON")
}

/// Each line of `printed` is a JSON document that includes the same line of the file.
#[track_caller]
fn assert_lines(printed: &str, file: &Path) {
    let expected = fs::read_to_string(file).expect("readable");
    assert_eq!(printed.lines().count(), expected.lines().count(), "{}", file.display());
    for (now, then) in printed.lines().zip(expected.lines()).filter(|(now, then)| now != then) {
        let parse = |line| serde_json::from_str(line).expect("JSON");
        assert!(includes(&parse(now), &parse(then)), "{}: {now} instead of {then}", file.display());
    }
}

/// Whether everything in `then` is in `now`, which may have more fields.
fn includes(now: &Value, then: &Value) -> bool {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            then.iter().all(|(field, value)| now.get(field).is_some_and(|now| includes(now, value)))
        }
        (Value::Array(now), Value::Array(then)) => {
            now.len() == then.len() && now.iter().zip(then).all(|(now, then)| includes(now, then))
        }
        (now, then) => now == then,
    }
}
