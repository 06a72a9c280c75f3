//! `quorate log retention`.

use crate::{
    advice::command_in,
    cluster::{Cluster, text},
};

#[test]
fn limits_are_previewed_set_and_removed() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create", "--batch-records", "1"], b"a\nb\nc\nd\ne\n");
    let retention = |options: &[&str]| cluster.ok(&[&["log", "retention", "l"], options].concat());
    let preview = retention(&["--max-records", "2", "--dry-run"]);
    assert_eq!(preview, "l: 3 of 5 records would be trimmed: those below offset 3\n");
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
fn a_preview_counts_the_records_that_only_a_hold_keeps() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create", "--batch-records", "1"], b"a\nb\nc\nd\ne\n");
    cluster.ok(&["cursor", "move", "l", "c", "--to", "1"]);
    cluster.ok(&["cursor", "hold", "l", "c", "--max-bytes", "1MiB"]);
    let preview = ["log", "retention", "l", "--max-records", "2", "--dry-run"];
    assert_eq!(
        cluster.ok(&preview),
        "l: 1 of 5 records would be trimmed: those below offset 1\n\
         2 more would be trimmed once no cursor holds them: those below offset 3\n"
    );
    assert_eq!(cluster.json(&preview)["held_records"], 2);
    cluster.ok(&["cursor", "move", "l", "c", "--to", "4"]);
    let released = cluster.json(&preview);
    assert_eq!([&released["records_that_go"], &released["held_records"]], [3, 0]);
}

#[test]
fn a_reader_that_comes_too_late_is_told_how_much_it_has_missed() {
    let cluster = Cluster::of(1);
    cluster.quorate_with(&["append", "l", "--create"], b"a\nb\nc\nd\ne\n");
    cluster.ok(&["log", "trim", "l", "--before", "4"]);
    let message = cluster.fails(&["read", "l", "--from", "1"], 1);
    assert!(message.contains("records missed: 3"), "{message}");
}

#[test]
fn a_change_of_limits_touches_only_those_that_it_names() {
    let cluster = Cluster::of(1);
    let run = |line: &str| cluster.ok(&line.split(' ').collect::<Vec<_>>());
    run("log create l --max-records 100 --max-age 1h --refuse-when-full");
    for (options, retention) in [
        ("--max-records 200", "at most 1h 00m, 200 records; refuses appends when full"),
        ("--update --max-age 2h", "at most 2h 00m, 200 records; refuses appends when full"),
        ("--unset max-age --max-records 300", "at most 300 records; refuses appends when full"),
        ("--unset refuse-when-full", "at most 300 records"),
        ("--refuse-when-full", "at most 300 records; refuses appends when full"),
        ("--none", "keeps everything"),
    ] {
        let said = run(&format!("log retention l {options}"));
        assert_eq!(said, format!("l: {retention}; no records are trimmed now\n"), "{options}");
    }
}

#[test]
fn a_full_queue_accepts_work_again_once_all_cursors_have_acknowledged() {
    let mut cluster = Cluster::of(1);
    cluster.ok(&[
        "log",
        "create",
        "l",
        "--max-records",
        "3",
        "--refuse-when-full",
        "--trim-acknowledged",
    ]);
    cluster.quorate_with(&["append", "l"], b"a\nb\nc\n");
    let full = text(&cluster.quorate_with(&["append", "l"], b"d\n").stderr);
    assert!(full.contains("3 of at most 3 records"), "{full}");
    let peek = cluster.fails(&["consume", "l", "--cursor", "peek", "--start", "end"], 1);
    assert!(peek.contains("trimmed unread"), "{peek}");
    cluster.ok(&["cursor", "move", "l", "slow", "--to", "oldest"]);
    cluster.ok(&["consume", "l", "--cursor", "fast", "--shared", "--limit", "3"]);
    cluster.kill_node(1);
    cluster.start_node(1);
    cluster.ok(&["consume", "l", "--cursor", "slow", "--limit", "2"]);
    cluster.wait("two are trimmed", |c| c.json(&["log", "describe", "l"])["start_offset"] == 2);
    assert!(cluster.quorate_with(&["append", "l"], b"d\ne\n").status.success());
    assert_eq!(cluster.ok(&["read", "l"]), "c\nd\ne\n");
    let tail = cluster.quorate(&["tail", "l", "--from", "0", "--limit", "1", "--skip-trimmed"]);
    assert_eq!(tail.stdout, b"c\n");
    assert!(text(&tail.stderr).contains("offsets 0 to 1 were trimmed"), "{tail:?}");

    // The advised command keeps the other settings, so the full queue refuses instead of trimming.
    let raise = command_in(&full, "quorate log retention", " (or");
    assert!(!full.contains("--trim-acknowledged"), "{full}");
    cluster.paste_ok(command_in(&full, "quorate cursor list", " shows"));
    cluster.paste_ok(&raise.replace(" N ", " 4 "));
    assert!(cluster.quorate_with(&["append", "l"], b"f\n").status.success());
    assert!(!cluster.quorate_with(&["append", "l"], b"g\n").status.success());
    assert_eq!(cluster.ok(&["read", "l"]), "c\nd\ne\nf\n");
}
