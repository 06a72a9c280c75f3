//! Every command and HTTP operation that takes a log's name, with that of a topic: it covers all partitions, or is
//! refused. The scenario `topic-names.json` does the same for the SDKs.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{column, words};
use crate::{cluster::Cluster, gateway::client::Gateway};

const JSON: (&str, &str) = ("content-type", "application/json");

/// The table `t`, with one row in each of its four partitions.
fn with_rows() -> Cluster {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4 --table"));
    let input = b"cy:0\nada:1\nbob:2\nabc:3\n";
    let appended = cluster.quorate_with(&words("append t --key-separator :"), input);
    assert!(appended.status.success(), "{appended:?}");
    cluster
}

/// Checks a field of each partition's log.
#[track_caller]
fn all_have(cluster: &Cluster, pointer: &str, value: impl Into<Value>) {
    let partitions = &cluster.json(&words("topic describe t"))["partitions"];
    let found = column(partitions, &format!("/log{pointer}"));
    assert_eq!(found, json!(vec![value.into(); 4]), "{pointer} in {partitions}");
}

/// Checks a field of the cursor `c` in each partition. A missing cursor has `null`.
#[track_caller]
fn all_cursors_have(cluster: &Cluster, pointer: &str, value: impl Into<Value>) {
    let value = value.into();
    for partition in 0..4 {
        let listed = cluster.json(&words(&format!("cursor list t --partition {partition}")));
        let found = listed["cursors"][0].pointer(pointer).cloned().unwrap_or_default();
        assert_eq!(found, value, "{pointer} in {listed}");
    }
}

#[test]
fn a_command_covers_all_partitions_or_is_refused() {
    let cluster = with_rows();
    let ok = |line: &str| cluster.ok(&words(line));
    all_have(&cluster, "/next_offset", 1);
    assert_eq!(ok("read t"), "0\n1\n2\n3\n");
    assert_eq!(ok("read t --partition 2"), "2\n");
    assert_eq!(ok("tail t --from oldest --limit 4").lines().count(), 4);
    assert_eq!(ok("scan t --keys-only"), "abc\nada\nbob\ncy\n");
    assert_eq!(ok("get t abc"), "3\n");

    for line in [
        "read t --from 1",
        "read t --header",
        "tail t --from 0",
        "scan t --header",
        "append t /dev/stdin --expected-offset 1 --key-separator :",
        "append t /dev/stdin --rate 10 --key-separator :",
        "log trim t --before 1",
        "log retention t --max-records 1 --dry-run",
        "cursor list t",
        "cursor show t c",
        "cursor move t c --to 1",
    ] {
        let refused = cluster.quorate_with(&words(line), b"abc:4\n");
        let said = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(1), "{line}: {said}");
        assert!(said.contains("4 partitions") && said.contains("--partition"), "{line}: {said}");
    }
    all_have(&cluster, "/next_offset", 1);
    all_have(&cluster, "/start_offset", 0);

    ok("log retention t --max-records 7");
    all_have(&cluster, "/retention/max_records", 7);
    ok("log table-limits t --max-table-bytes 1MiB");
    all_have(&cluster, "/table/max_bytes", 1 << 20);
    ok("log read-level t eventual");
    all_have(&cluster, "/read_level", "eventual");
    ok("cursor move t c --to end");
    all_cursors_have(&cluster, "/offset", 1);
    ok("cursor hold t c --max-bytes 1MiB");
    all_cursors_have(&cluster, "/hold/max_bytes", 1 << 20);
    ok("cursor delete t c");
    all_cursors_have(&cluster, "/name", Value::Null);
    ok("fence t");
    all_have(&cluster, "/writer_epoch", 1);
    ok("log delete t --yes");
    assert_eq!(cluster.json(&words("log list t"))["logs"], json!([]));
}

