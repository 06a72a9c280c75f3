//! Restoring the missing group in place.

use std::fs;

use quorate_local::Process;
use quorate_proto::kafka::{TRANSACTION_TABLES, transaction_table};
use serde_json::{Value, json};

use super::{
    apart, append, fails_with, lose_group, mirror::await_copy, permissions::add_root, with_logs,
};
use crate::{
    cluster::{Cluster, program, text},
    kafka::{
        groups::client::{Member, TOPIC},
        harness::Gateway,
        transactions::client::Producer,
    },
    placement_services::{group_of, holders},
    restore::survivors::salvage_with,
    sites::{Site, saving},
};

const RESTORE: [&str; 4] = ["restore", "--group", "2", "--yes"];

/// Waits until the lost nodes have been silent for long enough, and node 3 runs.
fn await_plan(cluster: &Cluster) -> Value {
    let dry_run = ["restore", "--group", "2", "--dry-run"];
    cluster.wait("a plan", |c| c.quorate(&dry_run).status.success());
    cluster.json(&dry_run)
}

/// Gives group 2 its other replicas.
fn await_repair(cluster: &Cluster) {
    cluster.ok(&["placement", "resume"]);
    cluster.wait("three replicas", |c| holders(c, 2).0 == [1, 2, 3]);
}

/// Keeps a stopped node from opening its replica of a group.
fn damage_replica(cluster: &Cluster, node: usize, group: u32) {
    let entries = |dir| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let of_group = |dir: &std::path::PathBuf| {
        dir.file_name().unwrap().to_str().unwrap().split('-').next() == Some(&group.to_string())
    };
    let stores = entries(cluster.data_of(node).join("groups")).filter(of_group).flat_map(entries);
    let mut damaged = 0;
    for store in stores.filter(|store| store.join("CURRENT").exists()) {
        let manifest = store.join(fs::read_to_string(store.join("CURRENT")).unwrap().trim_end());
        let mut bytes = fs::read(&manifest).unwrap();
        bytes[20] ^= 1;
        fs::write(manifest, bytes).unwrap();
        damaged += 1;
    }
    assert!(damaged > 0, "node {node} has group {group}");
}

/// Starts an archiver, and waits for its first round.
fn start_archiver(cluster: &Cluster, folder: &str) -> Process {
    let run = ["archive", "run", "--to", folder, "--every", "200ms", "--timeout", "3s"];
    let mut archiver = Process::new(cluster.path("archiver.log"));
    archiver.start(cluster.command(&run)).unwrap();
    await_line(cluster, &archiver, "is current as of");
    archiver
}

#[track_caller]
fn await_line(cluster: &Cluster, process: &Process, words: &str) -> String {
    let line =
        || process.output().unwrap().lines().find(|line| line.contains(words)).map(String::from);
    cluster.wait(words, |_| {
        assert!(process.is_running(), "{}", process.last_lines(20));
        line().is_some()
    });
    line().unwrap()
}

/// Waits until the archive has all that was acknowledged so far.
fn await_archive(cluster: &Cluster, folder: &str) {
    let now_ms = quorate_kit::output::units::now_ms();
    cluster.wait("a complete round", |c| {
        append(c, "{here}tick", "so that a round is stored");
        c.json(&["archive", "status", folder])["complete_until_ms"].as_u64() >= Some(now_ms)
    });
}

fn await_divergence(copy: &Site) {
    copy.wait("the alarm", |c| c.json(&["status"])["alarms"].to_string().contains("link_diverged"));
}

