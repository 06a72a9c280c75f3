//! Keyed commands find a key in whichever partitions have it. Java's client would send the key
//! `abc` to partition 3.

use serde_json::json;

use super::{column, with_topic, words};
use crate::{cluster::text, gateway::client::Gateway};

#[test]
fn the_command_line_finds_changes_and_deletes_a_key_in_any_partition() {
    let cluster = with_topic();
    let ok = |line: &str| cluster.ok(&words(line));
    let fails = |line: &str, code| cluster.fails(&words(line), code);
    ok("put t/2 abc first");
    assert_eq!(ok("get t abc"), "first\n");
    fails("get t abc --partition 0", 6);
    fails("put t abc second --if-absent", 1);
    let put = cluster.json(&words("put t abc second --if-offset 0"));
    assert_eq!(put["log"], "t/2");
    assert_eq!(
        ok(&format!("get t abc --bookmark {}", put["bookmark"].as_str().unwrap())),
        "second\n"
    );

    ok("put t abc third --partition 1");
    let twice = cluster.quorate(&words("get t abc"));
    assert_eq!(text(&twice.stdout), "third\n");
    assert!(text(&twice.stderr).contains("partitions 1, 2"), "{twice:?}");
    assert!(fails("put t abc fourth --if-offset 0", 1).contains("Name the partition"));
    ok("put t abc fourth");
    assert_eq!([ok("get t/1 abc"), ok("get t/2 abc")], ["fourth\n"; 2]);
    ok("delete-key t abc");
    for log in ["t", "t/1", "t/2"] {
        fails(&format!("get {log} abc"), 6);
    }

    ok("log delete t/1 --yes");
    assert!(fails("get t abc", 1).contains("may be in partition 1"));
    // It follows its deletion.
    assert_eq!(cluster.json(&words("put t abc fifth"))["log"], "t/2");
    assert!(fails("delete-key t abc", 1).contains("may be in partition 1"));
    assert_eq!(ok("get t abc"), "fifth\n");
}

#[test]
fn http_finds_changes_and_deletes_a_key_in_any_partition() {
    const ROW: &str = "/v1/logs/t/row?key=abc";
    let cluster = with_topic();
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&words("put t/2 abc first"));
    cluster.ok(&words("put t/1 other value"));
    let first = gateway.get(ROW);
    assert_eq!(text(&first.body), "first");
    let unchanged = [("if-match", first.header("etag").unwrap())];
    gateway.send("PUT", ROW, &unchanged, b"second").with(200);
    gateway.send("PUT", ROW, &unchanged, b"late").with(412);
    gateway.send("PUT", ROW, &[("quorate-expected-offset", "2")], b"vague").with(400);
    let keys = br#"{"keys": ["abc", "none", "other"]}"#;
    let found = gateway.send("POST", "/v1/logs/t/lookups", &[], keys).with(200);
    assert_eq!(column(&found["rows"], "/value"), json!(["second", "value"]));

    gateway.send("PUT", &format!("{ROW}&partition=0"), &[], b"third").with(200);
    assert_eq!(text(&gateway.get(&format!("{ROW}&partition=2")).body), "second");
    gateway.send("DELETE", ROW, &[], b"").with(200);
    gateway.get(ROW).with(404);

    cluster.ok(&words("log delete t/2 --yes"));
    gateway.get(ROW).with(503);
    gateway.send("DELETE", ROW, &[], b"").with(503);
    let other = gateway.get("/v1/logs/t/row?key=other");
    assert_eq!(other.header("quorate-unanswered-partitions"), Some("1"));
}
