//! Archives and survivors of clusters that scale out.

use std::fs;

use quorate_kit::output::units::{now_ms, timestamp};
use quorate_local::Process;

use super::{append, archive, document, names, ok, read, refused, survivors::salvage, words};
use crate::{
    cluster::Cluster,
    placement_services::{
        append_to_all, group_of, holders, logs, move_leader, scale_out, under_load,
    },
};

#[test]
fn an_archive_continues_through_splits_and_moves() {
    let (mut cluster, logs) = (Cluster::of(4), logs());
    let folder = cluster.path("archive").display().to_string();
    (1..=4).for_each(|node| cluster.restart_with(node, &format!("[archive]\nurl = {folder:?}\n")));
    let gone = format!("{{{}}}gone", logs[3]);
    append(&cluster, &gone, "x");
    append_to_all(&cluster, "first");
    let restore = archive(&cluster);
    let before = timestamp(now_ms() + 1);

    let mut archiver = Process::new(cluster.path("archiver.log"));
    // With a short limit, idle rounds are recorded too.
    let line = format!("archive run --to {folder} --every 1s --alarm-after 3s");
    archiver.start(cluster.command(&words(&line))).unwrap();
    under_load(&cluster, || {
        scale_out(&cluster, 2);
        move_leader(&cluster, &logs[3]);
    });
    let moved_ms = now_ms();
    cluster.wait("a round after the move", |c| {
        assert!(archiver.is_running(), "{}", archiver.last_lines(10));
        c.json(&["archive", "status", &folder])["complete_until_ms"].as_u64() > Some(moved_ms)
    });

    // The next archiver has to find a deletion in a group that it has never seen.
    archiver.kill().unwrap();
    ok(&cluster, "group split --until 4");
    ok(&cluster, &format!("log delete {gone} --yes"));
    append_to_all(&cluster, "last");

    let lacking = cluster.address(holders(&cluster, group_of(&cluster, &logs[3])).1[0]);
    let round =
        document(&cluster, &format!("archive run --once --to {folder} --endpoints {lacking}"));
    assert_eq!([&round["chain"], &round["records"], &round["new_gaps"]], [1, 4, 0]);
    ok(&cluster, &format!("archive verify {folder}"));

    ok(&cluster, &format!("{restore} --prefix now/ --endpoints {lacking}"));
    ok(&cluster, &format!("{restore} --prefix then/ --at {before}"));
    for log in &logs {
        assert_eq!(read(&cluster, &format!("now/{log}")), read(&cluster, log));
        assert_eq!(read(&cluster, &format!("then/{log}")), "first");
    }
    let restored: Vec<_> =
        names(&cluster).into_iter().filter(|name| name.ends_with("gone")).collect();
    assert_eq!(restored, [format!("then/{gone}")]);

    let (log, all) = (&logs[3], read(&cluster, &logs[3]));
    ok(&cluster, &format!("log archive-reads {log} on"));
    ok(&cluster, &format!("log retention {log} --max-records 1"));
    cluster.wait("expiry", |c| c.json(&["log", "describe", log])["start_offset"] != 0);
    assert_eq!(read(&cluster, &format!("{log} --from 0 --node {lacking}")), all);
}

#[test]
fn survivors_with_different_groups_are_combined_with_an_archive_from_before_the_splits() {
    let (mut old, new, logs) = (Cluster::of(5), Cluster::another(2), logs());
    append_to_all(&old, "archived");
    let restore = archive(&old);
    scale_out(&old, 4);
    let (left, arrived) = move_leader(&old, &logs[3]);
    for log in &logs {
        let done = old.quorate_with(&["append", log, "--ack", "all-applied"], b"later");
        assert!(done.status.success(), "{done:?}");
    }
    let groups: Vec<_> = logs.iter().map(|log| group_of(&old, log)).collect();
    let nodes: Vec<_> = groups.iter().map(|group| holders(&old, *group)).collect();
    let (lost, lacking) = (groups[3], &nodes[3].1);
    (1..=5).for_each(|node| old.kill_node(node));

    // What is left of a replica whose deletion was interrupted.
    let dropped = old.path(&format!("node{left}/groups/{lost}"));
    fs::create_dir_all(dropped.join("state-9")).unwrap();
    fs::write(dropped.join("CURRENT"), "state-9\n").unwrap();
    let [(_a, a), (_b, b), (_c, c)] =
        [lacking[0], lacking[1], arrived].map(|node| salvage(&old, node));

    let at_survivor = |line: &str| {
        let line = format!("{line} --consistency eventual --timeout 4s --profile {a}");
        new.command(&words(&line)).env_remove("QUORATE_ENDPOINTS").output().unwrap()
    };
    let answer = at_survivor(&format!("read {}", logs[3]));
    assert!(crate::cluster::text(&answer.stderr).contains("no replica of group"), "{answer:?}");
    let answer = at_survivor("log list --output json");
    assert_eq!(answer.status.code(), Some(1), "{answer:?}");
    assert!(crate::cluster::text(&answer.stderr).contains("only its own groups"), "{answer:?}");
    let list: serde_json::Value = serde_json::from_slice(&answer.stdout).unwrap();
    for ((log, group), (holders, _)) in logs.iter().zip(&groups).zip(&nodes) {
        let is_held = holders.contains(&lacking[0]);
        let is_listed = list["logs"].as_array().unwrap().iter().any(|row| row["name"] == **log);
        let is_missing = list["missing_groups"].as_array().unwrap().iter().any(|n| n == group);
        assert_eq!((is_listed, is_missing), (is_held, !is_held), "{log}: {list}");
    }
    let missing = ["no survivor has the logs of group", &lost.to_string()];
    refused(&new, &format!("restore --yes --survivors {a},{b}"), &missing);

    let shown = ok(&new, &format!("{restore} --survivors {a},{b} --prefix two/"));
    assert!(!shown.contains("damaged"), "{shown}");
    ok(&new, &format!("restore --yes --survivors {a},{b},{c} --prefix three/"));
    for (log, (holders, _)) in logs.iter().zip(&nodes) {
        let survived = holders.iter().any(|node| lacking.contains(node));
        let expected = if survived { "archived later" } else { "archived" };
        assert_eq!(read(&new, &format!("two/{log}")), expected);
        assert_eq!(read(&new, &format!("three/{log}")), "archived later");
    }
}
