//! Real nodes as processes, on free loopback ports.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_local::{
    Builder, Membership, Process, config::Node, metrics, metrics::Metrics, program::command, ready,
    scratch, until,
};
use quorate_proto::{
    admin::v1::{GroupStatus, StatusRequest, admin_service_client::AdminServiceClient},
    v1::{ErrorDetail, Role, log_service_client::LogServiceClient},
};
use tempfile::TempDir;
use tonic::{Request, Status, transport::Channel};

use super::proxy::Proxy;

pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The id of every cluster.
const ID: &str = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10";

/// Nodes that are killed when this is dropped. Then their folder is removed.
pub struct Cluster {
    nodes: Vec<Process>,
    builder: Builder,
    _dir: TempDir,
}

/// The stage `mutants` runs some tests with a fault that they have to find.
fn planted_fault() -> Option<String> {
    std::env::var("QUORATE_PLANTED").ok()
}

impl Cluster {
    fn prepare(count: usize) -> Self {
        Self::prepare_in(&scratch::in_memory_or(env!("CARGO_TARGET_TMPDIR")), count)
    }

    /// Nodes that don't run yet, with their data on a real disk.
    pub fn on_disk(nodes: usize) -> Self {
        Self::prepare_in(Path::new(env!("CARGO_TARGET_TMPDIR")), nodes)
    }

    fn prepare_in(folder: &Path, count: usize) -> Self {
        let dir = TempDir::new_in(folder).expect("a directory");
        let builder = Builder::new(ID, dir.path());
        let mut this = Self { nodes: Vec::new(), builder, _dir: dir };
        (1..=count as u64).for_each(|id| this.add(id, Membership::First));
        this
    }

    fn add(&mut self, id: u64, membership: Membership) {
        let program = match planted_fault() {
            Some(_) => concat!(env!("CARGO_BIN_EXE_quorate-node"), "-planted"),
            None => env!("CARGO_BIN_EXE_quorate-node"),
        };
        let machine = self.builder.add_on_loopback(membership).expect("free ports");
        machine.node.id = id;
        // This harness asks for statuses and metrics without TLS.
        machine.node.allows_plaintext = true;
        machine.program = Some(program.into());
        self.nodes.push(machine.process());
    }

    fn node(&self, n: usize) -> &Node {
        &self.builder.machines[n].node
    }

    pub async fn start(nodes: usize, settings: &str) -> Self {
        Self::prepare(nodes).started(settings).await
    }

    /// Nodes that don't run yet.
    pub fn prepared(nodes: usize) -> Self {
        Self::prepare(nodes)
    }

    /// Starts all nodes.
    pub async fn started(mut self, settings: &str) -> Self {
        self.run_all(settings).await;
        self
    }

    /// Starts nodes that may have at most this many files open.
    pub async fn start_with_files(nodes: usize, open_files: u32) -> Self {
        let mut this = Self::prepare(nodes);
        let script = format!("ulimit -n {open_files} && exec \"$0\" \"$@\"");
        for machine in &mut this.builder.machines {
            machine.wrapper = ["sh", "-c", &script].map(str::to_owned).into();
        }
        this.run_all("").await;
        this
    }

    /// Starts nodes behind proxies for their peers. `proxy` starts each one, from the port that the
    /// node advertises to the one that it listens on.
    pub async fn start_behind<P>(
        nodes: usize,
        settings: &str,
        proxy: impl AsyncFn(u16, u16) -> P,
    ) -> (Self, Vec<P>) {
        let mut this = Self::prepare(nodes);
        let mut proxies = Vec::new();
        for n in 0..nodes {
            let [_, listens, _] = this.ports(n);
            let [called] = this.builder.free_ports().expect("a free port");
            this.builder.machines[n].node.advertise_peer = format!("127.0.0.1:{called}");
            proxies.push(proxy(called, listens).await);
        }
        this.run_all(settings).await;
        (this, proxies)
    }

