//! The messages of `quorate append` when something is wrong: they are correct, and the advice works.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpListener,
    process::{Child, Stdio},
};

use crate::{
    cluster::{Cluster, Guard, program, text},
    proxy::Proxy,
};

const PRODUCER: &str = "0123456789abcdef0123456789abcdef";

/// One node, which clients reach only through the proxy.
fn behind_a_proxy() -> (Cluster, Proxy) {
    let mut proxy = None;
    let cluster =
        Cluster::behind(1, |node| proxy.insert(Proxy::to(node.to_owned())).address.clone());
    (cluster, proxy.expect("it has a node"))
}

/// An append from a pipe, through the proxy.
fn talk(cluster: &Cluster, proxy: &Proxy) -> Guard {
    cluster.ok(&["log", "create", "l"]);
    let mut command = program(&proxy.address, &["append", "l"]);
    Guard(command.stdin(Stdio::piped()).spawn().expect("quorate runs"))
}

fn say(child: &mut Child, line: &str) {
    child.stdin.as_mut().expect("a pipe").write_all(line.as_bytes()).expect("it listens");
}

fn stderr(child: &mut Child) -> String {
    let mut message = String::new();
    child.stderr.take().expect("a pipe").read_to_string(&mut message).expect("text");
    message
}

/// Also if an answer was lost and the client sent the batch again.
#[test]
fn records_of_this_run_are_reported_as_new() {
    let (cluster, proxy) = behind_a_proxy();
    let mut client = talk(&cluster, &proxy);
    say(&mut client.0, "one\n");
    cluster.wait("the first line", |c| c.next_offset("l") == 1);
    proxy.hold_answers();
    say(&mut client.0, "two\n");
    cluster.wait("the second line", |c| c.next_offset("l") == 2);
    proxy.lose_answers();
    drop(client.0.stdin.take());
    let mut message = String::new();
    client.0.stdout.take().unwrap().read_to_string(&mut message).unwrap();
    assert!(client.0.wait().unwrap().success(), "{message}");
    assert!(message.starts_with("appended 2 records") && !message.contains("already"), "{message}");
    assert_eq!(cluster.ok(&["read", "l"]), "one\ntwo\n");
}

/// Also if its last answers arrive after Ctrl-C.
#[test]
fn an_interrupted_append_counts_what_is_in_the_log() {
    let (cluster, proxy) = behind_a_proxy();
    for (late, message) in [
        (true, "interrupted; 2 records are acknowledged"),
        (false, "interrupted; 1 record is acknowledged, 1 more may be in the log"),
    ] {
        let mut client = talk(&cluster, &proxy);
        say(&mut client.0, "one\n");
        cluster.wait("the first line", |c| c.next_offset("l") == 1);
        proxy.hold_answers();
        say(&mut client.0, "two\n");
        cluster.wait("the second line", |c| c.next_offset("l") == 2);
        client.interrupt(libc::SIGINT);
        if late {
            proxy.release_answers();
        }
        let all = stderr(&mut client.0);
        assert!(all.contains(message), "{all}");
        assert_eq!(client.0.wait().unwrap().code(), Some(130));
        proxy.lose_answers();
        cluster.ok(&["log", "delete", "l", "--yes"]);
    }
}

/// The advice works, and repeats nothing.
#[test]
fn a_line_over_the_limit() {
    let cluster = Cluster::start();
    let file = cluster.path("input");
    let long = "x".repeat((10 << 20) + 1);
    std::fs::write(&file, format!("one\n{long}\nthree\n")).unwrap();
    let append = ["append", "l", file.to_str().unwrap(), "--create"];
    let message = cluster.fails(&append, 1);
    for part in ["input: line 2: ", "the record before it is in the log", "correct or remove it"] {
        assert!(message.contains(part), "no {part:?} in {message}");
    }
    let advice = message.rsplit("--producer-id ").next().unwrap();
    let id = advice.split_whitespace().next().unwrap();
    let with_id = [&append[..], &["--producer-id", id]].concat();
    let again = cluster.fails(&with_id, 1);
    assert!(again.contains("input: line 2: "), "the line is still there: {again}");

    std::fs::write(&file, "one\nthree\n").unwrap();
    let message = cluster.ok(&with_id);
    assert!(message.starts_with("appended 1 record "), "{message}");
    assert_eq!(cluster.ok(&["read", "l"]), "one\nthree\n");
}

