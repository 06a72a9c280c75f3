//! Dead letters: the check at the start, what a move records, and `quorate redrive`.

use serde_json::{Value, json};

use crate::cluster::{Cluster, text};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn records(cluster: &Cluster, log: &str) -> Vec<Value> {
    let lines = cluster.ok(&["read", log, "--format", "json"]);
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_dead_letter_log_that_cannot_work_is_refused_at_the_start() {
    let cluster = Cluster::secured();
    for line in [
        "log create {q}jobs",
        "log create {q}fenced",
        "fence {q}fenced",
        "log create {q}idle --delete-idle 1h",
        "log create {q}full --max-records 1 --refuse-when-full",
        "log create {q}forbidden",
        "log create {q}good",
        "access add worker --allow read:{q}jobs --allow append:{q}good",
    ] {
        cluster.ok(&words(line));
    }
    for log in ["{q}full", "{q}jobs"] {
        cluster.quorate_with(&["append", log], b"x\n");
    }
    let token = cluster.path("token");
    std::fs::write(&token, cluster.ok(&["access", "token", "worker"])).unwrap();
    let as_worker = format!("--token-file {}", token.display());
    let consume = |target: &str, options| {
        format!("consume {{q}}jobs --cursor c --limit 1 --dead-letter {target} {options}")
    };
    for (target, options, why) in [
        ("{q}missing", "", "no log is named"),
        ("{q}jobs", "", "the records come from"),
        ("{q}fenced", "", "fenced"),
        ("{q}idle", "", "deletes it"),
        ("{q}full", "", "it is full"),
        ("_quorate/audit", "", ""),
        ("{q}forbidden", &as_worker, "no rule allows"),
    ] {
        let message = cluster.fails(&words(&consume(target, options)), 1);
        assert!(
            message.contains(&format!("dead-letter log {target:?} can't be used")),
            "{message}"
        );
        assert!(message.contains(why), "{message}");
    }
    assert_eq!(cluster.ok(&["cursor", "list", "{q}jobs"]), "{q}jobs has no cursors\n");
    // The permission to append is enough, and the check appends nothing.
    assert_eq!(cluster.ok(&words(&consume("{q}good", &as_worker))), "x\n");
    assert_eq!(cluster.next_offset("{q}good"), 0);
}

#[test]
fn a_move_is_reported_counted_and_sent_back_once() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "dead"]);
    let input = br#"{"key":"a","value":"bad","headers":{"h":"1"}} {"key":"b","deleted":true} {"value":"good"}"#;
    for (log, shared) in [("one", ""), ("two", "--shared")] {
        cluster.quorate_with(&["append", log, "--create", "--format", "json"], input);
        let line = format!(
            "consume {log} --cursor c {shared} --dead-letter dead --attempts 2 --retry-after 1ms -- test {{}} = good"
        );
        let said = cluster.path("said");
        let mut command = cluster.command(&words(&line));
        let _worker = crate::cluster::Guard(
            command.stderr(std::fs::File::create(&said).unwrap()).spawn().unwrap(),
        );
        cluster.wait("all are done", |c| {
            c.json(&["cursor", "list", log])["cursors"][0]["offset"] == 3
        });
        let report = "offset 1: test ended with exit status: 1; moved to dead after 2 attempts";
        cluster.wait("the report", |_| text(&std::fs::read(&said).unwrap()).contains(report));
        let cursor = cluster.json(&["cursor", "show", log, "c"]);
        assert_eq!(
            (&cursor["dead_letters"], &cursor["dead_letter_log"]),
            (&json!(2), &json!("dead"))
        );
    }
    let dead = records(&cluster, "dead");
    let values: Vec<_> =
        dead[0]["headers"].as_array().unwrap().iter().map(|h| h["value"].clone()).collect();
    assert_eq!(values, ["1", "one", "0", "c", "2", "test ended with exit status: 1"]);
    assert_eq!(dead[1]["deleted"], true);

    assert_eq!(
        cluster.ok(&words("redrive dead --dry-run")),
        "would send 2 to one\nwould send 2 to two\n"
    );
    assert_eq!(cluster.json(&words("redrive dead --limit 1"))["sent"], json!({"one": 1}));
    assert_eq!(cluster.json(&words("redrive dead"))["sent"], json!({"one": 1, "two": 2}));
    assert_eq!(cluster.json(&words("redrive dead"))["sent"], json!({}));
    let one = records(&cluster, "one");
    for (first, again) in one.iter().zip(&one[3..]) {
        for field in ["key", "value", "headers", "deleted"] {
            assert_eq!(first[field], again[field], "{field}");
        }
    }
    assert_eq!(one.len(), 5);

    // Dead letters of earlier releases have no headers.
    cluster.quorate_with(&["append", "dead"], b"old\n");
    assert!(cluster.fails(&words("redrive dead"), 1).contains("--to LOG"));
    assert_eq!(cluster.ok(&words("redrive dead --to two")), "sent 1 to two\n");
}

