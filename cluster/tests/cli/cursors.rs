//! `quorate cursor`.

use serde_json::json;

use crate::cluster::Cluster;

#[test]
fn cursors_are_listed_shown_held_and_deleted() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create"], b"a\nb\nc\n");
    assert_eq!(cluster.ok(&["cursor", "list", "l"]), "l has no cursors\n");
    cluster.ok(&["cursor", "move", "l", "mails", "--to", "end", "--shared"]);
    cluster.ok(&["consume", "l", "--cursor", "billing", "--limit", "1"]);
    let list = cluster.ok(&["cursor", "list", "l"]);
    let rows: Vec<Vec<_>> =
        list.lines().map(|row| row.split_whitespace().take(4).collect()).collect();
    assert_eq!(rows[1..], [["billing", "ordered", "1", "2"], ["mails", "shared", "3", "0"]]);

    let show = ["cursor", "show", "l", "billing"];
    cluster.ok(&["cursor", "hold", "l", "billing", "--max-bytes", "1KiB", "--max-age", "1h"]);
    let shown = cluster.json(&show);
    assert_eq!(shown["hold"], json!({"max_bytes": 1024, "max_age_ms": 3_600_000}));
    assert_eq!(shown["offset"], 1);
    cluster.ok(&["cursor", "hold", "l", "billing", "--none"]);
    assert!(cluster.json(&show)["hold"].is_null());
    cluster.fails(&["cursor", "hold", "l", "billing"], 2);

    for existed in [true, false] {
        assert_eq!(cluster.json(&["cursor", "delete", "l", "billing"])["existed"], existed);
    }
    assert!(cluster.fails(&show, 1).contains("no cursor"));
}

#[test]
fn a_change_of_a_cursor_names_what_it_creates_skips_and_removes() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create"], b"a\nb\nc\n");
    let run = |line: &str| cluster.ok(&line.split(' ').collect::<Vec<_>>());
    assert!(
        run("cursor hold l typo --max-age 3d --shared").starts_with("created the new cursor typo")
    );
    // An existing cursor keeps its mode without --shared.
    assert!(run("cursor hold l typo --max-bytes 1MiB").starts_with("typo, shared"));
    let hold = || cluster.json(&["cursor", "show", "l", "typo"])["hold"].clone();
    assert_eq!(hold(), serde_json::json!({"max_bytes": 1 << 20, "max_age_ms": 259_200_000}));
    run("cursor hold l typo --unset max-age");
    assert_eq!(hold(), serde_json::json!({"max_bytes": 1 << 20, "max_age_ms": null}));
    assert!(run("cursor move l typo --to end").contains("3 unacknowledged records are skipped"));
    assert!(run("cursor move l typo --to-timestamp 1h").contains("  offset   0\n"));
    assert!(run("cursor move l typo --to-timestamp now").contains("  offset   3\n"));
    assert!(cluster.fails(&["consume", "l", "--cursor", "typo"], 1).contains("add --shared"));
}
