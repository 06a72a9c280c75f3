//! The Kafka topics of the stored sets, as kcat sees them through a gateway.

use std::{
    fs::{self, File},
    process::{Command, Stdio},
};

use quorate_local::{Process, ports::Ports};

use super::{features, numbers, run, sorted};
use crate::cluster::{Cluster, text};

struct Gateway<'a> {
    cluster: &'a Cluster,
    address: String,
    _process: Process,
    _ports: Ports,
}

impl<'a> Gateway<'a> {
    fn start(cluster: &'a Cluster) -> Self {
        let ports = Ports::reserve(1).expect("a free port");
        let address = format!("127.0.0.1:{}", ports.first());
        let mut process = Process::new(cluster.path("gateway.log"));
        let command = cluster.command(&["gateway", "--kafka", &address, "--kafka-transactions"]);
        process.start(command).expect("it starts");
        cluster.wait("the gateway", |_| {
            assert_eq!(process.exited(), None, "{}", process.last_lines(5));
            let listed = Command::new("kcat").args(["-b", &address, "-L", "-m", "2"]).output();
            listed.expect("kcat runs").status.success()
        });
        Self { cluster, address, _process: process, _ports: ports }
    }

    /// Prints each record of a topic in kcat's `format`.
    #[track_caller]
    fn consume(&self, topic: &str, format: &str, options: &[&str]) -> String {
        self.kcat(&[&["-C", "-e", "-t", topic, "-f", format], options].concat(), Stdio::null())
    }

    #[track_caller]
    fn produce(&self, topic: &str, lines: &str, options: &[&str]) {
        let path = self.cluster.path("kcat.input");
        fs::write(&path, lines).expect("a file");
        let input = File::open(path).expect("a file");
        self.kcat(&[&["-P", "-t", topic], options].concat(), input.into());
    }

    #[track_caller]
    fn kcat(&self, options: &[&str], input: Stdio) -> String {
        let mut command = Command::new("timeout");
        command.args(["60", "kcat", "-q", "-b", &self.address, "-X", "fetch.wait.max.ms=20"]);
        let output = command.args(options).stdin(input).output().expect("kcat runs");
        assert!(output.status.success(), "kcat {options:?}: {}", text(&output.stderr));
        text(&output.stdout)
    }
}

/// Checks the topics that a set of this format level has.
pub fn topics(cluster: &Cluster, level: u32) {
    if Command::new("kcat").arg("-V").output().is_err() {
        return quorate_local::skip("kcat", "it is not installed (Debian: kcat)");
    }
    let gateway = Gateway::start(cluster);
    let records: String = (1..=50).map(|number| format!("k h=1 {number}\n")).collect();
    assert_eq!(gateway.consume("topic", "%k %h %s\n", &[]), records);
    if level >= 14 {
        of_level_14(&gateway);
    }
    if level >= 15 {
        of_level_15(&gateway);
    }
}

/// Partitions, compressed batches and transactions.
fn of_level_14(gateway: &Gateway<'_>) {
    assert_eq!(sorted(&gateway.consume("parts", "%s\n", &[])), numbers(1..=90));
    let first = fs::read_to_string(gateway.cluster.path("expected/parts.records.json"));
    let mut records = String::new();
    for line in first.expect("it was in the set").lines() {
        let record: serde_json::Value = serde_json::from_str(line).expect("JSON");
        records += &format!("{} {} {}\n", record["offset"], record["key"], record["value"]);
    }
    assert_eq!(gateway.consume("parts", "%o \"%k\" \"%s\"\n", &["-p", "0"]), records);

    let mut compressed = String::new();
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        compressed.extend((1..=200).map(|number| format!("{codec} {number:0100}\n")));
    }
    assert!(gateway.consume("codecs", "%s\n", &[]) == compressed, "compressed batches differ");

    gateway.produce("committed", &numbers(21..=30), &["-X", "transactional.id=stored"]);
    assert_eq!(run(gateway.cluster, "read committed"), numbers(1..=30));
}

/// Compacted records, and the defaults for new topics.
fn of_level_15(gateway: &Gateway<'_>) {
    let kept: Vec<_> =
        (56..=60).map(|number| format!("{} k{} v{number}", number - 1, number % 6)).collect();
    for prefix in features::PREFIXES {
        let records = gateway.consume(&format!("{prefix}-compacted"), "%o %k %s\n", &[]);
        // The deletion of k1 stays only for some time.
        let records: Vec<_> = records.lines().filter(|line| !line.contains(" k1 ")).collect();
        assert_eq!(records, kept);
    }
    gateway.produce("new", "x\n", &[]);
    features::assert_inherits_the_default(gateway.cluster, "new");
}
