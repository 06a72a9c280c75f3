//! Nodes that know nothing but their name and addresses: one cluster at the first start, a new id after a
//! lost disk, and no takeover of another node's membership.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quorate_client::{Client, StatusResponse};
use quorate_local::{Ports, Process, program, scratch};
use quorate_raft_node::runtime;
use tempfile::TempDir;

use super::until;

/// How long a node has to be silent before it is replaced.
const REPLACE_AFTER_S: u64 = 5;

/// Processes on one machine. All have the same configuration but for their name and their ports.
pub struct Nodes {
    dir: TempDir,
    ports: Ports,
    join: Vec<String>,
    hosts: fn(u16) -> String,
    /// Whether the directory has certificates: `ca.pem`, `node-N.pem`, `client.pem`, with their keys.
    pub has_certificates: bool,
    /// The first line of each configuration.
    first_line: String,
    /// Whether callers have to be principals. `root` is the first.
    pub has_principals: bool,
    /// How long a node has to be silent before it is replaced.
    replace_after_s: u64,
    /// The client address of the nodes that are started from here on, in place of their usual one.
    pub client_address: Option<String>,
}

impl Nodes {
    /// `join` names the first `listed` of them.
    pub fn new(listed: u16, hosts: fn(u16) -> String) -> Self {
        let dir = TempDir::new_in(scratch::in_memory_or(env!("CARGO_TARGET_TMPDIR"))).unwrap();
        let ports = Ports::reserve(30).unwrap();
        let (has_certificates, has_principals) = (false, false);
        let (join, first_line) = (Vec::new(), String::new());
        let mut this = Self {
            dir,
            ports,
            join,
            hosts,
            has_certificates,
            first_line,
            has_principals,
            replace_after_s: REPLACE_AFTER_S,
            client_address: None,
        };
        this.join = (0..listed).map(|n| this.address(n, 0)).collect();
        this
    }

    fn local(listed: u16) -> Self {
        Self::new(listed, |_| "127.0.0.1".to_owned())
    }

    /// Of a node, for clients (0), peers (1) and HTTP (2).
    pub fn address(&self, n: u16, service: u16) -> String {
        format!("{}:{}", (self.hosts)(n), self.ports.first() + 3 * n + service)
    }

