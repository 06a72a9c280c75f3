//! The addresses of a cluster that is ready, for people and for programs.

use std::{net::SocketAddr, path::PathBuf};

use quorate_kit::shell;
use serde::Serialize;
use uuid::Uuid;

use super::{addresses::Addresses, folder::Folder};

/// An empty profile, which hides the one in the user's home directory.
pub const NO_PROFILE: &str = "/dev/null";

/// Has the field names of `--output json`.
#[derive(Serialize)]
pub struct Summary {
    cluster_id: Uuid,
    /// The nodes' URLs, for the SDKs and the command line.
    pub endpoints: Vec<String>,
    /// `HOST:PORT`, for `bootstrap.servers`.
    pub kafka: String,
    /// The URL of the HTTP gateway and its console.
    pub http: String,
    /// The URL of each node's status page and metrics.
    status_pages: Vec<String>,
    dir: PathBuf,
    temporary: bool,
}

impl Summary {
    pub fn new(addresses: &Addresses, folder: &Folder) -> Self {
        let url = |listener: SocketAddr| format!("http://{}", addresses.advertised(listener));
        Self {
            cluster_id: folder.cluster.id,
            endpoints: addresses.nodes.iter().map(|node| url(node.client)).collect(),
            kafka: addresses.advertised(addresses.kafka),
            http: url(addresses.http),
            status_pages: addresses.nodes.iter().map(|node| url(node.http)).collect(),
            dir: folder.path.clone(),
            temporary: folder.is_temporary(),
        }
    }

    pub fn table(&self) -> String {
        let fate = if self.temporary { "deleted at exit" } else { "kept" };
        let lines = [
            "Quorate is ready.".to_owned(),
            format!("  SDKs, quorate   {}", self.endpoints.join(",")),
            format!("  Kafka           {}", self.kafka),
            format!("  HTTP, console   {}", self.http),
            format!("  status page     {}", self.status_pages[0]),
            format!("  data            {} ({fate})", self.dir.display()),
        ];
        lines.join("\n")
    }

    pub fn next_steps(&self) -> String {
        format!(
            "\nCtrl-C stops it. To use it from another terminal:\n  \
             export QUORATE_ENDPOINTS={} QUORATE_PROFILE={NO_PROFILE}",
            shell::word(&self.endpoints.join(","))
        )
    }
}