#[test]
fn a_survivor_that_is_behind_is_forked_and_the_lost_records_can_be_salvaged() {
    let mut source = Site::of(with_logs(), "");
    let copy = Site::with_groups(1);
    copy.mirror("dr", &source, "*").stop();
    let refusal = source.fails(&[&RESTORE[..], &["--force"]].concat(), 1);
    assert!(refusal.contains("has a majority"), "{refusal}");
    append(&source, "{yonder}fenced", "first");
    let everywhere = ["append", "yonder", "--ack", "all-applied"];
    assert!(source.quorate_with(&everywhere, b"kept").status.success());
    let original = source.json(&["log", "describe", "yonder"]);

    source.cluster.kill_node(3);
    let behind_ms = quorate_kit::output::units::now_ms();
    append(&source, "yonder", "lost");
    let fence =
        |c: &Cluster| c.json(&["fence", "{yonder}fenced"])["writer_epoch"].as_u64().unwrap();
    let lost_epoch = fence(&source);
    let runner = copy.run("dr", &source, &["--timeout", "3s"]);
    await_copy(&copy, "yonder", "before\nkept\nlost\n");
    let folder = source.path("archive").display().to_string();
    let archiver = start_archiver(&source, &folder);
    (4..=5).for_each(|node| source.cluster.kill_node(node));
    source.cluster.start_node(3);

    let plan = await_plan(&source);
    assert_eq!([&plan["survivor"]["node"], &plan["lost_nodes"]], [&json!(3), &json!([4, 5])]);
    assert!(plan["survivor"]["missing_after_ms"].as_u64().unwrap() <= behind_ms, "{plan}");
    append(&source, "here", "during");
    source.ok(&RESTORE);
    append(&source, "yonder", "forked");
    let fork = source.json(&["log", "describe", "yonder"]);
    assert_ne!(fork["incarnation"], original["incarnation"]);
    assert_eq!(fork["lineage"][0]["incarnation"], original["incarnation"], "{fork}");
    assert!(fence(&source) > lost_epoch);
    assert!(source.fails(&RESTORE, 1).contains("it was restored at"));

    await_divergence(&copy);
    assert_eq!(saving(&copy, "follow", "dr", &source), "lost");
    await_copy(&copy, "yonder", "before\nkept\nforked\n");
    drop(runner);

    let warning = await_line(&source, &archiver, "group 2 was restored");
    await_archive(&source, &folder);
    source.ok(&["restore", "--archive", &folder, "--logs", "yonder", "--prefix", "new/", "--yes"]);
    assert_eq!(source.ok(&["read", "new/yonder"]), "before\nkept\nforked\n");
    assert!(warning.contains("records of log \"yonder\"."), "{warning}");
    let hint = warning.split('`').nth(1).unwrap().replace("LOG", "yonder --yes");
    source.paste_ok(&hint.replace("ADMIN_PROFILE", &source.profile));
    assert_eq!(source.ok(&["read", "lost/yonder"]), "before\nkept\nlost\n");
    drop(archiver);
    source.ok(&["archive", "verify", &folder]);

    let cluster = &mut source.cluster;
    await_repair(cluster);
    cluster.ok(&["placement", "pause"]);
    (4..=5).for_each(|node| cluster.start_node(node));
    super::place(cluster, 2, [1, 2, 4]);
    assert_eq!(
        cluster.ok(&["read", "yonder", "--node", &cluster.address(4)]),
        "before\nkept\nforked\n"
    );
    cluster.kill_node(4);
    let (_process, profile) = salvage_with(cluster, 4, &["--before-restore"]);
    let read = ["read", "yonder", "--consistency", "eventual", "--profile", &profile];
    let old = cluster.command(&read).env_remove("QUORATE_ENDPOINTS").output().unwrap();
    assert_eq!(text(&old.stdout), "before\nkept\nlost\n", "{old:?}");
}

