//! What people type and load: units, times, the names of options, CSV, and empty input.

use std::fs;

use jiff::Timestamp;

use crate::cluster::{Cluster, text};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command that must exit with `code`, and returns its stderr.
#[track_caller]
fn stderr(cluster: &Cluster, line: &str, input: &[u8], code: i32) -> String {
    let output = cluster.quorate_with(&words(line), input);
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    text(&output.stderr)
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

fn with_table() -> Cluster {
    let cluster = Cluster::of(1);
    cluster.ok(&words("log create t --table"));
    cluster
}

#[test]
fn a_value_whose_unit_is_missing_or_ambiguous_is_refused() {
    let cluster = with_table();
    for (line, why) in [
        ("log retention t --max-age 7", "7 has no unit"),
        ("log retention t --max-bytes 50", "50 has no unit"),
        ("log retention t --max-bytes 50m", "write 50MiB"),
        ("log retention t --max-age 6m", "minutes or months"),
        ("log retention t --delete-idle 6m", "minutes or months"),
        ("log table-limits t --default-ttl 6m", "minutes or months"),
        ("cursor hold t c --max-age 6m", "minutes or months"),
        ("topic create u --set retention.ms=6m", "minutes or months"),
        ("--timeout 60 log list", "60 has no unit"),
        ("read t --consistency bounded:500", "500 has no unit"),
        ("read t --from-timestamp 10", "10 has no unit"),
    ] {
        has(&stderr(&cluster, line, b"", 2), why);
    }
    has(&cluster.ok(&words("log retention t")), "keeps everything");
    cluster.ok(&words("log retention t --max-age 1y --max-bytes 1.5GB --timeout 1m"));
    has(&cluster.ok(&words("log retention t")), "365d 00h, 1.50 GiB");
}

#[test]
fn a_time_that_may_skip_records_is_refused() {
    let cluster = with_table();
    cluster.ok(&words("put t k v"));
    // In this zone it is about noon, so the day doesn't change during the test.
    let zone = format!("AAA{}", Timestamp::now().as_second() / 3600 % 24 - 12);
    for (line, time, code, said) in [
        ("read t --from", "09:33:52", 0, "starting at "),
        ("read t --to", "15:33:52", 0, "stopping before "),
        ("read t --from", "15:33:52", 2, "'yesterday 15:33:52'"),
        ("tail t --from", "tomorrow", 2, "is in the future"),
        ("topic read t --from", "tomorrow", 2, "is in the future"),
        ("cursor move t c --to", "today 09:33:52", 0, "starting at "),
        ("cursor move t c --to", "today 15:33:52", 2, "is in the future"),
        ("cursor move t c --to", "09:33:52", 2, "today's or yesterday's"),
        ("cursor move t c --to-timestamp", "09:33:52", 2, "today's or yesterday's"),
        ("consume t --cursor d --from", "09:33:52", 2, "today's or yesterday's"),
        ("topic rewind t c --to", "09:33:52", 2, "today's or yesterday's"),
    ] {
        let output = cluster.command(&words(line)).arg(time).env("TZ", &zone).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line} {time}: {output:?}");
        has(&text(&output.stderr), said);
    }
    assert_eq!(cluster.json(&words("cursor show t c"))["offset"], 0);
}

#[test]
fn every_command_takes_a_start_in_the_same_way() {
    let cluster = Cluster::of(1);
    stderr(&cluster, "append l --create", b"a\nb\nc\n", 0);
    cluster.ok(&words("log trim l --before 1"));
    for (place, first) in [("oldest", "b\n"), ("2", "c\n"), ("1h", "b\n")] {
        let consume = format!("consume l --cursor new-{place}");
        for command in ["read l", "read l --follow", "tail l", &consume] {
            let line = format!("{command} --from {place} --limit 1");
            assert_eq!(cluster.ok(&words(&line)), first, "{line}");
        }
        cluster.ok(&words(&format!("cursor move l moved --from {place}")));
        assert_eq!(cluster.ok(&words("consume l --cursor moved --limit 1")), first);
    }
    for (options, records) in [("--from end", ""), ("--to 1h", ""), ("--to 2200-01-01", "b\nc\n")] {
        assert_eq!(cluster.ok(&words(&format!("read l {options}"))), records, "{options}");
    }
    let follower = cluster.command(&words("read l --follow --limit 3")).spawn().unwrap();
    stderr(&cluster, "append l", b"d\n", 0);
    assert_eq!(text(&follower.wait_with_output().unwrap().stdout), "b\nc\nd\n");
}

