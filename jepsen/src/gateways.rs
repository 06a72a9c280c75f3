//! Several Kafka gateways of one cluster, and faults that hit them.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use quorate_jepsen_core::seed::Seed;
use quorate_local::{Ports, Process};

use crate::{finding::Unhealthy, record::Recorder, sdk::gateway_command, wait::TIMEOUT};

/// The history's note of a kill begins like this.
pub const KILLED: &str = "kill gateway";
/// The history's note of a pause begins like this.
pub const PAUSED: &str = "pause gateway";

const COUNT: u16 = 3;

/// How long faults last, in turns. The longest outlasts a gateway's lease of six seconds, so that its partitions and
/// groups move to the others.
const LENGTHS_MS: [u64; 3] = [200, 9_000, 2_000];

const POLL: Duration = Duration::from_millis(50);

/// Running gateways, which are killed when this is dropped.
#[derive(Debug)]
pub struct Gateways {
    processes: Vec<Process>,
    ports: Ports,
    nodes: String,
}

impl Gateways {
    /// Starts gateways to these nodes, and waits until they listen. Their logs go into `dir`.
    ///
    /// # Errors
    /// One can't be started.
    pub async fn start(nodes: &str, dir: &Path) -> Result<Self> {
        let processes = (1..=COUNT).map(|id| Process::new(dir.join(format!("gateway{id}.log"))));
        let (ports, nodes) = (Ports::reserve(COUNT)?, nodes.to_owned());
        let mut gateways = Self { processes: processes.collect(), ports, nodes };
        for at in 0..gateways.processes.len() {
            gateways.start_one(at).await?;
        }
        Ok(gateways)
    }

    /// Their addresses, separated by commas.
    #[must_use]
    pub fn addresses(&self) -> String {
        (0..self.processes.len()).map(|at| self.address(at)).collect::<Vec<_>>().join(",")
    }

    fn address(&self, at: usize) -> String {
        format!("127.0.0.1:{}", usize::from(self.ports.first()) + at)
    }

    async fn start_one(&mut self, at: usize) -> Result<()> {
        let (address, id) = (self.address(at), (at + 1).to_string());
        let mut command = gateway_command()?;
        command.args(["--endpoints", &self.nodes, "--kafka", &address, "--broker-id", &id]);
        self.processes[at].start(command)?;
        let began = Instant::now();
        while !self.processes[at].output()?.contains("listening for Kafka clients") {
            self.check_alive()?;
            ensure!(began.elapsed() < TIMEOUT, Unhealthy(format!("gateway {id} does not listen")));
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// # Errors
    /// [`Unhealthy`]: a gateway has exited without being killed.
    pub fn check_alive(&self) -> Result<()> {
        for (id, process) in (1..).zip(&self.processes) {
            if let Some(status) = process.exited() {
                let why = format!("gateway {id} exited with {status}: {}", process.last_lines(5));
                return Err(Unhealthy(why).into());
            }
        }
        Ok(())
    }

    /// Kills and pauses one gateway at a time, whatever happens to the nodes, until `stop` is set. All gateways run
    /// when this returns them.
    ///
    /// # Errors
    /// One has exited, or does not start again.
    pub async fn disturb(
        mut self,
        mut seed: Seed,
        recorder: Recorder,
        stop: Arc<AtomicBool>,
    ) -> Result<Self> {
        // There are two faults and three lengths, so six turns have every combination.
        for (turn, for_ms) in LENGTHS_MS.into_iter().cycle().enumerate() {
            wait(1_000 + seed.below(2_000), &stop).await;
            self.check_alive()?;
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let at = seed.below(COUNT.into()) as usize;
            if turn.is_multiple_of(2) {
                self.processes[at].kill()?;
                recorder.fault(format!("{KILLED} {} for {for_ms} ms", at + 1));
                wait(for_ms, &stop).await;
                self.start_one(at).await?;
            } else {
                self.processes[at].pause()?;
                recorder.fault(format!("{PAUSED} {} for {for_ms} ms", at + 1));
                wait(for_ms, &stop).await;
                self.processes[at].resume()?;
            }
            recorder.fault(format!("gateway {} is back", at + 1));
        }
        Ok(self)
    }
}

/// Waits for this long, or until `stop` is set.
async fn wait(ms: u64, stop: &AtomicBool) {
    let end = Instant::now() + Duration::from_millis(ms);
    while Instant::now() < end && !stop.load(Ordering::Relaxed) {
        tokio::time::sleep(POLL).await;
    }
}
