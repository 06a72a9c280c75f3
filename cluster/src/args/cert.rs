//! `quorate cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use uuid::Uuid;

/// Make and check the certificates of a cluster.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  quorate cert init\n  quorate cert node 1 --address node1.example\n  \
    quorate cert client root\n  quorate cert check"
)]
pub struct CertArgs {
    /// The command.
    #[command(subcommand)]
    pub command: CertCommand,
}

/// `quorate cert ...`.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Make the authority that issues a cluster's certificates
    Init(InitArgs),
    /// Issue a node's certificate
    Node(NodeArgs),
    /// Issue a client's certificate
    Client(ClientArgs),
    /// Show what certificates say
    Show(ShowArgs),
    /// Issue certificates anew, with new keys and a new end date
    Renew(RenewArgs),
    /// Check that certificates, keys and authorities fit together and are valid
    Check(CheckArgs),
}

/// Where the files are, and how long a certificate is valid.
#[derive(Clone, Debug, Args)]
pub struct Issuing {
    /// The directory with ca.pem, for the new files [default: certs; without that, the one of quorate-node init]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// The authority's key [default: ca.key in the same directory]
    #[arg(long, value_name = "FILE")]
    pub authority_key: Option<PathBuf>,
    /// How many days the certificate is valid
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = value_parser!(u32).range(1..=36_500))]
    pub days: u32,
    /// Overwrite existing files
    #[arg(long)]
    pub force: bool,
}

/// Make the authority that issues a cluster's certificates.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate cert init\n  \
    quorate cert init --dir /secure/quorate --cluster-id 4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10\n\n\
    Writes ca.pem, which every node and client needs, and ca.key, which belongs in a safe place:\n\
    whoever has it can be any node and any client. The cluster's id is in each certificate and has\n\
    to be the same as cluster_id in the nodes' configuration.")]
pub struct InitArgs {
    /// The cluster's id [default: a random one]
    #[arg(long, value_name = "UUID")]
    pub cluster_id: Option<Uuid>,
    /// The directory for the files
    #[arg(long, value_name = "DIR", default_value = "certs")]
    pub dir: PathBuf,
    /// How many days the authority is valid
    #[arg(long, value_name = "N", default_value_t = 3650, value_parser = value_parser!(u32).range(1..=36_500))]
    pub days: u32,
    /// Overwrite existing files; certificates of the old authority are then worth nothing
    #[arg(long)]
    pub force: bool,
}

/// Issue a node's certificate.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate cert node 1 --address node1.example --address 10.0.0.1\n\n\
    Writes node-1.pem and node-1.key. Other nodes and the clients of Quorate accept the node at every\n\
    address. Other gRPC clients, browsers and metrics collectors need the names and IP addresses by\n\
    which they call it.")]
pub struct NodeArgs {
    /// The node's id
    #[arg(value_parser = value_parser!(u64).range(1..))]
    pub id: u64,
    /// A DNS name or IP address by which the node is called; can be repeated
    #[arg(long = "address", value_name = "HOST")]
    pub addresses: Vec<String>,
    /// The files
    #[command(flatten)]
    pub issuing: Issuing,
}

/// Issue a client's certificate.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate cert client root\n  \
    quorate cert client billing --days 30 --authority-key /media/safe/ca.key\n\n\
    Writes client-NAME.pem and client-NAME.key. The certificate says only who the client is; quorate\n\
    access add says what it may do.")]
pub struct ClientArgs {
    /// The name of its principal: letters, digits, '.', '_' and '-'
    pub name: String,
    /// The files
    #[command(flatten)]
    pub issuing: Issuing,
}

/// Show what certificates say.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate cert show certs/node-1.pem\n  \
    quorate cert show certs/ca.pem --output json")]
pub struct ShowArgs {
    /// PEM files
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

/// Issue certificates anew.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  quorate cert renew certs/node-1.pem certs/node-2.pem\n\n\
    The new certificate says the same as the old one and has a new key; both files are replaced.\n\
    Nodes and clients take new files into use by themselves, within seconds.")]
pub struct RenewArgs {
    /// Certificates, with their keys next to them; ca.pem has to be in the same directory
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The authority's key [default: ca.key in the same directory]
    #[arg(long, value_name = "FILE")]
    pub authority_key: Option<PathBuf>,
    /// How many days the certificates are valid [default: as many as before, at least 365]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=36_500))]
    pub days: Option<u32>,
}

/// Check that certificates, keys and authorities fit together and are valid.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate cert check\n  \
    quorate cert check /etc/quorate/node-1.pem --min-days 30\n\n\
    The exit code is 1 if something is wrong. The list shows which authority issued each certificate:\n\
    an old authority can be removed from ca.pem when no certificate in use is from it.")]
pub struct CheckArgs {
    /// Certificates, with their keys next to them [default: all in certs; without that, those of quorate-node init]
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The authorities [default: ca.pem in the directory of the certificate]
    #[arg(long, value_name = "FILE")]
    pub authorities: Option<PathBuf>,
    /// Complain if a certificate is valid for fewer days
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub min_days: u32,
}
