//! The arguments of `quorate dev`.

use std::{
    ffi::OsString,
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
};

use clap::{Args, value_parser};
use quorate_gateway::{Origin, parse_origin};

/// Run a complete Quorate on this machine, for development and tests.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate dev\n  \
    quorate dev --dir .quorate --nodes 3\n  \
    quorate dev --free-ports --output json\n  \
    quorate dev -- pytest tests/\n  \
    quorate dev --listen 0.0.0.0    # in a container whose ports are published\n\n\
    Starts a node and a gateway for Kafka, HTTP and the console, without TLS or authentication, \
    and prints their addresses when they are ready. With --output json, that is one line. When it \
    is stopped or killed, its processes exit, and the data is deleted unless you gave --dir.\n\n\
    COMMAND finds the addresses in QUORATE_ENDPOINTS, QUORATE_URL and KAFKA_BOOTSTRAP_SERVERS. \
    Neither the cluster nor COMMAND uses your profile, credentials or QUORATE_* settings. \
    --timeout limits each step of the start [default: 1m].")]
pub struct DevArgs {
    /// Keep the data in this directory, which must be new, empty, or from an earlier run
    /// [default: a temporary one in TMPDIR]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// How many nodes, up to 9 [default: 1, or as many as --dir has]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=i64::from(DevArgs::MAX_NODES)))]
    pub nodes: Option<u16>,
    /// Choose a free port wherever none is given; always on with COMMAND
    #[arg(long)]
    pub free_ports: bool,
    /// The first node's port for clients; its ports for other nodes and for its status page are 100
    /// and 200 higher [default: 7101]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..=65_000))]
    pub base_port: Option<u16>,
    /// The port for Kafka clients [default: 9092]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub kafka_port: Option<u16>,
    /// Serve Kafka's transactions. The offsets in their Produce answers can be too low, and they enter a partition in
    /// the order of their commits, not in that of their records
    #[arg(long)]
    pub kafka_transactions: bool,
    /// The port for HTTP and the console [default: 7180]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub http_port: Option<u16>,
    /// Listen on this IP address; anyone who can reach it has full access
    #[arg(long, value_name = "IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    pub listen: IpAddr,
    /// The name or IP address at which clients reach this machine
    /// [default: that of --listen; 127.0.0.1 for 0.0.0.0]
    #[arg(long, value_name = "HOST", requires = "listen", value_parser = parse_host)]
    pub advertise: Option<String>,
    /// Accept HTTP requests from web pages from this origin; can be repeated
    #[arg(long = "allow-origin", value_name = "ORIGIN", value_parser = parse_origin)]
    pub allowed_origins: Vec<Origin>,
    /// Run this command when the cluster is ready, then stop and exit with the command's exit code
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

impl DevArgs {
    /// Larger clusters are of no use on one machine.
    pub const MAX_NODES: u16 = 9;
}

/// Returns the host in the form that a port can be appended to.
fn parse_host(text: &str) -> Result<String, &'static str> {
    let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    match text.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err("clients can't connect to this address"),
        Ok(IpAddr::V6(ip)) => Ok(format!("[{ip}]")),
        _ if !text.is_empty() && text.bytes().all(in_name) => Ok(text.to_owned()),
        _ => Err("expected a host name or an IP address, without a port"),
    }
}
