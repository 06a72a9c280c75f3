//! Permissions on a node that hears nothing from group 0.

use super::{append, fails_with, with_logs};
use crate::cluster::{Cluster, program, text};

/// Adds the administrator `root`, and returns the file with its token.
pub(super) fn add_root(cluster: &Cluster) -> String {
    let add = ["access", "add", "root", "--allow", "admin"];
    cluster.wait("the first principal", |c| c.quorate(&add).status.success());
    let file = cluster.path("root.token");
    std::fs::write(&file, cluster.ok(&["access", "token", "root"])).unwrap();
    file.display().to_string()
}

/// Waits until an anonymous read at node 1 prints this text, as a record or as an error.
#[track_caller]
fn await_answer(cluster: &Cluster, wanted: &str) {
    let read = ["read", "here", "--consistency", "eventual", "--timeout", "2s"];
    cluster.wait(wanted, |c| {
        let output = program(&c.address(1), &read).output().unwrap();
        let records = text(&output.stdout);
        assert!(!records.contains("secret"), "the node is open");
        records.contains(wanted) || text(&output.stderr).contains(wanted)
    });
}

/// Kills all three nodes, and starts only node 1.
fn crash(cluster: &mut Cluster) {
    (1..=3).for_each(|node| cluster.kill_node(node));
    cluster.start_node(1);
}

#[test]
fn a_node_that_has_confirmed_enforcement_is_closed_after_a_crash() {
    let mut cluster = Cluster::of(3);
    append(&cluster, "here", "public");
    let root = add_root(&cluster);
    let everywhere = ["append", "here", "--ack", "all-applied"];
    assert!(cluster.quorate_with(&everywhere, b"applied").status.success());
    crash(&mut cluster);
    await_answer(&cluster, "public");

    (2..=3).for_each(|node| cluster.start_node(node));
    append(&cluster, "here", "secret");
    cluster.ok(&["access", "enforce", "--token-file", &root, "--timeout", "60s"]);
    crash(&mut cluster);
    await_answer(&cluster, "requires authentication");
}

#[test]
fn a_node_that_has_missed_enforcement_learns_of_it_from_another_group() {
    let mut cluster = with_logs();
    let root = add_root(&cluster);
    cluster.kill_node(1);
    // The command fails either way, because node 1 can't confirm the change.
    let enforce = ["access", "enforce", "--token-file", &root, "--timeout", "3s"];
    cluster.wait("all groups to have the change", |c| {
        c.json(&enforce)["unconfirmed_nodes"].is_array()
    });

    // The last leader of group 0 would still send its entries to node 1.
    let mut survivor = 0;
    cluster.wait("a leader of group 0", |c| {
        let leader = c.json(&["status", "--token-file", &root])["groups"][0]["leader_id"].as_u64();
        survivor = if leader == Some(2) { 3 } else { 2 };
        leader.is_some()
    });
    (2..=5).filter(|node| *node != survivor).for_each(|node| cluster.kill_node(node));
    cluster.start_node(1);
    // It either "enforces permissions", or has the rules after all and "requires authentication".
    await_answer(&cluster, "this cluster ");
}

#[test]
fn a_revoked_token_is_named_although_its_refusal_is_not_final() {
    let mut cluster = Cluster::of(3);
    let root = add_root(&cluster);
    cluster.ok(&["access", "add", "app", "--allow", "read:*"]);
    let file = cluster.path("app.token").display().to_string();
    std::fs::write(&file, cluster.ok(&["access", "token", "app"])).unwrap();
    cluster.ok(&["access", "revoke", "app", "--timeout", "60s"]);
    cluster.ok(&["access", "enforce", "--token-file", &root, "--timeout", "60s"]);
    (2..=3).for_each(|node| cluster.kill_node(node));
    for command in [["read", "here"], ["append", "here"], ["access", "list"]] {
        let args = [&command[..], &["--token-file", &file, "--timeout", "2s"]].concat();
        fails_with(&cluster, &args, "the token is not known");
    }
}
