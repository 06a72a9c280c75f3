//! Three nodes of Quorate on this machine, for measurements that read their metrics or kill them.

use std::{
    collections::{BTreeMap, HashSet},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::LocalBoxFuture;
use quorate_client::{Client, Consistency};
use quorate_kit::exit::Failure;
use quorate_local::{
    Process, Usage, metrics::Metrics, program, relay::Relay, usage::written_by_thread,
};

use super::{
    data::Data,
    plan::Plan,
    systems::{
        Program, Running,
        quorate::{self, Access, Shape},
    },
};
use crate::args::{Load, LocalClusterArgs};

/// The limit for one request, far above any latency worth reporting.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The program `quorate-node`: the one that was named, or the one next to this program.
///
/// # Errors
/// None was named, and there is none next to this program.
pub fn node_program(named: Option<&PathBuf>) -> Result<PathBuf, Failure> {
    let found = named.cloned().map_or_else(program::node, Ok);
    found.map_err(|e| Failure::refused(e.to_string()).advise("build it, or name another"))
}

/// Three nodes. When this is dropped, first the nodes are stopped, and then their data is removed: fields
/// are dropped in this order.
pub struct Cluster {
    running: Running,
    access: Access,
    path: PathBuf,
    cpus: Vec<usize>,
    data: Data,
}

impl Cluster {
    /// Starts the nodes.
    ///
    /// # Errors
    /// They don't become ready.
    pub async fn start(args: &LocalClusterArgs, name: &str) -> Result<Self, Failure> {
        Self::start_with(args, name, Shape::groups(1)).await
    }

    /// The same, but [`Self::endpoints`] and the addresses that the nodes advertise lead through a relay.
    ///
    /// # Errors
    /// They don't become ready.
    pub async fn start_behind_relay(args: &LocalClusterArgs, name: &str) -> Result<Self, Failure> {
        Self::start_with(args, name, Shape { has_relay: true, ..Shape::groups(1) }).await
    }

    /// The same, with any number of nodes.
    ///
    /// # Errors
    /// They don't become ready.
    pub fn start_with<'a>(
        args: &'a LocalClusterArgs,
        name: &'a str,
        shape: Shape,
    ) -> LocalBoxFuture<'a, Result<Self, Failure>> {
        Box::pin(async move {
            let path = node_program(args.program.as_ref())?;
            let data = Data::make(&args.data, name)?;
            let cpus = args.cpus.as_ref().map(|cpus| cpus.0.clone()).unwrap_or_default();
            let program = Program {
                name: "Quorate",
                path: &path,
                dir: data.path().to_owned(),
                cpus: cpus.clone(),
            };
            let shape = Shape { settings: args.settings.clone(), ..shape };
            let (running, access) = quorate::start(&program, &shape).await?;
            Ok(Self { running, access, path, cpus, data })
        })
    }

    /// The nodes' addresses for clients.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.running.endpoints
    }

    /// The nodes' addresses for clients that bypass the relay.
    #[must_use]
    pub fn direct_endpoints(&self) -> &[String] {
        &self.access.direct
    }

    /// The relay, if there is one.
    #[must_use]
    pub fn relay(&self) -> Option<&Relay> {
        self.access.relay.as_ref()
    }

    /// How many nodes there are.
    #[must_use]
    pub fn size(&self) -> usize {
        self.running.nodes.len()
    }

    /// A node's process.
    pub fn node(&mut self, node: usize) -> &mut Process {
        &mut self.running.nodes[node]
    }

    /// Stops all nodes from running until [`Self::resume`].
    ///
    /// # Errors
    /// A node has ended.
    pub fn pause(&self) -> Result<(), Failure> {
        self.running.nodes.iter().try_for_each(Process::pause).map_err(has_ended)
    }

    /// Lets them run again.
    ///
    /// # Errors
    /// A node has ended.
    pub fn resume(&self) -> Result<(), Failure> {
        self.running.nodes.iter().try_for_each(Process::resume).map_err(has_ended)
    }

    /// Starts a node again after it was killed.
    ///
    /// # Errors
    /// It can't be started.
    pub fn start_again(&mut self, node: usize) -> Result<(), Failure> {
        let (dir, cpus) = (self.data.path().to_owned(), self.cpus.clone());
        let program = Program { name: "Quorate", path: &self.path, dir, cpus };
        self.running.start_again(&program, node)
    }

    /// The failure, if a node has ended unexpectedly.
    #[must_use]
    pub fn ended(&mut self) -> Option<Failure> {
        self.running.ended()
    }

    /// An SDK client for all nodes.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn client(&self) -> Result<Client, Failure> {
        let builder = Client::builder().endpoints(self.endpoints().iter().cloned());
        Ok(builder.request_timeout(REQUEST_TIMEOUT).build()?)
    }

    /// The settings for a load on this cluster.
    ///
    /// # Errors
    /// As [`Plan::new`].
    pub fn plan(&self, load: &Load) -> Result<Plan, Failure> {
        Plan::against(self.endpoints().to_vec(), load, REQUEST_TIMEOUT)
    }

    /// The index of the log's leader.
    ///
    /// # Errors
    /// There is none.
    pub async fn leader(&self, client: &Client, log: &str) -> Result<usize, Failure> {
        let (_, header) = client.describe_log(log, &Consistency::linearizable()).await?;
        let leader = header.leader.ok_or_else(|| Failure::refused("the log has no leader"))?;
        let address = |e: &&String| leader.address == **e;
        let found = self.endpoints().iter().position(|e| address(&e));
        found.ok_or_else(|| {
            Failure::refused(format!("{} is not a node of this cluster", leader.address))
        })
    }

    /// The log's next offset.
    ///
    /// # Errors
    /// The nodes refuse it.
    pub async fn next_offset(&self, client: &Client, log: &str) -> Result<u64, Failure> {
        Ok(client.describe_log(log, &Consistency::linearizable()).await?.0.next_offset)
    }

    /// A node's metrics.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn metrics(&self, node: usize) -> Result<Metrics, Failure> {
        let failed = |e: io::Error| {
            Failure::refused(format!("can't read the metrics of node {}: {e}", node + 1))
        };
        Metrics::of(&self.access.http[node]).await.map_err(failed)
    }

    /// The highest term, and how many times nodes learned of a new leader.
    ///
    /// # Errors
    /// A node does not answer.
    pub async fn elections(&self) -> Result<(u64, u64), Failure> {
        let (mut term, mut changes) = (0, 0);
        for node in 0..self.size() {
            let metrics = self.metrics(node).await?;
            term = term.max(metrics.get("quorate_raft_term{group=\"0\"}") as u64);
            changes += metrics.get("quorate_raft_leader_changes_total{group=\"0\"}") as u64;
        }
        Ok((term, changes))
    }

    /// The processor time, memory and disk writes of each node.
    ///
    /// # Errors
    /// A node has ended.
    pub fn usage(&self) -> Result<Vec<Usage>, Failure> {
        let usage = self.running.nodes.iter().map(Process::usage).collect::<io::Result<_>>();
        usage.map_err(has_ended)
    }

    /// For each node, the bytes that each of its threads has written.
    ///
    /// # Errors
    /// A node has ended.
    pub fn written_by_thread(&self) -> Result<Vec<BTreeMap<String, u64>>, Failure> {
        let nodes = self.running.nodes.iter();
        let written = nodes.map(|node| written_by_thread(node.id()?)).collect::<io::Result<_>>();
        written.map_err(has_ended)
    }

    /// The directory with the data of all nodes.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.data.path()
    }

    /// The disk usage of all nodes.
    ///
    /// # Errors
    /// The directory can't be read.
    pub fn disk_bytes(&self) -> Result<u64, Failure> {
        disk_bytes(self.data.path(), &mut HashSet::new())
            .map_err(|e| Failure::refused(format!("can't read the nodes' data: {e}")))
    }
}

fn has_ended(error: io::Error) -> Failure {
    Failure::refused(format!("a node has ended: {error}"))
}

/// The allocated bytes in a directory, whose files may be removed in the meantime. Hard links to a file
/// that was `seen` don't count.
pub fn disk_bytes(dir: &Path, seen: &mut HashSet<u64>) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    let gone = |e: &io::Error| e.kind() == io::ErrorKind::NotFound;
    let mut sum = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let bytes = match entry.metadata() {
            Ok(meta) if meta.is_dir() => disk_bytes(&entry.path(), seen),
            Ok(meta) => Ok(if seen.insert(meta.ino()) { meta.blocks() * 512 } else { 0 }),
            Err(e) => Err(e),
        };
        match bytes {
            Ok(bytes) => sum += bytes,
            Err(e) if gone(&e) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(sum)
}

/// The machine's load average over a minute. On a shared machine, it belongs to every figure.
#[must_use]
pub fn load_average() -> f64 {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().and_then(|first| first.parse().ok()).unwrap_or_default()
}
