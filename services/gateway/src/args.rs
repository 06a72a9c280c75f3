//! The arguments of `quorate gateway`.

use std::net::SocketAddr;

use clap::Args;

use super::origins::{self, Origin};

/// Serve the cluster over HTTP.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate gateway\n  \
    quorate gateway --allow-origin http://localhost:3000\n  \
    quorate gateway --listen 0.0.0.0:7180 --require-token\n\n\
    Then open http://localhost:7180 for the console, or call it from any program:\n  \
    curl -H 'Content-Type: text/plain' --data-binary @orders.txt localhost:7180/v1/logs/orders/records\n\n\
    A caller that sends 'Authorization: Bearer TOKEN' is authenticated with that token. All \
    other callers use the certificate or token of this command (--certificate, --token-file, or \
    the profile). The gateway keeps no state: run as many as you like. After Ctrl-C, it finishes \
    the requests in progress and exits.")]
pub struct GatewayArgs {
    /// Listen on this address
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7180")]
    pub listen: SocketAddr,
    /// Accept requests from web pages from this origin, such as https://app.example.com; can be
    /// repeated. Without it, browsers can use the gateway only from pages of its own address
    #[allow(rustdoc::bare_urls, reason = "this is a help text")]
    #[arg(long = "allow-origin", value_name = "ORIGIN", value_parser = origins::parse)]
    pub allowed_origins: Vec<Origin>,
    /// Refuse callers that send no token
    #[arg(long)]
    pub require_token: bool,
    /// Let callers on other machines use the certificate or token of this command
    #[arg(long, conflicts_with = "require_token")]
    pub share_credentials: bool,
}
