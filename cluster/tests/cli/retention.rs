//! `quorate log retention`.

use crate::cluster::Cluster;

#[test]
fn limits_are_previewed_set_and_removed() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create", "--batch-records", "1"], b"a\nb\nc\nd\ne\n");
    let retention = |options: &[&str]| cluster.ok(&[&["log", "retention", "l"], options].concat());
    let preview = retention(&["--max-records", "2", "--dry-run"]);
    assert_eq!(preview, "l: 3 of 5 records would go: those below offset 3\n");
    assert_eq!(retention(&[]), "l: keeps everything\n");

    retention(&["--max-records", "2"]);
    cluster.wait("the oldest records go", |c| c.json(&["log", "describe", "l"])["records"] == 2);
    retention(&["--max-records", "2", "--refuse-when-full"]);
    assert_eq!(cluster.quorate_with(&["append", "l"], b"f\n").status.code(), Some(1));

    retention(&["--none"]);
    cluster.quorate_with(&["append", "l"], b"g\n");
    assert_eq!(cluster.ok(&["read", "l"]), "d\ne\ng\n");
}

#[test]
fn a_preview_leaves_out_what_a_cursor_keeps() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create", "--batch-records", "1"], b"a\nb\nc\nd\ne\n");
    cluster.ok(&["cursor", "move", "l", "c", "--to", "1"]);
    cluster.ok(&["cursor", "hold", "l", "c", "--max-bytes", "1MiB"]);
    let preview = cluster.ok(&["log", "retention", "l", "--max-records", "2", "--dry-run"]);
    assert_eq!(preview, "l: 1 of 5 records would go: those below offset 1\n");
}

#[test]
fn a_reader_that_comes_too_late_is_told_how_much_it_has_missed() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create"], b"a\nb\nc\nd\ne\n");
    cluster.ok(&["log", "trim", "l", "--before", "4"]);
    let message = cluster.fails(&["read", "l", "--from", "1"], 1);
    assert!(message.contains("records missed: 3"), "{message}");
}
