//! Commands that nodes advise without `quorate` in between. Each is pasted into a shell whose
//! environment selects another cluster.

use std::fs;

use quorate_client::{
    Commit,
    copy::{ArchiveReport, Change, CreateLink, LinkKey, LinkRole},
};
use quorate_local::{Ports, Process, program};

use super::{command_in, quoted_command};
use crate::{
    cluster::{Cluster, text},
    sites::{Site, block_on},
};

/// How many links and how many archives a cluster can have.
const LIMIT: u64 = 16;

#[test]
fn commands_in_the_errors_of_an_sdk_reach_their_cluster_and_keep_its_records() {
    let (usual, site) = Site::pair();
    site.ok(&["log", "create", "l1", "--trim-acknowledged"]);
    site.quorate_with(&["append", "l1"], b"a\nb\n");
    let follow = |error: quorate_client::Error, arguments: &str| {
        let command = quoted_command(error.message());
        usual.paste_ok(&format!("{} {arguments}", command.trim_end_matches(" LINK")));
    };
    block_on(async {
        let client = site.client();
        let link = async |id: u64| {
            let name = format!("l{id}");
            let key = LinkKey { patterns: vec![name.clone()], name, id, splits: 0 };
            let role = LinkRole::Source.into();
            let create = CreateLink { peer_cluster_id: vec![7; 16].into(), role, limits: None };
            client.change_link(0, &key, Change::Create(create)).await
        };
        let archive = async |id: u64| {
            let report = ArchiveReport { location: "/backup".into(), ..ArchiveReport::default() };
            client.report_archive(&format!("_archive.{id:08x}"), Some(report)).await
        };
        for id in 1..=LIMIT {
            link(id).await.unwrap();
            archive(id).await.unwrap();
        }
        follow(link(99).await.unwrap_err(), "l1");
        link(99).await.unwrap();
        follow(archive(99).await.unwrap_err(), "_archive.00000001");
        archive(99).await.unwrap();

        let commit = Commit { offset: 2, ..Commit::default() };
        let refusal = client.commit_cursor("l1", "kafka:g", &commit).await.unwrap_err();
        follow(refusal, "l1 kafka:g --to oldest");
        client.cursor("l1", "kafka:g").await.unwrap();
    });
    assert_eq!(site.ok(&["read", "l1"]), "a\nb\n");
}

#[test]
fn a_node_leaves_a_command_in_a_key_as_it_is() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "t", "--table"]);
    let key = "\" `quorate status`";
    cluster.ok(&["put", "t", key, "v"]);
    let refusal = cluster.fails(&["put", "t", key, "v", "--if-absent"], 1);
    assert!(refusal.contains("`quorate status`"), "{refusal}");
}

#[test]
fn an_installed_cluster_keeps_its_records_through_the_advised_removal_and_rebuild() {
    let usual = Cluster::another(1);
    let ports = Ports::reserve(203).unwrap();
    // A command that did not quote the nodes' folders would delete this one.
    let home = usual.path("my");
    fs::create_dir(&home).unwrap();
    let dir = |node: u16| usual.path(&format!("my node{node}"));
    let server = |words: &[&str]| {
        let mut command = program::command(program::node().unwrap());
        command.args(words).env("HOME", &home).env("QUORATE_LOG_SEGMENT_MB", "16");
        command
    };
    let set_up = |node: u16, words: &[&str]| {
        let port = (ports.first() + node - 1).to_string();
        let mut command = server(words);
        command.args(["--no-start", "--address", "127.0.0.1", "--base-port", &port, "--dir"]);
        command.arg(dir(node)).output().unwrap()
    };
    let configured =
        |node: u16| server(&["--config", dir(node).join("node.toml").to_str().unwrap()]);
    let start = |node: u16| {
        let mut process = Process::new(usual.path(&format!("installed{node}.log")));
        process.start(configured(node)).unwrap();
        process
    };
    let as_root = format!("--profile '{}/.config/quorate/profile.toml'", home.display());
    let quorate = format!("QUORATE_ENDPOINTS= quorate {as_root}");
    let wait_for_voters = |ids: &[u64]| {
        usual.wait("the voters", |shell| {
            let output = shell.paste(&format!("{quorate} member list --output json"));
            let list: serde_json::Value =
                serde_json::from_slice(&output.stdout).unwrap_or_default();
            let members = list["members"].as_array().into_iter().flatten();
            let voters = members.filter(|row| row["voter"] == true);
            voters.filter_map(|row| row["node"].as_u64()).eq(ids.iter().copied())
                && shell.paste(&format!("{quorate} status")).status.success()
        });
    };
    let founded = text(&set_up(1, &["init"]).stdout);
    let join = ["join", command_in(&founded, "quorate-join.v1.", " ")];
    let mut nodes = vec![start(1)];
    for node in [2, 3] {
        usual.wait("a place", |_| set_up(node, &join).status.success());
        nodes.push(start(node));
    }
    wait_for_voters(&[1, 2, 3]);
    usual.paste_ok(&format!("echo kept | {quorate} append l --create"));

    nodes[1].kill().unwrap();
    let rebuilt = server(&["rebuild", "--config"]).arg(dir(2).join("node.toml")).output().unwrap();
    assert!(rebuilt.status.success(), "{rebuilt:?}");
    nodes[1] = start(2);
    wait_for_voters(&[1, 3, 4]);
    let mut clean_up = usual.shell(command_in(&text(&rebuilt.stdout), "rm -r ", "\n"));
    let cleaned = clean_up.current_dir(usual.path("")).output().unwrap();
    assert!(cleaned.status.success() && home.exists(), "{cleaned:?}");

    nodes[2].kill().unwrap();
    fs::remove_dir_all(dir(3)).unwrap();
    let invited = text(&server(&["join-token", "--dir"]).arg(dir(1)).output().unwrap().stdout);
    let join = ["join", command_in(&invited, "quorate-join.v1.", " ")];
    let refusal = text(&set_up(3, &join).stderr);
    let remove = quoted_command(&refusal);
    assert!(remove.starts_with("quorate --endpoints "), "{refusal}");
    usual.wait("the removal", |shell| shell.paste(&format!("{remove} {as_root}")).status.success());
    usual.wait("a new place", |_| set_up(3, &join).status.success());
    nodes[2] = start(3);
    wait_for_voters(&[1, 4, 5]);
    assert_eq!(usual.paste_ok(&format!("{quorate} read l --timeout 60s")), "kept\n");
}
