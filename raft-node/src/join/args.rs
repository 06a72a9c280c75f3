//! The command lines of `init`, `join`, `join-token` and `rebuild`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand, value_parser};

use super::{services::Services, token::JoinToken};
use crate::config::is_zone;

/// The port for clients. Those for peers and for HTTP are 100 and 200 higher.
pub(super) const BASE_PORT: u16 = 7101;

/// So that the other two ports exist.
const LAST_BASE_PORT: i64 = u16::MAX as i64 - 200;

/// The commands of `quorate-node`. Without one, it runs a node that has a configuration.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Create a secured cluster, with this machine as its first node, and run the node
    Init(InitArgs),
    /// Add this machine to the cluster that issued a join token, and run the node
    Join(JoinArgs),
    /// Create another join token, on the machine where the cluster was created
    JoinToken(TokenArgs),
}

/// `quorate-node rebuild`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  quorate-node rebuild --config /etc/quorate/node1.toml
  quorate-node rebuild --config /etc/quorate/node1.toml --delete-old-data

Use this when a node's disk is lost or damaged, or its state differs from the others'. Stop the
node first, and start it afterwards: it copies all data from the others and becomes a voter
with a new id. Its configuration doesn't change. With placement, it gets only its share of the
groups, and none while placement is paused.

The other nodes allow it only if a majority is up and current without this node, and no other
node is joining the cluster. Otherwise the data is not touched. The old data is kept next
to the data directory.

If the node's certificate names its id, it gets a new one. To issue it, this node or one of the
others needs the authority's key next to tls.ca, as for `quorate-node join`.

Exit codes:
  0   the node can be started
  74  the storage failed
  75  the others don't allow it yet, or the node still runs; its data was not touched
  78  the flags, the configuration or the data directory are wrong; its data was not touched")]
pub struct RebuildArgs {
    /// The node's configuration file (TOML) [env: QUORATE_CONFIG]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set one key, as when the node is started; may be repeated
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
    /// Client address of another node, if this node knows none; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub ask: Vec<String>,
    /// Delete the old data instead of keeping it next to the data directory
    #[arg(long)]
    pub delete_old_data: bool,
}

/// Where a new node is reached, and where its files are.
#[derive(Clone, Debug, Args)]
pub struct NodeArgs {
    /// IP address or DNS name that other nodes and clients use to reach this machine
    #[arg(long, value_name = "HOST")]
    pub address: String,
    /// Client port; the peer and HTTP ports are 100 and 200 higher
    #[arg(long, value_name = "PORT", default_value_t = BASE_PORT, value_parser = value_parser!(u16).range(1..=LAST_BASE_PORT))]
    pub base_port: u16,
    /// This machine's zone, for example a data centre
    #[arg(long, value_name = "NAME", value_parser = zone)]
    pub zone: Option<String>,
    /// A directory for all files [default: /etc/quorate and /var/lib/quorate for root, else
    /// ~/.quorate]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Only write the node's files
    #[arg(long)]
    pub no_start: bool,
    /// Run the node and these services under systemd, separated by commas. The command can be
    /// repeated: it adds services, updates their list of nodes, and renews certificates that expire
    /// within 30 days
    ///
    /// node: only the node. kafka: a gateway for Kafka's clients; kafka=transactions also serves
    /// transactions. console: the HTTP gateway and its console, with HTTPS. archive=LOCATION: the
    /// archiver, with a folder or s3://BUCKET/PREFIX. metrics: let other machines scrape these
    /// services, without TLS or a login. prometheus: metrics, and a configuration for Prometheus in
    /// /etc/prometheus/quorate.yml
    #[arg(long, value_name = "LIST", conflicts_with_all = ["dir", "no_start"])]
    pub services: Option<Services>,
}

/// The limits of a new join token.
#[derive(Clone, Debug, Args)]
pub struct Validity {
    /// How long the join token is valid, for example 30m, 1h or 2d
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    pub valid: Duration,
    /// How many nodes can join with the token
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u32).range(1..=98))]
    pub nodes: u32,
}

