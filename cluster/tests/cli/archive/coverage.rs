//! What an archive has and holds, and what it says about the rest.

use std::{fs, thread, time::Duration};

use super::{append, files, folder, has_alarm, is_held, offline, once, start_offset};
use crate::{
    cluster::{Cluster, program, text},
    sites::Site,
};

#[test]
fn a_new_log_is_held_from_its_creation_until_the_archive_is_forgotten() {
    let cluster = Cluster::another(3);
    once(&cluster, &[]);
    for log in ["a", "b", "c"] {
        cluster.ok(&["log", "create", log, "--max-records", "2"]);
        assert!(is_held(&cluster, log));
        append(&cluster, log, 10);
    }
    assert_eq!(once(&cluster, &[]).0["records"], 30);
    cluster.ok(&["archive", "forget", &folder(&cluster)]);
    cluster.ok(&["log", "create", "d", "--max-records", "2"]);
    assert!(!is_held(&cluster, "d"));
}

#[test]
fn a_first_retention_drops_only_the_records_that_are_archived() {
    let (source, mirror) = Site::pair();
    append(&source, "l", 4);
    let _runner = mirror.mirror("dr", &source, "l");
    for site in [&source, &mirror] {
        once(site, &[]);
    }
    append(&source, "l", 6);
    mirror.wait("the records", |c| c.next_offset("l") == 10);
    for options in [&["--dry-run"][..], &[]] {
        let said =
            source.json(&[&["log", "retention", "l", "--max-records", "1"], options].concat());
        assert_eq!([&said["records_that_go"], &said["held_records"]], [4, 5], "{options:?}");
    }
    source.wait("the archived records expire", |c| start_offset(c, "l") > 0);
    assert_eq!(start_offset(&source, "l"), 4);
    assert_eq!(once(&source, &[]).0["records"], 6);
    source.wait("the others expire", |c| start_offset(c, "l") == 9);
    // The read waits for that trim.
    assert_eq!(mirror.ok(&["read", "l", "--timeout", "60s"]).lines().count(), 6);
    let (round, _) = once(&mirror, &[]);
    assert_eq!([&round["records"], &round["new_gaps"]], [6, 0]);
}

#[test]
fn an_archive_is_not_restorable_before_it_was_read_back() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 3);
    once(&cluster, &["--no-verify"]);
    let (code, status) = offline(&cluster, "status");
    assert!(code == 0 && status["restorable"] == false, "{status}");
    assert_eq!(offline(&cluster, "verify").0, 0);
    assert_eq!(offline(&cluster, "status").1["restorable"], true);
}

#[test]
fn only_records_that_nobody_meant_to_drop_need_attention() {
    let cluster = Cluster::of(1);
    for queue in ["done", "missed"] {
        cluster.ok(&["log", "create", queue, "--max-records", "5", "--trim-acknowledged"]);
        cluster.ok(&["cursor", "move", queue, "work", "--to", "oldest"]);
    }
    let new_gaps = || once(&cluster, &["--hold-bytes", "0"]).0["new_gaps"].clone();
    assert_eq!(new_gaps(), 0);
    append(&cluster, "done", 3);
    cluster.ok(&["consume", "done", "--cursor", "work", "--limit", "3"]);
    append(&cluster, "trimmed", 3);
    cluster.ok(&["log", "trim", "trimmed", "--before", "2"]);
    cluster.wait("the queue is empty", |c| start_offset(c, "done") == 3);
    assert_eq!(new_gaps(), 0);
    let (code, status) = offline(&cluster, "status");
    assert!(code == 0 && status["gaps"][0]["acknowledged"] == true, "{status}");

    append(&cluster, "missed", 20);
    cluster.wait("jobs expire", |c| start_offset(c, "missed") > 0);
    assert_eq!(new_gaps(), 1);
}

#[test]
fn a_log_can_be_excluded_and_included_again() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "jobs", "--max-records", "2"]);
    append(&cluster, "orders", 1);
    once(&cluster, &[]);
    append(&cluster, "jobs", 10);
    let (round, _) = once(&cluster, &["--exclude", "jobs"]);
    assert_eq!([&round["chain"], &round["logs"], &round["records"]], [1, 1, 0]);
    cluster.wait("the hold is gone", |c| start_offset(c, "jobs") == 8);
    let (round, _) = once(&cluster, &[]);
    assert_eq!([&round["chain"], &round["records"], &round["new_gaps"]], [2, 3, 0]);
}

#[test]
fn a_pattern_without_a_match_begins_no_archive_and_needs_attention_later() {
    let cluster = Cluster::of(1);
    append(&cluster, "orders/1", 1);
    let logs = ["--logs", "order/*,orders/*"];
    let run = ["archive", "run", "--once", "--to", &folder(&cluster)];
    let refusal = cluster.fails(&[&run[..], &logs].concat(), 1);
    assert!(refusal.contains("no log matches --logs order/*;"), "{refusal}");
    assert!(!cluster.path("backup/archive.json").exists());

    append(&cluster, "order/1", 1);
    once(&cluster, &logs);
    cluster.ok(&["log", "delete", "order/1", "--yes"]);
    let (_, warnings) = once(&cluster, &logs);
    assert!(warnings.contains("no log matches --logs order/*;"), "{warnings}");
    let (code, status) = offline(&cluster, "status");
    assert!(code == 1 && status["attention"].to_string().contains("order/*"), "{status}");
}