#[test]
fn a_partition_that_is_added_has_what_the_topic_was_given() {
    let cluster = Cluster::another(4);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 2 --table");
    ok("log table-limits t --default-ttl 1h --expiry off");
    ok("log read-level t eventual");
    ok("log archive-reads t on");
    ok("topic grow t --partitions 4");
    all_have(&cluster, "/table/expiry_off", true);
    all_have(&cluster, "/read_level", "eventual");
    all_have(&cluster, "/archive_reads", true);

    ok("log read-level t none --partition 0");
    ok("log archive-reads t off --partition 0");
    let other = cluster.json(&words("log describe t/1"));
    assert_eq!(other["read_level"], "eventual");
    assert_eq!(other["archive_reads"], true);
}

#[test]
fn a_hold_keeps_the_records_of_a_partition_that_is_added() {
    let cluster = Cluster::another(4);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 2");
    ok("cursor hold t c --max-bytes 1MiB");
    ok("cursor move t unheld --to oldest");
    ok("topic grow t --partitions 4");
    all_cursors_have(&cluster, "/hold/max_bytes", 1 << 20);
    ok("log retention t --max-records 1");
    for record in [b"a", b"b", b"c"] {
        assert!(cluster.quorate_with(&words("append t/3"), record).status.success());
    }
    assert_eq!(ok("read t/3"), "a\nb\nc\n");
    assert_eq!(column(&cluster.json(&words("cursor list t/3"))["cursors"], "/name"), json!(["c"]));
}

#[test]
fn a_queue_keeps_the_records_of_a_partition_that_is_added_for_each_of_its_cursors() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t");
    ok("log retention t --trim-acknowledged");
    ok("cursor move t slow --to oldest");
    ok("topic grow t --partitions 2");
    assert!(cluster.quorate_with(&words("append t/1"), b"a").status.success());
    ok("consume t/1 --cursor quick --limit 1");
    assert_eq!(cluster.json(&words("cursor show t/1 slow"))["behind_records"], 1);
}

#[test]
fn a_read_and_a_tail_have_the_records_that_compaction_has_kept() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --table");
    for row in ["a old", "b kept", "a new"] {
        ok(&format!("put t {row}"));
    }
    ok("log trim t --before 3");
    ok("put t c last");
    for line in
        ["read t", "read t --from 1", "tail t --from oldest --limit 3", "tail t --from 0 --limit 3"]
    {
        assert_eq!(ok(line), "kept\nnew\nlast\n", "{line}");
    }
}

#[test]
fn questions_and_answers_are_about_all_partitions() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 3 --table");
    ok("put t/2 key value");
    assert!(cluster.fails(&words("log table-limits t --default-ttl 1s"), 1).contains("--yes"));
    ok("log retention t/1 --max-records 5");
    assert!(
        ok("log retention t")
            .lines()
            .any(|line| line.starts_with("t, partition 1: ") && line.ends_with("5 records"))
    );
}

/// Remembers which operations below `/v1/logs/{name}` were called.
struct Http {
    gateway: Gateway,
    called: BTreeSet<String>,
}

impl Http {
    /// `request` has a method, and what follows the topic's name in the path.
    #[track_caller]
    fn call(&mut self, request: &str, body: &Value, status: u16) -> Value {
        let (method, rest) = request.split_once(' ').unwrap_or((request, ""));
        let path = rest.split('?').next().unwrap().replace("/cursors/c", "/cursors/{cursor}");
        self.called.insert(format!("{method} {path}"));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let target = format!("/v1/logs/t{rest}");
        let answer = self.gateway.send(method, &target, &[JSON], body.as_bytes());
        assert_eq!(answer.status, status, "{request}: {}", String::from_utf8_lossy(&answer.body));
        serde_json::from_slice(&answer.body).unwrap_or_default()
    }

    /// The operations in the gateway's description, but for those of workers.
    fn described(&self) -> BTreeSet<String> {
        let description = self.gateway.get("/openapi.json").with(200);
        let mut operations = BTreeSet::new();
        for (path, item) in description["paths"].as_object().unwrap() {
            let Some(rest) = path.strip_prefix("/v1/logs/{name}") else { continue };
            let methods = item.as_object().unwrap().keys().filter(|key| *key != "parameters");
            if !rest.starts_with("/cursors/{cursor}/") {
                operations.extend(methods.map(|it| format!("{} {rest}", it.to_uppercase())));
            }
        }
        operations
    }
}