/// Appends to the log `dead` what a worker of this cursor moves there: the key `ada` with the value `old`.
fn add_dead_letter(cluster: &Cluster, log: &str, cursor: &str) {
    let headers = json!({"dead-letter-log": log, "dead-letter-cursor": cursor});
    let letter = json!({"key": "ada", "value": "old", "headers": headers}).to_string();
    let append = words("append dead --create --format json");
    assert!(cluster.quorate_with(&append, letter.as_bytes()).status.success());
}

#[test]
fn redrive_changes_a_table_or_a_compacted_topic_only_if_it_is_named() {
    let cluster = Cluster::of(1);
    cluster.ok(&words("log create balances --table"));
    cluster.ok(&words("topic create users --partitions 4 --table"));
    for (name, log) in [("balances", "balances"), ("users", "users/1")] {
        cluster.ok(&["put", name, "ada", "new"]);
        add_dead_letter(&cluster, log, "index");
        for options in ["", "--dry-run", "--overwrite other", &format!("--to {log}")] {
            let refusal = cluster.fails(&words(&format!("redrive dead {options}")), 1);
            assert!(refusal.contains(&format!("--overwrite={name}\n")), "{refusal}");
        }
        assert_eq!(cluster.ok(&["get", name, "ada"]), "new\n");
        cluster.ok(&["redrive", "dead", "--overwrite", name]);
        assert_eq!(cluster.ok(&["get", name, "ada"]), "old\n");
    }

    // The log of a topic that has stopped compacting is still a table, but its records get no rows.
    cluster.ok(&words("topic configure users --set cleanup.policy=delete"));
    add_dead_letter(&cluster, "users/1", "index");
    add_dead_letter(&cluster, "balances", "index");
    assert_eq!(cluster.json(&words("redrive dead"))["sent"], json!({"users/1": 1}));
}

#[test]
fn redrive_names_the_other_cursors_that_get_a_record() {
    let cluster = Cluster::secured_as("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let others = |options: &str| {
        cluster.json(&words(&format!("redrive dead {options}")))["other_cursors"].take()
    };
    cluster.ok(&words("log create orders"));
    cluster.ok(&words("cursor move orders mailing --to end"));
    cluster.ok(&words("cursor move orders _progress.import --to end"));
    add_dead_letter(&cluster, "orders", "mailing");
    assert_eq!(others("--dry-run"), json!({"orders": []}));

    cluster.ok(&words("cursor move orders billing --to end"));
    add_dead_letter(&cluster, "orders", "billing");
    assert_eq!(others("--dry-run"), json!({"orders": ["billing", "mailing"]}));
    let sent = cluster.quorate(&words("redrive dead --limit 1"));
    assert!(text(&sent.stderr).contains("processed them before: billing\n"), "{sent:?}");

    let token = cluster.path("token").display().to_string();
    cluster.ok(&words("access add sender --allow read,own:dead --allow append:orders"));
    cluster.ok(&["access", "token", "sender", "--save", &token]);
    assert_eq!(others(&format!("--token-file {token}")), json!({"orders": null}));
    assert_eq!(cluster.next_offset("orders"), 2);
}
