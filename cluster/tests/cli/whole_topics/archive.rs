//! Archives and restores.

use std::process::Stdio;

use serde_json::json;

use super::{add_partitions, fill, has, is_filled, is_whole, words};
use crate::{
    advice::{command_in, listed_commands},
    cluster::{Cluster, Guard},
    restore::survivors::salvage,
    sites::{Site, block_on},
};

fn folder(cluster: &Cluster) -> String {
    cluster.path("backup").display().to_string()
}

fn archive(site: &Site, logs: &str) {
    site.ok(&["archive", "run", "--once", "--to", &folder(site), "--logs", logs]);
}

fn restore(site: &Site, options: &str) -> String {
    format!("restore --yes --from {} {options}", folder(site))
}

fn delete(site: &Site, logs: &str) {
    for log in words(logs) {
        block_on(async { site.client().single_logs().delete_log(log, None).await }).unwrap();
    }
}

#[test]
fn a_running_archiver_stores_and_holds_partitions_that_are_added_later() {
    let site = Site::with_groups(2);
    fill(&site, "t");
    fill(&site, "t/7");
    let run = format!("archive run --every 100ms --logs t --to {}", folder(&site));
    let archiver = Guard(site.command(&words(&run)).stdout(Stdio::null()).spawn().unwrap());
    let plan = restore(&site, "--dry-run --prefix r.");
    let wait_for = |summary: &str| {
        site.wait(summary, |site| {
            String::from_utf8_lossy(&site.quorate(&words(&plan)).stdout).contains(summary)
        });
    };
    wait_for("1 log with 1 record");
    add_partitions(&site, "t", 1..3);
    wait_for("3 logs with 3 records");
    add_partitions(&site, "t", 3..4);
    site.ok(&words("log retention t/7 --max-age 7d"));
    site.ok(&words("log retention t/3 --max-age 7d"));
    site.wait("a hold", |site| site.ok(&words("cursor list t/3")).contains("_archive."));
    assert!(!site.ok(&words("cursor list t/7")).contains("_archive."));
    drop(archiver);

    archive(&site, "t");
    delete(&site, "t/3 t/2 t/1 t");
    has(&site.ok(&words(&restore(&site, "--logs *"))), "t (4 partitions)");
    assert!(is_whole(&site, "t", 4) && is_filled(&site, "t/7"));
}

#[test]
fn a_topic_is_restored_under_another_name_or_where_it_has_lost_partitions() {
    let site = Site::with_groups(2);
    add_partitions(&site, "t", 0..3);
    fill(&site, "t/7");
    archive(&site, "*");
    let renamed = site.json(&words(&restore(&site, "--logs t --prefix r.")));
    assert_eq!(renamed["result"]["logs"], 3, "{renamed}");
    assert_eq!(site.ok(&words("read r.t/2")), "t/2\n");
    let by_name = restore(&site, "--logs t");
    has(&site.fails(&words(&by_name), 1), "--prefix restored.");

    fill(&site, "t/1");
    for lost in ["t/2", "t"] {
        delete(&site, lost);
        has(&site.ok(&words(&by_name)), "only the missing partitions");
        assert!(is_filled(&site, lost));
    }
    assert_eq!(site.next_offset("t/1"), 2);

    delete(&site, "t/2");
    // Nodes refuse to create a plain log of this name, so it gets its mark removed.
    block_on(async {
        let address = site.address(1);
        let mark = [("kafka.partition_of".to_owned(), "id".to_owned())].into();
        crate::steps::create(&address, "t/2", &mark).await;
        crate::steps::set(&address, "t/2", &Default::default()).await;
    });
    fill(&site, "t/2");
    delete(&site, "t/1");
    let refusal = site.fails(&words(&by_name), 1);
    has(&refusal, "its lost partitions: t/2;");
    assert!(site.paste_ok(command_in(&refusal, "quorate read", "`")).contains("t/2"));
    has(&site.ok(&words(&restore(&site, "--logs t/1"))), "topic t lacks partition 2");
    site.paste_ok(&format!("{} --yes", command_in(&refusal, "quorate log delete", "`")));
    site.ok(&words(&by_name));
}