#[test]
fn headers_keys_and_archives_have_one_option_each() {
    let cluster = with_table();
    stderr(&cluster, "append t --key-separator = --header trace=a1", b"k=v\n", 0);
    has(&cluster.ok(&words("get t k --format json")), "\"trace\"");
    for command in ["get t k", "scan t", "read t", "tail t --last 1 --limit 1"] {
        has(&stderr(&cluster, &format!("{command} --freshness"), b"", 0), "bookmark");
    }
    has(&stderr(&cluster, "read t --key ada", b"", 2), "quorate get TABLE KEY");
    let archive = cluster.path("archive");
    for command in
        ["archive run --once", "archive verify", "restore --prefix r- --yes", "archive forget"]
    {
        cluster.ok(&[words(command), vec!["--archive", archive.to_str().unwrap()]].concat());
    }
    assert_eq!(cluster.ok(&words("get r-t k")), "v\n");
}

#[test]
fn help_is_grouped_by_task_and_has_a_short_form() {
    let help = |flag| text(&crate::cluster::program("", &[flag]).output().unwrap().stdout);
    let long = help("--help");
    has(&long, "\nTables:\n  put ");
    has(&long, "Exit codes:");
    assert!(help("-h").lines().count() * 2 < long.lines().count());
}

#[test]
fn an_empty_pipe_replaces_no_value() {
    let cluster = with_table();
    for (line, input, code, value) in [
        ("put t k -", "piped", 0, "piped\n"),
        ("put t k", "", 1, "piped\n"),
        ("put t -- k -", "", 0, "-\n"),
        ("put t -- k", "again", 0, "again\n"),
        ("put t k --allow-empty", "", 0, "\n"),
    ] {
        stderr(&cluster, line, input.as_bytes(), code);
        assert_eq!(cluster.ok(&words("get t k")), value, "{line}");
    }
}

#[test]
fn blank_lines_between_keyed_lines_are_skipped() {
    let cluster = with_table();
    cluster.ok(&words("log create l"));
    for log in ["t", "l"] {
        stderr(&cluster, &format!("append {log} --key-separator ="), b"a=1\n \r\nb=2\n\n", 0);
        assert_eq!(cluster.next_offset(log), 2);
    }
    has(&stderr(&cluster, "append t --key-separator =", b"\nc\n", 1), "line 2: it lacks");
    has(&stderr(&cluster, "append t", b"c\n", 1), "--key-separator");
}

#[test]
fn quoted_keys_are_refused_unless_a_format_is_named() {
    let cluster = with_table();
    let input = b"\"tea, green\",1\n";
    has(&stderr(&cluster, "append t --key-separator ,", input, 1), "add --format csv");
    stderr(&cluster, "append t --key-separator , --format lines", input, 0);
    assert_eq!(cluster.ok(&["get", "t", "\"tea"]), " green\",1\n");
    stderr(&cluster, "append t --key-separator , --format csv", input, 0);
    assert_eq!(cluster.ok(&["get", "t", "tea, green"]), "1\n");
    has(&stderr(&cluster, "append t --format csv", input, 0), "if it is data, use --columns");
}

#[test]
fn a_spreadsheet_is_loaded_and_resumed_after_a_correction() {
    let cluster = with_table();
    let file = cluster.path("stock.csv");
    let line = format!("append t --format csv --key-field name --producer-id {}", "7".repeat(32));
    let mut append = words(&line);
    append.push(file.to_str().unwrap());
    fs::write(&file, b"name;price\r\ntea;1\r\ncaf\xe9;\"2,50\r\n\x80\"\r\n;\r\n").unwrap();
    let refusal = cluster.fails(&append, 1);
    has(&refusal, "line 3: it is not UTF-8");
    append.extend(["--encoding", "windows-1252"]);
    cluster.ok(&append);
    assert_eq!(cluster.next_offset("t"), 2);
    assert_eq!(cluster.ok(&words("get t café")), "{\"name\":\"café\",\"price\":\"2,50\\r\\n€\"}\n");
}

#[test]
fn a_profile_may_name_the_home_directory_and_an_empty_token_is_called_empty() {
    let cluster = Cluster::of(1);
    fs::create_dir(cluster.path("own-home")).unwrap();
    fs::write(cluster.path("own-home/token"), "\n").unwrap();
    fs::write(cluster.path("own.toml"), "token_file = \"~/token\"").unwrap();
    let mut command = cluster.command(&words("log list --profile"));
    command.arg(cluster.path("own.toml")).env("HOME", cluster.path("own-home"));
    has(&text(&command.output().unwrap().stderr), "it is empty");
}
