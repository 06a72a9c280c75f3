//! The arguments of `quorate gateway`.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use quorate_kit::service::Admission;

use super::origins::{self, Origin};

/// The options for HTTP, and those about callers' credentials.
#[derive(Clone, Debug, Args)]
pub struct GatewayArgs {
    /// Serve HTTP on this address [default: 127.0.0.1:7180; with --kafka, no HTTP]
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<SocketAddr>,
    /// Serve HTTPS instead, with this certificate (PEM); quorate cert client NAME --address HOST issues one
    #[arg(long, value_name = "FILE", requires = "http_key")]
    pub http_certificate: Option<PathBuf>,
    /// The private key of that certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "http_certificate")]
    pub http_key: Option<PathBuf>,
    /// The authority that issued that certificate, if it isn't the cluster's (PEM)
    #[arg(long, value_name = "FILE", requires = "http_certificate")]
    pub http_ca: Option<PathBuf>,
    /// Accept requests from web pages from this origin, such as https://app.example.com; can be
    /// repeated. Without it, browsers can use the gateway only from pages of its own address
    #[allow(rustdoc::bare_urls, reason = "this is a help text")]
    #[arg(long = "allow-origin", value_name = "ORIGIN", value_parser = origins::parse)]
    pub allowed_origins: Vec<Origin>,
    #[command(flatten)]
    pub admission: Admission,
}

impl GatewayArgs {
    /// Where HTTP is served.
    pub(crate) fn address(&self) -> SocketAddr {
        self.listen.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 7180)))
    }
}
