//! Commands of `quorate`, each as a process of its own.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use quorate_kit::exit::Failure;
use quorate_local::{Process, program, usage::peak_resident_bytes};

use crate::local_cluster::Cluster;

/// How often a command is checked. Its times are late by up to this much.
pub const CHECK_EVERY: Duration = Duration::from_millis(10);

/// The `quorate` next to this program, without the user's profile.
pub fn quorate(words: &[&str]) -> Result<Command, Failure> {
    let found = program::sibling("quorate", "cargo build --release -p quorate-cluster");
    let path = found.map_err(|e| Failure::refused(e.to_string()))?;
    let mut command = program::command(path);
    command.args(words).args(["--profile", "/dev/null", "--output", "json"]);
    Ok(command)
}

/// A command that runs. It is killed when this is dropped.
pub struct Child {
    name: &'static str,
    process: Process,
    began: Instant,
    peak_bytes: u64,
}

impl Child {
    /// Starts a command for this cluster. Its stdout and stderr go to the file `output`.
    pub fn start(
        name: &'static str,
        mut command: Command,
        cluster: &Cluster,
        output: PathBuf,
    ) -> Result<Self, Failure> {
        command.arg("--endpoints").arg(cluster.endpoints().join(","));
        let process = Process::new(output);
        let mut child = Self { name, process, began: Instant::now(), peak_bytes: 0 };
        child.process.start(command).map_err(|e| child.failed(&e))?;
        Ok(child)
    }

    /// Notes its peak memory, and returns whether it still runs.
    pub fn check(&mut self) -> bool {
        // This fails once it has exited.
        if let Ok(bytes) = self.process.id().and_then(peak_resident_bytes) {
            self.peak_bytes = bytes;
        }
        self.process.is_running()
    }

    /// Its peak resident memory at the last check.
    pub fn peak_mib(&self) -> f64 {
        self.peak_bytes as f64 / f64::from(1 << 20)
    }

    /// Its processor time so far.
    pub fn cpu(&self) -> Result<Duration, Failure> {
        Ok(self.process.usage().map_err(|e| self.failed(&e))?.cpu)
    }

    /// Its stdout and stderr so far.
    pub fn output(&self) -> Result<String, Failure> {
        self.process.output().map_err(|e| self.failed(&e))
    }

    /// Waits until it has succeeded, and returns how many seconds it ran.
    pub async fn finish(&mut self) -> Result<f64, Failure> {
        while self.check() {
            tokio::time::sleep(CHECK_EVERY).await;
        }
        let seconds = self.began.elapsed().as_secs_f64();
        let status = self.process.wait().await;
        match status.map_err(|e| self.failed(&e))? {
            status if status.success() => Ok(seconds),
            status => Err(self.failed(&status)),
        }
    }

    /// The failure, with the end of its output.
    pub fn failed(&self, why: &dyn std::fmt::Display) -> Failure {
        Failure::refused(format!("quorate {}: {why}\n{}", self.name, self.process.last_lines(12)))
    }
}
