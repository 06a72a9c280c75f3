//! A message that needs longer than an attempt's timeout and the keepalive still arrives.

use std::{
    fs,
    process::Stdio,
    time::{Duration, Instant},
};

use crate::{
    cluster::{Cluster, Guard, program},
    proxy::Proxy,
};

/// The record takes eight seconds.
const RECORD_BYTES: usize = 800_000;
const TIME_PER_BYTE: Duration = Duration::from_micros(10);

#[test]
fn a_large_record_crosses_a_slow_line_in_every_kind_of_transfer() {
    let mut proxy = None;
    let cluster =
        Cluster::behind(1, |node| proxy.insert(Proxy::to(node.to_owned())).address.clone());
    let proxy = proxy.unwrap();
    let path = |name: &str| cluster.path(name).to_str().unwrap().to_owned();
    let [input, archive, second, outbox] = ["input", "archive", "second", "outbox"].map(path);
    let record = quorate_local::noise(0, RECORD_BYTES) + "\n";
    fs::write(&input, &record).unwrap();
    cluster.ok(&["append", "l", &input, "--create"]);
    cluster.ok(&["archive", "run", "--to", &archive, "--once"]);
    cluster.ok(&["log", "create", "staged"]);

    proxy.slow_down(TIME_PER_BYTE);
    let commands: [&[&str]; 5] = [
        &["append", "staged", &input, "--outbox", &outbox],
        &["append", "plain", &input, "--create"],
        &["read", "l"],
        &["restore", "--from", &archive, "--prefix", "restored/", "--yes"],
        &["archive", "run", "--to", &second, "--logs", "l", "--once"],
    ];
    let began = Instant::now();
    let start = |args: &[&str]| {
        let mut command = program(&proxy.address, args);
        Guard(command.stdout(Stdio::null()).spawn().unwrap())
    };
    for (args, mut run) in commands.into_iter().zip(commands.map(start)) {
        cluster.wait(&args.join(" "), |_| run.0.try_wait().unwrap().is_some());
        assert!(run.0.wait().unwrap().success(), "{args:?}");
    }
    assert!(began.elapsed() >= TIME_PER_BYTE * RECORD_BYTES as u32, "the line was bypassed");

    proxy.slow_down(Duration::ZERO);
    for log in ["staged", "plain", "restored/l"] {
        assert!(cluster.ok(&["read", log]) == record, "{log}");
    }
}
