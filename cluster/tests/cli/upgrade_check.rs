//! `quorate upgrade check` on the status pages of real nodes.

use std::{fs, process::Output};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::cluster::{self, Cluster, text};

/// Runs the check without credentials, as the chart does, on the pages of the first three nodes.
fn check(cluster: &Cluster, options: &[&str]) -> Output {
    let pages: Vec<String> = (1..=3).map(|node| cluster.http_address(node)).collect();
    let args = ["upgrade", "check", "--status-pages", &pages.join(",")];
    let mut command = cluster::program(cluster.endpoints(), &args);
    command.args(options).output().expect("quorate runs")
}

#[track_caller]
fn passes(cluster: &Cluster, options: &[&str]) {
    let output = check(cluster, &[options, &["--wait", "2m"]].concat());
    assert!(output.status.success(), "{output:?}");
    assert!(text(&output.stdout).contains("every group keeps its majority"), "{output:?}");
}

/// Waits until the check refuses for this reason: a page can be a second old.
#[track_caller]
fn refuses(cluster: &Cluster, options: &[&str], reason: &str) {
    cluster.wait(reason, |cluster| {
        let output = check(cluster, &[options, &["--wait", "1s"]].concat());
        let said = text(&output.stdout) + &text(&output.stderr);
        output.status.code() == Some(1) && said.contains(reason) && said.contains("--no-hooks")
    });
}

#[test]
fn an_upgrade_does_not_begin_while_a_node_of_a_secured_cluster_is_down() {
    let mut cluster = Cluster::secured();
    let authority = cluster.path("certs/ca.pem");
    let ca = ["--ca", authority.to_str().expect("UTF-8")];
    passes(&cluster, &ca);

    cluster.kill_node(1);
    let address = cluster.address(1);
    let address = quorate_kit::sdk::short(&address);
    refuses(&cluster, &ca, &format!("node 1 ({address}) does not answer"));
    passes(&cluster, &[&ca[..], &["--first", address]].concat());

    cluster.kill_node(2);
    cluster.kill_node(3);
    refuses(&cluster, &ca, "no status page answers");
}

#[test]
fn a_cluster_with_placement_does_not_shrink_before_its_members_are_removed() {
    let cluster = Cluster::of(4);
    cluster.ok(&["placement", "enable", "--wait", "2m"]);
    passes(&cluster, &[]);

    let kept: Vec<String> = (1..=3).map(|node| cluster.address(node)).collect();
    let kept = kept.join(",").replace("http://", "");
    refuses(&cluster, &["--keep", &kept], "Remove it first: quorate member remove 4");
    cluster.ok(&["member", "remove", "4", "--timeout", "2m"]);
    cluster.wait("the check passes", |cluster| check(cluster, &["--keep", &kept]).status.success());
}

#[test]
fn nothing_approves_the_restart_of_a_node_that_cannot_put_its_files_back() {
    let cluster = Cluster::of(3);
    cluster.ok(&["log", "create", "orders"]);
    for (node, folder) in [(1, "groups/0"), (2, "log")] {
        passes(&cluster, &[]);
        // A plain file takes the folder's place in one step, so the node can't make another.
        let path = cluster.data_of(node).join(folder);
        let aside = cluster.path(&format!("aside-{node}"));
        fs::write(&aside, "").unwrap();
        renameat_with(CWD, &path, CWD, &aside, RenameFlags::EXCHANGE).unwrap();
        fs::remove_dir_all(&aside).unwrap();

        let refusal = cluster.fails(&["node", "drain", &node.to_string()], 1);
        assert!(refusal.contains("might not start again"), "{refusal}");
        let address = cluster.address(node);
        refuses(&cluster, &["--first", quorate_kit::sdk::short(&address)], "might not start again");
        cluster.wait("verify names the loss", |cluster| {
            let verified = cluster.quorate(&["verify", "--deep", "--timeout", "2s"]);
            assert!(!verified.status.success(), "{verified:?}");
            text(&verified.stdout).contains(&format!("node {node} has found damage in the files"))
        });
        fs::remove_file(&path).unwrap();
    }
    passes(&cluster, &[]);
    cluster.ok(&["verify", "--deep"]);
}
