//! A cluster of real nodes for one test, and `quorate` to use it.

mod guard;

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::{Duration, Instant},
};

use quorate_local::{Builder, Machine, Membership, Process, config::Node, program, ready, scratch};

pub use self::guard::Guard;

/// The limit for everything that should happen. It is long, because tests share busy machines.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The pauses between the checks of a condition. Each check starts a process, so they grow with the wait.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// Small files and caches, so that a test needs little disk space and memory.
const SMALL: &str =
    "[log]\nsegment_mb = 16\ncache_mb = 16\n\n[disk]\nreserve_mb = 1\n\n[state]\nmemtable_mb = 8\n";

/// The id of every cluster.
const ID: &str = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10";

/// The maximum number of nodes in a cluster.
const MAX_NODES: usize = 5;

/// A cluster. When it is dropped, its nodes are killed and their data is removed.
pub struct Cluster {
    nodes: Vec<Process>,
    /// It has a machine for each possible node.
    builder: Builder,
    endpoints: String,
    /// What `quorate` shows to the nodes: variables and files.
    credentials: Vec<(&'static str, PathBuf)>,
    /// Variables for the nodes, for `quorate` and for shells.
    environment: Vec<(&'static str, String)>,
    dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts three nodes, and waits for a leader.
    pub fn start() -> Self {
        Self::of(3)
    }

    /// Starts this many nodes, and waits for a leader.
    pub fn of(nodes: usize) -> Self {
        Self::behind(nodes, str::to_owned)
    }

    /// The same. The nodes tell clients other addresses, which `advertised` makes from the real ones.
    pub fn behind(nodes: usize, mut advertised: impl FnMut(&str) -> String) -> Self {
        let mut cluster = Self::prepare(nodes);
        for Machine { node, .. } in &mut cluster.builder.machines[..nodes] {
            node.advertise_client = advertised(&node.client);
        }
        (1..=nodes).for_each(|node| cluster.prepare_node(node));
        cluster.start_all();
        cluster
    }

    /// Starts this many nodes. Their settings begin with these, in which `{id}` is the node's.
    pub fn configured(nodes: usize, settings: &str) -> Self {
        Self::addressed(nodes, settings, |_| {})
    }

    /// The same, with the addresses that `change` gives each node.
    pub fn addressed(nodes: usize, settings: &str, change: impl Fn(&mut Node)) -> Self {
        let mut cluster = Self::prepare(nodes);
        cluster.builder.settings.insert_str(0, settings);
        cluster.builder.machines[..nodes].iter_mut().for_each(|machine| change(&mut machine.node));
        (1..=nodes).for_each(|node| cluster.prepare_node(node));
        cluster.start_all();
        cluster
    }

    /// Starts this many nodes, after `edit` has changed the configuration of each.
    pub fn edited(nodes: usize, edit: impl Fn(usize, String) -> String) -> Self {
        let mut cluster = Self::prepare(nodes);
        for node in 1..=nodes {
            let text = edit(node, cluster.builder.config(node - 1));
            cluster.machine(node).write(&text).expect("a file");
            cluster.add(node);
        }
        cluster.start_all();
        cluster
    }

    /// Starts one node. It and all commands get these variables.
    pub fn founded_in(environment: Vec<(&'static str, String)>) -> Self {
        let mut cluster = Self::prepare(1);
        cluster.prepare_node(1);
        cluster.start_in(environment);
        cluster
    }

    /// Starts one node with this many groups, in a cluster whose id no other kind of cluster has.
    pub fn another(groups: u32) -> Self {
        let mut cluster = Self::prepare(1);
        cluster.builder.settings.insert_str(0, &format!("groups = {groups}\n"));
        cluster.builder.id = format!("{groups:08x}{}", &ID[8..]);
        cluster.prepare_node(1);
        cluster.start_all();
        cluster
    }

    /// Starts three nodes with certificates that `quorate cert` has made. `quorate` is `root`, the first
    /// administrator.
    pub fn secured() -> Self {
        Self::secured_as(ID, 3)
    }

    /// The same with this many nodes, and with this cluster id.
    pub fn secured_as(id: &str, nodes: usize) -> Self {
        let mut cluster = Self::prepare(nodes);
        let dir = cluster.path("certs");
        let dir = dir.to_str().expect("UTF-8");
        let mut lines = vec![format!("init --cluster-id {id}"), "client root".to_owned()];
        lines.extend((1..=nodes).map(|node| format!("node {node}")));
        for line in lines {
            let words = ["cert"].into_iter().chain(line.split(' ')).chain(["--dir", dir]);
            cluster.ok(&words.collect::<Vec<_>>());
        }
        cluster.builder.settings += &format!(
            "[auth]\nadministrators = [\"root\"]\n[tls]\ncertificate = \"{dir}/node-{{id}}.pem\"\n\
             key = \"{dir}/node-{{id}}.key\"\nca = \"{dir}/ca.pem\"\n"
        );
        let file = |name: &str| cluster.path("certs").join(name);
        cluster.credentials = vec![
            ("QUORATE_CA", file("ca.pem")),
            ("QUORATE_CERTIFICATE", file("client-root.pem")),
            ("QUORATE_KEY", file("client-root.key")),
        ];
        cluster.builder.id = id.to_owned();
        // The tests read the nodes' metrics without TLS.
        for machine in &mut cluster.builder.machines {
            machine.node.allows_plaintext = true;
        }
        (1..=nodes).for_each(|node| cluster.prepare_node(node));
        cluster.start_all();
        cluster
    }

    /// Starts the three nodes in the archive of a release, with new addresses.
    pub fn stored(release: &str) -> Self {
        let mut cluster = Self::unpacked(release);
        cluster.start_all();
        cluster
    }

    /// The same nodes, stopped.
    pub fn unpacked(release: &str) -> Self {
        let mut cluster = Self::prepare(3);
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored");
        let archive = archive.join(format!("{release}.tar.gz"));
        let unpacked =
            Command::new("tar").arg("xzf").arg(&archive).arg("-C").arg(cluster.dir.path()).status();
        assert!(unpacked.expect("tar runs").success(), "{} can be unpacked", archive.display());
        for node in 1..=3 {
            let path = cluster.config(node);
            let text = std::fs::read_to_string(&path).expect("it was in the archive");
            let folder = cluster.path(&format!("node{node}"));
            let mut text = text.replace(&format!("\"node{node}\""), &format!("{folder:?}"));
            // In two steps, because a new address may be the same as another node's old one.
            text = text.replace("127.0.0.1:", "then:");
            for (n, Machine { node, .. }) in (1..=3).zip(&cluster.builder.machines) {
                let places = [(15300, &node.client), (15400, &node.peer), (15500, &node.http)];
                for (then, now) in places {
                    text = text.replace(&format!("then:{}\"", then + n), &format!("{now}\""));
                }
            }
            std::fs::write(&path, text.replace("then:", "127.0.0.1:")).expect("a file");
            cluster.add(node);
        }
        cluster
    }

    fn prepare(first_members: usize) -> Self {
        let folder = scratch::in_memory_or(env!("CARGO_TARGET_TMPDIR"));
        let dir = tempfile::tempdir_in(folder).expect("a directory");
        let mut builder = Builder::new(ID, dir.path());
        builder.settings = SMALL.to_owned();
        for index in 0..MAX_NODES {
            let membership = match index < first_members {
                true => Membership::First,
                false => Membership::Later { also_lists: (first_members..index).collect() },
            };
            builder.add_on_loopback(membership).expect("free ports");
        }
        Self {
            nodes: Vec::new(),
            builder,
            endpoints: String::new(),
            credentials: Vec::new(),
            environment: Vec::new(),
            dir,
        }
    }

    /// Starts all nodes, and waits until `quorate status` reports no problem, and all replicas serve.
    fn start_all(&mut self) {
        (1..=self.nodes.len()).for_each(|node| self.start_node(node));
        let whole = async || match self.quorate(&["status", "--output", "json"]) {
            output if output.status.success() && all_serve(&output.stdout) => Ok(()),
            output => Err(text(&output.stdout)),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let is_whole = runtime.expect("a runtime").block_on(ready(&self.nodes, TIMEOUT, whole));
        is_whole.unwrap_or_else(|error| panic!("the cluster is not ready: {error}"));
    }

    /// Configures one more node. It lists the first members, the other present nodes and itself.
    pub fn prepare_node(&mut self, node: usize) {
        self.builder.write(node - 1).expect("a file");
        self.add(node);
    }

    /// Gives a node an empty disk, and a configuration with nothing but a name and addresses.
    pub fn empty_node(&mut self, node: usize) {
        let join = self.endpoints.split(',').map(str::to_owned).collect();
        let machine = &mut self.builder.machines[node - 1];
        machine.membership = Membership::ByName { name: format!("node-{node}"), join };
        machine.data_dir = self.dir.path().join(format!("empty{node}"));
        self.machine(node).write(&self.builder.config_with(node - 1, SMALL)).expect("a file");
    }

    fn machine(&self, node: usize) -> &Machine {
        &self.builder.machines[node - 1]
    }

    fn add(&mut self, node: usize) {
        assert_eq!(node, self.nodes.len() + 1, "nodes are added in the order of their ids");
        self.nodes.push(self.machine(node).process());
        let comma = if node == 1 { "" } else { "," };
        self.endpoints += &format!("{comma}{}", self.address(node));
    }

    fn config(&self, node: usize) -> PathBuf {
        self.machine(node).config.clone()
    }

    /// The path of a file in this cluster's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Where a node keeps its data.
    pub fn data_of(&self, node: usize) -> PathBuf {
        self.machine(node).data_dir.clone()
    }

    /// A node's address for clients.
    pub fn address(&self, node: usize) -> String {
        self.machine(node).node.client.clone()
    }

    /// A node's address for metrics and probes.
    pub fn http_address(&self, node: usize) -> String {
        self.machine(node).node.http.clone()
    }

    /// A node's address for its peers.
    pub fn peer_address(&self, node: usize) -> String {
        self.machine(node).node.peer.clone()
    }

    /// Starts a node.
    pub fn start_node(&mut self, node: usize) {
        let mut command = self.machine(node).command().expect("the server");
        command.envs(self.environment.iter().cloned());
        self.nodes[node - 1].start(command).expect("a node starts");
    }

    /// Restarts one node with more variables, which only this start gets.
    pub fn restart_node_in(&mut self, node: usize, variables: Vec<(&'static str, String)>) {
        self.kill_node(node);
        self.start_node_in(node, variables);
    }

    /// The same for a node that is stopped.
    pub fn start_node_in(&mut self, node: usize, variables: Vec<(&'static str, String)>) {
        let shared = std::mem::replace(&mut self.environment, variables);
        self.start_node(node);
        self.environment = shared;
    }

    /// Restarts all nodes. They and all later commands get these variables.
    pub fn restart_in(&mut self, environment: Vec<(&'static str, String)>) {
        (1..=self.nodes.len()).for_each(|node| self.kill_node(node));
        self.start_in(environment);
    }

    /// The same for nodes that are stopped.
    pub fn start_in(&mut self, environment: Vec<(&'static str, String)>) {
        self.environment = environment;
        self.start_all();
    }

    /// Restarts a node with more sections in its configuration, and waits until the cluster is whole.
    pub fn restart_with(&mut self, node: usize, sections: &str) {
        self.kill_node(node);
        let text = std::fs::read_to_string(self.config(node)).expect("a file");
        std::fs::write(self.config(node), format!("{text}\n{sections}")).expect("a file");
        self.start_node(node);
        self.wait("a whole cluster", |c| c.quorate(&["status"]).status.success());
    }

    /// Restarts a node that listens as before, and tells clients another address.
    pub fn restart_advertising(&mut self, node: usize, address: &str) {
        self.kill_node(node);
        self.builder.machines[node - 1].node.advertise_client = address.to_owned();
        self.builder.write(node - 1).expect("a file");
        self.start_node(node);
    }

    pub fn process_id(&self, node: usize) -> u32 {
        self.nodes[node - 1].id().expect("it runs")
    }

    /// `kill -9`.
    pub fn kill_node(&mut self, node: usize) {
        self.nodes[node - 1].kill().expect("it runs");
    }

    /// `kill -TERM`, after which the node's state is on its disk.
    pub fn stop_node(&self, node: usize) {
        self.nodes[node - 1].signal(libc::SIGTERM).expect("it runs");
        self.await_exit(node);
    }

    pub fn await_exit(&self, node: usize) {
        self.wait("the node to exit", |c| !c.nodes[node - 1].is_running());
    }

    /// `kill -STOP`.
    pub fn pause_node(&self, node: usize) {
        self.nodes[node - 1].pause().expect("it runs");
    }

    /// `kill -CONT`.
    pub fn resume_node(&self, node: usize) {
        self.nodes[node - 1].resume().expect("it runs");
    }

    /// Waits until all running nodes agree on a leader.
    pub fn leader(&self) -> usize {
        let mut found = None;
        self.wait("a leader", |c| {
            let status: serde_json::Value = c.json(&["status"]);
            let nodes = status["nodes"].as_array().expect("a list").iter();
            let groups = nodes.filter_map(|n| n["groups"].get(0));
            let leaders: Vec<u64> = groups.filter_map(|g| g["leader_id"].as_u64()).collect();
            let running = c.nodes.iter().filter(|node| node.is_running()).count();
            found = leaders.first().map(|l| *l as usize);
            let one = leaders.len() == running && leaders.iter().all(|l| *l == leaders[0]);
            one && found.is_some_and(|l| c.nodes[l - 1].is_running())
        });
        found.expect("waited for")
    }

    /// `quorate` for this cluster, not started yet.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = program(&self.endpoints, args);
        command.envs(self.credentials.iter().map(|(variable, file)| (variable, file)));
        command.envs(self.environment.iter().cloned());
        command
    }

    /// How `quorate` prints a subcommand for this cluster, if it is not secured.
    pub fn printed(&self, subcommand: &str) -> String {
        format!("quorate {subcommand} --profile /dev/null --endpoints {} --no-env", self.endpoints)
    }

    /// Runs printed commands in a shell whose environment selects this cluster.
    pub fn paste(&self, commands: &str) -> Output {
        let programs = Path::new(env!("CARGO_BIN_EXE_quorate")).parent().expect("a folder");
        let mut shell = self.shell(&format!("PATH=$PROGRAMS\n{commands}"));
        shell.env("PROGRAMS", programs).env("QUORATE_PROFILE", "/dev/null");
        shell.output().expect("a shell")
    }

    /// The same for commands that must succeed. Returns their stdout.
    #[track_caller]
    pub fn paste_ok(&self, commands: &str) -> String {
        let output = self.paste(commands);
        assert!(output.status.success(), "{commands}\n{output:?}");
        text(&output.stdout)
    }

    /// A client of the SDK with the same credentials as `quorate`.
    pub fn client(&self) -> quorate_client::Client {
        let builder = quorate_client::Client::builder().endpoints(self.endpoints.split(','));
        let builder = match &self.credentials[..] {
            [(_, ca), (_, certificate), (_, key)] => {
                builder.ca_file(ca).certificate_files(certificate, key)
            }
            _ => builder,
        };
        builder.build().expect("valid options")
    }

    /// The addresses of all nodes, separated by commas.
    pub fn endpoints(&self) -> &str {
        &self.endpoints
    }

    /// Waits for a leader, according to `quorate member list`.
    pub fn leader_of_all(&self) -> u64 {
        let mut found = None;
        self.wait("a leader", |c| {
            let document = c.json(&["member", "list"]);
            let rows = document["members"].as_array().into_iter().flatten();
            let mut leaders = rows.filter(|row| row["leader"] == true);
            found = leaders.next().and_then(|row| row["node"].as_u64());
            found.is_some()
        });
        found.expect("waited for")
    }

    /// A shell script for this cluster, not started yet.
    pub fn shell(&self, script: &str) -> Command {
        let mut command = program::command("sh");
        command.args(["-euc", script]).env("QUORATE_ENDPOINTS", &self.endpoints);
        command.envs(self.environment.iter().cloned());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs `quorate`.
    pub fn quorate(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("quorate runs")
    }

    /// Runs `quorate` with `input` on stdin.
    pub fn quorate_with(&self, args: &[&str], input: &[u8]) -> Output {
        let mut child = self.command(args).stdin(Stdio::piped()).spawn().expect("quorate runs");
        // It may exit before it has read everything.
        let _ = child.stdin.take().expect("a pipe").write_all(input);
        child.wait_with_output().expect("it ends")
    }

    /// Runs `quorate`, which must succeed, and returns its stdout.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> String {
        text(&self.ok_bytes(args))
    }

    /// As [`Cluster::ok`], for output that is not text.
    #[track_caller]
    pub fn ok_bytes(&self, args: &[&str]) -> Vec<u8> {
        let output = self.quorate(args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        output.stdout
    }

    /// Runs `quorate`, which must fail with this exit code, and returns its stderr.
    #[track_caller]
    pub fn fails(&self, args: &[&str], code: i32) -> String {
        let output = self.quorate(args);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {output:?}");
        text(&output.stderr)
    }

    /// Runs `quorate --output json`, and returns its document, whatever the exit code.
    #[track_caller]
    pub fn json(&self, args: &[&str]) -> serde_json::Value {
        let output = self.quorate(&[args, &["--output", "json"]].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_else(|e| panic!("{e}: {output:?}"))
    }

    /// Gives a Kafka group an offset that no coordinator has committed, as a restore does.
    pub fn commit_offset(&self, log: &str, group: &str, offset: u64) {
        let commit = quorate_client::Commit { offset, ..Default::default() };
        let cursor = format!("kafka:{group}");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let committed =
            runtime.block_on(async { self.client().commit_cursor(log, &cursor, &commit).await });
        committed.expect("a commit");
    }

    /// A log's next offset.
    #[track_caller]
    pub fn next_offset(&self, log: &str) -> u64 {
        self.json(&["log", "describe", log])["next_offset"].as_u64().expect("a number")
    }

    /// Waits until a condition holds.
    #[track_caller]
    pub fn wait(&self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let began = Instant::now();
        while !holds(self) {
            let waited = began.elapsed();
            assert!(
                waited < TIMEOUT,
                "{what}: not within {TIMEOUT:?}\n{}",
                ready::last_lines(&self.nodes)
            );
            std::thread::sleep((waited / 5).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
        }
    }
}

/// Whether all replicas in a status have reached the format level at which they serve.
fn all_serve(status: &[u8]) -> bool {
    let status: serde_json::Value = serde_json::from_slice(status).expect("a status");
    let nodes = status["nodes"].as_array().expect("a list");
    let mut replicas = nodes.iter().filter_map(|node| node["groups"].as_array()).flatten();
    replicas.all(|replica| replica["level"].as_u64() >= Some(quorate_proto::REQUIRED_LEVEL.into()))
}

/// `quorate`, not started yet.
pub fn program(endpoints: &str, args: &[&str]) -> Command {
    let mut command = program::command(env!("CARGO_BIN_EXE_quorate"));
    command.args(args).env("QUORATE_ENDPOINTS", endpoints);
    // Not the profile of the user who runs the tests.
    command.env("QUORATE_PROFILE", "/dev/null");
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Bytes that must be text.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("UTF-8")
}
