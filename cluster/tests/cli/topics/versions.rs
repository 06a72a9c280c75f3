//! Which record of a key counts, and which row a version matches.

use super::words;
use crate::cluster::Cluster;

fn version(cluster: &Cluster, line: &str) -> String {
    cluster.json(&words(line))["version"].as_str().expect("a version").to_owned()
}

#[test]
fn a_version_matches_no_row_of_a_later_table() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("log create t --table");
    let old = version(&cluster, "put t k old");
    assert_eq!(version(&cluster, "get t k"), old);
    ok("log delete t --yes");
    ok("log create t --table");
    let new = version(&cluster, "put t k new");
    cluster.fails(&words(&format!("put t k stale --if-version {old}")), 1);
    cluster.fails(&words(&format!("delete-key t k --if-version {old}")), 1);
    assert_eq!(ok("get t k"), "new\n");
    ok(&format!("put t k newer --if-version {new}"));
    cluster.fails(&words(&format!("put t k stale --if-version {new}")), 1);

    let row = ok("get t k --output json");
    let append =
        |line: &str| cluster.quorate_with(&words("append t --format json"), line.as_bytes());
    assert!(append(&row).status.success());
    assert!(!append(r#"{"key": "k", "value": 1, "version": 2}"#).status.success());
}

#[test]
fn a_version_matches_no_row_of_another_partition() {
    let cluster = Cluster::another(4);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 4 --table");
    ok("put t abc first");
    let found = version(&cluster, "get t abc");
    // Partitions in different groups can have the same incarnation.
    let row = found.strip_suffix("-3").expect("the key's partition");
    for other in [row.to_owned(), format!("{row}-2")] {
        cluster.fails(&words(&format!("put t abc stale --if-version {other}")), 1);
    }
    ok(&format!("put t abc second --if-version {found}"));
    assert_eq!(ok("get t abc"), "second\n");
}

#[test]
fn a_deletion_hides_the_older_row_in_another_partition() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 2 --table");
    for line in ["put t/1 a old", "put t/1 b kept", "put t/1 c old"] {
        ok(line);
    }
    for key in ["a", "c"] {
        ok(&format!("delete-key t {key} --partition 0"));
    }
    cluster.fails(&words("get t a"), 6);
    for line in
        ["scan t --keys-only", "scan t --keys-only --reverse", "scan t --keys-only --limit 1"]
    {
        assert_eq!(ok(line), "b\n", "{line}");
    }
    cluster.fails(&words("put t a stale --if-present"), 1);
    ok("put t other x --partition 0 --ttl 1h");
    cluster.fails(&words("get t a"), 6);
    ok("delete-key t other");
    ok("put t a new --if-absent");
    ok("delete-key t c");
    cluster.fails(&words("get t c --partition 1"), 6);
    ok("put t c new");
    assert_eq!(ok("scan t --format value"), "new\nkept\nnew\n");
}

#[test]
fn an_expiry_hides_no_newer_row_in_another_partition() {
    let cluster = Cluster::of(1);
    let ok = |line: &str| cluster.ok(&words(line));
    ok("topic create t --partitions 2 --table");
    ok("put t/1 a old --ttl 500ms");
    ok("put t a new --partition 0");
    cluster.wait("the deletion", |cluster| cluster.next_offset("t/1") == 2);
    assert_eq!([ok("get t a"), ok("scan t --format value")], ["new\n"; 2]);
}
