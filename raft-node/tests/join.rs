//! From nothing to a secured cluster of three with three commands, and what is refused on the way. Nodes
//! that join by their names are in `by_name`.

mod by_name;
mod operating;
mod other_authority;
mod salvage;
mod services;

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use quorate_client::{Client, ErrorKind};
use quorate_local::{Ports, Process, program, scratch};
use quorate_proto::admin::v1::{JoinRequest, admin_service_client::AdminServiceClient};
use quorate_raft_node::{join::token::JoinToken, runtime};
use quorate_tls::{authority, connector::Connector, pinned};
use tempfile::TempDir;
use tonic::transport::Endpoint;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A home directory, with one directory for each node.
struct Machines {
    home: TempDir,
    ports: Ports,
}

impl Machines {
    fn new() -> Self {
        // Four nodes side by side: 0 to 3, and 100 and 200 after these.
        Self {
            home: TempDir::new_in(scratch::in_memory_or(env!("CARGO_TARGET_TMPDIR"))).unwrap(),
            ports: Ports::reserve(204).unwrap(),
        }
    }

    fn dir(&self, node: u16) -> PathBuf {
        self.home.path().join(format!("node{node}"))
    }

    fn command(&self, words: &[&str], dir: &Path) -> Command {
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
        command.args(words).arg("--dir").arg(dir).env("HOME", self.home.path());
        // A node fills three segments with zeros when it starts.
        command.env("QUORATE_LOG_SEGMENT_MB", "16");
        command
    }

    /// With the flags of a node on this machine.
    fn node(&self, node: u16, words: &[&str]) -> Command {
        let mut command = self.command(words, &self.dir(node));
        let port = self.ports.first() + node - 1;
        command.args(["--address", "127.0.0.1", "--base-port", &port.to_string()]);
        command
    }

    fn start(&self, node: u16, words: &[&str]) -> Process {
        let mut process = Process::new(self.home.path().join(format!("{node}.log")));
        process.start(self.node(node, words)).unwrap();
        process
    }

    /// As the administrator.
    fn client(&self) -> Client {
        let file = |name| self.dir(1).join(name);
        Client::builder()
            .endpoints([format!("127.0.0.1:{}", self.ports.first())])
            .ca_file(file("ca.pem"))
            .certificate_files(file("client-root.pem"), file("client-root.key"))
            .build()
            .unwrap()
    }
}

async fn until(what: &str, processes: &[&Process], mut done: impl AsyncFnMut() -> bool) {
    let began = runtime::now();
    while !done().await {
        for process in processes {
            assert_eq!(process.exited(), None, "{what}: {}", process.output().unwrap());
        }
        if began.elapsed() > TIMEOUT {
            let logs: Vec<_> = processes.iter().map(|process| process.last_lines(30)).collect();
            panic!("not within {TIMEOUT:?}: {what}\n{}", logs.join("\n---\n"));
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
}

fn token_in(output: &str) -> Option<String> {
    let token = output.split_whitespace().find(|word| word.starts_with("quorate-join.v1."))?;
    Some(token.to_owned())
}

/// The first node runs, and its administrator can do something.
async fn first_node(machines: &Machines) -> (Process, String) {
    let first = machines.start(1, &["init"]);
    let mut token = None;
    until("the first node serves its administrator", &[&first], async || {
        token = token_in(&first.output().unwrap());
        token.is_some() && machines.dir(1).join("node.toml").exists() && {
            let client = machines.client();
            let node = client.admin(&client.endpoints()[0]);
            node.status().await.is_ok_and(|status| !status.groups.is_empty())
        }
    })
    .await;
    (first, token.unwrap())
}

#[tokio::test]
async fn three_commands_make_a_secured_cluster() {
    let machines = Machines::new();
    let (first, token) = first_node(&machines).await;
    let second = machines.start(2, &["join", &token]);
    let third = machines.start(3, &["join", &token]);
    let client = machines.client();
    let nodes = [&first, &second, &third];
    until("three voters", &nodes, async || {
        let status = client.admin(&client.endpoints()[0]).status().await;
        status.is_ok_and(|status| {
            let members = status.groups[0].members.as_ref();
            let voters = members.map_or(0, |m| m.nodes.iter().filter(|node| node.voter).count());
            voters == 3 && members.is_some_and(|members| !members.changing)
        })
    })
    .await;
    client.create_log("orders", true).await.expect("the administrator may");
    let appended = client.append("orders", ["first"]).await.expect("the administrator may");
    assert_eq!(appended.first_offset, 0);

    // Nobody else may, with the same certificate authority and without a certificate.
    let stranger = Client::builder()
        .endpoints([format!("127.0.0.1:{}", machines.ports.first() + 1)])
        .ca_file(machines.dir(2).join("ca.pem"))
        .build()
        .unwrap();
    let refused = stranger.append("orders", ["second"]).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::NotAuthenticated, "{refused}");

    let profile = machines.home.path().join(".config/quorate/profile.toml");
    let profile = fs::read_to_string(profile).expect("the CLI works at once");
    assert!(profile.contains("client-root.pem"), "{profile}");
    // A key never leaves its machine, and nobody can read the token of a running node.
    for (node, process) in (1..).zip(nodes) {
        let dir = machines.dir(node);
        assert_eq!(dir.join("ca.key").exists(), node == 1);
        let arguments = fs::read(format!("/proc/{}/cmdline", process.id().unwrap())).unwrap();
        assert!(!String::from_utf8(arguments).unwrap().contains("quorate-join"), "node {node}");
    }
    until("each node reports that it has joined", &nodes, async || {
        nodes.iter().all(|node| node.output().unwrap().contains("a voter in all groups"))
    })
    .await;
    certificates_follow_the_id(&machines, &client, [first, second, third]).await;
}

/// A certificate names its node's id, and a node that is rebuilt gets another one.
async fn certificates_follow_the_id(machines: &Machines, client: &Client, nodes: [Process; 3]) {
    let [first, second, mut third] = nodes;
    third.kill().unwrap();
    let dir = machines.dir(3);
    let rebuild = || {
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
        command.args(["rebuild", "--config"]).arg(dir.join("node.toml"));
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), text)
    };
    let files = || ["node.pem", "node.key"].map(|name| fs::read(dir.join(name)).unwrap());
    let before = files();
    let key = machines.dir(1).join("ca.key");
    fs::rename(&key, key.with_extension("moved")).unwrap();
    let (code, text) = rebuild();
    assert!(code == Some(75) && text.contains("Put the authority's key there"), "{code:?} {text}");
    assert!(files() == before, "nothing was changed");
    fs::rename(key.with_extension("moved"), &key).unwrap();
    let (code, text) = rebuild();
    // Two that join at the same time get their ids in any order.
    assert!(code == Some(0) && text.contains("node 4 takes the place of node"), "{code:?} {text}");
    assert!(files().iter().zip(&before).all(|(now, before)| now != before));
    let mode = fs::metadata(dir.join("node.key")).unwrap().mode() & 0o777;
    assert_eq!(mode, 0o600, "only its owner can read the key");

    let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
    command.arg("--config").arg(dir.join("node.toml"));
    third.start(command).unwrap();
    until("node 4 has a vote", &[&first, &second, &third], async || {
        let status = client.admin(&client.endpoints()[0]).status().await;
        status.is_ok_and(|status| {
            status.groups[0].voters.len() == 3 && status.groups[0].voters[2] == 4
        })
    })
    .await;
    client.append("orders", ["second"]).await.expect("the cluster works");
}

