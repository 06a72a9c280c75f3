//! The machines with their nodes, and the operator's own files.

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
use uuid::Uuid;

use super::{Finding, commands};
use crate::{
    record::Recorder,
    say::say,
    suite::mutants,
    wait::until,
    world::{clock::Clock, endpoints::Endpoints, node_api::NodeApi},
};

/// How many a cluster begins with.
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
    /// Further machines, for [`Site::add`]. With any, the nodes have zones, and commands are killed.
    pub spares: usize,
    /// Without TLS and principals.
    pub is_open: bool,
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
    /// The cluster's id, if it is open.
    open: Option<Uuid>,
}

impl Site {
    pub(super) async fn install(
        dir: &Path,
        seed: Seed,
        recorder: &Recorder,
        mutant: Option<&'static str>,
        Layout { groups, settings, is_harsh, has_relay, has_clocks, spares, is_open }: Layout,
    ) -> Result<Self> {
        let (machines, kills) = (MACHINES + spares, is_harsh || spares > 0);
        let ports = Ports::reserve(200 + machines as u16)?;
        let first = ports.first();
        let direct = if has_relay { Relay::direct_port(first) } else { first };
        let urls = (0..machines as u16).map(|n| url(is_open, direct + n));
        let endpoints = Endpoints::new(urls.collect(), MACHINES);
        let clocks = (0..MACHINES).filter(|_| has_clocks);
        let clocks = clocks.map(|n| Clock::new(dir, &format!("machine{n}")));
        let mut this = Self {
            seed,
            endpoints: match is_open {
                true => endpoints,
                false => endpoints.secured(connector(&dir.join("operator"))),
            },
            nodes: (0..machines)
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
            can_interrupt: kills && commands::can_interrupt().await,
            disks: Vec::new(),
            open: is_open.then(Uuid::new_v4),
        };
        if kills && !this.can_interrupt {
            say("SKIPPED strace: without it, no command is killed\n");
        }
        for n in 0..machines {
            fs::create_dir(this.dir(n))?;
            let mut mount = Command::new("mount");
            mount.args(["-t", "tmpfs", "-o", "size=160m", "none"]).arg(this.dir(n));
            if is_harsh && commands::run(mount).await.is_ok() {
                this.disks.push(Disk(this.dir(n)));
            }
        }
        fs::create_dir(this.own(""))?;
        if let Some(cluster) = this.open {
            assert_eq!(groups, 1, "an open cluster begins with one group");
            fs::write(this.own("profile.toml"), format!("endpoints = ['127.0.0.1:{first}']\n"))?;
            for n in 0..MACHINES {
                this.start_open(n, cluster).await?;
            }
        } else {
            this.init(groups).await?;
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

        commands::run(this.cli(&["member", "list"])?).await?;
        if is_harsh {
            commands::run(this.cli(&["log", "create", "probe"])?).await?;
            fs::write(this.own("probe"), "x\n")?;
        }
        Ok(this)
    }

    /// Runs `init` on the first machine, and `join` on the next two.
    async fn init(&mut self, groups: u32) -> Result<()> {
        let first = self.port(0);
        let groups = groups.to_string();
        let printed = self.repeat(|site| site.set_up(0, &["init", "--groups", &groups])).await?;
        for name in ["ca.pem", "ca.key", "client-root.pem", "client-root.key"] {
            fs::copy(self.dir(0).join(name), self.own(name))?;
        }
        // As the profile of `init`, it names the first node only.
        let profile = format!(
            "endpoints = ['127.0.0.1:{first}']\nca = 'ca.pem'\ncertificate = 'client-root.pem'\nkey = 'client-root.key'\n"
        );
        fs::write(self.own("profile.toml"), profile)?;
        self.start_relay(0).await?;
        self.start(0)?;
        for n in 1..MACHINES {
            self.join(n, &printed).await?;
        }
        Ok(fs::remove_file(self.dir(0).join("ca.key"))?)
    }

    /// Adds a spare machine to the cluster, through any of those before it.
    pub(super) async fn add(&mut self, n: usize) -> Result<()> {
        let other = self.seed.below(n as u64) as usize;
        match self.open {
            Some(cluster) => self.start_open(n, cluster).await,
            None => self.join_through(n, other).await,
        }
    }

    /// Joins with a new token from the machine `other`, and starts the node.
    pub(super) async fn join_through(&mut self, n: usize, other: usize) -> Result<()> {
        let key = self.dir(other).join("ca.key");
        fs::copy(self.own("ca.key"), &key)?;
        let mut invite = self.server(&["join-token", "--nodes", "1", "--dir"])?;
        invite.arg(self.dir(other));
        self.join(n, &commands::run(invite).await?).await?;
        Ok(fs::remove_file(key)?)
    }

    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// A machine's zone, in a cluster with spares.
    pub(super) fn zone(n: usize) -> &'static str {
        ["a", "b", "c"][n % 3]
    }