#[test]
fn earlier_archives_are_named_and_raise_an_alarm() {
    let cluster = Cluster::of(1);
    once(&cluster, &[]);
    let name = offline(&cluster, "status").1["name"].as_str().unwrap().to_owned();
    for _ in 0..3 {
        fs::remove_dir_all(folder(&cluster)).unwrap();
        assert!(once(&cluster, &[]).1.contains(&name));
    }
    cluster.wait("the alarm", |c| has_alarm(c, "archive_forgotten"));
    cluster.ok(&["archive", "forget", &name]);
    cluster.wait("the alarm ends", |c| !has_alarm(c, "archive_forgotten"));
}

#[test]
fn an_archive_that_cannot_be_read_is_not_restorable() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 3);
    once(&cluster, &["--no-verify"]);
    let (object, bytes) = files(&cluster.path("backup/000001/data")).pop_first().unwrap();
    // Not even root can read a link to itself.
    fs::remove_file(&object).unwrap();
    std::os::unix::fs::symlink(&object, &object).unwrap();
    let (code, status) = offline(&cluster, "status");
    assert!(code == 1 && status["restorable"] == false && status["verified"].is_null(), "{status}");
    let service = super::Service::start(&cluster, &["--alarm-after", "500ms"]);
    cluster.wait("the alarm", |c| has_alarm(c, "archive_unverified"));

    fs::write(cluster.path("object"), bytes).unwrap();
    fs::rename(cluster.path("object"), object).unwrap();
    cluster.wait("the alarm ends", |c| !has_alarm(c, "archive_unverified"));
    service.stop();
    let (code, status) = offline(&cluster, "status");
    assert!(code == 0 && status["verified"]["through_round"] == 1, "{status}");
}

#[test]
fn an_archiver_of_a_few_logs_speaks_only_for_its_own_archive() {
    let cluster = Cluster::secured();
    append(&cluster, "shop/orders", 1);
    cluster.ok(&["access", "add", "shop", "--allow", "read,configure:shop/*"]);
    let issued = cluster.json(&["access", "token", "shop", "--valid", "1h"]);
    fs::write(cluster.path("token"), issued["token"].as_str().unwrap()).unwrap();
    let as_shop = |args: &[&str]| {
        let mut command = program(cluster.endpoints(), args);
        command.env("QUORATE_CA", cluster.path("certs/ca.pem"));
        command.env("QUORATE_TOKEN_FILE", cluster.path("token")).output().unwrap()
    };
    let to = folder(&cluster);
    let nightly = ["archive", "run", "--once", "--to", &to, "--logs=shop/*", "--alarm-after=1ms"];
    let run = as_shop(&nightly);
    assert_eq!(run.status.code(), Some(1), "{run:?}");
    assert!(text(&run.stderr).contains("add --no-principals"), "{run:?}");
    let run = as_shop(&[&nightly[..], &["--no-principals"]].concat());
    assert!(run.status.success() && !text(&run.stderr).contains("can't report"), "{run:?}");
    cluster.wait("the alarm", |c| has_alarm(c, "archive_behind"));
    let (_, status) = offline(&cluster, "status");
    assert!(status["lacks_principals"] == true && status["principals"] == 0, "{status}");
    let forgotten = as_shop(&["archive", "forget", &to]);
    assert!(forgotten.status.success(), "{forgotten:?}");

    fs::remove_dir_all(&to).unwrap();
    once(&cluster, &[]);
    assert!(!as_shop(&["archive", "forget", &to]).status.success());
}

#[test]
fn keep_deletes_no_chain_while_its_successor_cannot_be_read_back() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 3);
    let rotate = ["--no-verify", "--keep", "1s"];
    cluster.wait("a second chain", |c| {
        once(c, &rotate);
        c.path("backup/000002").exists()
    });
    let (object, _) = files(&cluster.path("backup/000002/data")).pop_first().unwrap();
    fs::remove_file(&object).unwrap();
    std::os::unix::fs::symlink(&object, &object).unwrap();
    cluster.fails(&["archive", "verify", &folder(&cluster)], 1);
    // The second chain has to cover the period before the next run, which begins a third.
    thread::sleep(Duration::from_secs(2));
    let to = folder(&cluster);
    let run = cluster.quorate(&[&["archive", "run", "--once", "--to", &to], &rotate[..]].concat());
    assert!(text(&run.stderr).contains("Keeping the chains before 2"), "{run:?}");
    assert!(cluster.path("backup/000001/rounds").exists());
}