#[test]
fn an_http_operation_covers_all_partitions_or_is_refused() {
    let cluster = with_rows();
    let mut http = Http { gateway: Gateway::start(&cluster, &[]), called: BTreeSet::new() };
    let none = &Value::Null;
    for (request, body) in [
        ("GET /records", none),
        ("GET /tail", none),
        ("GET /rows", none),
        ("GET /changes", none),
        ("GET /cursors", none),
        ("GET /cursors/c", none),
        ("PUT /cursors/c", &json!({"to": 1})),
        ("POST /records", &json!([{"key": "abc", "value": "4"}])),
        ("POST /trim", &json!({"before_offset": 1})),
    ] {
        let problem = http.call(request, body, 400).to_string();
        assert!(problem.contains("4 partitions"), "{request}: {problem}");
    }
    all_have(&cluster, "/next_offset", 1);
    assert_eq!(http.call("GET /records?partition=2", none, 200)[0]["key"], "bob");
    assert_eq!(http.call("GET", none, 200)["attributes"]["kafka.partitions"], "4");

    http.call("PUT /row?key=abc", &json!(4), 200);
    assert_eq!(cluster.ok(&words("read t/3")), "3\n4\n");
    http.call("GET /row?key=abc", none, 200);
    let found = http.call("POST /lookups", &json!({"keys": ["ada", "abc"]}), 200);
    assert_eq!(column(&found["rows"], "/key"), json!(["ada", "abc"]));
    http.call("DELETE /row?key=abc", none, 200);
    assert_eq!(cluster.ok(&words("scan t --keys-only")), "ada\nbob\ncy\n");
    http.call("DELETE /rows?prefix=ad", none, 200);
    assert_eq!(cluster.ok(&words("scan t --keys-only")), "bob\ncy\n");

    http.call("PUT", &json!({"retention": {"max_records": 7}}), 200);
    all_have(&cluster, "/retention/max_records", 7);
    http.call("PATCH", &json!({"read_level": "eventual", "table": {"max_bytes": 1 << 20}}), 200);
    all_have(&cluster, "/read_level", "eventual");
    all_have(&cluster, "/table/max_bytes", 1 << 20);
    http.call("PUT /cursors/c", &json!({"hold": {"max_bytes": 1 << 20}}), 201);
    all_cursors_have(&cluster, "/hold/max_bytes", 1 << 20);
    http.call("DELETE /cursors/c", none, 204);
    all_cursors_have(&cluster, "/name", Value::Null);
    http.call("POST /fence", &json!({}), 200);
    all_have(&cluster, "/writer_epoch", 1);
    http.call("DELETE", none, 204);
    assert_eq!(cluster.json(&words("log list t"))["logs"], json!([]));

    cluster.ok(&words("topic create t --partitions 4"));
    http.call("POST /scheduled?after=1h&id=a", &json!({"key": "abc", "value": "5"}), 200);
    assert_eq!(http.call("GET /scheduled", none, 200)["scheduled"][0]["partition"], 3);
    http.call("DELETE /scheduled?id=a", none, 200);

    assert_eq!(http.called, http.described());
}

#[test]
fn a_tail_of_a_log_continues_in_the_partitions_that_it_gains() {
    let cluster = Cluster::of(1);
    cluster.ok(&words("topic create t"));
    let append = |log: &str| assert!(cluster.quorate_with(&["append", log], b"x").status.success());
    append("t");
    let mut tail = cluster.command(&words("tail t --from oldest --limit 3"));
    let mut tail = tail.stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(tail.stdout.take().unwrap()));
    lines.next().unwrap().unwrap();
    cluster.ok(&words("topic grow t --partitions 2"));
    append("t/1");
    append("t");
    assert_eq!(lines.count(), 2);
    assert!(tail.wait().unwrap().success());
}
