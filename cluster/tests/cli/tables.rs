//! Tables: `quorate put`, `get`, `delete-key` and `scan`, and what `quorate log` does for them.

use std::{
    ffi::OsStr,
    fs,
    io::{BufRead, BufReader},
    os::unix::ffi::OsStrExt,
    process::Output,
};

use serde_json::{Value, json};

use crate::{
    access::with_token,
    advice::command_in,
    cluster::{Cluster, Guard, text},
    terminal::on_a_terminal,
};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// One node with the empty table `t`.
fn with_table() -> Cluster {
    let cluster = Cluster::of(1);
    ok(&cluster, "log create t --table");
    cluster
}

#[track_caller]
fn ok(cluster: &Cluster, line: &str) -> String {
    cluster.ok(&words(line))
}

/// The error document of a command that had `--output json`.
#[track_caller]
fn error_of(output: &Output) -> Value {
    let last = text(&output.stderr).lines().last().map(serde_json::from_str::<Value>);
    let error = last.and_then(Result::ok).unwrap_or_else(|| panic!("{output:?}"))["error"].take();
    assert_eq!(error["exit_code"], json!(output.status.code()), "{output:?}");
    error
}

/// The error document of a command that must fail.
#[track_caller]
fn error(cluster: &Cluster, line: &str) -> Value {
    error_of(&cluster.quorate(&words(&format!("{line} --output json"))))
}

/// Lines of the format `full`, without the time, and with spaces between the columns.
fn without_time(lines: &str) -> Vec<String> {
    let columns = |line: &str| {
        let mut columns: Vec<&str> = line.split('\t').collect();
        columns.remove(1);
        columns.join(" ")
    };
    lines.lines().map(columns).collect()
}

#[test]
fn a_row_is_the_latest_record_of_its_key_and_outlives_it() {
    let cluster = with_table();
    assert_eq!(ok(&cluster, "put t ada 1"), "put \"ada\" into t at offset 0\n");
    ok(&cluster, "put t bob 2");
    ok(&cluster, "put t ada -3 --header trace=a=1");
    assert_eq!(ok(&cluster, "get t bob ada"), "2\n-3\n");
    let mut row = cluster.json(&words("get t ada"));
    row.as_object_mut().unwrap().remove("version");
    assert_eq!(row, cluster.json(&words("read t --last 1")));
    assert_eq!(row["headers"], json!([{ "name": "trace", "value": "a=1" }]));

    assert_eq!(ok(&cluster, "delete-key t bob"), "deleted \"bob\" from t at offset 3\n");
    ok(&cluster, "log trim t --before 4");
    assert_eq!(without_time(&ok(&cluster, "scan t")), ["2 ada -3"]);
    assert_eq!(
        ok(&cluster, "log delete t --yes"),
        "log t deleted (0 records and a table of 1 key)\n"
    );
}

#[test]
fn a_missing_key_has_its_own_exit_code() {
    let cluster = with_table();
    ok(&cluster, "put t ada 1");
    let got = cluster.quorate(&words("get t bob ada"));
    assert_eq!(
        (got.status.code(), text(&got.stdout), text(&got.stderr)),
        (Some(6), "1\n".into(), "error: t has no row for \"bob\"\n".into())
    );
    assert_eq!(error(&cluster, "get t bob")["kind"], "KEY_NOT_FOUND");
    assert!(cluster.fails(&words("get typo ada"), 1).contains("quorate log list"));
}

#[test]
fn a_condition_that_fails_changes_nothing_and_names_the_offset() {
    let cluster = with_table();
    ok(&cluster, "put t ada 1 --if-absent");
    ok(&cluster, "put t ada 2 --if-offset 0");
    for line in
        ["put t ada 3 --if-absent", "put t ada 3 --if-offset 0", "delete-key t ada --if-offset 0"]
    {
        let error = error(&cluster, line);
        let fields = ["kind", "effect", "exit_code", "key", "key_offset"].map(|name| &error[name]);
        assert_eq!(json!(fields), json!(["KEY_MISMATCH", "NONE", 1, "ada", 1]), "{line}");
    }
    assert!(cluster.fails(&words("put t ada 3 --if-absent"), 1).contains("--if-offset 1"));
    assert_eq!(cluster.json(&words("delete-key t ada --if-offset 1"))["offset"], 2);
    let absent = error(&cluster, "put t ada 3 --if-offset 2");
    assert_eq!((&absent["key"], absent.get("key_offset")), (&json!("ada"), None));
    let incarnation = cluster.json(&words("put t ada 3 --if-absent"))["incarnation"].take();
    ok(&cluster, &format!("put t ada 4 --if-incarnation {incarnation}"));
    assert_eq!(error(&cluster, "put t ada 5 --if-incarnation 1")["kind"], "LOG_RECREATED");
}

