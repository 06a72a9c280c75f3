//! Runs the commands in states that fill their lists and optional fields, whatever the timing.

use std::time::Duration;

use quorate_client::ClaimOptions;

use super::answers::Answers;
use crate::{
    archive::lost_batch::lose_a_batch,
    cluster::Cluster,
    sites::{Site, block_on},
};

#[track_caller]
fn run(cluster: &Cluster, line: &str) {
    cluster.ok(&line.split(' ').collect::<Vec<_>>());
}

/// Takes a claim on an existing cursor for the rest of the test.
fn claim(site: &Site, log: &str, cursor: &str) {
    let lease = Duration::from_secs(600);
    let options = ClaimOptions { worker: "w".to_owned(), lease, ..ClaimOptions::default() };
    let claimed = block_on(async { site.client().claim(log, cursor, &options).await });
    assert!(claimed.expect("an answer").claim.is_some());
}

#[test]
fn every_released_field_is_still_there() {
    let cluster = Cluster::start();
    let mut answers = Answers::default();
    answers.add(&cluster, "log create", "a");
    answers.add_with(&cluster, "append", "a --key-separator =", "k=v\n");
    answers.add(&cluster, "log list", "");
    answers.add(&cluster, "log describe", "a");
    answers.add(&cluster, "read", "a");
    answers.add(&cluster, "fence", "a");
    answers.add(&cluster, "log read-level", "a eventual");
    answers.add(&cluster, "log trim", "a --before 1");
    answers.add(&cluster, "status", "");
    answers.add(&cluster, "verify", "");
    answers.add(&cluster, "member list", "");
    answers.add(&cluster, "log delete", "a --yes");
    answers.compare("fields");
}

#[test]
fn cursors_keep_their_released_fields() {
    let site = Site::with_groups(1);
    let mut answers = Answers::default();
    for log in ["jobs", "dead"] {
        site.quorate_with(&["append", log, "--create"], b"one\ntwo\n");
    }
    answers.add(&site, "consume", "jobs --cursor c --limit 1");
    answers.add(&site, "cursor hold", "jobs c --max-bytes 1GiB --max-age 1d");
    answers.add(&site, "cursor move", "jobs c --to oldest");
    claim(&site, "jobs", "c");
    answers.add(&site, "cursor hold", "jobs c --max-age 1d");
    answers.add(&site, "cursor list", "jobs");
    answers.add(&site, "cursor show", "jobs c");
    answers.add(&site, "cursor delete", "jobs c");
    answers.add(&site, "redrive", "dead --to jobs");
    answers.compare("cursor-fields");
}

#[test]
fn tables_keep_their_released_fields() {
    let cluster = Cluster::of(1);
    let mut answers = Answers::default();
    answers.add(&cluster, "log create", "t --table --default-ttl 1d --max-age 1d");
    answers.add(&cluster, "log table-limits", "t --max-table-bytes 1GiB");
    answers.add(&cluster, "log retention", "t --max-age 2d --dry-run");
    answers.add(&cluster, "log retention", "t --max-age 2d");
    answers.add(&cluster, "put", "t ada 1 --header h=v --ttl 1h");
    answers.add(&cluster, "put", "t bob 2 --if-absent");
    answers.add(&cluster, "get", "t ada nobody");
    answers.add(&cluster, "scan", "t");
    answers.add(&cluster, "scan --keys-only", "t");
    answers.add(&cluster, "log describe", "t");
    answers.add(&cluster, "delete-key", "t ada");
    answers.add(&cluster, "get --history", "t ada");
    answers.add(&cluster, "delete-key --prefix", "t b");
    run(&cluster, "log create jobs");
    answers.add_with(&cluster, "append --after", "3d jobs --id reminder", "remind\n");
    answers.add(&cluster, "scan --scheduled", "jobs");
    answers.add(&cluster, "delete-key --scheduled", "jobs reminder");
    answers.compare("table-fields");
}

#[test]
fn topics_keep_their_released_fields() {
    let site = Site::with_groups(1);
    let mut answers = Answers::default();
    answers.add(&site, "topic create", "t --partitions 1 --max-age 1d");
    answers.add_with(&site, "topic produce", "t --key-separator =", "a=1\nb=2\n");
    answers.add(&site, "topic consume", "t --cursor c --limit 1");
    answers.add(&site, "topic read", "t");
    answers.add(&site, "topic tail", "t --from oldest --limit 1");
    answers.add(&site, "topic rewind", "t c --to oldest");
    claim(&site, "t", "c");
    answers.add(&site, "topic grow", "t --partitions 2");
    answers.add(&site, "topic configure", "t --max-age 2d");
    answers.add(&site, "topic list", "");
    answers.add(&site, "topic describe", "t");
    answers.add(&site, "topic lag", "t");
    block_on(async { site.client().delete_log("t/1", None).await }).expect("a partition is lost");
    answers.add(&site, "topic recreate", "t --partition 1");
    answers.add(&site, "topic delete", "t --yes");
    run(&site, "topic create rows --table");
    site.quorate_with(&["topic", "produce", "rows", "--key-separator", "="], b"a=1\n");
    answers.add(&site, "topic scan", "rows");
    answers.compare("topic-fields");
}

