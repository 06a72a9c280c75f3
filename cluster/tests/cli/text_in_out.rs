//! From text in files and on the command line to records in a log, and back.

use crate::cluster::{Cluster, text};

/// The key and value of each record.
fn records(cluster: &Cluster, log: &str) -> Vec<(Option<String>, String)> {
    let word = |value: &serde_json::Value| value.as_str().map(str::to_owned);
    let lines = cluster.ok(&["read", log, "--format", "json"]);
    let records = lines.lines().map(serde_json::from_str::<serde_json::Value>);
    let record = |r: serde_json::Value| (word(&r["key"]), word(&r["value"]).expect("text"));
    records.map(|r| record(r.expect("JSON"))).collect()
}

fn pair(key: &str, value: &str) -> (Option<String>, String) {
    (Some(key.to_owned()), value.to_owned())
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn separators_can_have_escapes() {
    let cluster = Cluster::start();
    let append = |log: &str, separator: &str, input: &[u8]| {
        let args = ["append", log, "--create", "--key-separator", separator];
        let output = cluster.quorate_with(&args, input);
        assert!(output.status.success(), "{output:?}");
    };
    append("tab", "\\t", b"k1\tv1\nk2\tv2\n");
    assert_eq!(records(&cluster, "tab"), [pair("k1", "v1"), pair("k2", "v2")]);
    append("hex", "\\x1f", b"k\x1fv\n");
    assert_eq!(records(&cluster, "hex"), [pair("k", "v")]);
}

/// Byte order marks, carriage returns and UTF-16.
#[test]
fn files_as_windows_saves_them() {
    let cluster = Cluster::start();
    let file = cluster.path("windows.csv");
    let append = |log: &str, content: &[u8], more: &[&str]| {
        std::fs::write(&file, content).unwrap();
        let args = ["append", log, file.to_str().unwrap(), "--create"];
        let output = cluster.quorate(&[&args, more].concat());
        (output.status.code(), text(&output.stderr))
    };
    let csv = b"\xef\xbb\xbfid,amount\r\n1,10\r\n";
    assert_eq!(append("keyed", csv, &["--key-separator", ","]).0, Some(0));
    assert_eq!(records(&cluster, "keyed"), [pair("id", "amount"), pair("1", "10")]);
    assert_eq!(append("plain", csv, &[]).0, Some(0));
    assert_eq!(cluster.ok(&["read", "plain"]), "id,amount\n1,10\n");
    assert_eq!(append("raw", csv, &["--encoding", "raw"]).0, Some(0));
    assert_eq!(cluster.ok_bytes(&["read", "raw"]), csv);

    assert_eq!(
        append("marked", &utf16("\u{feff}größer,1\r\n"), &["--key-separator", ","]).0,
        Some(0)
    );
    assert_eq!(records(&cluster, "marked"), [pair("größer", "1")]);
    let (code, message) = append("unmarked", &utf16("h\r\na\r\n"), &[]);
    assert_eq!((code, message.contains("--encoding utf-16le")), (Some(1), true), "{message}");
    assert_eq!(cluster.next_offset("unmarked"), 0, "nothing was appended");
    assert_eq!(append("unmarked", &utf16("h\r\na\r\n"), &["--encoding", "utf-16le"]).0, Some(0));
    assert_eq!(cluster.ok(&["read", "unmarked"]), "h\na\n");
}

/// With its key and headers. Other records have no field `deleted`.
#[test]
fn a_record_that_deletes_its_key_can_be_copied() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "a"]);
    let lines =
        b"{\"key\":\"k\",\"deleted\":true,\"headers\":[{\"name\":\"h\",\"value\":\"x\"}]}\n\
                  {\"key\":\"k\",\"value\":\"\"}\n";
    // A new cluster accepts them a moment after its start.
    cluster.wait("a deletion in the log", |c| {
        c.quorate_with(&["append", "a", "--format", "json"], lines).status.success()
    });
    let exported = cluster.ok_bytes(&["read", "a", "--format", "json"]);
    let output = cluster.quorate_with(&["append", "b", "--create", "--format", "json"], &exported);
    assert!(output.status.success(), "{output:?}");
    for log in ["a", "b"] {
        let lines = cluster.ok(&["read", log, "--format", "json"]);
        let records: Vec<serde_json::Value> =
            lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        let [deletion, other] = &records[..] else { panic!("{lines}") };
        assert_eq!((&deletion["deleted"], &deletion["value"]), (&true.into(), &"".into()), "{log}");
        assert_eq!(deletion["headers"][0]["name"], "h", "{log}");
        assert_eq!(other.get("deleted"), None, "{log}");
    }
}

/// With everything that its records have.
#[test]
fn a_log_can_be_copied() {
    let cluster = Cluster::start();
    cluster.quorate_with(&["append", "a", "--create", "--format", "whole"], b"two\nlines");
    cluster.quorate_with(&["append", "a", "--key-separator", "="], b"k=v\n=\nb=\xff\x00\n");
    cluster.quorate_with(&["append", "a"], b"none\n");
    let headers = "{\"value\":\"\",\"headers\":[{\"name\":\"h\",\"value_hex\":\"ff\"},{\"name\":\"h\",\"value\":\"\"}]}\n";
    let output = cluster.quorate_with(&["append", "a", "--format", "json"], headers.as_bytes());
    assert!(output.status.success(), "{output:?}");
    let exported = cluster.ok_bytes(&["read", "a", "--format", "json"]);
    for (log, form) in [("b", "json"), ("c", "jsonl")] {
        let output =
            cluster.quorate_with(&["append", log, "--create", "--format", form], &exported);
        assert!(output.status.success(), "{output:?}");
        // Everything but the timestamps, which the log assigns.
        let of = |log| {
            let lines = cluster.ok(&["read", log, "--format", "json"]);
            let record = |line| serde_json::from_str::<serde_json::Value>(line).expect("JSON");
            let mut records: Vec<_> = lines.lines().map(record).collect();
            records
                .iter_mut()
                .for_each(|r| drop(r.as_object_mut().unwrap().remove("timestamp_ms")));
            records
        };
        assert_eq!(of(log).len(), 6);
        assert_eq!(of(log), of("a"));
    }
    let message = cluster.quorate_with(&["append", "b", "--format", "json"], b"{\"id\":1}\n");
    assert_eq!(message.status.code(), Some(1));
    let message = text(&message.stderr);
    assert!(message.contains("line 1: ") && message.contains("--format lines"), "{message}");
    let both = ["append", "b", "--format", "json", "--key-separator", ","];
    assert_eq!(cluster.quorate(&both).status.code(), Some(2));
}

