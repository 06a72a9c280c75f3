//! The processes of the nodes and the gateway.

use std::{env, io, path::PathBuf, process::Command, time::Duration};

use futures::future::try_join_all;
use quorate_client::Client;
use quorate_kit::exit::Failure;
use quorate_local::{Builder, Membership, Process, config::Node, program, until};

use super::{
    addresses::{Addresses, NodeAddresses},
    cleaner::Cleaner,
    folder::Folder,
    readiness,
    summary::NO_PROFILE,
};
use crate::args::DevArgs;

/// These settings save disk space and memory. The nodes also trust the machine's clock, and count all
/// outages as age, because a kept directory is often unused for weeks.
pub const SETTINGS: &str = "
[log]
segment_mb = 16
retain_mb = 32

[state]
memtable_mb = 16
max_clock_jump_s = 315360000

[disk]
reserve_mb = 0
";

const HEADING: &str = "# `quorate dev` overwrites this file at every start.\n";

/// The gateway prints each of these when that protocol is ready.
const GATEWAY_IS_READY: [&str; 2] = ["listening on http", "listening for Kafka clients"];

/// A server that takes longer to stop is killed, which loses nothing that it has acknowledged.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// How many lines of a server's output an error quotes.
const QUOTED_LINES: usize = 3;

/// The paths of the two programs.
pub struct Programs {
    pub quorate: PathBuf,
    pub node: PathBuf,
}

impl Programs {
    pub fn find() -> Result<Self, Failure> {
        let quorate = env::current_exe()
            .map_err(|why| Failure::refused(format!("can't find this program's file: {why}")))?;
        let path = env::var_os("PATH").unwrap_or_default();
        let mut in_path = env::split_paths(&path).map(|dir| dir.join("quorate-node"));
        let node = program::node().ok().or_else(|| in_path.find(|file| file.is_file()));
        let node = node.ok_or_else(|| {
            let what = format!("quorate-node is neither next to {} nor in PATH", quorate.display());
            Failure::refused(what).advise(
                "install it (the Debian package is quorate-server), or set QUORATE_NODE_BIN to its path",
            )
        })?;
        Ok(Self { quorate, node })
    }
}

struct Server {
    name: String,
    process: Process,
}

/// The servers that have been started. They are killed when this is dropped.
pub(super) struct Servers<'a> {
    programs: &'a Programs,
    folder: &'a Folder,
    addresses: &'a Addresses,
    cleaner: &'a Cleaner,
    nodes: Vec<Server>,
    gateway: Option<Server>,
}

impl<'a> Servers<'a> {
    pub fn new(
        programs: &'a Programs,
        folder: &'a Folder,
        addresses: &'a Addresses,
        cleaner: &'a Cleaner,
    ) -> Self {
        Self { programs, folder, addresses, cleaner, nodes: Vec::new(), gateway: None }
    }

    /// Returns when all are ready. The gateway comes last, as it pauses for a second if the nodes are not ready.
    pub async fn start(&mut self, args: &DevArgs, timeout: Duration) -> Result<(), Failure> {
        let nodes: Vec<Node> =
            (1..).zip(&self.addresses.nodes).map(|(id, at)| self.describe(id, at)).collect();
        self.start_nodes(&nodes)?;
        let endpoints = self.addresses.local_endpoints();
        let client = Client::builder().endpoints(endpoints.clone()).build()?;
        let cluster_id = self.folder.cluster.id;
        self.wait(timeout, async || {
            readiness::prepare(&client, &endpoints, cluster_id, &nodes).await
        })
        .await?;

        self.gateway = Some(self.start_gateway(args)?);
        self.wait(timeout, async || self.gateway.iter().try_for_each(check_gateway)).await
    }

    fn describe(&self, id: u64, at: &NodeAddresses) -> Node {
        Node {
            id,
            client: at.client.to_string(),
            peer: at.peer.to_string(),
            http: at.http.to_string(),
            advertise_client: self.addresses.advertised(at.client),
            advertise_peer: at.peer.to_string(),
            // Only `--listen` takes a node beyond loopback.
            allows_plaintext: !at.client.ip().is_loopback(),
        }
    }

