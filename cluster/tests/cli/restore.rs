//! `quorate restore`, from an archive in a folder.

mod advice;
mod damage;
mod fit;
mod lineage;
mod placed;
mod resume;
pub mod survivors;
mod tables;

use std::{iter::once, time::Duration};

use quorate_client::{
    Acknowledgement, AppendOptions, Attributes, ClaimOptions, Client, Commit, CursorMode,
    CursorPlace, ErrorKind, ProducerId, Record,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, TIMEOUT};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs `quorate`, which must succeed, and returns its stdout.
#[track_caller]
fn ok(cluster: &Cluster, line: &str) -> String {
    cluster.ok(&words(line))
}

/// The same, with `--output json`.
#[track_caller]
fn document(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, &format!("{line} --output json"))).expect("JSON")
}

/// Runs `quorate`, which must exit with 1 and say each of `parts`. Returns its stderr.
#[track_caller]
fn refused(cluster: &Cluster, line: &str, parts: &[&str]) -> String {
    let message = cluster.fails(&words(line), 1);
    assert!(parts.iter().all(|part| message.contains(part)), "{parts:?} in {message}");
    message
}

/// Appends one batch with a record for each word, to a log that is created if necessary.
#[track_caller]
fn append(cluster: &Cluster, log: &str, records: &str) {
    let lines = records.replace(' ', "\n") + "\n";
    let done = cluster.quorate_with(&["append", log, "--create"], lines.as_bytes());
    assert!(done.status.success(), "{done:?}");
}

/// A log's records as words.
#[track_caller]
fn read(cluster: &Cluster, log: &str) -> String {
    ok(cluster, &format!("read {log}")).trim_end().replace('\n', " ")
}

fn names(cluster: &Cluster) -> Vec<String> {
    let logs = document(cluster, "log list")["logs"].as_array().expect("a list").clone();
    logs.iter().map(|log| log["name"].as_str().expect("a name").to_owned()).collect()
}

/// Adds a round to the cluster's archive, and returns the command that restores from it.
#[track_caller]
fn archive(cluster: &Cluster) -> String {
    let folder = cluster.path("archive");
    ok(cluster, &format!("archive run --once --to {}", folder.display()));
    format!("restore --yes --from {}", folder.display())
}

fn client(cluster: &Cluster) -> Client {
    let endpoints = [format!("http://{}", cluster.address(1))];
    Client::builder().endpoints(endpoints).request_timeout(TIMEOUT).build().expect("a client")
}

/// Claims three records, and acknowledges the second.
async fn work_on_three(client: &Client, log: &str, cursor: &str) -> Acknowledgement {
    let create = Some((CursorMode::Shared, CursorPlace::Oldest));
    let options = ClaimOptions { max_records: 3, create, ..ClaimOptions::default() };
    let claim = client.claim(log, cursor, &options).await.unwrap().claim.unwrap();
    let (log, cursor, done) = (log.to_owned(), cursor.to_owned(), once(1..2).collect());
    let acknowledgement = Acknowledgement { log, cursor, claim, done, ..Default::default() };
    client.acknowledge(&acknowledgement).await.unwrap();
    acknowledgement
}

