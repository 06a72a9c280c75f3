//! Restoring the missing group in place.

use serde_json::{Value, json};

use super::{append, lose_group, mirror::await_copy, permissions::add_root, with_logs};
use crate::{
    cluster::{Cluster, program, text},
    placement_services::holders,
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
    let answers = |c: &Cluster, node| super::probe(c, node, "/metrics").contains("group=\"2\"");
    cluster.wait("node 3", |c| answers(c, 3));
    (4..=5).for_each(|node| cluster.start_node(node));
    cluster.wait("the old replicas", |c| answers(c, 4) && answers(c, 5));
    let old = format!("{},{}", cluster.address(4), cluster.address(5));
    for command in ["fence", "read"] {
        let output = program(&old, &[command, "yonder", "--timeout", "4s"]).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
    }

    (1..=2).for_each(|node| cluster.start_node(node));
    assert_eq!(cluster.ok(&["read", "yonder", "--timeout", "60s"]), "before\nkept\nforked\n");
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
    // A repetition finds that all logs are finished.
    source.ok(&forced);
    append(&source, "yonder", "forked");
    assert_eq!(source.ok(&["read", "yonder"]), "before\nforked\n");
    assert_eq!(source.ok(&["read", "here"]), "before\nlater\n");
    assert!(source.fails(&archive, 1).contains("group 2 lacks the entry"));

    await_divergence(&copy);
    assert_eq!(saving(&copy, "follow", "dr", &source), "lost");
    await_copy(&copy, "yonder", "before\nforked\n");

    await_repair(&source);
    source.wait("a split", |c| c.quorate(&["group", "split", "--until", "3"]).status.success());
    assert_eq!(source.ok(&["read", "yonder"]), "before\nforked\n");
}