#[test]
fn a_fenced_table_takes_changes_only_with_its_epoch() {
    let cluster = with_table();
    let epoch = cluster.json(&words("fence t"))["writer_epoch"].take();
    assert_eq!(error(&cluster, "put t ada 1")["kind"], "FENCED");
    ok(&cluster, &format!("put t ada 1 --writer-epoch {epoch}"));
}

#[test]
fn keys_and_values_are_bytes() {
    let cluster = with_table();
    let value = b"\xfe\x1b[2J\n";
    let put = cluster.quorate_with(&words("put t --key-hex 00ff"), value);
    assert_eq!(text(&put.stdout), "put \"\\u{0}\\xff\" into t at offset 0\n", "{put:?}");
    assert_eq!(cluster.ok_bytes(&words("get t --key-hex 00ff --format raw")), value);
    assert_eq!(cluster.json(&words("scan t --key-hex --prefix 00"))["key_hex"], "00ff");
    assert_eq!(error(&cluster, "put t --key-hex 00ff v --if-absent")["key_hex"], "00ff");
    let (code, shown) = on_a_terminal(&cluster, &words("get t --key-hex 00ff"), "");
    assert_eq!(code, Some(0), "{shown}");
    assert!(shown.contains("\\xfe\\u{1b}[2J\\n") && !shown.contains('\x1b'), "{shown:?}");

    let put = cluster.command(&["put", "t"]).arg(OsStr::from_bytes(b"\xff")).arg("").output();
    assert!(put.expect("quorate runs").status.success());
    assert_eq!(ok(&cluster, "get t --key-hex ff"), "\n", "an empty value is a value");
}

#[test]
fn bad_input_is_refused_without_effect() {
    let cluster = with_table();
    ok(&cluster, "log create plain");
    let long_key = format!("put t {} v", "k".repeat(4097));
    for line in ["put plain k v", "delete-key plain k", "get plain k", "scan plain", &long_key] {
        let error = error(&cluster, line);
        assert_eq!((&error["kind"], &error["effect"]), (&json!("INVALID"), &json!("NONE")));
    }
    let large = cluster.quorate_with(&words("put t k --output json"), &vec![b'v'; (10 << 20) + 1]);
    assert_eq!(large.status.code(), Some(1), "{large:?}");
    for part in ["10.0 MiB", "INVALID", "MAX_RECORD_BYTES"] {
        assert!(text(&large.stderr).contains(part), "{large:?}");
    }
    assert_eq!(cluster.quorate_with(&words("append t"), b"no key\n").status.code(), Some(1));
    for (line, code, message) in [
        ("put t --key-hex xyz v", 2, "not hexadecimal"),
        ("log create u --max-table-bytes 1MiB", 2, "need --table"),
        ("log create plain --table --if-absent", 1, "can't become a table"),
        ("log table-limits plain --max-table-bytes 1MiB", 1, "not a table"),
        ("log table-limits t --keep-deletions 1h --unset keep-deletions", 1, "both set and unset"),
    ] {
        let said = cluster.fails(&words(line), code);
        assert!(said.contains(message), "{line}: {said}");
    }
    assert_eq!((cluster.next_offset("t"), cluster.next_offset("plain")), (0, 0));
}