#[tokio::test]
async fn init_writes_the_number_of_groups_into_the_configuration() {
    let machines = Machines::new();
    let first = machines.start(1, &["init", "--groups", "2"]);
    let configured = async || {
        let text = fs::read_to_string(machines.dir(1).join("node.toml"));
        text.is_ok_and(|text| text.contains("groups = 2\n"))
    };
    until("two groups", &[&first], configured).await;
}

#[tokio::test]
async fn what_is_refused_says_what_to_do() {
    let machines = Machines::new();
    let (_first, token) = first_node(&machines).await;
    let good: JoinToken = token.parse().unwrap();
    let refused = |command: &mut Command, part: &str| {
        let output = command.output().unwrap();
        let message = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && message.contains(part), "{part}: {message}");
    };

    let foreign = JoinToken { authority: [7; 32], ..good.clone() }.to_string();
    refused(&mut machines.node(2, &["join", &foreign]), "does not belong to the cluster");
    let mistyped = JoinToken { secret: [7; 16], ..good.clone() }.to_string();
    refused(&mut machines.node(2, &["join", &mistyped]), "quorate-node join-token");
    let nobody = vec![format!("127.0.0.1:{}", machines.ports.first() + 50)];
    let nobody = JoinToken { addresses: nobody, ..good.clone() }.to_string();
    refused(&mut machines.node(2, &["join", &nobody]), "no node of the cluster can be reached");
    let mut other_ports =
        machines.command(&["join", &token, "--address", "127.0.0.1"], &machines.dir(1));
    let free = (machines.ports.first() + 1).to_string();
    refused(other_ports.args(["--base-port", &free]), "has a node already");
    refused(&mut machines.node(1, &["join", &token]), "--base-port");

    // One that expires at once.
    let words = ["join-token", "--valid", "1s"];
    let short = machines.command(&words, &machines.dir(1)).output().unwrap();
    let short = token_in(&String::from_utf8(short.stdout).unwrap()).expect("a token");
    runtime::sleep(Duration::from_secs(1)).await;
    refused(&mut machines.node(2, &["join", &short]), "the join token has expired");

    // A node that can't be called back.
    let config = Arc::new(pinned::client(good.authority).unwrap());
    let connector = Connector::new(Some(Arc::new(move || Ok(config.clone()))));
    let endpoint = Endpoint::from_shared(format!("https://{}", good.addresses[0])).unwrap();
    let mut node = AdminServiceClient::new(endpoint.connect_with_connector_lazy(connector));
    let request = JoinRequest {
        secret: good.secret.to_vec().into(),
        certificate_request: authority::request().unwrap().certificate,
        peer_address: format!("127.0.0.1:{}", machines.ports.first() + 101),
        client_address: free.clone(),
        services: Vec::new(),
    };
    let refusal = node.join(request.clone()).await.unwrap_err();
    assert!(refusal.message().contains("HOST:PORT"), "{refusal:?}");
    let client_address = format!("127.0.0.1:{free}");
    let refusal = node.join(JoinRequest { client_address, ..request }).await.unwrap_err();
    assert!(refusal.message().contains("can't call the new one"), "{refusal:?}");

    // The authority's key is in a safe place.
    let key = machines.dir(1).join("ca.key");
    fs::rename(&key, key.with_extension("moved")).unwrap();
    refused(&mut machines.node(2, &["join", &token]), "Put the authority's key there");
    refused(&mut machines.command(&["join-token"], &machines.dir(1)), "does not exist");
    fs::rename(key.with_extension("moved"), &key).unwrap();

    // All of this has used up nothing, and left nothing behind.
    let second = machines.start(2, &["join", &token]);
    until("the token is good", &[&second], async || {
        second.output().unwrap().contains("this is node 2 of")
    })
    .await;
}