#[test]
fn principals_keep_their_released_fields() {
    let cluster = Cluster::secured();
    let mut answers = Answers::default();
    run(&cluster, "log create t");
    answers.add(&cluster, "access add", "shop --allow read:t");
    answers.add(&cluster, "access token", "shop");
    answers.add(&cluster, "access show", "shop");
    answers.add(&cluster, "access list", "");
    answers.add(&cluster, "access explain", "shop read t");
    answers.add(&cluster, "access whoami", "");
    answers.compare("access-fields");
}

#[test]
fn maintenance_keeps_its_released_fields() {
    let mut cluster = Cluster::of(1);
    let mut answers = Answers::default();
    let outbox = cluster.path("outbox").display().to_string();
    run(&cluster, "log create clicks");
    answers.add_with(&cluster, "append --outbox", &format!("{outbox} clicks"), "one\n");
    answers.add(&cluster, "outbox status", &outbox);
    answers.add(&cluster, "outbox repair", &outbox);
    answers.add(&cluster, "clock accept", "--yes");
    answers.add(&cluster, "leaders show", "");
    answers.add(&cluster, "upgrade check", &format!("--status-pages {}", cluster.http_address(1)));
    answers.add(&cluster, "upgrade finish", "");
    lose_a_batch(&mut cluster);
    answers.add(&cluster, "log give-up", "clicks --from 1 --before 2 --yes");

    let of_three = Cluster::of(3);
    answers.add(&of_three, "leaders prefer", "--none");
    answers.add(&of_three, "placement enable", "");
    answers.add(&of_three, "placement pause", "");
    answers.add(&of_three, "placement resume", "");
    answers.compare("maintenance-fields");
}

#[test]
fn archives_keep_their_released_fields() {
    let old = Cluster::another(1);
    let new = Cluster::another(2);
    let mut answers = Answers::default();
    let folder = old.path("archive").display().to_string();
    let archive = format!("--archive {folder}");
    run(&old, "log create t --table --max-age 1d");
    run(&old, "put t ada 1");
    run(&old, "cursor move t c --to end");
    run(&old, "access add shop --allow read:t");
    answers.add(&old, "archive run --once", &archive);
    answers.add(&old, "archive verify", &folder);
    answers.add(&old, "drill archive", &folder);

    // A gap.
    run(&old, "put t ada 2");
    run(&old, "log trim t --before 2");
    answers.add(&old, "archive run --once", &archive);
    answers.add(&old, "archive status", &folder);
    answers.add(&old, "archive accept-gap", &folder);

    answers.add(&new, "restore --dry-run", &archive);
    answers.add(&new, "restore", &format!("{archive} --principals --yes"));
    answers.add(&old, "archive forget", &folder);
    answers.add(&new, "archive adopt", &format!("{folder} --force"));
    answers.compare("archive-fields");
}

#[test]
fn mirrors_keep_their_released_fields() {
    let (eu, us) = Site::pair();
    let mut answers = Answers::default();
    let from_eu = format!("dr --from {}", eu.profile);
    let from_us = format!("dr --from {}", us.profile);
    let is_healthy = |site: &Cluster| site.quorate(&["mirror", "status"]).status.success();
    run(&eu, "log create t --table");
    run(&eu, "put t ada 1");
    answers.add(&us, "mirror create", &format!("{from_eu} --logs t"));
    answers.add(&us, "mirror extend", &format!("{from_eu} --logs more"));
    answers.add(&us, "mirror set", &format!("{from_eu} --max-age 1h"));
    // Without a runner, it has findings.
    answers.add(&us, "drill link", &from_eu);
    let mut runner = us.run("dr", &eu, &["--output", "json"]);
    us.wait("a healthy link", is_healthy);
    answers.add(&us, "mirror status", "");
    answers.add(&us, "mirror verify", &from_eu);
    answers.add(&us, "mirror follow", &from_eu);
    answers.add(&us, "mirror switch", &from_eu);
    eu.wait("a healthy link", is_healthy);
    runner.stop();
    for line in runner.0.output().expect("a file").lines() {
        let event: serde_json::Value = serde_json::from_str(line).expect("JSON");
        if event["event"] == "copying" {
            answers.add_document("mirror run", &event);
        }
    }

    run(&us, "put t ada lost");
    answers.add(&eu, "mirror promote", "dr");
    answers.add(&eu, "mirror promote --force", "dr");
    answers.add(&eu, "mirror rejoin --dry-run", &from_us);
    let lost = eu.path("lost");
    answers.add(&eu, "mirror rejoin", &format!("{from_us} --save-lost {}", lost.display()));
    answers.add(&us, "mirror delete", &format!("{from_eu} --delete-copies"));
    answers.compare("mirror-fields");
}
