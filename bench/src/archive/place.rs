//! The place of one archive, and the commands that work on it, each as a process of its own.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use quorate_kit::exit::Failure;
use quorate_local::{Process, program, usage::peak_resident_bytes};
use serde::Deserialize;

use crate::{args::ArchiveArgs, data::Data, local_cluster::Cluster};

/// How often a command is checked. Its times are late by up to this much.
pub const CHECK_EVERY: Duration = Duration::from_millis(10);

/// An empty folder or prefix. A folder is removed when this is dropped.
pub struct Place {
    url: String,
    /// For the commands' output, and the folder.
    data: Data,
}

impl Place {
    pub fn new(args: &ArchiveArgs) -> Result<Self, Failure> {
        let data = Data::make(&args.cluster.data, "archive")?;
        let url = match &args.to {
            Some(url) => format!("{}/{}", url.trim_end_matches('/'), uuid::Uuid::new_v4().simple()),
            None => data.path().join("objects").display().to_string(),
        };
        Ok(Self { url, data })
    }

    /// Starts nodes that can read from this archive.
    pub async fn cluster(&self, args: &ArchiveArgs) -> Result<Cluster, Failure> {
        let mut nodes = args.cluster.clone();
        nodes.settings.push(format!("archive.url={}", self.url));
        Cluster::start(&nodes, "archived").await
    }

    /// Starts `quorate archive run`.
    pub fn archive(&self, cluster: &Cluster, options: &[&str]) -> Result<Child, Failure> {
        let mut command = quorate(&["archive", "run", "--to", &self.url])?;
        command.args(options);
        self.start("archive run", command, cluster)
    }

    /// Starts `quorate restore`.
    pub fn restore(&self, cluster: &Cluster) -> Result<Child, Failure> {
        self.start("restore", quorate(&["restore", "--from", &self.url, "--yes"])?, cluster)
    }

    /// Verifies the archive, and returns the size of its objects.
    pub async fn verify(&self) -> Result<u64, Failure> {
        #[derive(Deserialize)]
        struct Verified {
            bytes: u64,
        }
        let failed = |why: String| Failure::refused(format!("quorate archive verify: {why}"));
        let mut verify = tokio::process::Command::from(quorate(&["archive", "verify", &self.url])?);
        let ended = verify.kill_on_drop(true).output().await.map_err(|e| failed(e.to_string()))?;
        if !ended.status.success() {
            let said = [ended.stdout, ended.stderr].concat();
            return Err(failed(format!("{}: {}", ended.status, String::from_utf8_lossy(&said))));
        }
        let verified = serde_json::from_slice::<Verified>(&ended.stdout);
        Ok(verified.map_err(|e| failed(e.to_string()))?.bytes)
    }

    fn start(
        &self,
        name: &'static str,
        mut command: Command,
        cluster: &Cluster,
    ) -> Result<Child, Failure> {
        command.arg("--endpoints").arg(cluster.endpoints().join(","));
        let process = Process::new(self.data.path().join("output"));
        let mut child = Child { name, process, began: Instant::now(), peak_bytes: 0 };
        child.process.start(command).map_err(|e| child.failed(&e))?;
        Ok(child)
    }
}

/// This program, without the user's profile.
fn quorate(words: &[&str]) -> Result<Command, Failure> {
    let this = std::env::current_exe();
    let this = this.map_err(|e| Failure::refused(format!("can't find this program: {e}")))?;
    let mut command = program::command(this);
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
