//! `quorate upgrade check` on the status pages of real nodes, and on those of earlier releases.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    process::{Command, Output},
    thread,
};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Value, json};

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

/// Runs the check on a page that says that the only node of the cluster runs this version.
fn check_as_release(cluster: &Cluster, version: &str, endpoints: &str) -> Output {
    command_as_release(cluster, version, endpoints).output().expect("quorate runs")
}

fn command_as_release(cluster: &Cluster, version: &str, endpoints: &str) -> Command {
    let status = cluster.json(&["status"]);
    let replica = json!({ "group": 0, "role": "leader", "age_ms": 0 });
    let node = json!({
        "id": 1,
        "client": cluster.address(1),
        "answers": true,
        "version": version,
        "certificate_ms": cluster.path("certs").exists().then_some(1),
        "groups": [replica],
    });
    let id = &status["nodes"][0]["cluster_id"];
    let page = serve_once(json!({ "cluster": id, "nodes": [node], "alarms": [] }));
    let args = ["upgrade", "check", "--status-pages", &page];
    cluster::program(endpoints, &args)
}

/// Answers one request with this page, and returns the address for that.
fn serve_once(page: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a connection");
        let mut request = BufReader::new(&stream).lines();
        request.find(|line| line.as_ref().expect("a request").is_empty());
        let body = page.to_string();
        write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
            .expect("the check waits for its answer");
    });
    address
}

#[test]
fn the_nodes_of_an_older_release_have_to_stop_together() {
    let cluster = Cluster::of(1);
    let output = check_as_release(&cluster, "0.9.0", cluster.endpoints());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let advice =
        "too old for a rolling upgrade. Stop all nodes, and start them with the new release";
    assert!(text(&output.stdout).contains(advice), "{output:?}");
}

#[test]
fn the_levels_of_the_previous_release_are_read_from_its_own_nodes() {
    let cluster = Cluster::of(1);
    let other = Cluster::another(1);
    // An empty variable counts as unset, as in the chart's job.
    for (endpoints, warns) in [(cluster.endpoints(), false), ("", false), (other.endpoints(), true)]
    {
        let output = check_as_release(&cluster, "0.10.0", endpoints);
        assert!(output.status.success(), "{output:?}");
        let said = text(&output.stderr);
        assert_eq!(said.contains("levels were not checked"), warns, "{endpoints}: {said}");
    }
}

#[test]
fn a_node_of_the_previous_release_is_named_while_it_accepts_plaintext_next_to_tls() {
    let mut cluster = Cluster::secured_as("6e2a9c41-7b3d-4f58-a0c6-1d8e5f7b2a93", 1);
    let output = check_as_release(&cluster, "0.10.0", "");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let named = format!("node 1 ({}) has certificates, but also accepts", cluster.address(1));
    assert!(text(&output.stdout).contains(&named), "{output:?}");
    let output = command_as_release(&cluster, "0.10.0", "").arg("--plaintext-is-set").output();
    assert!(output.as_ref().expect("quorate runs").status.success(), "{output:?}");

    cluster.restart_in(vec![("QUORATE_LISTEN_PLAINTEXT", "forbid".to_owned())]);
    let output = check_as_release(&cluster, "0.10.0", "");
    assert!(output.status.success(), "{output:?}");
}
