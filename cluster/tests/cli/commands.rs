//! Every command on a real cluster, through pipes, as in scripts.

use quorate_local::program;

use crate::cluster::{Cluster, text};

#[test]
fn the_life_of_a_log() {
    let cluster = Cluster::start();
    let none = cluster.quorate(&["log", "list"]);
    assert!(none.status.success() && none.stdout.is_empty() && !none.stderr.is_empty(), "{none:?}");

    assert_eq!(cluster.ok(&["log", "create", "l"]), "log l created (group 0)\n");
    let message = cluster.fails(&["log", "create", "l"], 1);
    assert!(message.contains("exists") && message.contains("--if-absent"), "{message}");
    assert_eq!(
        cluster.ok(&["log", "create", "l", "--if-absent"]),
        "log l already exists (group 0)\n"
    );

    let appended = cluster.quorate_with(&["append", "l"], b"a\nb\nc\nd\n");
    let appended = text(&appended.stdout);
    assert!(appended.starts_with("appended 4 records (8 B) to l in "), "{appended}");
    assert!(appended.ends_with("last offset 3\n"), "{appended}");

    assert_eq!(cluster.ok(&["read", "l"]), "a\nb\nc\nd\n");
    assert_eq!(cluster.ok(&["read", "l", "--last", "2"]), "c\nd\n");
    assert_eq!(cluster.ok(&["read", "l", "--from", "1", "--to", "3"]), "b\nc\n");
    assert_eq!(cluster.ok(&["read", "l", "--limit", "1"]), "a\n");
    assert_eq!(cluster.ok(&["read", "l", "--format", "raw"]), "abcd");
    assert_eq!(cluster.ok(&["read", "l", "--from", "4"]), "", "the end is no error");
    assert!(cluster.fails(&["read", "l", "--from", "5"], 1).contains("next offset is 4"));
    assert_eq!(cluster.ok(&["tail", "l", "--from", "2", "--limit", "2"]), "c\nd\n");
    let full = cluster.ok(&["read", "l", "--format", "full", "--last", "1"]);
    let fields: Vec<&str> = full.trim_end().split('\t').collect();
    assert_eq!((fields[0], &fields[2..]), ("3", &["-", "d"][..]), "{full}");
    let then = cluster.ok(&["read", "l", "--from-timestamp", fields[1]]);
    assert!(then.ends_with("d\n"), "{then}");
    let old = cluster.ok(&["read", "l", "--from-timestamp", "now"]);
    assert_eq!(old, "", "there is no newer record");

    cluster.ok(&["log", "trim", "l", "--before", "2"]);
    let message = cluster.fails(&["read", "l", "--from", "1"], 1);
    assert!(message.contains("start with --from 2"), "{message}");
    assert_eq!(cluster.ok(&["read", "l"]), "c\nd\n");
    let described = cluster.json(&["log", "describe", "l"]);
    assert_eq!((&described["start_offset"], &described["next_offset"]), (&2.into(), &4.into()));
    let listed = cluster.json(&["log", "list"]);
    assert_eq!(listed["logs"][0]["name"], "l");

    let message = cluster.fails(&["log", "delete", "l"], 1);
    assert!(message.contains("--yes"), "there is no terminal to ask on: {message}");
    cluster.ok(&["log", "delete", "l", "--yes"]);
    assert!(cluster.fails(&["read", "l"], 1).contains("no log is named \"l\""));
    assert!(cluster.fails(&["append", "l"], 1).contains("no log is named \"l\""));
}

#[test]
fn only_the_newest_writer_appends() {
    let cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    let append = |epoch: Option<&str>| {
        let epoch = epoch.map_or(vec![], |e| vec!["--writer-epoch", e]);
        cluster.quorate_with(&[&["append", "l"], &epoch[..]].concat(), b"x\n").status.code()
    };
    assert_eq!(append(None), Some(0));
    assert_eq!(append(Some("1")), Some(1), "not granted yet");
    assert_eq!(cluster.json(&["fence", "l"])["writer_epoch"], 1);
    assert!(cluster.ok(&["fence", "l"]).starts_with("writer epoch 2"), "people read it too");
    assert_eq!((append(None), append(Some("1")), append(Some("2"))), (Some(1), Some(1), Some(0)));
    assert_eq!(cluster.ok(&["fence", "l", "--epoch-only"]), "3\n", "for scripts");
    assert_eq!(cluster.next_offset("l"), 2);
}

