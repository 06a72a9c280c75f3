//! How commands fail: with an exit code, a line that says what is wrong, and one that says what to do.

use std::{
    io::Read as _,
    os::unix::process::ExitStatusExt as _,
    process::{Output, Stdio},
};

use serde_json::Value;

use crate::cluster::{Cluster, Guard, program, text};

/// Waits for it to exit; returns the exit code and stderr.
fn end(mut child: Guard) -> (Option<i32>, String) {
    let status = child.0.wait().unwrap();
    let mut message = Vec::new();
    child.0.stderr.take().unwrap().read_to_end(&mut message).unwrap();
    assert_eq!(status.signal(), None, "it must handle the signal: {}", text(&message));
    (status.code(), text(&message))
}

#[test]
fn interrupted() {
    let cluster = Cluster::start();
    let file = cluster.path("input");
    std::fs::write(&file, "line\n".repeat(100_000)).unwrap();
    // Each has its own log, as batches of the first may still arrive after its end.
    for (log, number) in [("l", libc::SIGINT), ("m", libc::SIGTERM)] {
        cluster.ok(&["log", "create", log]);
        let file = file.to_str().unwrap();
        let args = ["append", log, file, "--rate", "1000", "--batch-records", "20"];
        let client = Guard(cluster.command(&args).spawn().unwrap());
        cluster.wait("progress", |c| c.next_offset(log) > 20);
        client.interrupt(number);
        let (code, message) = end(client);
        assert_eq!(code, Some(130), "{message}");
        // How many records were acknowledged at that moment varies.
        assert!(message.contains("error: interrupted; "), "{message}");
        assert!(message.contains("to continue without losing or repeating a record"), "{message}");
        let id = message.split("--producer-id ").nth(1).expect("it says how to continue");
        assert!(id.len() > 32 && id[..32].bytes().all(|b| b.is_ascii_hexdigit()), "{message}");
    }
    // This is the normal way to end a tail, so there is no message.
    let mut tail = cluster.command(&["tail", "l", "--last", "1"]);
    let mut tail = Guard(tail.spawn().unwrap());
    let mut line = [0; 5];
    tail.0.stdout.as_mut().unwrap().read_exact(&mut line).unwrap();
    tail.interrupt(libc::SIGINT);
    assert_eq!(end(tail), (Some(130), String::new()));
}

/// `quorate read l | head`.
#[test]
fn a_closed_pipe_is_not_a_failure() {
    let cluster = Cluster::start();
    let input = format!("{}\n", "x".repeat(1000)).repeat(2000);
    let appended = cluster.quorate_with(&["append", "l", "--create"], input.as_bytes());
    assert!(appended.status.success(), "{appended:?}");
    for args in [&["read", "l"][..], &["tail", "l", "--from", "0"]] {
        let mut client = Guard(cluster.command(args).spawn().unwrap());
        let mut some = [0; 100];
        client.0.stdout.as_mut().unwrap().read_exact(&mut some).unwrap();
        drop(client.0.stdout.take());
        assert_eq!(end(client), (Some(0), String::new()), "{args:?}");
    }
}

/// If the quorum is lost, unanswered batches may or may not be in the log.
#[test]
fn unknown_effects() {
    let mut cluster = Cluster::start();
    let file = cluster.path("input");
    std::fs::write(&file, "line\n".repeat(100_000)).unwrap();
    cluster.ok(&["log", "create", "l"]);
    let leader = cluster.leader();
    let at = cluster.address(leader);
    let file = file.to_str().unwrap();
    let args = ["append", "l", file, "--rate", "1000", "--batch-records", "10", "--timeout", "2s"];
    let client = Guard(cluster.command(&args).spawn().unwrap());
    cluster.wait("progress", |c| c.next_offset("l") > 0);
    for node in (1..=3).filter(|n| *n != leader) {
        cluster.kill_node(node);
    }
    let (code, message) = end(client);
    assert_eq!(code, Some(3), "{message}");
    assert!(message.contains(" more may be in the log"), "{message}");
    assert!(message.contains("to continue without losing or repeating a record"), "{message}");

    // An append that never reached a leader has no effect.
    let one = ["--timeout", "1s", "--endpoints", &at];
    let message = cluster.quorate_with(&[&["append", "l"], &one[..]].concat(), b"x\n");
    assert_eq!(message.status.code(), Some(1), "{message:?}");
    cluster.fails(&[&["read", "l"], &one[..]].concat(), 1);
    // A replica still serves the records that it has.
    let eventual = [&["read", "l", "--consistency", "eventual", "--limit", "1"], &one[..]].concat();
    assert_eq!(cluster.ok(&eventual), "line\n");
}

