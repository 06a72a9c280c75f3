//! A cluster with clients and a history, from the seed to the verdict. The tests of this crate use it.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::{check::Report, history::History, ids::Node, seed::Seed};

use crate::{
    readback,
    record::Recorder,
    wait::{TIMEOUT, progress},
    workload::{DirectLoad, Mix},
    world::{
        cluster::{Cluster, Settings},
        disk::state_segments,
        machine::was_killed,
    },
};

/// A cluster under load.
#[derive(Debug)]
pub struct Run {
    pub cluster: Cluster,
    pub recorder: Recorder,
    /// The source of all random choices.
    pub seed: Seed,
    /// The clients.
    pub workload: DirectLoad,
}

/// The seed in `QUORATE_SEED`, or a new one.
///
/// # Errors
/// The variable is not a number.
pub fn chosen_seed() -> Result<u64> {
    match std::env::var("QUORATE_SEED") {
        Ok(text) => text.parse().with_context(|| format!("QUORATE_SEED={text}")),
        Err(_) => fresh_seed(),
    }
}

/// A new seed.
///
/// # Errors
/// The clock is before 1970.
fn fresh_seed() -> Result<u64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(u64::from(now.subsec_nanos()) ^ now.as_secs() << 20)
}

impl Run {
    /// Starts nodes, waits for a leader, and starts the clients.
    ///
    /// # Errors
    /// Any of that failed.
    pub async fn start(name: &str, settings: Settings, mix: &Mix) -> Result<Self> {
        let number = chosen_seed()?;
        let seed = Seed::new(number);
        let cluster = Cluster::new(name, settings)?;
        let recorder = Recorder::new(cluster.dir(), name, number)?;
        println!("{name}: QUORATE_SEED={number}, in {}", cluster.dir().display());
        for node in cluster.nodes() {
            cluster.start_node(node)?;
        }
        let leader = cluster.wait_leader(0).await?;
        recorder.fault(format!("n{} leads term {}", leader.node, leader.term));
        let workload = DirectLoad::start(cluster.endpoints(), &recorder, &seed, mix).await?;
        Ok(Self { cluster, recorder, seed, workload })
    }

    /// Waits until this many more appends were acknowledged.
    ///
    /// # Errors
    /// They were not in time.
    pub async fn progress(&mut self, appends: usize) -> Result<()> {
        progress(&self.recorder, appends).await
    }

    /// Waits until the state of every node keeps large batches in a segment.
    ///
    /// # Errors
    /// One does not in time.
    pub async fn wait_segments(&mut self) -> Result<()> {
        for node in self.cluster.nodes() {
            let dir = self.cluster.data_dir(node);
            crate::wait::until(&format!("a segment in the state of n{node}"), TIMEOUT, || {
                let found = state_segments(&dir);
                async move {
                    anyhow::ensure!(!found?.is_empty(), "it has none");
                    Ok(())
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Starts the nodes that do not run.
    ///
    /// # Errors
    /// One can't be started.
    pub fn start_all(&mut self) -> Result<()> {
        let running = self.cluster.running();
        for node in self.cluster.nodes() {
            if !running.contains(&node) {
                self.cluster.start_node(node)?;
            }
        }
        Ok(())
    }

    /// Transfers the leadership of group 0 to a node, and waits until it leads.
    ///
    /// # Errors
    /// It does not lead in time.
    pub async fn make_leader(&mut self, node: Node) -> Result<()> {
        let start = std::time::Instant::now();
        loop {
            let leader = self.cluster.wait_leader(0).await?;
            if leader.node == node {
                self.recorder.fault(format!("n{node} leads term {}", leader.term));
                return Ok(());
            }
            // Refused until the target has caught up.
            let refused = self.cluster.api(leader.node)?.transfer_leader(0, node).await.err();
            if start.elapsed() > TIMEOUT {
                anyhow::bail!("n{node} does not take over: {refused:?}");
            }
        }
    }

    /// Kills nodes (SIGKILL).
    ///
    /// # Errors
    /// One of them did not run.
    pub async fn kill(&mut self, nodes: &[Node]) -> Result<()> {
        let names: Vec<_> = nodes.iter().map(|node| format!("n{node}")).collect();
        self.recorder.fault(format!("kill -9 {}", names.join(" ")));
        self.cluster.kill(nodes).await
    }

    /// Stops the clients and checks the run. `also` has further conditions of the test.
    ///
    /// # Errors
    /// A node exited unexpectedly, the replicas did not converge, the verdict is not valid, or `also` failed.
    /// Then the folder of the run is kept.
    pub async fn verify(
        self,
        also: impl FnOnce(&Report, &History) -> Result<()>,
    ) -> Result<Report> {
        let Self { cluster, recorder, workload, .. } = self;
        workload.stop().await?;
        for node in cluster.nodes() {
            if let Some(status) = cluster.machine(node).exited()
                && !was_killed(status)
            {
                let log = cluster.machine(node).output()?;
                let last = log.lines().last().unwrap_or_default().to_owned();
                anyhow::bail!("node {node} exited unexpectedly, {status}: {last}");
            }
        }
        let report = readback::verify(&cluster, &recorder, &DirectLoad::logs()).await?;
        also(&report, &recorder.history()?)?;
        cluster.finish();
        Ok(report)
    }
}
