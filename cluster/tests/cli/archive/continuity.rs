//! An archive's history across promotions, restores and wrong clocks.

use quorate_archive::{Archive, Outcome, Store, StoreOptions, Writer};
use quorate_client::copy::ExportResponse;
use quorate_kit::output::units;
use serde_json::json;

use super::{Service, folder, offline, once, start_offset};
use crate::{
    cluster::Cluster,
    sites::{Site, block_on},
};

/// Appends a batch for each letter to the log `l`.
fn append(cluster: &Cluster, letters: &str) {
    let lines: String = letters.chars().flat_map(|letter| [letter, '\n']).collect();
    let output = cluster
        .quorate_with(&["append", "l", "--create", "--batch-records", "1"], lines.as_bytes());
    assert!(output.status.success(), "{output:?}");
}

fn letters(cluster: &Cluster, log: &str) -> String {
    cluster.ok(&["read", log, "--timeout", "60s"]).replace('\n', "")
}

/// Restores with this prefix, and returns the records of `l`.
fn restored(cluster: &Cluster, from: &str, prefix: &str, options: &[&str]) -> String {
    cluster.ok(&[&["restore", "--yes", "--from", from, "--prefix", prefix], options].concat());
    letters(cluster, &format!("{prefix}l"))
}

/// Archives `abcd`, and lets half of it expire.
fn archive_and_expire(cluster: &Cluster) {
    append(cluster, "abcd");
    once(cluster, &[]);
    cluster.ok(&["log", "retention", "l", "--max-records", "2"]);
    cluster.wait("records expire", |c| start_offset(c, "l") == 2);
    cluster.ok(&["log", "retention", "l", "--none"]);
    once(cluster, &[]);
}

#[test]
fn history_continues_at_both_sites_of_a_promotion_that_lost_records() {
    let (eu, us) = Site::pair();
    archive_and_expire(&eu);
    eu.ok(&["cursor", "move", "l", "work", "--to", "3"]);
    eu.ok(&["log", "create", "t", "--table"]);
    eu.ok(&["put", "t", "key", "kept"]);
    eu.ok(&["log", "trim", "t", "--before", "1"]);
    append(&eu, "e");
    let mut runner = us.mirror("dr", &eu, "*");
    assert_eq!(letters(&us, "l"), "cde");
    let mut service = Service::start(&us, &[]);
    service.wait(&us, "the full copy", |round| round["records"] == 3);
    runner.stop();
    append(&eu, "XY");
    eu.ok(&["put", "t", "key", "lost"]);
    let before = once(&eu, &[]).0["round"].to_string();

    us.ok(&["mirror", "promote", "dr", "--force"]);
    append(&us, "f");
    service.wait(&us, "only the new record", |round| round["records"] == 1);
    assert_eq!(service.stop(), "");
    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--discard-lost"]);
    let _runner = us.run("dr", &eu, &[]);
    assert_eq!(letters(&eu, "l"), "cdef");
    let (round, _) = once(&eu, &[]);
    assert_eq!([&round["chain"], &round["records"], &round["new_gaps"]], [1, 1, 0]);

    let target = Cluster::another(3);
    assert_eq!(restored(&target, &folder(&eu), "eu/", &["--all-history"]), "abcdef");
    assert_eq!(restored(&target, &folder(&us), "us/", &[]), "cdef");
    assert_eq!(restored(&target, &folder(&eu), "old/", &["--round", &before]), "cdeXY");
    for (prefix, value) in [("eu", "kept"), ("us", "kept"), ("old", "lost")] {
        assert_eq!(target.ok(&["get", &format!("{prefix}/t"), "key"]).trim(), value);
        assert!(target.ok(&["cursor", "list", &format!("{prefix}/l")]).contains("work"));
    }
    assert_eq!([offline(&eu, "verify").0, offline(&us, "verify").0], [0, 0]);
}

#[test]
fn a_deleted_and_restored_log_keeps_its_expired_records() {
    let cluster = Cluster::of(1);
    archive_and_expire(&cluster);
    cluster.ok(&["log", "delete", "l", "--yes"]);
    once(&cluster, &[]);
    cluster.ok(&["restore", "--yes", "--from", &folder(&cluster), "--round", "2"]);
    append(&cluster, "e");
    once(&cluster, &[]);
    assert_eq!(offline(&cluster, "status").1["gaps"], json!([]));
    assert_eq!(restored(&cluster, &folder(&cluster), "r/", &["--all-history"]), "abcde");
}