/// The error object of a failed command with `--output json`.
#[track_caller]
fn for_programs(output: &Output, code: i32) -> Value {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    let document: Value = serde_json::from_slice(&output.stderr).unwrap_or_else(|e| {
        panic!("{e}: {output:?}");
    });
    let error = document["error"].clone();
    for (field, is) in [
        ("kind", Value::is_string as fn(&Value) -> bool),
        ("effect", Value::is_string),
        ("retryable", Value::is_boolean),
        ("message", Value::is_string),
    ] {
        assert!(is(&error[field]), "{field} of {error}");
    }
    assert_eq!(error["exit_code"], code, "{error}");
    error
}

#[test]
fn errors_for_programs() {
    let cluster = Cluster::start();
    let json = |args: &[&str]| cluster.quorate(&[args, &["--output", "json"]].concat());
    assert_eq!(for_programs(&json(&["read", "l"]), 1)["kind"], "LOG_NOT_FOUND");
    cluster.quorate_with(&["append", "l", "--create"], b"a\nb\n");
    let beyond = for_programs(&json(&["read", "l", "--from", "5"]), 1);
    assert_eq!((&beyond["kind"], &beyond["next_offset"]), (&"OUT_OF_RANGE".into(), &2.into()));
    assert_eq!(for_programs(&json(&["append", "l", "/no/such/file"]), 1)["kind"], "FAILED");
    // An invalid command line, from which --output can't be parsed.
    let misused = for_programs(&json(&["read", "l", "--form", "5"]), 2);
    assert_eq!(misused["kind"], "USAGE");
    assert!(misused["message"].as_str().unwrap().contains("'--form'"), "{misused}");
    // If the answer reports a problem, it is on stdout, and there is an error as well.
    let some = ["--endpoints", &format!("{},127.0.0.1:1", cluster.address(1))];
    let status = json(&[&["status"], &some[..]].concat());
    for_programs(&status, 1);
    let answer: Value = serde_json::from_slice(&status.stdout).unwrap();
    assert_eq!(answer["healthy"], false, "{answer}");
}

/// Compose files and build systems set them like this.
#[test]
fn empty_variables_count_as_not_set() {
    let quorate = |args: &[&str]| {
        let mut command = program("", args);
        command.env("QUORATE_TIMEOUT", "").output().expect("quorate runs")
    };
    let output = quorate(&["completions", "bash"]);
    assert!(output.status.success(), "{output:?}");
    let output = quorate(&["completions", "bash", "--endpoints", ""]);
    assert_eq!(output.status.code(), Some(2), "an empty argument is an error: {output:?}");
}

#[test]
fn no_node_answers() {
    let cluster = Cluster::start();
    let nowhere = ["--endpoints", "127.0.0.1:1", "--timeout", "500ms"];
    let args = |command: &[&'static str]| [command, &nowhere].concat();
    let creation = cluster.quorate(&args(&["topic", "create", "t", "--output", "json"]));
    assert_eq!(for_programs(&creation, 1)["effect"], "NONE", "{creation:?}");
    let message = cluster.fails(&args(&["log", "list"]), 1);
    assert_eq!(message.lines().count(), 2, "an error and a hint: {message}");
    assert!(message.starts_with("error: 127.0.0.1:1: Connection refused\n hint: "), "{message}");
    let output = cluster.quorate(&args(&["log", "list", "--output", "json"]));
    let failure = for_programs(&output, 1);
    assert_eq!(failure["kind"], "UNAVAILABLE", "{failure}");
    assert_eq!((&failure["effect"], &failure["retryable"]), (&"NONE".into(), &true.into()));
    assert!(output.stdout.is_empty(), "{output:?}");
    let missing = cluster.fails(&["append", "l", "/no/such/file"], 1);
    assert!(missing.contains("can't read /no/such/file"), "{missing}");
}

/// A tail continues when it loses the node that serves it.
#[test]
fn a_tail_survives_the_leader() {
    let mut cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    let leader = cluster.leader();
    let at = cluster.path("tailed");
    let out = std::fs::File::create(&at).unwrap();
    // The leader first, so that it serves the tail.
    let order: Vec<String> = std::iter::once(leader)
        .chain((1..=3).filter(|n| *n != leader))
        .map(|n| cluster.address(n))
        .collect();
    let order = order.join(",");
    let mut tail = cluster.command(&["tail", "l", "--from", "0", "--endpoints", &order]);
    let tail = Guard(tail.stdout(Stdio::from(out)).spawn().unwrap());
    let append = |cluster: &Cluster, first: u32| {
        let input: String = (first..first + 100).map(|i| format!("{i}\n")).collect();
        let output = cluster.quorate_with(&["append", "l"], input.as_bytes());
        assert!(output.status.success(), "{output:?}");
    };
    let tailed = || std::fs::read_to_string(&at).unwrap();
    append(&cluster, 0);
    cluster.wait("the first half", |_| tailed().lines().count() == 100);
    cluster.kill_node(leader);
    append(&cluster, 100);
    cluster.wait("the second half", |_| tailed().lines().count() >= 200);
    let want: String = (0..200).map(|i| format!("{i}\n")).collect();
    assert_eq!(tailed(), want);
    drop(tail);
}
