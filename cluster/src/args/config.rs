//! `quorate config ...`.

use clap::{Args, Subcommand};
use quorate_kit::local_config::LocalArgs;

/// Write configuration files.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  quorate config local --nodes 3 --dir .run")]
pub struct ConfigArgs {
    #[command(subcommand)]
    pub command: ConfigCommand,
}

/// `quorate config ...`.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Configure a cluster whose nodes all run on this machine
    #[command(after_help = "Example:\n  \
        quorate config local --nodes 3 --dir .run\n\n\
        Writes .run/node1.toml, .run/node2.toml and .run/node3.toml, and prints the commands \
        that start the nodes. They listen on 127.0.0.1 only. The first node serves clients on \
        the base port, the second on the next one, and so on; a node's port for the other nodes \
        is 100 higher, its port for HTTP 200 higher.")]
    Local(LocalArgs),
}
