//! `status`, `verify`, the status page, alarms and metrics on a cluster with splits and placement.

use serde_json::{Value, json};

use crate::cluster::{Cluster, Guard, text};

const SETTINGS: &str = "zone = \"z{id}\"\n[placement]\nmove_mb_per_s = 1\n";
const LOGS: u64 = 8;

fn get(cluster: &Cluster, node: u64, path: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime
        .block_on(quorate_local::metrics::get(&cluster.http_address(node as usize), path))
        .unwrap()
        .1
}

pub fn page(cluster: &Cluster, node: u64) -> Value {
    serde_json::from_str(&get(cluster, node, "/overview")).unwrap()
}

fn voters(cluster: &Cluster, group: usize) -> Vec<u64> {
    serde_json::from_value(cluster.json(&["status"])["groups"][group]["voters"].take()).unwrap()
}

#[track_caller]
fn verify(cluster: &Cluster) -> Value {
    let report = cluster.json(&["verify", "--deep", "--timeout", "60s"]);
    assert!(report["identical"] == true && report["read_back"]["logs"] == LOGS, "{report}");
    report
}

/// Lines that take several seconds to move, even if they are compressed.
pub fn noise() -> Vec<u8> {
    let mut state = 1_u64;
    let byte = |n: u32| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        if n % 4096 == 4095 { b'\n' } else { b'0' + (state >> 58) as u8 }
    };
    (0..10 << 20).map(byte).collect()
}

#[test]
fn a_split_waits_for_the_move_of_its_group() {
    let cluster = Cluster::configured(4, SETTINGS);
    cluster.ok(&["placement", "enable", "--wait", "60s"]);
    cluster.ok(&["placement", "pause"]);
    assert!(cluster.quorate_with(&["append", "l0", "--create"], &noise()).status.success());
    let before = voters(&cluster, 1);
    let (from, to) = (before[0], (1..=4).find(|node| !before.contains(node)).unwrap());
    let line = format!("group move 1 --from {from} --to {to}");
    let _moving = Guard(cluster.command(&line.split(' ').collect::<Vec<_>>()).spawn().unwrap());
    cluster.wait("the copy", |c| c.json(&["status"])["groups"][1]["learners"] == json!([to]));

    cluster.ok(&["group", "split", "1"]);
    cluster.wait("the child on the parent's new nodes", |c| {
        let child = c.json(&["status"])["groups"][2].take();
        child["voters"] == json!(voters(c, 1)) && child["learners"] == json!([])
    });
    assert!(voters(&cluster, 2).contains(&to));
}

#[test]
fn the_checks_follow_a_group_that_is_split_moved_and_lost() {
    let mut cluster = Cluster::configured(5, SETTINGS);
    for log in 0..LOGS {
        assert!(
            cluster
                .quorate_with(&["append", &format!("l{log}"), "--create"], b"a\n")
                .status
                .success()
        );
    }
    cluster.ok(&["group", "split", "--until", "2"]);
    verify(&cluster);
    cluster.ok(&["placement", "enable", "--wait", "60s"]);
    cluster.ok(&["placement", "pause"]);
    assert_eq!(cluster.json(&["leaders"])["leaders"][2]["group"], 2);
    assert_eq!(cluster.json(&["upgrade", "finish"])[2]["group"], 2);

    assert!(cluster.quorate_with(&["append", "l0"], &noise()).status.success());
    let group = cluster.json(&["log", "describe", "l0"])["group"].as_u64().unwrap() as usize;
    let before = voters(&cluster, group);
    let (from, to) = (before[0], (1..=5).find(|node| !before.contains(node)).unwrap());
    let line = format!("group move {group} --from {from} --to {to}");
    let mut moving = Guard(cluster.command(&line.split(' ').collect::<Vec<_>>()).spawn().unwrap());
    cluster.wait("a healthy status during the copy", |c| {
        let status = c.json(&["status"]);
        status["healthy"] == true && status["groups"][group]["learners"] == json!([to])
    });
    cluster.wait("the end of the move", |c| {
        verify(c);
        moving.0.try_wait().unwrap().is_some()
    });
    let after = voters(&cluster, group);
    assert!(after.contains(&to) && !after.contains(&from), "{after:?}");
    assert_eq!(verify(&cluster)["groups"][group]["nodes"], json!(after));
    cluster.wait("no metrics of the group that has left", |c| {
        !get(c, from, "/metrics").contains(&format!("group=\"{group}\""))
    });
    assert_eq!(page(&cluster, from)["logs"]["count"], LOGS);

    after.iter().for_each(|node| cluster.kill_node(*node as usize));
    let status = cluster.quorate(&["status"]);
    assert!(
        status.status.code() == Some(1)
            && text(&status.stdout).contains("no replica that answered"),
        "{status:?}"
    );
    let report = cluster.json(&["verify", "--timeout", "2s"]);
    assert!(
        report["identical"] == false && report["groups"][group]["missing"] == json!(after),
        "{report}"
    );
    cluster.wait("alarms about the group and the zones", |c| {
        let alarms = get(c, from, "/alarms");
        alarms.contains(&format!("The voters of group {group} are down"))
            && alarms.contains("No node in zone")
    });
    let verdict = page(&cluster, from)["verdict"].take();
    assert!(
        verdict["text"].as_str().unwrap().starts_with("3 nodes are down, so appends"),
        "{verdict}"
    );
}