    /// Starts nodes that each have a proxy at their advertised address for clients.
    pub async fn start_with_client_proxies(nodes: usize, settings: &str) -> (Self, Vec<Proxy>) {
        let mut this = Self::prepare(nodes);
        let mut proxies = Vec::new();
        for n in 0..nodes {
            let [listens, _, _] = this.ports(n);
            let [advertised] = this.builder.free_ports().expect("a free port");
            this.builder.machines[n].node.advertise_client = format!("127.0.0.1:{advertised}");
            proxies.push(Proxy::start(advertised, listens).await);
        }
        (this.started(settings).await, proxies)
    }

    /// Starts nodes at whose advertised addresses for clients nothing listens.
    pub async fn start_unreachable(nodes: usize) -> Self {
        let mut this = Self::prepare(nodes);
        for n in 0..nodes {
            let [advertised] = this.builder.free_ports().expect("a free port");
            this.builder.machines[n].node.advertise_client = format!("127.0.0.1:{advertised}");
        }
        this.started("").await
    }

    /// Starts nodes whose advertised addresses for clients all lead to the port `to`.
    pub async fn start_advertising(nodes: usize, to: u16) -> (Self, Vec<Proxy>) {
        let mut this = Self::prepare(nodes);
        let mut proxies = Vec::new();
        for n in 0..nodes {
            let [advertised] = this.builder.free_ports().expect("a free port");
            this.builder.machines[n].node.advertise_client = format!("127.0.0.1:{advertised}");
            proxies.push(Proxy::start(advertised, to).await);
        }
        (this.started("").await, proxies)
    }

    /// A first start of a cluster in which only the nodes `there` run.
    pub fn begin(nodes: usize, there: &[usize]) -> Self {
        let mut this = Self::prepare(nodes);
        (0..nodes).for_each(|n| this.write_config(n, ""));
        there.iter().for_each(|n| this.run(*n));
        this
    }

    /// Copies a stopped node to another machine: the same disk with other addresses. Returns the
    /// number of the copy, which is not started.
    pub fn copy(&mut self, n: usize) -> usize {
        let copy = self.nodes.len();
        self.add(self.node(n).id, Membership::LATER);
        copy_dir(&self.data_dir(n), &self.data_dir(copy));
        self.write_config(copy, "");
        copy
    }

    /// Gives stopped nodes new addresses, in their own configuration and in that of `informed`.
    pub fn relocate(&mut self, nodes: &[usize], informed: &[usize]) {
        for n in nodes {
            let ports = self.builder.free_ports().expect("free ports");
            self.builder.machines[*n].node = Node::on_loopback(self.node(*n).id, ports);
        }
        nodes.iter().chain(informed).for_each(|n| self.write_config(*n, ""));
    }

    /// A node's addresses for peers and for clients.
    pub fn addresses(&self, n: usize) -> (String, String) {
        let addresses = self.node(n);
        (addresses.advertise_peer.clone(), addresses.client.clone())
    }

    async fn run_all(&mut self, settings: &str) {
        for n in 0..self.nodes.len() {
            self.write_config(n, settings);
            self.run(n);
        }
        let leader = ready(&self.nodes, TIMEOUT, || self.find_leader()).await;
        leader.unwrap_or_else(|error| panic!("no leader: {error}"));
    }

    /// A node's configuration file.
    pub fn config(&self, n: usize) -> PathBuf {
        self.builder.machines[n].config.clone()
    }

    /// `settings` are keys of the top level first, then sections. `{id}` stands for the node's id.
    pub fn write_config(&self, n: usize, settings: &str) {
        // Dozens of nodes share the machine, so a short pause must not change the leader.
        // Several groups use several threads, however many cores there are.
        let patient = "[raft]\nheartbeat_ms = 100\nelection_min_ms = 500\nelection_max_ms = 1000\n\
                       threads = 3";
        let raft = if settings.contains("[raft]") { "" } else { patient };
        let disk = if settings.contains("[disk]") { "" } else { "[disk]\nreserve_mb = 1" };
        // A node fills three segments with zeros when it starts.
        let log = if settings.contains("[log]") { "" } else { "[log]\nsegment_mb = 16" };
        let text = self.builder.config_with(n, &format!("{settings}\n{raft}\n{log}\n{disk}"));
        self.builder.machines[n].write(&text).expect("writing the configuration");
    }