#[test]
fn a_scan_selects_keys_and_its_json_can_be_appended() {
    let cluster = with_table();
    cluster.quorate_with(&words("append t --key-separator ="), b"c=4\nab=2\nb=3\naa=1\n\xff=5\n");
    for (options, want) in [
        ("--prefix a", "1\n2\n"),
        ("--from ab --to c", "2\n3\n"),
        ("--from b --limit 2", "3\n4\n"),
        ("--prefix z", ""),
    ] {
        assert_eq!(ok(&cluster, &format!("scan t --format value {options}")), want, "{options}");
    }
    ok(&cluster, "log create copy --table");
    let rows = cluster.ok_bytes(&words("scan t --output json"));
    let appended = cluster.quorate_with(&words("append copy --format json"), &rows);
    assert!(appended.status.success(), "{appended:?}");
    let want = ["0 aa 1", "1 ab 2", "2 b 3", "3 c 4", "4 \\xff 5"];
    assert_eq!(without_time(&ok(&cluster, "scan copy")), want);
}

#[test]
fn a_follower_prints_the_rows_and_then_each_change() {
    let cluster = with_table();
    ok(&cluster, "put t ada 1");
    let follow = |line: &str| {
        let mut child = Guard(cluster.command(&words(line)).spawn().expect("quorate runs"));
        let mut lines = BufReader::new(child.0.stdout.take().expect("a pipe")).lines();
        let first = lines.next().expect("a row").expect("text");
        assert_eq!(without_time(&first), ["0 ada 1"]);
        (child, lines)
    };
    let (mut abandoned, pipe) = follow("scan t --follow");
    drop(pipe);
    assert!(abandoned.0.wait().expect("it ends").success());

    let (mut child, lines) = follow("scan t --prefix a --follow --limit 3");
    for line in ["put t bob 2", "put t al 3", "delete-key t ada"] {
        ok(&cluster, line);
    }
    let changes: Vec<String> = lines.map(|line| line.expect("text")).collect();
    assert_eq!(without_time(&changes.join("\n")), ["2 al 3", "3 ada  deleted"]);
    assert!(child.0.wait().expect("it ends").success());
}

#[test]
fn a_follower_warns_once_that_its_format_hides_deletions() {
    let cluster = with_table();
    ok(&cluster, "put t ada 1");
    ok(&cluster, "put t bob 2");
    let mut follow = cluster.command(&words("scan t --follow --format value --limit 4"));
    let mut child = Guard(follow.spawn().expect("quorate runs"));
    let mut lines = BufReader::new(child.0.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.next().expect("a row").expect("text"), "1");
    ok(&cluster, "delete-key t ada");
    ok(&cluster, "delete-key t bob");
    assert_eq!(lines.map(|line| line.expect("text")).collect::<Vec<_>>(), ["2", "", ""]);
    let said = std::io::read_to_string(child.0.stderr.take().expect("a pipe")).expect("text");
    assert_eq!(said.matches("prints deletions as empty values").count(), 1, "{said}");
}

#[test]
fn every_node_answers_with_the_write_of_a_bookmark() {
    let cluster = Cluster::start();
    ok(&cluster, "log create t --table");
    ok(&cluster, "put t ada 1 --ack all-applied --timeout 60s");
    let put = cluster.json(&words("put t ada 2"));
    let bookmark = put["bookmark"].as_str().expect("a bookmark");
    for node in 1..=3 {
        for command in ["get t ada", "scan t", "scan t --follow --limit 1"] {
            let line = format!(
                "{command} --format value --consistency eventual --bookmark {bookmark} --header --node {}",
                cluster.address(node)
            );
            // With --node, there is one attempt, and a replica waits only briefly for a bookmark.
            let mut read = None;
            cluster.wait(&line, |c| read.insert(c.quorate(&words(&line))).status.success());
            let read = read.expect("waited for");
            let header = text(&read.stderr);
            assert_eq!(text(&read.stdout), "2\n", "{line}");
            assert!(header.contains(&format!("node {node} (")), "{header}");
            assert!(header.contains("at level eventual") && header.contains(bookmark), "{header}");
        }
    }
}