#[test]
fn everything_returns_in_a_cluster_with_other_groups() {
    let (old, new) = (Cluster::another(2), Cluster::another(3));
    ok(&old, "log create empty --read-level bounded:2s --max-age 7d --max-records 50");
    append(&old, "trimmed", "a b c d");
    append(&old, "trimmed", "e");
    ok(&old, "log trim trimmed --before 2");
    append(&old, "{t}jobs", "0 1 2 3 4");
    ok(&old, "consume {t}jobs --cursor ordered --limit 2");
    ok(&old, "log create {t}keyed");
    let runtime = Runtime::new().unwrap();
    let first = AppendOptions { producer: Some((ProducerId::random(), 0)), ..Default::default() };
    let keyed = || [Record::new("v").with_key("k").with_header("h", "1")];
    runtime.block_on(async {
        let client = client(&old);
        client.append_with("{t}keyed", ["first"], &AppendOptions::default()).await.unwrap();
        client.append_with("{t}keyed", keyed(), &first).await.unwrap();
        work_on_three(&client, "{t}jobs", "shared").await;
        let attributes = Attributes::from([("team".to_owned(), "billing".to_owned())]);
        client.set_attributes("trimmed", &attributes, None, None).await.unwrap();
        let commit = Commit { offset: 9, epoch: 50, state: "note".into(), ..Commit::default() };
        client.commit_cursor("trimmed", "kafka:g", &commit).await.unwrap();
    });
    let restore = archive(&old);

    refused(&new, &restore.replace(" --yes", ""), &["not a terminal", "--yes"]);
    let plan = ok(&new, &format!("{restore} --dry-run"));
    assert!(plan.contains("4 logs with 10 records") && plan.contains("3 cursors"), "{plan}");
    assert!(names(&new).is_empty());

    let shown = ok(&new, &restore);
    assert_eq!(names(&new), names(&old));
    for log in names(&old) {
        let read = format!("read {log} --format json");
        assert_eq!(ok(&new, &read), ok(&old, &read));
        let [was, is] = [&old, &new].map(|c| document(c, &format!("log describe {log}")));
        for field in ["start_offset", "next_offset", "created_ms", "read_level", "stored_bytes"] {
            assert_eq!(is[field], was[field], "{field} of {log}");
        }
        assert_ne!(is["incarnation"], was["incarnation"]);
        assert_eq!(is["retention"], Value::Null);
    }
    assert_eq!(read(&new, "trimmed"), "c d e");
    assert_eq!(document(&new, "log describe trimmed")["attributes"], json!({"team": "billing"}));
    runtime.block_on(async {
        let client = client(&new);
        let cursor = client.cursor("trimmed", "kafka:g").await.unwrap();
        assert_eq!((cursor.commit.unwrap().offset, cursor.state), (9, "note".into()));
        client.commit_cursor("trimmed", "kafka:g", &Commit::default()).await.unwrap();
    });
    assert_eq!(ok(&new, "consume {t}jobs --cursor ordered --limit 3"), "2\n3\n4\n");
    assert_eq!(ok(&new, "consume {t}jobs --cursor shared --shared --limit 4"), "0\n2\n3\n4\n");
    let retried =
        runtime.block_on(async { client(&new).append_with("{t}keyed", keyed(), &first).await });
    let retried = retried.unwrap();
    assert!(retried.deduplicated && retried.first_offset == 1, "{retried:?}");

    let printed = shown.lines().find_map(|line| line.strip_prefix("  quorate ")).expect(&shown);
    ok(&new, printed);
    let retention = |c, log| document(c, &format!("log describe {log}"))["retention"].clone();
    assert_eq!(retention(&new, "empty"), retention(&old, "empty"));
    ok(&new, &format!("{restore} --logs empty --prefix again/ --resume-retention"));
    assert_eq!(retention(&new, "again/empty"), retention(&old, "empty"));
}

#[test]
fn a_deleted_log_returns_as_of_the_round_that_the_error_names() {
    let cluster = Cluster::of(1);
    append(&cluster, "other", "x");
    archive(&cluster);
    append(&cluster, "orders", "a b");
    let restore = archive(&cluster);
    let early = document(&cluster, &format!("{restore} --dry-run --prefix x"));
    let early = &early["plan"]["archive"]["completed_ms"];
    append(&cluster, "orders", "c");
    archive(&cluster);
    ok(&cluster, "log delete orders --yes");
    archive(&cluster);

    let restore = format!("{restore} --logs orders");
    let message = refused(&cluster, &restore, &["no log orders", "it was deleted"]);
    let (_, round) = message.trim_end().rsplit_once("--round ").expect(&message);
    ok(&cluster, &format!("{restore} --round {round}"));
    assert_eq!(read(&cluster, "orders"), "a b c");

    refused(&cluster, &format!("{restore} --at {early}"), &["already has orders", "--prefix"]);
    ok(&cluster, &format!("{restore} --at {early} --prefix early/"));
    assert_eq!(read(&cluster, "early/orders"), "a b");

    refused(&cluster, &format!("{restore} --at 1h"), &["doesn't cover", "--at can be from 2"]);
    refused(&cluster, &format!("{restore} --round {round} --logs typo"), &["no log typo", "check"]);
    refused(&cluster, &format!("{restore} --prefix {}", "x".repeat(250)), &["256 bytes"]);
    assert_eq!(names(&cluster), ["early/orders", "orders", "other"]);
}

#[test]
fn at_restores_the_records_up_to_the_time_and_the_cursors_of_the_round_before() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a");
    archive(&cluster);
    append(&cluster, "l", "b");
    append(&cluster, "new", "n");
    let at = document(&cluster, "log describe new")["last_timestamp_ms"].clone();
    ok(&cluster, "consume l --cursor c --limit 2");
    append(&cluster, "l", "c");
    append(&cluster, "late", "z");
    let restore = archive(&cluster);

    ok(&cluster, &format!("{restore} --round 1 --prefix round/"));
    let restore = format!("{restore} --at {at} --prefix exact/");
    let with_option = document(&cluster, &format!("{restore} --exact --dry-run"));
    let plan = &document(&cluster, &restore)["plan"];
    assert_eq!(plan["records"], with_option["plan"]["records"]);
    assert_eq!((&plan["archive"]["exact_ms"], &plan["logs"][0]["cursors"]), (&at, &json!([])));
    assert_eq!(names(&cluster), ["exact/l", "exact/new", "l", "late", "new", "round/l"]);
    let restored = ["round/l", "exact/l", "exact/new"].map(|log| read(&cluster, log));
    assert_eq!(restored, ["a", "a b", "n"]);
}

