//! The options of `quorate gateway` for Kafka's protocol.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use clap::{Args, value_parser};
use quorate_kit::{
    consistency::{Consistency, parse_consistency},
    output::units,
};

use crate::{brokers::Address, groups::SESSION_TIMEOUT_MS, listeners::NamedListener};

/// Options for Kafka clients.
#[derive(Clone, Debug, Args)]
pub struct KafkaArgs {
    /// Serve Kafka's protocol on this address, such as 127.0.0.1:9092
    #[arg(long = "kafka", id = "kafka", value_name = "ADDRESS", help_heading = "Kafka")]
    #[arg(value_parser = parse_listener)]
    pub address: Option<SocketAddr>,
    /// The address at which Kafka clients reach this gateway; each gateway needs its own [default: that of --kafka]
    #[arg(long, value_name = "HOST:PORT", requires = "kafka", help_heading = "Kafka")]
    pub(crate) advertise: Option<Address>,
    /// Also serve Kafka's protocol on a named listener, for the clients of another network; can be
    /// repeated. Give every gateway the same names. Options, separated by commas: advertise=HOST:PORT;
    /// login=required, certificate or optional; certificate=FILE, key=FILE and ca=FILE, or tls=off
    /// [default: the security of --kafka]
    #[arg(long = "kafka-listener", value_name = "NAME=ADDRESS[,OPTION...]")]
    #[arg(requires = "kafka", help_heading = "Kafka")]
    pub(crate) kafka_listeners: Vec<NamedListener>,
    /// This gateway's number among the brokers [default: the one that its address had, or a free one]
    #[arg(long, value_name = "N", requires = "kafka", help_heading = "Kafka")]
    #[arg(value_parser = value_parser!(i32).range(0..))]
    pub(crate) broker_id: Option<i32>,
    /// How fresh a mirror's copies must be for Kafka clients. With bounded:TIME (bounded:10m) or
    /// eventual, they can read while the link is down [default: linearizable]
    #[arg(long, value_name = "LEVEL", requires = "kafka", help_heading = "Kafka")]
    #[arg(value_parser = parse_consistency)]
    pub(crate) mirror_consistency: Option<Consistency>,
    /// Remove a member with group.protocol=consumer that has been silent for this long, such as 10s.
    /// Classic members set session.timeout.ms themselves [default: 45s]
    #[arg(long, value_name = "TIME", requires = "kafka", help_heading = "Kafka")]
    #[arg(value_parser = parse_session_timeout)]
    pub(crate) kafka_session_timeout: Option<Duration>,
    /// Serve transactions, for exactly-once processing; give it to every gateway. Two things differ from Kafka: the
    /// offsets in a transaction's Produce answers can be too low, and transactions enter a partition in the order of
    /// their commits, not in that of their records
    #[arg(long, requires = "kafka", help_heading = "Kafka")]
    pub(crate) kafka_transactions: bool,
    /// Use TLS, with this certificate (PEM); quorate cert client NAME --address HOST issues one
    #[arg(long, value_name = "FILE", requires_all = ["kafka", "kafka_key"], help_heading = "Kafka")]
    pub(crate) kafka_certificate: Option<PathBuf>,
    /// The private key of that certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "kafka_certificate", help_heading = "Kafka")]
    pub(crate) kafka_key: Option<PathBuf>,
    /// The authority that issued that certificate, if it isn't the cluster's (PEM). Clients' certificates are
    /// still verified against --ca
    #[arg(long, value_name = "FILE", requires = "kafka_certificate", help_heading = "Kafka")]
    pub(crate) kafka_ca: Option<PathBuf>,
    /// Refuse the clients' certificates in this revocation list (PEM), like the nodes' setting tls.crl
    #[arg(long, value_name = "FILE", requires = "kafka", help_heading = "Kafka")]
    pub(crate) kafka_crl: Option<PathBuf>,
}

fn parse_session_timeout(text: &str) -> Result<Duration, String> {
    let timeout = units::parse_duration(text)?;
    if i32::try_from(timeout.as_millis()).is_ok_and(|ms| SESSION_TIMEOUT_MS.contains(&ms)) {
        return Ok(timeout);
    }
    Err("expected a time from 1s to 30m".to_owned())
}

/// clap parser.
fn parse_listener(text: &str) -> Result<SocketAddr, &'static str> {
    socket_address(text)
        .ok_or("expected IP:PORT, such as 127.0.0.1:9092. Give a host's name with --advertise")
}

/// An address to listen on. Kafka's users are used to `localhost:9092`.
pub(crate) fn socket_address(text: &str) -> Option<SocketAddr> {
    match text.strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}").parse().ok(),
        None => text.parse().ok(),
    }
}
