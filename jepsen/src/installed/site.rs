//! Three machines with their nodes, and the operator's own files.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use quorate_client::Client;
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_local::{Ports, Process, program, relay::Relay};
use quorate_tls::{
    UnixTime,
    connector::Connector,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use tonic::transport::Endpoint;

use super::{Finding, commands};
use crate::{
    cluster::{Clock, until},
    endpoints::Endpoints,
    node_api::NodeApi,
    record::Recorder,
    suite::{mutants, say::say},
};

pub(super) const MACHINES: usize = 3;

/// For anything that has to happen automatically.
pub(super) const EVENTUALLY: Duration = Duration::from_secs(60);

/// The longest election with the times below: the followers' lease, a timeout, a split vote, and a second for clients
/// to find the leader.
const ELECTION: &str = "4s";

/// The manual's times for shared machines, and files that fit on small disks.
const SETTINGS: [&str; 8] = [
    "raft.heartbeat_ms=100",
    "raft.election_min_ms=500",
    "raft.election_max_ms=1000",
    "raft.threads=3",
    "log.segment_mb=16",
    "log.retain_mb=4",
    "state.memtable_mb=4",
    "disk.reserve_mb=16",
];

/// How clusters differ.
#[derive(Clone, Default)]
pub(super) struct Layout {
    pub groups: u32,
    /// Of the nodes, in addition to [`SETTINGS`].
    pub settings: Vec<String>,
    /// The disks are small, commands are killed, and there is a log for [`Site::try_append`].
    pub is_harsh: bool,
    /// The nodes advertise [`Site::relays`], which only [`Site::endpoints`] bypass.
    pub has_relay: bool,
    /// The nodes get [`Site::clocks`].
    pub has_clocks: bool,
}

/// A small file system in memory.
struct Disk(PathBuf);

impl Drop for Disk {
    fn drop(&mut self) {
        // Otherwise it ends with this program's mount namespace.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// See the module. Machines are numbered from 0; the ids of their nodes change.
pub(super) struct Site {
    pub seed: Seed,
    pub endpoints: Endpoints,
    pub nodes: Vec<Process>,
    pub mutant: Option<&'static str>,
    /// One for each machine, or none.
    pub relays: Vec<Relay>,
    pub clocks: Vec<Clock>,
    dir: PathBuf,
    settings: Vec<String>,
    ports: Ports,
    recorder: Recorder,
    can_interrupt: bool,
    has_relay: bool,
    disks: Vec<Disk>,
}

impl Site {
    pub(super) async fn install(
        dir: &Path,
        seed: Seed,
        recorder: &Recorder,
        mutant: Option<&'static str>,
        Layout { groups, settings, is_harsh, has_relay, has_clocks }: Layout,
    ) -> Result<Self> {
        let ports = Ports::reserve(200 + MACHINES as u16)?;
        let first = ports.first();
        let direct = if has_relay { Relay::direct_port(first) } else { first };
        let urls = (0..MACHINES as u16).map(|n| format!("https://127.0.0.1:{}", direct + n));
        let clocks = (0..MACHINES).filter(|_| has_clocks);
        let clocks = clocks.map(|n| Clock::new(dir, &format!("machine{n}")));
        let mut this = Self {
            seed,
            endpoints: Endpoints::new(urls.collect(), MACHINES)
                .secured(connector(&dir.join("operator"))),
            nodes: (0..MACHINES)
                .map(|n| Process::new(dir.join(format!("machine{n}.log"))))
                .collect(),
            mutant,
            relays: Vec::new(),
            has_relay,
            clocks: clocks.collect::<Result<_>>()?,
            dir: dir.to_owned(),
            settings: SETTINGS.map(String::from).into_iter().chain(settings).collect(),
            ports,
            recorder: recorder.clone(),
            can_interrupt: is_harsh && commands::can_interrupt().await,
            disks: Vec::new(),
        };
        if is_harsh && !this.can_interrupt {
            say("SKIPPED strace: without it, no command is killed\n");
        }
        for n in 0..MACHINES {
            fs::create_dir(this.dir(n))?;
            let mut mount = Command::new("mount");
            mount.args(["-t", "tmpfs", "-o", "size=160m", "none"]).arg(this.dir(n));
            if is_harsh && commands::run(mount).await.is_ok() {
                this.disks.push(Disk(this.dir(n)));
            }
        }
        let groups = groups.to_string();
        let printed = this.repeat(|site| site.set_up(0, &["init", "--groups", &groups])).await?;
        fs::create_dir(this.own(""))?;
        for name in ["ca.pem", "ca.key", "client-root.pem", "client-root.key"] {
            fs::copy(this.dir(0).join(name), this.own(name))?;
        }
        // As the profile of `init`, it names the first node only.
        let profile = format!(
            "endpoints = ['127.0.0.1:{first}']\nca = 'ca.pem'\ncertificate = 'client-root.pem'\nkey = 'client-root.key'\n"
        );
        fs::write(this.own("profile.toml"), profile)?;
        this.start_relay(0).await?;
        this.start(0)?;
        for n in 1..MACHINES {
            this.join(n, &printed).await?;
        }
        this.until_all_are_ready().await?;
        // Readiness is under test, so it is not relied on here.
        let all_vote = || async {
            let status = this.replica(0).await?.status().await?;
            ensure!(
                status.groups.iter().all(|group| group.voters.len() == MACHINES),
                "too few voters"
            );
            Ok(())
        };
        until("all nodes have a vote", EVENTUALLY, all_vote).await?;
        fs::remove_file(this.dir(0).join("ca.key"))?;
        commands::run(this.cli(&["member", "list"])?).await?;
        if is_harsh {
            commands::run(this.cli(&["log", "create", "probe"])?).await?;
            fs::write(this.own("probe"), "x\n")?;
        }
        Ok(this)
    }

    /// A machine's configuration, certificates and data.
    pub(super) fn dir(&self, n: usize) -> PathBuf {
        self.dir.join(format!("machine{n}"))
    }

    /// One of the operator's own files.
    pub(super) fn own(&self, name: &str) -> PathBuf {
        self.dir.join("operator").join(name)
    }

    /// The addresses that the nodes advertise.
    pub(super) fn advertised(&self) -> Vec<String> {
        (0..MACHINES as u16).map(|n| format!("127.0.0.1:{}", self.ports.first() + n)).collect()
    }

    pub(super) fn has_small_disks(&self) -> bool {
        self.disks.len() == MACHINES
    }

    /// Adds a line to the history.
    pub(super) fn note(&self, what: String) {
        self.recorder.fault(what);
    }

    /// `quorate-node`
    pub(super) fn server(&self, words: &[&str]) -> Result<Command> {
        let mut command = match self.mutant {
            Some(mutant) => {
                let mut planted = program::command(mutants::program()?);
                planted.env(mutants::VARIABLE, mutant);
                planted
            }
            None => program::command(program::node()?),
        };
        command.args(words).env("HOME", &self.dir).env("NO_PROXY", "127.0.0.1");
        Ok(command)
    }

    /// `quorate`, as the administrator.
    pub(super) fn cli(&self, words: &[&str]) -> Result<Command> {
        let mut command = program::command(program::sibling("quorate", "jepsen/run.sh installed")?);
        command.env("QUORATE_PROFILE", self.own("profile.toml")).env("NO_PROXY", "127.0.0.1");
        command.args(words);
        Ok(command)
    }

    /// A client of the SDK, as the administrator.
    pub(super) fn client(&self) -> Result<Client> {
        let builder =
            Client::builder().endpoints(self.endpoints.urls()).ca_file(self.own("ca.pem"));
        let (certificate, key) = (self.own("client-root.pem"), self.own("client-root.key"));
        Ok(builder.certificate_files(certificate, key).build()?)
    }

    fn set_up(&self, n: usize, words: &[&str]) -> Result<Command> {
        let (mut command, port) = (self.server(words)?, self.ports.first() + n as u16);
        command.args(["--no-start", "--address", "127.0.0.1", "--base-port", &port.to_string()]);
        command.arg("--dir").arg(self.dir(n));
        Ok(command)
    }

    /// Runs a command that has to succeed, usually after an attempt that was killed. Returns what it has printed.
    pub(super) async fn repeat(
        &mut self,
        command: impl Fn(&Self) -> Result<Command>,
    ) -> Result<String> {
        if self.can_interrupt
            && !self.seed.one_in(4)
            && let Some(printed) = commands::interrupt(&command(self)?, &mut self.seed).await?
        {
            return Ok(printed);
        }
        commands::run(command(self)?).await
    }

    /// Joins with the token in what a command has `printed`, and starts the node.
    pub(super) async fn join(&mut self, n: usize, printed: &str) -> Result<()> {
        let token = printed.split_whitespace().find(|word| word.starts_with("quorate-join."));
        let token = token.context("no join token was printed")?;
        self.repeat(|site| site.set_up(n, &["join", token])).await?;
        self.start_relay(n).await?;
        self.start(n)
    }

    /// This has to follow `init` or `join`, which check that the port is free.
    async fn start_relay(&mut self, n: usize) -> Result<()> {
        if self.has_relay {
            self.relays.push(Relay::start(self.ports.first() + n as u16, 1).await?);
        }
        Ok(())
    }

    pub(super) fn start(&mut self, n: usize) -> Result<()> {
        self.note(format!("start machine {n}"));
        let mut command = self.server(&[])?;
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting]));
        if self.has_relay {
            command.args(Relay::arguments(self.ports.first() + n as u16));
        }
        command.envs(self.clocks.get(n).map(Clock::environment).unwrap_or_default());
        command.arg("--config").arg(self.dir(n).join("node.toml"));
        Ok(self.nodes[n].start(command)?)
    }

    /// Stops a node, with SIGTERM or SIGKILL.
    pub(super) async fn stop(&mut self, n: usize) -> Result<()> {
        let is_killed = self.seed.one_in(2);
        self.note(format!("{} machine {n}", if is_killed { "kill" } else { "stop" }));
        match is_killed {
            true => self.nodes[n].kill()?,
            false => self.nodes[n].stop(EVENTUALLY).await?,
        };
        Ok(())
    }

    pub(super) async fn is_ready(&self, n: usize) -> Result<bool> {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--silent", "--noproxy", "*", "--max-time", "5", "--cacert"])
            .arg(self.own("ca.pem"));
        curl.arg(format!("https://127.0.0.1:{}/readyz", self.ports.first() + 200 + n as u16));
        Ok(commands::output(curl).await?.status.success())
    }

    /// Whether the node is ready at some moment within this time. Returns at once when it is, or has exited.
    pub(super) async fn becomes_ready(&self, n: usize, within: Duration) -> Result<bool> {
        let began = tokio::time::Instant::now();
        while began.elapsed() < within && self.nodes[n].is_running() {
            if self.is_ready(n).await? {
                return Ok(true);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(false)
    }

    pub(super) async fn until_ready(&self, n: usize) -> Result<()> {
        let is_ready = self.becomes_ready(n, EVENTUALLY).await?;
        ensure!(is_ready, "machine {n} is not ready:\n{}", self.nodes[n].last_lines(5));
        Ok(())
    }

    pub(super) async fn until_all_are_ready(&self) -> Result<()> {
        for n in 0..MACHINES {
            self.until_ready(n).await?;
        }
        Ok(())
    }

    /// Appends a record, which has to be acknowledged within the time of an election.
    pub(super) async fn try_append(&self) -> Result<String> {
        let mut append = self.cli(&["append", "probe", "--timeout", ELECTION])?;
        append.arg(self.own("probe"));
        commands::run(append).await
    }

    /// Checks that appends go on after the operator has followed the product's advice.
    pub(super) async fn check_appends(&self, name: &'static str) -> Result<()> {
        let failed = |why| Finding {
            name,
            what: format!("appends stand still for longer than an election: {why:#}"),
        };
        Ok(self.try_append().await.map(drop).map_err(failed)?)
    }

    pub(super) async fn replica(&self, n: usize) -> Result<NodeApi> {
        let endpoint = Endpoint::from_shared(self.endpoints.urls()[n].clone())?.timeout(EVENTUALLY);
        let channel = self.endpoints.connect(&endpoint);
        let status = || {
            let mut api = NodeApi::over(Node(0), channel.clone());
            async move { api.status().await }
        };
        let id = until("asking a node for its id", EVENTUALLY, status).await?.node_id;
        Ok(NodeApi::over(Node(id), channel))
    }

    pub(super) async fn replicas(&self) -> Result<Vec<NodeApi>> {
        futures::future::try_join_all((0..MACHINES).map(|n| self.replica(n))).await
    }
}

/// Connects as the administrator, with the files in `dir` as they are then.
fn connector(dir: &Path) -> Connector {
    let own = Some((dir.join("client-root.pem"), dir.join("client-root.key")));
    let files = Files { own, authorities: dir.join("ca.pem"), ..Files::default() };
    Connector::new(Some(Arc::new(move || {
        let material = Material::load(&files, UnixTime::now()).map_err(|why| why.to_string())?;
        let config = session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::Tls13);
        config.map(Arc::new).map_err(|why| why.to_string())
    })))
}