#[test]
fn at_takes_the_last_records_from_the_next_chain() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a");
    let folder = cluster.path("archive").display().to_string();
    ok(&cluster, &format!("archive run --once --exclude other --to {folder}"));
    append(&cluster, "l", "b");
    let at = document(&cluster, "log describe l")["last_timestamp_ms"].clone();
    append(&cluster, "l", "c");
    // Without the exclusion, the archiver begins another chain.
    let restore = archive(&cluster);
    assert!(cluster.path("archive/000002").exists());

    let plan = &document(&cluster, &format!("{restore} --at {at} --prefix r/"))["plan"];
    assert_eq!(plan["archive"]["chain"], 1);
    assert_eq!(read(&cluster, "r/l"), "a b");
}

#[test]
fn all_history_goes_back_to_the_latest_gap() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a b");
    archive(&cluster);
    append(&cluster, "l", "lost");
    ok(&cluster, "log trim l --before 3");
    append(&cluster, "l", "d e");
    // It reports the gap, and so may exit with 1.
    cluster.quorate(&[
        "archive",
        "run",
        "--once",
        "--to",
        cluster.path("archive").to_str().unwrap(),
    ]);
    ok(&cluster, &format!("archive accept-gap {}", cluster.path("archive").display()));
    append(&cluster, "l", "f");
    ok(&cluster, "log trim l --before 5");
    let restore = archive(&cluster);

    ok(&cluster, &format!("{restore} --prefix then/"));
    let plan = &document(&cluster, &format!("{restore} --prefix all/ --all-history"))["plan"];
    assert_eq!(plan["logs"][0]["gaps"], json!([{"from_offset": 2, "to_offset": 3}]));
    assert!(plan["notes"].to_string().contains("trimmed on request"), "{plan}");
    assert_eq!([read(&cluster, "then/l"), read(&cluster, "all/l")], ["f", "d e f"]);
}

#[test]
fn the_readers_writers_and_workers_of_the_original_get_typed_errors() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "0 1 2 3");
    let runtime = Runtime::new().unwrap();
    let client = runtime.block_on(async { client(&cluster) });
    let mut worker = runtime.block_on(work_on_three(&client, "l", "c"));
    runtime.block_on(client.fence("l", None, None)).unwrap();
    let restore = archive(&cluster);
    // The archive doesn't know this epoch.
    let writer = runtime.block_on(client.fence("l", None, None)).unwrap();
    ok(&cluster, "log delete l --yes");
    assert!(ok(&cluster, &restore).contains("Restart the applications"));

    runtime.block_on(async {
        let reader = client.read("l").from_offset(1).incarnation(writer.incarnation).open().await;
        assert_eq!(reader.err().map(|error| error.kind()), Some(ErrorKind::LogRecreated));
        let options =
            AppendOptions { writer_epoch: Some(writer.writer_epoch), ..Default::default() };
        let error = client.append_with("l", ["x"], &options).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Fenced);
        (worker.done, worker.lease) = (once(2..3).collect(), Some(Duration::from_secs(1)));
        assert_eq!(client.acknowledge(&worker).await.unwrap_err().kind(), ErrorKind::ClaimLost);
    });
    assert_eq!(read(&cluster, "l"), "0 1 2 3");
}

#[test]
fn principals_are_printed_and_the_audit_log_gets_another_name() {
    let (old, new) = (Cluster::secured(), Cluster::another(1));
    ok(&old, "access add billing --allow append,read:orders/*");
    append(&old, "l", "a");
    let restore = archive(&old);

    let shown = ok(&new, &restore);
    assert!(
        shown.contains(&format!("  {} billing '--allow=", new.printed("access add"))),
        "{shown}"
    );
    assert_eq!(names(&new), ["l", "restored/_quorate/audit"]);
    assert_eq!(read(&new, "restored/_quorate/audit"), read(&old, "_quorate/audit"));

    assert!(!new.quorate_with(&["append", "restored/_quorate/audit"], b"x\n").status.success());
    refused(&new, "fence restored/_quorate/audit", &["restored audit log"]);

    ok(&new, "log delete l --yes");
    assert!(ok(&new, &restore).contains("_quorate/audit is left out"));
    assert_eq!(read(&new, "l"), "a");
}
