//! This version opens the data of each released one and works with it. `tests/stored` has an archive for
//! each release, with three stopped nodes and the answers that they must give. Those named `archive-*` have what
//! `quorate archive run` wrote instead, and those named `empty-*` have nodes without logs, for tests at their format level.

use std::{fs, path::Path, process::Command};

use quorate_local::{Process, program};
use serde_json::Value;

use crate::cluster::{Cluster, text};

/// The logs for which the archive has answers.
fn logs(expected: &Path) -> Vec<String> {
    let files = fs::read_dir(expected).expect("a folder");
    let names = files.map(|file| file.expect("readable").file_name().into_string().expect("UTF-8"));
    let mut logs: Vec<_> =
        names.filter_map(|name| Some(name.strip_suffix(".records.json")?.to_owned())).collect();
    logs.sort();
    assert!(!logs.is_empty(), "there are logs to compare");
    logs
}

fn document(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("readable")).expect("JSON")
}

#[test]
fn data_of_the_first_release_opens_and_goes_on() {
    opens_and_goes_on("0.1.0");
}

/// Of the second format level.
#[test]
fn data_of_release_0_2_opens_and_goes_on() {
    opens_and_goes_on("0.2.0");
}

/// Of the third one, with principals that are not asked for.
#[test]
fn data_of_release_0_3_opens_and_goes_on() {
    has_its_principals(&opens_and_goes_on("0.3.0"));
}

/// Of the fourth one, with a log that has limits.
#[test]
fn data_of_release_0_4_opens_and_goes_on() {
    has_its_principals(&opens_and_goes_on("0.4.0"));
}

/// Of the fifth one, with cursors.
#[test]
fn data_of_release_0_5_opens_and_goes_on() {
    has_its_cursors(&opens_and_goes_on("0.5.0"), "1\n4\n");
}

/// Of the sixth one, with a cursor that has missed records.
#[test]
fn data_of_release_0_6_opens_and_goes_on() {
    let cluster = opens_and_goes_on("0.6.0");
    has_its_cursors(&cluster, "1\n3\n");
    let then = document(&cluster.path("expected/overtaken-cursors.json"));
    let now = cluster.json(&["cursor", "list", "overtaken"]);
    assert!(includes(&now, &then), "{now} lacks something of {then}");
}

#[test]
fn data_of_earlier_releases_can_be_salvaged() {
    for release in ["0.1.0", "0.6.0"] {
        let cluster = Cluster::unpacked(release);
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
            let records = fs::read(expected.join(format!("{log}.records.json"))).expect("readable");
            assert!(read.stdout == records, "{log} of {release}: {}", text(&read.stderr));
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

/// The shared one got record 1 back, and has finished those around it: `open` is what it has to do next.
fn has_its_cursors(cluster: &Cluster, open: &str) {
    has_its_principals(cluster);
    let then = document(&cluster.path("expected/cursors.json"));
    let now = cluster.json(&["cursor", "list", "jobs"]);
    assert!(includes(&now, &then), "{now} lacks something of {then}");
    let consume = ["consume", "jobs", "--limit", "2", "--cursor"];
    assert_eq!(cluster.ok(&[&consume[..], &["billing"]].concat()), "7\n8\n");
    assert_eq!(cluster.ok(&[&consume[..], &["queue", "--shared"]].concat()), open);
}

fn has_its_principals(cluster: &Cluster) {
    let then = document(&cluster.path("expected/access.json"));
    let now = cluster.json(&["access", "list"]);
    assert!(includes(&now, &then), "{now} lacks something of {then}");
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

fn opens_and_goes_on(release: &str) -> Cluster {
    let cluster = Cluster::stored(release);
    let expected = cluster.path("expected");
    for log in logs(&expected) {
        let records = fs::read(expected.join(format!("{log}.records.json"))).expect("readable");
        for node in 1..=3 {
            let node = cluster.address(node);
            let read = cluster.ok_bytes(&["read", &log, "--node", &node, "--output", "json"]);
            assert!(read == records, "{log} is another one on {node}");
        }
        // There may be new fields, but the old ones are the same.
        let (then, now) = (
            document(&expected.join(format!("{log}.json"))),
            cluster.json(&["log", "describe", &log]),
        );
        for (field, value) in then.as_object().expect("an object") {
            assert_eq!(&now[field], value, "{field} of {log}");
        }
    }
    // The group rises to the newest format level without forgetting producers and epochs.
    cluster.wait("the newest format level", |c| {
        let status = c.json(&["status"]);
        let nodes = status["nodes"].as_array().expect("a list").iter();
        nodes.clone().count() == 3
            && nodes.into_iter().all(|node| node["groups"][0]["level"] == node["supported_level"])
    });
    let finished = cluster.ok(&["upgrade", "finish"]);
    assert!(finished.starts_with("group 0: format level "), "{finished}");
    let lines: String = (1..=300).map(|n| format!("{n}\n")).collect();
    let producer = ["append", "resumed", "--producer-id", "00112233445566778899aabbccddeeff"];
    cluster.quorate_with(&producer, lines.as_bytes());
    // The first format level forgets producers by the wall clock, a day after their last append. The others
    // have a clock of their own, which stood still in the archive.
    let repeated = if release == "0.1.0" { 300 } else { 0 };
    assert_eq!(cluster.next_offset("resumed"), 300 + repeated, "a known producer repeats nothing");
    let fenced = cluster.quorate_with(&["append", "fenced", "--writer-epoch", "1"], b"three\n");
    assert!(text(&fenced.stderr).contains("epoch 2"), "{fenced:?}");
    let before = cluster.next_offset("plain");
    let appended = cluster.quorate_with(&["append", "plain"], b"more\n");
    assert!(appended.status.success(), "{appended:?}");
    assert_eq!(cluster.next_offset("plain"), before + 1);
    cluster.ok(&["verify", "--deep"]);
    cluster
}