/// Times as people type them.
#[test]
fn from_a_time_on() {
    let cluster = Cluster::start();
    cluster.quorate_with(&["append", "l", "--create"], b"early\n");
    let time = |record: &str| -> u64 {
        let record: serde_json::Value = serde_json::from_str(record).expect("JSON");
        record["timestamp_ms"].as_u64().expect("a time")
    };
    let early = time(&cluster.ok(&["read", "l", "--format", "json"]));
    let from = |at: &str| cluster.ok(&["read", "l", "--from-timestamp", at]);
    for seen in ["1h", "10m ago", "0", &(early / 1000).to_string(), &early.to_string()] {
        assert_eq!(from(seen), "early\n", "{seen}");
    }
    for beyond in [&(early / 1000 + 1000).to_string(), "2100-01-01T00:00:00Z"] {
        let message = cluster.fails(&["read", "l", "--from-timestamp", beyond], 2);
        assert!(message.contains("is in the future"), "{message}");
    }
    let local = cluster
        .command(&["read", "l", "--from-timestamp", "2020-01-01 12:00"])
        .env("TZ", "EST5")
        .output()
        .unwrap();
    let message = text(&local.stderr);
    assert!(message.starts_with("starting at 2020-01-01T12:00:00-05:00"), "{message}");
    let message = cluster.fails(&["read", "l", "--from-timestamp", "soon"], 2);
    assert!(message.contains("use how long ago (10m"), "{message}");

    // A tail from a moment that only this clock has not reached prints nothing before it.
    let moment = early + 3_000;
    let args = ["tail", "l", "--limit", "1", "--format", "json", "--from-timestamp"];
    let tail = cluster.command(&[&args[..], &[&moment.to_string()]].concat()).spawn().unwrap();
    let mut tail = crate::cluster::Guard(tail);
    cluster.wait("a record after that moment", |c| {
        c.quorate_with(&["append", "l"], b"more\n");
        tail.0.try_wait().unwrap().is_some()
    });
    let mut shown = String::new();
    std::io::Read::read_to_string(tail.0.stdout.as_mut().unwrap(), &mut shown).unwrap();
    assert!(time(&shown) >= moment, "{shown} is from before {moment}");
}

#[test]
fn what_operators_ask() {
    let mut cluster = Cluster::start();
    cluster.quorate_with(&["append", "l", "--create"], b"a\nb\n");
    let status = cluster.ok(&["status"]);
    let replicas = status.split("\n\n").next().unwrap().lines();
    let rows: Vec<Vec<&str>> = replicas.map(|l| l.split_whitespace().collect()).collect();
    let headings = ["NODE", "GROUP", "ROLE", "TERM", "LAST", "COMMIT", "APPLIED", "LAG"];
    assert_eq!(rows[0][..8], headings, "{status}");
    let nodes: Vec<&str> = rows[1..].iter().map(|r| r[0]).collect();
    assert_eq!(nodes, ["1", "2", "3"], "{status}");
    assert_eq!(rows[1..].iter().filter(|r| r[2] == "leader").count(), 1, "{status}");

    let deep = cluster.json(&["verify", "--deep"]);
    assert_eq!((&deep["identical"], &deep["read_back"]["records"]), (&true.into(), &2.into()));

    let leader = cluster.leader();
    let preferred = cluster.quorate(&["leaders", "prefer", "eu-1,eu-2"]);
    assert!(text(&preferred.stderr).contains("no node that answers is in eu-1"), "{preferred:?}");
    let leaders = cluster.json(&["leaders"]);
    assert_eq!(leaders["preferred"], serde_json::json!(["eu-1", "eu-2"]));
    assert_eq!(leaders["leaders"][0]["node"], leader);
    assert!(cluster.ok(&["leaders", "prefer", "--none"]).contains("in any zone"));
    assert_eq!(cluster.json(&["leaders", "show"])["preferred"], serde_json::json!([]));
    let message = cluster.fails(&["leaders", "prefer", "eu 1"], 1);
    assert!(message.contains("can't be the name of a zone"), "{message}");

    let follower = (1..=3).find(|n| *n != cluster.leader()).unwrap();
    let address = cluster.address(follower);
    let bounded = ["read", "l", "--node", &address, "--consistency", "bounded:10s", "--header"];
    let output = cluster.quorate(&bounded);
    assert_eq!(text(&output.stdout), "a\nb\n", "{output:?}");
    let header = text(&output.stderr);
    assert!(header.starts_with(&format!("node {follower} (follower")), "{header}");

    cluster.kill_node(follower);
    let output = cluster.quorate(&["status"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output.stdout).contains("Connection refused"), "{output:?}");
    assert!(text(&output.stdout).contains("1 of 3 nodes did not answer"), "{output:?}");
    let status = cluster.json(&["status"]);
    assert_eq!((&status["healthy"], status["nodes"].as_array().unwrap().len()), (&false.into(), 3));
    // Two replicas can be compared. The missing one is reported, but is not a difference.
    let output = cluster.quorate(&["verify"]);
    assert!([Some(1), Some(0)].contains(&output.status.code()), "{output:?}");
}

#[test]
fn commands_that_need_no_cluster() {
    let nowhere = |args: &[&str]| {
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate"));
        command.args(args).env("QUORATE_ENDPOINTS", "127.0.0.1:1").output().unwrap()
    };
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = nowhere(&["completions", shell]);
        assert!(script.status.success(), "{script:?}");
        assert!(text(&script.stdout).contains("producer-id"), "{shell}");
    }
    let help = nowhere(&["append", "--help"]);
    assert!(help.status.success() && text(&help.stdout).contains("Resuming."), "{help:?}");
    let nothing = nowhere(&[]);
    assert_eq!(nothing.status.code(), Some(2));
    assert!(text(&nothing.stdout).contains("Commands:"), "{nothing:?}");
    assert_eq!(nowhere(&["log", "trim", "l"]).status.code(), Some(2));
}

/// The completion script is valid.
#[test]
fn bash_accepts_its_completions() {
    let command = "eval \"$(\"$0\" completions bash)\" && complete -p quorate";
    let output = std::process::Command::new("bash")
        .args(["-c", command, env!("CARGO_BIN_EXE_quorate")])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(text(&output.stdout).contains("quorate"), "{output:?}");
}
