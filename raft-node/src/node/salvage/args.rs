//! The command line of `salvage`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// `quorate-node salvage`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  quorate-node salvage --config /etc/quorate/node1.toml
  quorate-node salvage --config node1.toml --listen 127.0.0.1:7401 --scratch-dir /mnt/spare

Use this when the disks of a majority are lost. Stop the surviving node first. The command applies
the node's whole Raft log to a copy of its state, and serves the result for `quorate restore
--survivors` and for reads, until Ctrl-C stops it. It contacts no other node, and leaves the node's
data unchanged.

It prints the path of a profile for `quorate`. On a secured cluster, only the token in that profile
is accepted. Run as root, it continues as the user who owns the data.

Exit codes:
  0   stopped by SIGTERM or SIGINT
  70  internal error
  74  no group can be read, or there is too little disk space
  75  the node still runs, or the port is in use
  78  the flags, the configuration or the data directory are wrong")]
pub struct SalvageArgs {
    /// The node's configuration file (TOML) [env: QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set one key, as when the node is started; may be repeated
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
    /// Address to serve on; port 0 picks a free one [default: listen.client, with a port that is
    /// 300 higher]
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse)]
    pub listen: Option<Address>,
    /// An existing directory for temporary files [default: the data directory]
    #[arg(long, value_name = "DIR")]
    pub scratch_dir: Option<PathBuf>,
    /// Serve the replicas that `quorate restore --group` has set aside, instead of the current ones
    #[arg(long)]
    pub before_restore: bool,
    /// Output format: table (for people) or json (one line, for programs)
    #[arg(long, value_enum, default_value_t, value_name = "FORM", hide_possible_values = true)]
    pub output: Output,
}

/// The form of the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    #[default]
    Table,
    Json,
}

/// `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// An IPv6 address keeps its brackets.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        let parsed = parts.and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)));
        let (host, port) = parsed.ok_or("expected HOST:PORT, for example 127.0.0.1:7401")?;
        Ok(Self { host, port })
    }
}
