//! `quorate cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use quorate_tls::presented::CertificateId;
use uuid::Uuid;

/// Create, check and revoke the certificates of a cluster.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  quorate cert init\n  quorate cert node 1 --address node1.example\n  \
    quorate cert client root\n  quorate cert check"
)]
pub struct CertArgs {
    #[command(subcommand)]
    pub command: CertCommand,
}

/// `quorate cert ...`.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Create the certificate authority of a cluster
    Init(InitArgs),
    /// Issue a node's certificate
    Node(NodeArgs),
    /// Issue a client's certificate
    Client(ClientArgs),
    /// Show the contents of certificates
    Show(ShowArgs),
    /// Reissue certificates with new keys and a new expiry date
    Renew(RenewArgs),
    /// Check that certificates, keys and authorities match and are valid
    Check(CheckArgs),
    /// Revoke the certificate of a client or a node
    Revoke(RevokeCertificateArgs),
}

/// Where the files are, and how long a certificate is valid.
#[derive(Clone, Debug, Args)]
pub struct Issuing {
    /// The directory with ca.pem, for the new files [default: certs if it exists, otherwise the
    /// directory that quorate-node init created]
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

/// Create the certificate authority of a cluster.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate cert init\n  \
    quorate cert init --dir /secure/quorate --cluster-id 4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10\n\n\
    Writes ca.pem, which every node and client needs, and ca.key, which must be kept secret: \
    anyone who has it can impersonate any node or client. The cluster's id is in each \
    certificate and has to be the same as cluster_id in the nodes' configuration.")]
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
    /// Overwrite existing files; the new authority won't trust certificates from the old one
    #[arg(long)]
    pub force: bool,
}

/// Issue a node's certificate.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate cert node 1 --address node1.example --address 10.0.0.1\n\n\
    Writes node-1.pem and node-1.key. Other nodes and Quorate's own clients accept the \
    certificate at any address. For other gRPC clients, browsers and metrics collectors, list \
    each name and IP address that they connect to.")]
pub struct NodeArgs {
    /// The node's id
    #[arg(value_parser = value_parser!(u64).range(1..))]
    pub id: u64,
    /// A DNS name or IP address of the node; can be repeated
    #[arg(long = "address", value_name = "HOST")]
    pub addresses: Vec<String>,
    #[command(flatten)]
    pub issuing: Issuing,
}

/// Issue a client's certificate.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate cert client root\n  \
    quorate cert client billing --days 30 --authority-key /media/safe/ca.key\n  \
    quorate cert client kafka --address kafka1.example\n\n\
    Writes client-NAME.pem and client-NAME.key. The certificate only identifies the client; \
    grant permissions with quorate access add.")]
pub struct ClientArgs {
    /// The name of its principal: letters, digits, '.', '_' and '-'
    pub name: String,
    /// A DNS name or IP address at which the client accepts connections itself, as a Kafka gateway does;
    /// can be repeated
    #[arg(long = "address", value_name = "HOST")]
    pub addresses: Vec<String>,
    #[command(flatten)]
    pub issuing: Issuing,
}

/// Show the contents of certificates.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  quorate cert show certs/node-1.pem\n  \
    quorate cert show certs/ca.pem --output json")]
pub struct ShowArgs {
    /// PEM files
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

/// Reissue certificates.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate cert renew certs/node-1.pem certs/node-2.pem\n\n\
    The new certificate has the same identity as the old one, and a new key; both files are \
    replaced, and keep their owner and permissions. Nodes reload them within seconds, and clients \
    for their next connection. The old certificate stays valid until it expires or is revoked. \
    A certificate that is revoked, in the cluster or by a list in its directory (*.crl), is left \
    out, and the exit code is 1. So is a client's certificate about which the cluster can't be \
    asked, which needs the permission access.")]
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
    /// Renew a client's certificate although the cluster can't tell whether it was revoked
    #[arg(long)]
    pub force: bool,
}

/// Check that certificates, keys and authorities match and are valid.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate cert check\n  \
    quorate cert check /etc/quorate/node-1.pem --min-days 30\n\n\
    The exit code is 1 if something is wrong. The list shows which authority issued each \
    certificate: an old authority can be removed from ca.pem when no certificate in use is from \
    it. Revocations are looked up in the lists in a certificate's directory (*.crl), and in the \
    cluster, which needs the permission access. If the cluster can't be asked, there is a warning.")]
pub struct CheckArgs {
    /// Certificates, with their keys next to them [default: all in certs if it exists, otherwise
    /// those that quorate-node init created]
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The authorities [default: ca.pem in the directory of the certificate]
    #[arg(long, value_name = "FILE")]
    pub authorities: Option<PathBuf>,
    /// Fail if a certificate expires within this many days
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub min_days: u32,
}

/// Revoke the certificate of a client or a node.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate cert revoke certs/client-billing.pem\n  \
    quorate cert revoke old-node-2.pem\n  \
    quorate cert revoke --principal billing --id 3fa2c1d0e4b5a697-1830297600\n\n\
    Nodes refuse the certificate at once, also on open connections and through Kafka gateways. \
    The principal keeps its rules, tokens and other certificates. This can't be undone; quorate \
    access show lists it until a week after its expiry. If some nodes can't confirm the change, \
    the command lists them and exits with 3. It needs the permission access, \
    and refuses the certificate that it uses itself. Links carry the revocation to their \
    mirrors.\n\n\
    A node's certificate needs an administrator, and is refused while a member \
    still presents it.")]
pub struct RevokeCertificateArgs {
    /// The certificate; its key is not needed
    #[arg(value_name = "FILE", required_unless_present = "id", conflicts_with_all = ["id", "principal"])]
    pub file: Option<PathBuf>,
    /// Instead of a file: the principal that the certificate names, or quorate.nodes for a node's
    #[arg(long, value_name = "NAME", requires = "id")]
    pub principal: Option<String>,
    /// Its id, as quorate cert show and the alarms print it
    #[arg(long, value_name = "ID", requires = "principal")]
    pub id: Option<CertificateId>,
    /// Accept a --principal that this cluster doesn't have, in case it is added later
    #[arg(long, requires = "principal")]
    pub force: bool,
}