/// Appends to the log `l`, and returns the exit code and the messages.
fn append(cluster: &Cluster, options: &[&str], input: &[u8]) -> (Option<i32>, String) {
    let output = cluster.quorate_with(&[&["append", "l", "--create"], options].concat(), input);
    (output.status.code(), text(&output.stderr))
}

#[test]
fn json_events_get_their_keys() {
    let cluster = Cluster::of(1);
    let pretty = "\u{feff}[\r\n  {\r\n    \"c\": {\"id\": 7}\r\n  }\r\n]\r\n";
    let table: [(&[&str], &[u8]); 4] = [
        (&["--format", "json"], br#"{"key": "7", "value": {"c": {"id": 7}}}"#),
        (&["--key-field", "c.id"], b"{\"c\":{\"id\":7}}\r\n\r\n"),
        (&["--key-field", "c.id"], pretty.as_bytes()),
        (&["--key-field", "c.id", "--format", "json"], &utf16("\u{feff}{\"c\":{\"id\":7}}")),
    ];
    for (options, input) in table {
        let (code, message) = append(&cluster, options, input);
        assert_eq!(code, Some(0), "{options:?}: {message}");
    }
    assert_eq!(records(&cluster, "l"), vec![pair("7", "{\"c\":{\"id\":7}}"); 4]);

    let table: [(&[&str], &[u8], i32, &str); 5] = [
        (&["--key-field", "c"], b"\n\n{\"d\":1}", 1, "line 3: the key field \"c\" is missing"),
        (&["--format", "documents"], b"{\"c\":", 1, "line 1: invalid JSON"),
        (&["--format", "json"], b"\x1f\x8b\x08\0\0", 1, "compressed with gzip"),
        (&["--key-field", "c", "--format", "whole"], b"", 2, "is for JSON documents"),
        (&["--key", "k1"], b"", 2, "--key-field NAME"),
    ];
    for (options, input, want, why) in table {
        let (code, message) = append(&cluster, options, input);
        assert_eq!((code, message.contains(why)), (Some(want), true), "{message}");
    }
    assert_eq!(cluster.next_offset("l"), 4);
}

#[test]
fn ambiguous_input_is_refused_and_the_error_says_what_was_appended() {
    let cluster = Cluster::of(1);
    let table: [(&[u8], &str); 3] = [
        (b"\x1f\x8b\x08\n", "compressed with gzip; nothing was appended"),
        (b"a\rb\r", "carriage return"),
        (b"{\n \"a\": 1\n}\n", "--format documents"),
    ];
    for (input, why) in table {
        let (code, message) = append(&cluster, &[], input);
        assert_eq!((code, message.contains(why)), (Some(1), true), "{message}");
    }

    cluster.ok(&["topic", "create", "t", "--partitions", "2"]);
    let file = cluster.path("input");
    std::fs::write(&file, "a=1\nb\nc=3\n").unwrap();
    let outbox = cluster.path("outbox");
    let table: [(&[&str], &str); 5] = [
        (&["append", "l", "--expected-offset", "0"], "nothing was appended"),
        (&["append", "l"], "the record before it is in the log"),
        (&["append", "l", "--after", "1d"], "the first 1 records are scheduled"),
        (&["topic", "produce", "t"], "the topic has the input up to record 1"),
        (&["append", "l", "--outbox", outbox.to_str().unwrap()], "the outbox has taken 1 record"),
    ];
    for (command, so_far) in table {
        let output =
            cluster.quorate(&[command, &[file.to_str().unwrap(), "--key-separator", "="]].concat());
        let message = text(&output.stderr);
        assert!(!output.status.success(), "{command:?}");
        assert!(message.contains("line 2: it lacks the key separator \"=\""), "{message}");
        assert!(message.contains(so_far), "{message}");
    }
    assert!(records(&cluster, "l").iter().all(|record| *record == pair("a", "1")));
}

#[test]
fn an_array_that_has_grown_can_be_resumed() {
    let cluster = Cluster::of(1);
    let file = cluster.path("events.json");
    let (path, id) = (file.to_str().unwrap(), "0123456789abcdef0123456789abcdef");
    let options = [path, "--key-field", "id", "--batch-records", "2", "--producer-id", id];
    for count in [3, 6, 6, 7] {
        let events: Vec<_> = (0..count).map(|id| serde_json::json!({"id": id})).collect();
        std::fs::write(&file, serde_json::to_string_pretty(&events).unwrap()).unwrap();
        let (code, message) = append(&cluster, &options, b"");
        assert_eq!(code, Some(0), "{message}");
        let want = (0..count).map(|id| pair(&id.to_string(), &format!("{{\"id\":{id}}}")));
        assert_eq!(records(&cluster, "l"), want.collect::<Vec<_>>());
    }
}
