//! `quorate upgrade check` on the status pages of real nodes.

use std::process::Output;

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
