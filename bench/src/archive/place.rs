//! The place of one archive, and the commands that work on it, each as a process of its own.

use std::process::Command;

use quorate_kit::exit::Failure;
use serde::Deserialize;

use crate::{
    args::ArchiveArgs,
    child::{Child, quorate},
    data::Data,
    local_cluster::Cluster,
};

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
        command: Command,
        cluster: &Cluster,
    ) -> Result<Child, Failure> {
        Child::start(name, command, cluster, self.data.path().join("output"))
    }
}