#[test]
fn only_an_administrator_restores_a_group_and_only_with_placement() {
    let cluster = Cluster::another(3);
    let root = add_root(&cluster);
    cluster.ok(&["access", "add", "ops", "--allow", "operate", "--allow", "observe"]);
    let ops = cluster.path("ops.token").display().to_string();
    std::fs::write(&ops, cluster.ok(&["access", "token", "ops"])).unwrap();
    cluster.ok(&["access", "enforce", "--token-file", &root, "--timeout", "60s"]);
    for (token, why) in [(ops.as_str(), "admin"), (root.as_str(), "needs placement")] {
        let refusal = cluster.fails(&[&RESTORE[..], &["--token-file", token]].concat(), 1);
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn a_missing_permission_is_not_reported_as_a_missing_leader() {
    let cluster = Cluster::another(1);
    cluster.ok(&["log", "create", "l"]);
    let root = add_root(&cluster);
    cluster.ok(&["access", "add", "app", "--allow", "read:l"]);
    let app = cluster.path("app.token").display().to_string();
    std::fs::write(&app, cluster.ok(&["access", "token", "app"])).unwrap();
    cluster.ok(&["access", "enforce", "--token-file", &root, "--timeout", "60s"]);
    let give_up =
        ["log", "give-up", "l", "--from", "0", "--before", "1", "--yes", "--token-file", &app];
    let refusal = cluster.fails(&give_up, 1);
    assert!(refusal.contains("observe"), "{refusal}");
}

#[test]
fn the_archive_replaces_a_group_and_neither_it_nor_a_mirror_loses_records() {
    let mut source = Site::of(with_logs(), "");
    let copy = Site::with_groups(1);
    let folder = source.path("archive").display().to_string();
    let archive = ["archive", "run", "--to", &folder, "--once"];
    source.ok(&archive);
    append(&source, "yonder", "lost");
    append(&source, "here", "later");
    copy.mirror("dr", &source, "*").stop();
    let _runner = copy.run("dr", &source, &["--timeout", "3s"]);
    let restore = [&RESTORE[..], &["--archive", &folder]].concat();
    let forced = [&restore[..], &["--force"]].concat();
    assert!(source.fails(&forced, 1).contains("has a majority"));

    lose_group(&mut source.cluster);
    await_plan(&source);
    assert!(source.fails(&restore, 1).contains("node 3 has a replica"));
    source.ok(&forced);
    source.ok(&archive);
    // A repetition finds that all logs are finished.
    source.ok(&forced);
    append(&source, "yonder", "forked");
    assert_eq!(source.ok(&["read", "yonder"]), "before\nforked\n");
    assert_eq!(source.ok(&["read", "here"]), "before\nlater\n");
    source.ok(&archive);

    await_divergence(&copy);
    assert_eq!(saving(&copy, "follow", "dr", &source), "lost");
    await_copy(&copy, "yonder", "before\nforked\n");

    await_repair(&source);
    source.wait("a split", |c| c.quorate(&["group", "split", "--until", "3"]).status.success());
    assert_eq!(source.ok(&["read", "yonder"]), "before\nforked\n");
}

#[test]
fn a_decided_commit_waits_for_the_logs_that_the_archive_brings_back() {
    let mut cluster = with_logs();
    let gateway = Gateway::start(&cluster, &["--kafka-transactions"]);
    let mut producers = (0..).map(|number| {
        let id = format!("booking-{number}");
        let table = transaction_table(crc32c::crc32c(id.as_bytes()) as usize % TRANSACTION_TABLES);
        (Producer::start(gateway.connect(), &id), table)
    });
    let (mut producer, _) = producers.find(|(_, table)| group_of(&cluster, table) == 1).unwrap();
    let folder = cluster.path("archive").display().to_string();
    cluster.ok(&["archive", "run", "--to", &folder, "--once"]);
    producer.write(&["here", "yonder"], "booked");

    (3..=5).for_each(|node| cluster.kill_node(node));
    damage_replica(&cluster, 3, 2);
    cluster.start_node(3);
    let mut connection = gateway.connect();
    cluster.wait("the decision", |c| {
        connection.call(3, &producer.end_request(true));
        text(&c.quorate(&["read", "here"]).stdout) == "before\nbooked\n"
    });
    fails_with(&cluster, &RESTORE, "no usable replica");
    cluster.ok(&[&RESTORE[..], &["--force"]].concat());
    gateway.await_line("from the archive is unfinished");
    cluster.ok(&[&RESTORE[..], &["--archive", &folder]].concat());
    cluster.wait("the rest of the commit", |c| c.ok(&["read", "yonder"]) == "before\nbooked\n");
    assert_eq!(cluster.ok(&["read", "here"]), "before\nbooked\n");
}

#[test]
fn a_mirror_copies_again_what_its_fork_lacks_although_the_survivor_crashes_at_every_step() {
    let source = Site::with_groups(1);
    let mut copy = Site::of(apart(), "");
    append(&source, "here", "before");
    append(&source, "yonder", "before");
    let mut runner = copy.mirror("dr", &source, "*");
    let at_survivor = ["read", "yonder", "--consistency", "eventual", "--node", &copy.address(3)];
    copy.wait("the survivor's copy", |c| text(&c.quorate(&at_survivor).stdout) == "before\n");
    copy.cluster.stop_node(3);
    append(&source, "yonder", "copied twice");
    await_copy(&copy, "yonder", "before\ncopied twice\n");
    runner.stop();
    let folder = copy.path("archive").display().to_string();
    let archive = ["archive", "run", "--to", &folder, "--once"];
    copy.ok(&archive);

    (4..=5).for_each(|node| copy.cluster.kill_node(node));
    let crash_at = |step: &str| vec![("QUORATE_CRASH_AT", format!("restore.{step}"))];
    copy.cluster.start_node_in(3, crash_at("absorbed"));
    await_plan(&copy);
    let mut command = Process::new(copy.path("restore.log"));
    command.start(copy.command(&RESTORE)).unwrap();
    for step in ["cleared", "continued"] {
        copy.cluster.await_exit(3);
        copy.cluster.start_node_in(3, crash_at(step));
    }
    copy.cluster.await_exit(3);
    drop(command);
    copy.cluster.start_node(3);
    await_copy(&copy, "yonder", "before\n");

    // The archive is ahead of the copy, which stops only the backup of that group.
    fails_with(&copy, &archive, "group 2 is unavailable, so only");
    let _runner = copy.run("dr", &source, &[]);
    append(&source, "yonder", "after");
    let all = "before\ncopied twice\nafter\n";
    await_copy(&copy, "yonder", all);
    copy.ok(&archive);
    let target = Cluster::another(2);
    target.ok(&["restore", "--archive", &folder, "--yes"]);
    assert_eq!(target.ok(&["read", "yonder"]), all);
    await_repair(&copy);
    copy.ok(&["mirror", "switch", "dr", "--from", &source.profile, "--timeout", "60s"]);
    append(&copy, "yonder", "written here");
    await_copy(&source, "yonder", &format!("{all}written here\n"));
}

mod long_running {
    use super::*;
    use crate::missing_group::{kafka, probe};

    #[test]
    fn the_old_majority_serves_nothing_although_it_cannot_get_the_new_map() {
        let mut cluster = with_logs();
        let folder = cluster.path("archive").display().to_string();
        let archive = ["archive", "run", "--to", &folder, "--once"];
        cluster.ok(&archive);
        let everywhere = ["append", "yonder", "--ack", "all-applied"];
        assert!(cluster.quorate_with(&everywhere, b"kept").status.success());
        lose_group(&mut cluster);
        await_plan(&cluster);
        cluster.ok(&RESTORE);
        append(&cluster, "yonder", "forked");
        // An archive that is not ahead of the survivor continues.
        cluster.ok(&archive);
        await_repair(&cluster);
        cluster.ok(&["member", "remove", "4", "5", "--catch-up-timeout", "60s"]);

        // Only node 3 knows of the restore, and group 0 has no majority.
        (1..=3).for_each(|node| cluster.kill_node(node));
        cluster.start_node(3);
        let answers = |c: &Cluster, node| probe(c, node, "/metrics").contains("group=\"2\"");
        cluster.wait("node 3", |c| answers(c, 3));
        (4..=5).for_each(|node| cluster.start_node(node));
        cluster.wait("the old replicas", |c| answers(c, 4) && answers(c, 5));
        let old = format!("{},{}", cluster.address(4), cluster.address(5));
        let assert_refused = || {
            for command in ["fence", "read"] {
                let output =
                    program(&old, &[command, "yonder", "--timeout", "4s"]).output().unwrap();
                assert!(!output.status.success(), "{output:?}");
            }
        };
        assert_refused();

        // Node 5 then has no map at all, and leaves the leadership to node 4.
        (4..=5).for_each(|node| cluster.kill_node(node));
        damage_replica(&cluster, 5, 0);
        (4..=5).for_each(|node| cluster.start_node(node));
        cluster.wait("node 5's wait for a repair", |c| {
            answers(c, 4) && probe(c, 5, "/readyz").contains("repair of group 0")
        });
        assert_refused();

        (1..=2).for_each(|node| cluster.start_node(node));
        assert_eq!(cluster.ok(&["read", "yonder", "--timeout", "60s"]), "before\nkept\nforked\n");
    }

    #[test]
    fn a_topic_without_a_survivor_gets_its_partitions_and_offsets_back_from_a_running_archive() {
        let mut cluster = apart();
        let gateway = Gateway::start(&cluster, &[]);
        gateway.connect().create_topic(TOPIC, 6, &[]);
        let logs: Vec<String> =
            (0..6).map(|index| quorate_proto::topics::log_name(TOPIC, index)).collect();
        let groups: Vec<u64> = logs.iter().map(|log| group_of(&cluster, log)).collect();
        assert!(groups[0] == 2 && groups.contains(&1), "{groups:?}");
        logs.iter().for_each(|log| append(&cluster, log, "first\nsecond"));
        Member::new(gateway.connect(), "billing").commit(8, &[(0, 1, "")]).unwrap();
        let folder = cluster.path("archive").display().to_string();
        let archiver = start_archiver(&cluster, &folder);

        (3..=5).for_each(|node| cluster.kill_node(node));
        damage_replica(&cluster, 3, 2);
        cluster.start_node(3);
        fails_with(&cluster, &RESTORE, "no usable replica");
        // As if the command with the archive had been killed after its first step.
        cluster.ok(&[&RESTORE[..], &["--force"]].concat());
        drop(archiver);
        append(&cluster, "yonder", "created too early");
        let once = ["archive", "run", "--to", &folder, "--once", "--timeout", "4s"];
        fails_with(&cluster, &once, "group 2 is unavailable, so only");
        cluster.ok(&[&RESTORE[..], &["--archive", &folder]].concat());
        let _archiver = start_archiver(&cluster, &folder);

        for log in &logs {
            append(&cluster, log, "third");
            assert_eq!(cluster.ok(&["read", log, "--partition", "0"]), "first\nsecond\nthird\n");
        }
        cluster.wait("the gateway", |_| kafka::ends(&mut gateway.connect(), &[TOPIC]) == [Ok(3)]);
        let mut member = Member::new(gateway.connect(), "billing");
        assert_eq!(member.offset(), 1);
        member.commit(8, &[(0, 3, "")]).unwrap();
        await_archive(&cluster, &folder);
        let target = Cluster::another(1);
        target.ok(&["restore", "--archive", &folder, "--logs", TOPIC, "--yes"]);
        for log in &logs {
            assert_eq!(target.ok(&["read", log, "--partition", "0"]), "first\nsecond\nthird\n");
        }
    }
}