    pub fn run(&mut self, n: usize) {
        self.run_with(n, &[]);
    }

    /// Starts a node with these environment variables.
    pub fn run_with(&mut self, n: usize, variables: &[(&str, &str)]) {
        let mut command = self.builder.machines[n].command().expect("it names its program");
        command.envs(variables.iter().copied());
        command.envs(planted_fault().map(|fault| ("QUORATE_PLANTED", fault)));
        self.nodes[n].start(command).expect("the node's binary was built for this test");
    }

    pub fn kill(&mut self, n: usize) {
        self.nodes[n].kill().expect("the node runs");
    }

    /// Shuts a node down.
    pub async fn stop(&mut self, n: usize) {
        let status = self.nodes[n].stop(TIMEOUT).await.expect("the node runs");
        assert!(status.success(), "{status}: {}", self.nodes[n].last_lines(1));
    }

    /// Runs `quorate-node rebuild` for a node that has exited.
    pub fn rebuild(&self, n: usize, flags: &[&str]) -> std::process::Output {
        let mut command = command(env!("CARGO_BIN_EXE_quorate-node"));
        command.args(["rebuild", "--config"]).arg(self.config(n)).args(flags);
        command.output().expect("it runs")
    }

    /// Suspends the process. Its sockets stay open.
    pub fn pause(&self, n: usize) {
        self.nodes[n].pause().expect("the node runs");
    }

    /// Continues after [`Self::pause`].
    pub fn resume(&self, n: usize) {
        self.nodes[n].resume().expect("the node runs");
    }

    /// Status code and body of a GET at a node's HTTP address.
    pub async fn get(&self, n: usize, path: &str) -> (u16, String) {
        metrics::get(&self.node(n).http, path).await.expect("the node answers")
    }

    /// The same; `None` while nobody listens there.
    pub async fn try_get(&self, n: usize, path: &str) -> Option<(u16, String)> {
        metrics::get(&self.node(n).http, path).await.ok()
    }

    /// A value from a node's metrics; 0 while there is none.
    pub async fn metric(&self, n: usize, series: &str) -> f64 {
        Metrics::of(&self.node(n).http).await.expect("the node answers").get(series)
    }

    /// Waits until at least this many appends are admitted and not yet answered.
    pub async fn admitted(&self, n: usize, appends: u64) {
        let look = async || match self.metric(n, "quorate_admission_in_flight_bytes").await {
            // The overhead alone counts more than this for each.
            bytes if bytes >= appends as f64 * 500.0 => Ok(()),
            bytes => Err(format!("{bytes} bytes of appends are in flight")),
        };
        until(TIMEOUT, look).await.expect("appends in flight");
    }

    /// A node's data directory.
    pub fn data_dir(&self, n: usize) -> PathBuf {
        self.builder.machines[n].data_dir.clone()
    }

    /// Waits until a node has exited on its own. Returns its exit code and its last log line.
    pub async fn ended(&mut self, n: usize) -> (Option<i32>, String) {
        let status = quorate_raft_node::runtime::timeout(TIMEOUT, self.nodes[n].wait()).await;
        let status = status.unwrap_or_else(|_| panic!("node {} does not end", n + 1));
        (status.expect("the node was started").code(), self.nodes[n].last_lines(1))
    }

    /// A node's log, over all its starts.
    pub fn log(&self, n: usize) -> String {
        std::fs::read_to_string(self.nodes[n].log()).expect("its log")
    }

    /// A node's status of group 0; `None` while it does not answer.
    pub async fn status(&self, n: usize) -> Option<GroupStatus> {
        let status = self.admin(n).status(StatusRequest {}).await.ok()?;
        status.into_inner().groups.into_iter().next()
    }

