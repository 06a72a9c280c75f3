//! The options that all services have.

use std::net::SocketAddr;

use clap::{Args, ValueEnum};

use super::logging;

/// How a service is monitored.
#[derive(Clone, Debug, Default, Args)]
pub struct ServiceArgs {
    /// Serve /metrics, /livez and /readyz on this address, over plain HTTP. The service then also
    /// waits at its start for credentials that are accepted, instead of exiting
    #[arg(long, value_name = "ADDRESS", help_heading = "Monitoring")]
    pub metrics: Option<SocketAddr>,
    /// What to log: off, error, warn, info, debug or trace, optionally followed by levels for
    /// modules, such as info,quorate_client=debug [default: info]
    #[arg(long, value_name = "FILTER", value_parser = logging::parse_level)]
    #[arg(help_heading = "Monitoring")]
    pub log_level: Option<String>,
    /// Format of the lines on stderr: text, or json for one object a line
    #[arg(long, value_enum, value_name = "FORM", hide_possible_values = true)]
    #[arg(help_heading = "Monitoring")]
    pub log_format: Option<LogFormat>,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// For people
    Text,
    /// One JSON object a line
    Json,
}