    fn data(&self, n: u16) -> PathBuf {
        self.dir.path().join(format!("data{n}"))
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Starts a node at the ports of `n`, with this name and data directory.
    pub fn start_as(&self, n: u16, name: &str, data: &Path) -> Process {
        let [client, peer, http] = [0, 1, 2].map(|service| self.address(n, service));
        let client = self.client_address.clone().unwrap_or(client);
        let file = |name: &str| self.dir.path().join(name);
        let mut closed = String::new();
        if self.has_certificates {
            let [own, key] = ["pem", "key"].map(|end| file(&format!("node-{n}.{end}")));
            let (plaintext, ca) = ("forbid", file("ca.pem"));
            closed += &format!(
                "plaintext = {plaintext:?}\n[tls]\ncertificate = {own:?}\nkey = {key:?}\nca = {ca:?}\n"
            );
        }
        if self.has_principals {
            closed += "[auth]\nadministrators = [\"root\"]\n";
        }
        let text = format!(
            "{}\nname = {name:?}\njoin = {:?}\ndata_dir = {data:?}\ngroups = 2\n\n\
             [log]\nsegment_mb = 16\n\n[membership]\nreplace_after_s = {}\n\n\
             [listen]\nclient = {client:?}\npeer = {peer:?}\nhttp = {http:?}\n{closed}",
            self.first_line, self.join, self.replace_after_s,
        );
        let file = file(&format!("{n}.toml"));
        fs::write(&file, text).unwrap();
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
        command.arg("--config").arg(file);
        let mut process = Process::new(self.dir.path().join(format!("{n}.log")));
        process.start(command).unwrap();
        process
    }

    /// Runs `quorate-node rebuild` for a node that has run and does not any more.
    fn rebuild(&self, n: u16) -> std::process::Output {
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
        command.args(["rebuild", "--config"]).arg(self.dir.path().join(format!("{n}.toml")));
        command.output().unwrap()
    }

    pub fn start(&self, n: u16) -> Process {
        self.start_as(n, &format!("node-{n}"), &self.data(n))
    }

    pub fn client(&self, n: u16) -> Client {
        let mut client = Client::builder().endpoints([self.address(n, 0)]);
        if self.has_certificates {
            let [ca, own, key] =
                ["ca.pem", "client.pem", "client.key"].map(|f| self.path().join(f));
            client = client.ca_file(ca).certificate_files(own, key);
        }
        client.build().unwrap()
    }

    pub async fn status(&self, n: u16) -> Option<StatusResponse> {
        let client = self.client(n);
        client.admin(&client.endpoints()[0]).status().await.ok()
    }
}

/// The voters of all groups with their names, if all groups have the same and none is changing.
fn voters(status: &StatusResponse) -> Option<BTreeMap<u64, String>> {
    let mut all: Vec<BTreeMap<u64, String>> = Vec::new();
    for group in &status.groups {
        let members = group.members.as_ref().filter(|members| !members.changing)?;
        let settled = members.nodes.iter().all(|node| node.voter);
        let nodes = members.nodes.iter().map(|node| (node.node_id, node.name.clone()));
        all.push(nodes.collect());
        settled.then_some(())?;
    }
    let first = all.first()?.clone();
    all.iter().all(|group| group.keys().eq(first.keys())).then_some(first)
}

fn names(voters: &BTreeMap<u64, String>) -> Vec<&str> {
    let mut names: Vec<&str> = voters.values().map(String::as_str).collect();
    names.sort_unstable();
    names
}

/// Waits until these nodes agree that the members are exactly those of these names, and returns their ids
/// by name.
pub async fn one_cluster(
    nodes: &Nodes,
    processes: &[&Process],
    asked: &[u16],
    expected: &[&str],
) -> BTreeMap<String, u64> {
    let mut found = BTreeMap::new();
    let what = format!("{expected:?} are one cluster");
    until(&what, processes, async || {
        let mut clusters = Vec::new();
        for n in asked {
            let Some(status) = nodes.status(*n).await else { return false };
            let Some(voters) = voters(&status).filter(|v| names(v) == expected) else {
                return false;
            };
            clusters.push(status.cluster_id);
            found = voters.into_iter().map(|(id, name)| (name, id)).collect();
        }
        assert!(
            clusters.iter().all(|cluster| *cluster == clusters[0]),
            "two clusters: {clusters:?}"
        );
        true
    })
    .await;
    found
}

async fn read(nodes: &Nodes, n: u16) -> Vec<String> {
    let client = nodes.client(n);
    let here = client.read("orders").at(&client.endpoints()[0]).open().await.unwrap();
    let records = here.collect().await.unwrap().into_iter();
    records.map(|r| String::from_utf8(r.record.value.to_vec()).unwrap()).collect()
}

#[tokio::test]
async fn empty_nodes_become_one_cluster_and_lost_disks_are_replaced() {
    const ALL: [&str; 3] = ["node-0", "node-1", "node-2"];
    let nodes = Nodes::local(3);
    let mut running = [0, 1, 2].map(|n| nodes.start(n));
    let mut ids = one_cluster(&nodes, &running.each_ref(), &[0, 1, 2], &ALL).await;
    assert_eq!(ids["node-0"], 1, "the lowest name creates the cluster");
    let client = nodes.client(1);
    client.create_log("orders", true).await.unwrap();
    let records: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    client.append("orders", records.clone()).await.unwrap();

    // A follower, and then the node that has created the cluster: it must not do so again.
    let lost = [2, 0].map(|n| (n, nodes.path().join(format!("lost{n}"))));
    for (n, old) in &lost {
        running[usize::from(*n)].kill().unwrap();
        fs::rename(nodes.data(*n), old).unwrap();
        running[usize::from(*n)] = nodes.start(*n);
        let node = &running[usize::from(*n)];
        until("it has to wait, because it was just heard", &[node], async || {
            node.output().unwrap().contains("replaces it in")
        })
        .await;
        let now = one_cluster(&nodes, &running.each_ref(), &[0, 1, 2], &ALL).await;
        let name = format!("node-{n}");
        assert!(now[&name] > *ids.values().max().unwrap(), "{ids:?} {now:?}");
        assert_eq!(read(&nodes, *n).await, records);
        ids = now;
    }

    // The old disks turn up again, in another machine.
    for (n, old) in &lost {
        let mut old = nodes.start_as(3, &format!("node-{n}"), old);
        until("it is refused", &running.each_ref(), async || !old.is_running()).await;
        assert_eq!(old.wait().await.unwrap().code(), Some(78), "{}", old.last_lines(9));
        assert!(old.output().unwrap().contains("was removed"), "{}", old.last_lines(9));
    }

    // After a restart at other addresses, the node still has its id and its name.
    running[1].kill().unwrap();
    running[1] = nodes.start_as(4, "node-1", &nodes.data(1));
    until("the members list follows", &running.each_ref(), async || {
        let Some(status) = nodes.status(0).await else { return false };
        status.groups.iter().all(|group| {
            let mut members = group.members.iter().flat_map(|members| &members.nodes);
            members.any(|node| node.client_address == nodes.address(4, 0))
        })
    })
    .await;
    assert_eq!(one_cluster(&nodes, &running.each_ref(), &[0, 4, 2], &ALL).await, ids);
}

/// It keeps its membership, even where nodes are not replaced automatically.
#[tokio::test]
async fn a_node_with_a_name_is_rebuilt_at_once() {
    const ALL: [&str; 3] = ["node-0", "node-1", "node-2"];
    let nodes = Nodes { replace_after_s: 0, ..Nodes::local(3) };
    let mut running = [0, 1, 2].map(|n| nodes.start(n));
    let ids = one_cluster(&nodes, &running.each_ref(), &[0, 1, 2], &ALL).await;
    let client = nodes.client(1);
    client.create_log("orders", true).await.unwrap();
    client.append("orders", ["first"]).await.unwrap();

    running[0].kill().unwrap();
    let rebuilt = nodes.rebuild(0);
    let text = String::from_utf8([rebuilt.stdout, rebuilt.stderr].concat()).unwrap();
    let expected = format!("node 4 takes the place of node {}", ids["node-0"]);
    assert!(rebuilt.status.success() && text.contains(&expected), "{text}");
    running[0] = nodes.start(0);
    let now = one_cluster(&nodes, &running.each_ref(), &[0, 1, 2], &ALL).await;
    assert_eq!(now["node-0"], 4);
    assert_eq!(read(&nodes, 0).await, ["first"]);
}

#[tokio::test]
async fn nobody_creates_a_cluster_while_a_listed_node_is_missing() {
    let nodes = Nodes::local(3);
    // The node with the lowest name is up, and then down.
    for there in [[0, 1], [1, 2]] {
        let processes = there.map(|n| nodes.start(n));
        let missing = (0..3).find(|n| !there.contains(n)).unwrap();
        let named = format!("{}: ", nodes.address(missing, 0));
        for (n, process) in there.iter().zip(&processes) {
            until("it says for whom it waits", &[process], async || {
                process.output().unwrap().contains(&named)
            })
            .await;
            assert!(!nodes.data(*n).join("identity.json").exists(), "{}", process.last_lines(9));
        }
        let client = Client::builder().endpoints([nodes.address(there[0], 0)]);
        let client = client.request_timeout(std::time::Duration::from_millis(500)).build().unwrap();
        let refused = client.create_log("l", true).await.expect_err("no cluster");
        assert!(refused.is_retryable(), "a client tries other nodes after: {refused}");
        let refused = client.who_am_i().await.expect_err("no cluster");
        assert!(refused.is_retryable(), "a service waits for its cluster after: {refused}");
    }
    let all = [0, 1, 2].map(|n| nodes.start(n));
    let ids =
        one_cluster(&nodes, &all.each_ref(), &[0, 1, 2], &["node-0", "node-1", "node-2"]).await;
    assert_eq!(ids.len(), 3);
}

#[tokio::test]
async fn a_node_that_runs_keeps_its_place_and_two_newcomers_get_two_ids() {
    let nodes = Nodes::local(1);
    let first = nodes.start(0);
    one_cluster(&nodes, &[&first], &[0], &["node-0"]).await;
    // Somebody has given two nodes one name.
    let began = runtime::now();
    let twin = nodes.start_as(1, "node-0", &nodes.data(1));
    let (second, third) = (nodes.start(2), nodes.start(3));
    let all = ["node-0", "node-2", "node-3"];
    let ids = one_cluster(&nodes, &[&first, &second, &third], &[0, 2, 3], &all).await;
    assert_eq!(ids["node-0"], 1);
    let mut others = [ids["node-2"], ids["node-3"]];
    others.sort_unstable();
    assert_eq!(others, [2, 3]);
    let refused = "node 1 has the name \"node-0\" and was last heard from 0 s ago";
    until("the twin is refused", &[&twin], async || {
        // Longer than it takes to replace a silent node.
        let long = began.elapsed().as_secs() > REPLACE_AFTER_S;
        long && twin.output().unwrap().contains(refused)
    })
    .await;
    let still = one_cluster(&nodes, &[&first, &second, &third], &[0, 2, 3], &all).await;
    assert_eq!(still, ids);
    assert!(!nodes.data(1).join("identity.json").exists());
}

/// If callers must authenticate, a new node must too.
#[tokio::test]
async fn neither_strangers_nor_nodes_of_other_clusters_join() {
    let mut nodes = Nodes { has_principals: true, ..Nodes::local(1) };
    let (first, second) = (nodes.start(0), nodes.start(1));
    until("the second is refused", &[&first, &second], async || {
        second.output().unwrap().contains("its nodes have no certificates")
    })
    .await;
    assert!(!nodes.data(1).join("identity.json").exists());

    // Nor does another cluster.
    nodes.first_line = format!("cluster_id = \"{}\"", uuid::Uuid::new_v4());
    let third = nodes.start(2);
    until("the third is refused", &[&first, &third], async || {
        third.output().unwrap().contains("cluster_id names a different one")
    })
    .await;
}