#[test]
fn a_restored_cluster_continues_the_archive_only_after_adopting_it() {
    let old = Cluster::another(2);
    let new = Cluster::another(1);
    let to = folder(&old);
    archive_and_expire(&old);
    let run = ["archive", "run", "--once", "--to", &to];
    assert!(new.fails(&["archive", "adopt", &to], 1).contains("doesn't continue"));
    new.ok(&["restore", "--yes", "--from", &to]);
    assert!(new.fails(&run, 1).contains("archive adopt"));
    assert!(new.fails(&["archive", "adopt", &to], 1).contains("still wrote"));

    let mut service = Service::start(&old, &[]);
    service.wait(&old, "a round", |_| true);
    new.ok(&["archive", "adopt", &to, "--force"]);
    old.wait("its archiver exits", |_| service.child.0.try_wait().unwrap().is_some());
    old.fails(&run, 1);
    append(&new, "e");
    assert!(new.ok(&run).contains("of chain 2"));
    assert_eq!(offline(&old, "status").1["gaps"], json!([]));
    assert_eq!(restored(&new, &to, "r/", &["--all-history"]), "abcde");
}

#[test]
fn an_archive_with_a_round_in_the_future_recovers() {
    let cluster = Cluster::of(1);
    append(&cluster, "a");
    once(&cluster, &[]);
    block_on(async {
        let store = Store::new(&folder(&cluster), &StoreOptions::default()).unwrap();
        let mut writer = Writer::open(&Archive::open(store).await.unwrap(), 1).await.unwrap();
        let end = Some(writer.point().header().positions[0]);
        let tomorrow_ms = units::now_ms() + 86_400_000;
        let mut draft = writer.begin(tomorrow_ms);
        // Any change makes it a round.
        draft.lack_principals();
        draft.add(0, ExportResponse { end, ..ExportResponse::default() }).await.unwrap();
        assert!(matches!(draft.commit(tomorrow_ms).await, Ok(Outcome::Committed(_))));
    });
    assert_eq!(offline(&cluster, "status").0, 1);
    assert_eq!(once(&cluster, &[]).0["chain"], 2);
    append(&cluster, "b");
    once(&cluster, &["--keep", "1h"]);
    let (code, status) = offline(&cluster, "status");
    assert!(code == 0 && status["chains"][0]["chain"] == 1, "{status}");
    assert_eq!(restored(&cluster, &folder(&cluster), "r/", &[]), "ab");
}

#[test]
fn a_log_that_gains_earlier_records_gets_a_new_full_copy() {
    let cluster = Cluster::of(1);
    archive_and_expire(&cluster);
    assert_eq!(once(&cluster, &["--keep", "1ms"]).0["chain"], 2);
    cluster.ok(&["log", "delete", "l", "--yes"]);
    cluster.ok(&["restore", "--yes", "--from", &folder(&cluster), "--all-history"]);
    assert_eq!(once(&cluster, &[]).0["chain"], 3);
    assert_eq!(restored(&cluster, &folder(&cluster), "r/", &[]), "abcd");
}

#[test]
fn a_round_has_the_principals_as_of_its_recovery_point() {
    let cluster = Cluster::secured();
    cluster.ok(&["access", "add", "early", "--allow", "read:*"]);
    let mut service = Service::start(&cluster, &["--tokens"]);
    service.wait(&cluster, "a round", |_| true);
    let count = || offline(&cluster, "status").1["principals"].as_u64().unwrap();
    let before = count();
    cluster.ok(&["access", "add", "late", "--allow", "read:*"]);
    let added_ms = units::now_ms();
    service.wait(&cluster, "a later round", |round| {
        round["complete_until_ms"].as_u64() > Some(added_ms)
    });
    service.stop();
    assert_eq!(count(), before + 1);
    let hint = cluster.ok(&["archive", "adopt", &folder(&cluster)]);
    assert!(hint.contains("--tokens") && !hint.contains("--profile FILE"), "{hint}");
}