    /// The client port that a machine advertises.
    pub(super) fn port(&self, n: usize) -> u16 {
        self.ports.first() + n as u16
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
        let builder = Client::builder().endpoints(&self.endpoints.urls()[..MACHINES]);
        if self.is_open() {
            return Ok(builder.build()?);
        }
        let (certificate, key) = (self.own("client-root.pem"), self.own("client-root.key"));
        Ok(builder.ca_file(self.own("ca.pem")).certificate_files(certificate, key).build()?)
    }

    fn set_up(&self, n: usize, words: &[&str]) -> Result<Command> {
        let (mut command, port) = (self.server(words)?, self.port(n));
        command.args(["--no-start", "--address", "127.0.0.1", "--base-port", &port.to_string()]);
        command.arg("--dir").arg(self.dir(n));
        if self.nodes.len() > MACHINES {
            command.args(["--zone", Self::zone(n)]);
        }
        Ok(command)
    }

    /// Runs a command that has to succeed, usually after an attempt that was killed. Returns what it has printed.
    pub(super) async fn repeat(
        &mut self,
        command: impl Fn(&Self) -> Result<Command>,
    ) -> Result<String> {
        if self.can_interrupt
            && !self.seed.one_in(4)
            && let Ok(printed) =
                commands::run(commands::killed(&command(self)?, &mut self.seed)).await
        {
            return Ok(printed);
        }
        commands::run(command(self)?).await
    }

    /// Joins with the token in what a command has `printed`, and starts the node.
    async fn join(&mut self, n: usize, printed: &str) -> Result<()> {
        let token = printed.split_whitespace().find(|word| word.starts_with("quorate-join."));
        let token = token.context("no join token was printed")?;
        self.repeat(|site| site.set_up(n, &["join", token])).await?;
        self.start_relay(n).await?;
        self.start(n)
    }

    /// This has to follow `init` or `join`, which check that the port is free.
    async fn start_relay(&mut self, n: usize) -> Result<()> {
        if self.has_relay {
            self.relays.push(Relay::start(self.port(n), 1).await?);
        }
        Ok(())
    }

    pub(super) fn start(&mut self, n: usize) -> Result<()> {
        self.start_to_crash(n, None)
    }

    /// Starts a node that kills itself at this crash point.
    pub(super) fn start_to_crash(&mut self, n: usize, point: Option<&str>) -> Result<()> {
        self.note(format!("start machine {n}"));
        let mut command = self.server(&[])?;
        command.envs(point.map(|point| ("QUORATE_CRASH_AT", point)));
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting]));
        if self.has_relay {
            command.args(Relay::arguments(self.port(n)));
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
        curl.args(["--fail", "--silent", "--noproxy", "*", "--max-time", "5"]);
        if !self.is_open() {
            curl.arg("--cacert").arg(self.own("ca.pem"));
        }
        curl.arg(url(self.is_open(), self.port(n) + 200) + "/readyz");
        Ok(commands::output(curl).await?.status.success())
    }

    /// Whether the node is ready at some moment within this time. Returns at once when it is, or has exited.
    pub(super) async fn becomes_ready(&self, n: usize, within: Duration) -> Result<bool> {
        let began = tokio::time::Instant::now();
        while began.elapsed() < within && self.nodes[n].is_running() {
            if self.is_ready(n).await? {
                return Ok(true);
            }
            // Each check starts a program, which takes processor time from the nodes.
            tokio::time::sleep(Duration::from_millis(100) * (self.nodes.len() / MACHINES) as u32)
                .await;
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

fn url(is_open: bool, port: u16) -> String {
    format!("{}://127.0.0.1:{port}", if is_open { "http" } else { "https" })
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