/// The file grows and is appended again with the same producer id. Each line is in the log once, whatever
/// the sizes of the batches, and also if other writers append in between.
#[test]
fn a_file_that_has_grown_goes_on_where_it_ended() {
    let cluster = Cluster::start();
    let file = cluster.path("input");
    let append =
        ["append", "l", file.to_str().unwrap(), "--producer-id", PRODUCER, "--batch-records", "7"];
    cluster.ok(&["log", "create", "l"]);
    let (mut input, mut before) = (String::new(), 0);
    // Less than a batch, exactly one, several. The lines are equal, so they don't show where a batch starts.
    for lines in [3, 4, 1, 1, 30, 0, 70, 2] {
        input += &"the same\n".repeat(lines);
        std::fs::write(&file, &input).unwrap();
        let summary = cluster.json(&append);
        let counts = (&summary["records"], &summary["already_there"]);
        assert_eq!(counts, (&(before + lines).into(), &before.into()), "{summary}");
        before += lines;
        assert_eq!(cluster.json(&["log", "describe", "l"])["records"], before, "after {lines}");
    }
    assert_eq!(cluster.ok(&["read", "l"]), input);
    cluster.quorate_with(&["append", "l"], b"another\n");
    std::fs::write(&file, input.clone() + "the end").unwrap();
    cluster.ok(&append);
    assert_eq!(cluster.ok(&["read", "l"]), input + "another\nthe end\n");
}

/// Each time, the file grows by as many equal lines as fill a batch. The last batches then look as if the
/// whole file had been appended at once; only the earlier ones show that it was not.
#[test]
fn a_file_that_grows_by_whole_batches_of_equal_lines() {
    let cluster = Cluster::of(1);
    let file = cluster.path("input");
    for (log, begin, more, setting) in [
        (
            "many",
            ["the same\n".repeat(3), String::new()],
            "the same\n".repeat(7),
            "--batch-records=7",
        ),
        // A batch holds two of the first lines, or one of the others.
        (
            "large",
            ["x\n"; 2].map(str::to_owned),
            "as large as that\n".to_owned(),
            "--batch-bytes=36B",
        ),
    ] {
        let append = ["append", log, file.to_str().unwrap(), "--create", "--producer-id", PRODUCER];
        let append = [&append[..], &[setting]].concat();
        let mut input = String::new();
        for grown in begin.iter().chain(std::iter::repeat_n(&more, 37)) {
            input += grown;
            std::fs::write(&file, &input).unwrap();
            cluster.ok(&append);
            // After each run: a later one would append what this one left out.
            let lines = input.lines().count() as u64;
            assert_eq!(
                cluster.next_offset(log),
                lines,
                "{log} does not have the lines of the file"
            );
        }
        assert!(cluster.ok(&["read", log]) == input, "{log} has another order");
    }
}

/// The client can't reach the leader's address. It soon explains what it is waiting for.
#[test]
fn a_leader_that_cannot_be_reached_is_named() {
    // They accept connections and never answer.
    let mut silent = Vec::new();
    let cluster = Cluster::behind(3, |_| {
        silent.push(TcpListener::bind("127.0.0.1:0").expect("a free port"));
        silent.last().expect("just made").local_addr().expect("it listens").to_string()
    });
    let leader = cluster.leader();
    let created = program(&cluster.address(leader), &["log", "create", "l"]).status().unwrap();
    assert!(created.success());
    let follower = cluster.address(if leader == 1 { 2 } else { 1 });
    let file = cluster.path("input");
    std::fs::write(&file, "one\n").unwrap();
    let mut command = program(&follower, &["append", "l", file.to_str().unwrap()]);
    let mut client = Guard(command.spawn().expect("quorate runs"));
    let mut message = String::new();
    let mut lines = BufReader::new(client.0.stderr.take().unwrap()).lines();
    while !message.starts_with("waiting for ") {
        message = lines.next().expect("it explains before it ends").unwrap();
    }
    assert!(message.contains(&format!("node {leader} leads")), "{message}");
    let nowhere = silent[leader - 1].local_addr().unwrap().to_string();
    assert!(message.contains(&nowhere) && message.contains("--timeout"), "{message}");
}

/// A longer timeout would not help.
#[test]
fn without_a_quorum_no_longer_timeout_is_advised() {
    let mut cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    cluster.kill_node(1);
    cluster.kill_node(2);
    for args in [&["read", "l", "--timeout", "2s"][..], &["log", "create", "m"]] {
        let output = cluster.quorate(args);
        let message = text(&output.stderr);
        assert!(!output.status.success() && message.contains("quorate status"), "{message}");
        // More time helps only if there is a quorum, which a single silent node does not show.
        assert!(!message.contains("--timeout") || message.contains("more than half"), "{message}");
    }
}