#[test]
fn limits_are_shown_enforced_and_changed_one_by_one() {
    let cluster = Cluster::of(1);
    let created = "log create t --table --max-table-bytes 100B --keep-deletions 1h --max-age 7d";
    assert!(ok(&cluster, created).starts_with("table t created"));
    let value = "v".repeat(60);
    ok(&cluster, &format!("put t a {value}"));
    let log = cluster.json(&words("log describe t"));
    assert_eq!(log["retention"]["max_age_ms"], 7 * 86_400_000);
    let table = ["keys", "max_bytes", "keep_deletions_ms"].map(|name| &log["table"][name]);
    assert_eq!(json!(table), json!([1, 100, 3_600_000]));
    assert_eq!(cluster.json(&words("log list"))["logs"][0]["table"], log["table"]);
    assert!(ok(&cluster, "log list").contains("table of 1 key"));

    let second = format!("put t b {value}");
    assert_eq!(error(&cluster, &second)["kind"], "TABLE_FULL");
    let hint = cluster.fails(&words(&second), 1);
    cluster.paste_ok(&format!("{} t a", command_in(&hint, "quorate delete-key", "\n")));
    cluster.fails(&words("get t a"), 6);
    assert!(ok(&cluster, "read t").starts_with(&value), "the row's record stays in the log");
    let again = cluster.quorate(&words("log create t --table --if-absent --max-table-bytes 1KiB"));
    assert!(text(&again.stderr).contains("keeps its own limits: at most 100 B"), "{again:?}");
    for (options, want) in [
        ("--max-table-bytes 1KiB", "t: at most 1.00 KiB; remembers deletions for 1h 00m\n"),
        ("--unset keep-deletions", "t: at most 1.00 KiB; remembers deletions for 1d 00h\n"),
        ("--unset max-table-bytes", "t: no limit on size; remembers deletions for 1d 00h\n"),
    ] {
        assert_eq!(ok(&cluster, &format!("log table-limits t {options}")), want);
        assert_eq!(ok(&cluster, "log table-limits t"), want);
    }
    ok(&cluster, &format!("put t a {value}"));
    ok(&cluster, &second);
}