/// `quorate-node init`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  quorate-node init --address 10.0.0.1
  quorate-node init --address 10.0.0.1 --services kafka,console,prometheus
  quorate-node init --address db1.example --nodes 4 --valid 1d
  quorate-node init --address 127.0.0.1 --base-port 8101 --dir /tmp/quorate-1

Creates the cluster's certificate authority, the certificates of this node and of the administrator
\"root\", a configuration, and a profile for `quorate status` and other commands. No existing file is
overwritten. Then it prints the command for the other machines and runs the node, until Ctrl-C stops
it. To start it again: quorate-node --config DIR/node.toml

With --services, it also creates the principals kafka, gateway and archiver, and the machines that
join with its token can get certificates for them.")]
pub struct InitArgs {
    /// The node
    #[command(flatten)]
    pub node: NodeArgs,
    /// The number of Raft groups; `quorate group split` adds more later
    #[arg(long, value_name = "N", env = "QUORATE_GROUPS", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub groups: u32,
    /// The join token
    #[command(flatten)]
    pub validity: Validity,
}

/// `quorate-node join`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  quorate-node join quorate-join.v1.… --address 10.0.0.2
  quorate-node join quorate-join.v1.… --address 10.0.0.3 --services kafka,archive=/mnt/backup/quorate

The token is in the output of `quorate-node init`. The cluster gives this node an id and a certificate;
the key of the certificate never leaves this machine. The node then copies all data, becomes a voter,
and runs until Ctrl-C stops it. To start it again: quorate-node --config DIR/node.toml")]
pub struct JoinArgs {
    /// The join token
    pub token: JoinToken,
    /// The node
    #[command(flatten)]
    pub node: NodeArgs,
}

/// `quorate-node join-token`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  quorate-node join-token
  quorate-node join-token --nodes 1 --valid 10m
  quorate-node join-token --nodes 1 --services kafka,archive

The node on this machine must be running when others join with the token, and the authority's key must be
next to tls.ca of its configuration.")]
pub struct TokenArgs {
    /// The --dir of `quorate-node init`
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Also let the token get certificates for these services of `quorate-node join`, and create
    /// their principals. A machine that has joined already counts as a node when it gets them
    #[arg(long, value_name = "LIST")]
    pub services: Option<Services>,
    /// The token
    #[command(flatten)]
    pub validity: Validity,
}

fn zone(text: &str) -> Result<String, String> {
    match is_zone(text) {
        true => Ok(text.to_owned()),
        false => Err("expected up to 32 letters, digits, '-', '_' and '.'".to_owned()),
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let time = quorate_units::duration::parse(text)
        .map_err(|_| "expected a time with a unit, for example 30m, 1h 30m or 2d")?;
    if time.as_secs() < 1 {
        return Err("the token must be valid for at least a second".to_owned());
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_a_unit() {
        let seconds = |text| duration(text).map(|time| time.as_secs());
        assert_eq!([seconds("90s"), seconds("2m"), seconds("1h")], [Ok(90), Ok(120), Ok(3600)]);
        assert_eq!(seconds("2d"), Ok(172_800));
        assert_eq!([seconds("1.5h"), seconds("1h 30m")], [Ok(5400), Ok(5400)]);
        assert_eq!(seconds("1w"), seconds("7d"));
        for (unit, length) in [("s", 1), ("m", 60), ("h", 3600), ("d", 86_400)] {
            let length = Duration::from_secs(length);
            assert_eq!(duration(&format!("+07{unit}")), Ok(length * 7));
            assert_eq!(duration(&format!("{}{unit}", u32::MAX)), Ok(length * u32::MAX));
        }
        for bad in ["", "1", "h", "-1h", "1h ago", "0m", "0d", "5ms", "1mo", "99999999999d"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