#[test]
fn a_topic_that_was_deleted_over_several_rounds_is_found_whole() {
    let site = Site::with_groups(1);
    add_partitions(&site, "t", 0..3);
    archive(&site, "*");
    for log in ["t/2", "t/1"] {
        delete(&site, log);
        archive(&site, "*");
    }
    let plan = site.json(&words(&restore(&site, "--logs t --prefix r. --dry-run")));
    let expected = json!([{ "topic": "r.t", "missing_partitions": [1, 2] }]);
    assert_eq!(plan["plan"]["incomplete_topics"], expected);
    let refusal = site.fails(&words(&restore(&site, "--logs t")), 1);
    has(
        &refusal,
        "hint: topic t lacks partitions 1, 2: to restore what it lacks, use --logs t --round",
    );
    delete(&site, "t");
    archive(&site, "*");
    let refusal = site.fails(&words(&restore(&site, "--logs t")), 1);
    site.ok(&words(&restore(&site, command_in(&refusal, "--logs t --round", "\n"))));
    assert!(is_whole(&site, "t", 3));
}

#[test]
fn a_survivor_supplies_all_partitions() {
    let (mut old, new) = Site::pair();
    add_partitions(&old, "t", 0..3);
    fill(&old, "t/7");
    old.cluster.kill_node(1);
    let (_process, profile) = salvage(&old, 1);
    let done = new.json(&words(&format!("restore --yes --force --logs t --survivors {profile}")));
    assert_eq!(done["result"]["logs"], 3, "{done}");
    assert!(is_whole(&new, "t", 3));
}

#[test]
fn a_restored_partition_is_shown_without_retention_until_the_printed_command_has_run() {
    let site = Site::with_groups(1);
    site.ok(&words("topic create t --partitions 2 --max-age 14d --max-bytes 1GiB"));
    fill(&site, "t/1");
    archive(&site, "t");
    delete(&site, "t/1");
    let restored = site.ok(&words(&restore(&site, "--logs t")));
    let describe = words("topic describe t");
    has(&site.ok(&describe), "retention is off in t/1");
    assert_eq!(site.json(&describe)["logs_with_other_limits"], json!(["t/1"]));
    let pasted = site.paste(&listed_commands(&restored));
    assert!(!site.ok(&describe).contains("note"), "{pasted:?}");
}

#[test]
fn a_restore_takes_the_name_back_from_a_topic_that_a_client_has_created_again() {
    let site = Site::with_groups(2);
    add_partitions(&site, "t", 0..3);
    archive(&site, "t");
    let by_name = restore(&site, "--logs t");
    let recreate = |partitions: u32| {
        site.ok(&words("topic delete t --yes"));
        site.ok(&words(&format!("topic create t --partitions {partitions}")));
    };
    recreate(4);
    has(&site.fails(&words(&by_name), 1), "stop the clients");
    recreate(2);
    has(&site.ok(&words(&by_name)), "It has no records, and is replaced");
    assert!(is_whole(&site, "t", 3));

    recreate(1);
    fill(&site, "t");
    let refusal = site.fails(&words(&by_name), 1);
    site.paste_ok(command_in(&refusal, "quorate fence", "`"));
    assert!(!site.quorate_with(&["append", "t"], b"late").status.success());
    site.fails(&words(&by_name), 1);
    assert_eq!(site.paste_ok(command_in(&refusal, "quorate read", "`")).lines().count(), 1);
    site.paste_ok(&command_in(&refusal, "quorate log trim", "`").replace("OFFSET", "1"));
    site.ok(&words(&by_name));
    assert!(is_whole(&site, "t", 3));
    fill(&site, "t");
}

#[test]
fn a_partition_that_is_restored_after_a_fence_refuses_the_earlier_writer() {
    let site = Site::with_groups(2);
    add_partitions(&site, "t", 0..3);
    archive(&site, "*");
    site.ok(&words("fence t"));
    for (lost, partition) in [("t/2", "2"), ("t", "0")] {
        delete(&site, lost);
        site.ok(&words(&restore(&site, "--logs t")));
        let appended = site.quorate_with(&["append", "t", "--partition", partition], b"stale");
        has(&String::from_utf8_lossy(&appended.stderr), "epoch");
        assert!(is_filled(&site, lost));
    }
}