/// A condition reveals whether a key has a row, and its offset.
#[test]
fn rows_and_key_conditions_need_the_permission_to_read() {
    let cluster = Cluster::secured_as("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    ok(&cluster, "log create t --table");
    ok(&cluster, "put t ada 1");
    let reads = ["get t ada", "scan t", "scan t --follow --limit 1"];
    let writes = ["put t bob 2", "delete-key t bob"];
    let conditional =
        ["put t eve 3 --if-absent", "delete-key t ada --if-offset 0", "delete-key t --prefix b"];
    let limits = ["log table-limits t --max-table-bytes 1MiB"];
    for (name, rule, allowed) in [
        ("reader", "read:t", reads.to_vec()),
        ("writer", "append:t", writes.to_vec()),
        ("both", "append,read:t", [&reads[..], &writes, &conditional].concat()),
    ] {
        ok(&cluster, &format!("access add {name} --allow {rule}"));
        let token = cluster.path(name);
        fs::write(&token, cluster.ok(&["access", "token", name])).expect("a file");
        for line in [&reads[..], &writes, &conditional, &limits].concat() {
            let output = with_token(&cluster, &token, &words(&format!("{line} --output json")));
            if allowed.contains(&line) {
                assert!(output.status.success(), "{name}: {line}: {output:?}");
            } else {
                let error = error_of(&output);
                assert_eq!(error["kind"], "NOT_ALLOWED", "{name}: {line}");
                assert_eq!(error.get("key_offset"), None, "{name}: {line}");
            }
        }
    }
    assert_eq!(ok(&cluster, "scan t --format value"), "3\n");
}

#[test]
fn an_expired_key_is_a_deletion_for_a_follower() {
    let cluster = Cluster::of(1);
    for line in
        ["log create t --table --default-ttl 1h", "put t default 1", "put t kept 2 --ttl never"]
    {
        ok(&cluster, line);
    }
    let limits = ok(&cluster, "log table-limits t --max-table-bytes 1MiB");
    assert!(limits.ends_with("rows expire after 1h 00m\n"), "{limits}");
    let mut child =
        Guard(cluster.command(&words("scan t --follow")).spawn().expect("quorate runs"));
    let mut lines = BufReader::new(child.0.stdout.take().expect("a pipe")).lines();
    let mut next = || without_time(&lines.next().expect("a row").expect("text")).remove(0);
    assert_eq!([next(), next()], ["0 default 1", "1 kept 2"]);
    ok(&cluster, "put t own 3 --ttl 100ms");
    cluster.wait("expiry", |cluster| cluster.next_offset("t") == 4);
    assert!(cluster.fails(&words("log table-limits t --default-ttl 1ms"), 1).contains("--yes"));
    ok(&cluster, "get t default");
    ok(&cluster, "log table-limits t --default-ttl 1ms --yes");
    cluster.wait("expiry by the default", |cluster| cluster.next_offset("t") == 5);
    assert_eq!([next(), next(), next()], ["2 own 3", "3 own  deleted", "4 default  deleted"]);
    assert!(!ok(&cluster, "log table-limits t --unset default-ttl").contains("expire"));
}

#[test]
fn a_longer_default_brings_back_expired_rows_only_on_request() {
    let cluster = Cluster::of(1);
    let is_absent = |table: &str| !cluster.quorate(&["get", table, "k"]).status.success();
    for table in ["saved", "gone"] {
        ok(&cluster, &format!("log create {table} --table --default-ttl 100ms"));
        ok(&cluster, &format!("log table-limits {table} --expiry off"));
        ok(&cluster, &format!("put {table} k v"));
        cluster.wait("the row to expire", |_| is_absent(table));
    }
    let refused = cluster.quorate(&words("log table-limits saved --default-ttl 1h"));
    assert!(!refused.status.success() && text(&refused.stderr).contains("--revive"), "{refused:?}");
    assert!(is_absent("saved"));
    ok(&cluster, "log table-limits saved --default-ttl 1h --revive --expiry on");
    assert!(!is_absent("saved"));

    ok(&cluster, "log table-limits gone --expiry on");
    ok(&cluster, "log table-limits gone --default-ttl 1h");
    assert!(is_absent("gone"));
    assert_eq!(cluster.next_offset("gone"), 2, "its deletion is a record");
}

#[test]
fn many_rows_are_sized_scanned_in_reverse_and_deleted_by_prefix() {
    let cluster = with_table();
    let keys: Vec<String> = (0..2500).map(|n| format!("a/{n:04}")).chain(["b".into()]).collect();
    let input: String = keys.iter().map(|key| format!("{key}={}\n", "v".repeat(1000))).collect();
    cluster.quorate_with(&words("append t --key-separator ="), input.as_bytes());
    ok(&cluster, "log trim t --before 2501");
    assert!(ok(&cluster, "log list").contains("2.41 MiB"));
    assert!(ok(&cluster, "scan t --keys-only --reverse").lines().eq(keys.iter().rev()));
    assert_eq!(ok(&cluster, "scan t --keys-only --reverse --prefix a --limit 1"), "a/2499\n");
    assert!(cluster.fails(&["delete-key", "t", "--prefix", ""], 1).contains("--yes"));
    assert_eq!(cluster.json(&words("delete-key t --prefix a/"))["deleted"], 2500);
    assert_eq!(ok(&cluster, "scan t --keys-only"), "b\n");
}

#[test]
fn a_deletion_says_whether_there_was_a_row_and_the_history_shows_it() {
    let cluster = with_table();
    for line in ["put t bob 0", "put t ada 1", "put t ada 2 --if-present"] {
        ok(&cluster, line);
    }
    assert_eq!(cluster.json(&words("delete-key t ada"))["had_row"], true);
    assert_eq!(cluster.json(&words("delete-key t cy"))["had_row"], false);
    assert_eq!(error(&cluster, "put t ada 3 --if-present")["kind"], "KEY_MISMATCH");
    ok(&cluster, "log trim t --before 1");
    let history = without_time(&ok(&cluster, "get t ada bob --history"));
    assert_eq!(history, ["0 bob 0", "1 ada 1", "2 ada 2", "3 ada  deleted"]);
    cluster.fails(&words("get t eve --history"), 6);
}

#[test]
fn notices_say_that_rows_outlive_their_records() {
    let cluster = Cluster::of(1);
    let said = |line| text(&cluster.quorate(&words(line)).stderr);
    assert!(said("log create t --table").contains("keeps every old value"));
    assert!(said("log create u --table --max-age 1s").contains("rows stay"));
    assert!(!said("log create v --table --max-records 2 --refuse-when-full").contains("trims"));
    assert!(said("log retention t --max-age 1h").contains("rows stay"));
    for line in ["put t ada 1", "put t bob 2", "log trim t --before 1"] {
        ok(&cluster, line);
    }
    assert!(said("consume t --cursor c --limit 1").contains("quorate scan"));
}