    fn start_nodes(&mut self, nodes: &[Node]) -> Result<(), Failure> {
        let failed = |why: io::Error| Failure::refused(why.to_string());
        let mut cluster = Builder::new(self.folder.cluster.id, &self.folder.path);
        cluster.settings = SETTINGS.to_owned();
        for node in nodes {
            cluster.add(node.clone(), Membership::First).program = Some(self.programs.node.clone());
        }
        for (index, machine) in cluster.machines.iter().enumerate() {
            machine.write(&format!("{HEADING}{}", cluster.config(index))).map_err(failed)?;
            let command = machine.command().map_err(failed)?;
            let server = self.spawn(format!("node{}", machine.node.id), command)?;
            self.nodes.push(server);
        }
        Ok(())
    }

    fn start_gateway(&self, args: &DevArgs) -> Result<Server, Failure> {
        let addresses = self.addresses;
        let mut command = program::command(&self.programs.quorate);
        command.args(["gateway", "--profile", NO_PROFILE]);
        command.arg("--endpoints").arg(addresses.local_endpoints().join(","));
        command.arg("--listen").arg(addresses.http.to_string());
        command.arg("--kafka").arg(addresses.kafka.to_string());
        command.arg("--advertise").arg(addresses.advertised(addresses.kafka));
        // The gateway answers to a name with dots only if it is that of an allowed origin.
        command.arg(format!("--allow-origin=http://{}", addresses.advertised(addresses.http)));
        let origins = args.allowed_origins.iter();
        command.args(origins.map(|origin| format!("--allow-origin={origin}")));
        command.args(args.kafka_transactions.then_some("--kafka-transactions"));
        self.spawn("gateway".to_owned(), command)
    }

    fn spawn(&self, name: String, mut command: Command) -> Result<Server, Failure> {
        let failed = |why: io::Error| Failure::refused(format!("can't start {name}: {why}"));
        command.stdin(self.cleaner.lifeline().map_err(failed)?);
        let mut process = Process::new(self.folder.path.join(format!("{name}.log")));
        process.start(command).map_err(failed)?;
        Ok(Server { name, process })
    }

    /// Repeats `check` until it succeeds, a server exits, or the time is up.
    async fn wait(
        &self,
        timeout: Duration,
        check: impl AsyncFnMut() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        tokio::select! {
            failure = self.exited() => Err(failure),
            checked = until(timeout, check) => {
                checked.map_err(|why| self.failure(format!("the cluster did not start: {why}")))
            }
        }
    }

    /// Returns when a server has exited unexpectedly.
    pub async fn exited(&self) -> Failure {
        loop {
            for Server { name, process } in self.nodes.iter().chain(&self.gateway) {
                if let Some(status) = process.exited() {
                    let lines = process.last_lines(QUOTED_LINES);
                    return self
                        .failure(format!("{name} exited with {status}; its last output: {lines}"));
                }
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    fn failure(&self, what: String) -> Failure {
        Failure::refused(what).advise(match self.folder.is_temporary() {
            true => "to keep the servers' output, run it with --dir".to_owned(),
            false => format!("the servers' output is in {}/*.log", self.folder.path.display()),
        })
    }

    /// Stops the servers in an orderly way if their data is kept, and otherwise kills them.
    pub async fn stop(mut self) -> Result<(), Failure> {
        if self.folder.is_temporary() {
            return Ok(());
        }
        // The gateway needs the nodes to finish its requests.
        for servers in [self.gateway.as_mut_slice(), self.nodes.as_mut_slice()] {
            try_join_all(servers.iter_mut().map(|server| server.process.stop(STOP_TIMEOUT)))
                .await
                .map_err(|why| Failure::refused(format!("can't stop a server: {why}")))?;
        }
        Ok(())
    }
}

fn check_gateway(gateway: &Server) -> Result<(), Failure> {
    let printed = gateway.process.output();
    let printed = printed.map_err(|why| Failure::refused(format!("gateway.log: {why}")))?;
    match GATEWAY_IS_READY.iter().all(|line| printed.contains(line)) {
        true => Ok(()),
        false => Err(Failure::refused(gateway.process.last_lines(QUOTED_LINES)).at("gateway")),
    }
}