    /// Waits until a node's status of group 0 is as wanted.
    pub async fn wait_for(&self, n: usize, what: &str, wanted: impl Fn(&GroupStatus) -> bool) {
        let look = async || match self.status(n).await {
            Some(status) if wanted(&status) => Ok(()),
            status => Err(format!("{status:?}")),
        };
        let found = until(TIMEOUT, look).await;
        found.unwrap_or_else(|error| panic!("node {} {what}: {error}", n + 1));
    }

    /// A node's ports for clients, peers and operators.
    pub fn ports(&self, n: usize) -> [u16; 3] {
        let Node { client, peer, http, .. } = self.node(n);
        [client, peer, http]
            .map(|address| address.parse::<SocketAddr>().expect("an address").port())
    }

    /// A node's process.
    pub fn process(&self, n: usize) -> &Process {
        &self.nodes[n]
    }

    /// File descriptors that a node has open.
    pub fn open_files(&self, n: usize) -> usize {
        let id = self.nodes[n].id().expect("the node runs");
        std::fs::read_dir(format!("/proc/{id}/fd")).expect("it runs").count()
    }

    pub fn url(&self, n: usize) -> String {
        format!("http://{}", self.node(n).client)
    }

    /// A channel to the listener that serves this RPC.
    pub fn channel_for(&self, n: usize, path: &str) -> Channel {
        let Node { client, peer, .. } = self.node(n);
        let address = if path.starts_with("/quorate.raft.") { peer } else { client };
        Channel::from_shared(format!("http://{address}")).expect("a URL").connect_lazy()
    }

    /// Resident memory of a node.
    pub fn memory_kb(&self, n: usize) -> u64 {
        self.nodes[n].usage().expect("the node runs").resident_bytes / 1024
    }

    /// Whether a node is still running.
    pub fn is_running(&self, n: usize) -> bool {
        self.nodes[n].is_running()
    }

    pub fn logs(&self, n: usize) -> LogServiceClient<Channel> {
        LogServiceClient::new(self.channel_for(n, "")).max_decoding_message_size(64 << 20)
    }

    pub fn admin(&self, n: usize) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel_for(n, ""))
    }

    /// The last index that a node has applied.
    pub async fn applied(&self, n: usize) -> u64 {
        self.status(n).await.expect("the node answers").applied_index
    }

    /// The last index that is purged from a node's Raft log.
    pub async fn purged(&self, n: usize) -> u64 {
        self.status(n).await.expect("the node answers").purged_index
    }

    /// Number (from 0) of the node that leads every group.
    pub async fn leader(&self) -> usize {
        until(TIMEOUT, || self.find_leader()).await.expect("a leader")
    }

    async fn find_leader(&self) -> Result<usize, &'static str> {
        for n in (0..self.nodes.len()).filter(|n| self.is_running(*n)) {
            // A paused node accepts connections and answers nothing.
            let mut request = Request::new(StatusRequest {});
            request.set_timeout(Duration::from_secs(1));
            if let Ok(status) = self.admin(n).status(request).await {
                let groups = status.into_inner().groups;
                if !groups.is_empty() && groups.iter().all(|g| g.role() == Role::Leader) {
                    return Ok(n);
                }
            }
        }
        Err("no node leads every group")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in &self.nodes {
                // A node that was never started has none.
                eprintln!("{}", std::fs::read_to_string(node.log()).unwrap_or_default());
            }
        }
    }
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        match entry.file_type().expect("its type").is_dir() {
            true => copy_dir(&from, &to),
            false => drop(std::fs::copy(from, to).expect("room for a copy")),
        }
    }
}

/// The details of a refusal.
pub fn detail(status: &Status) -> ErrorDetail {
    use prost::Message;
    let packed = tonic_types::pb::Status::decode(status.details()).expect("google.rpc.Status");
    let any = packed.details.first().unwrap_or_else(|| panic!("no detail in {status:?}"));
    assert_eq!(any.type_url, "type.googleapis.com/quorate.v1.ErrorDetail");
    ErrorDetail::decode(&*any.value).expect("an ErrorDetail")
}
