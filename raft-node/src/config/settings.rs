//! The settings as Rust types, with their defaults.

use std::path::PathBuf;

use quorate_state_machine::{access::PrincipalName, types::ReadLevel};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Compression, ConfigFile, Durability, IssuerSettings, LogFormat};
use crate::member::NodeId;

/// The effective configuration. Outside of tests only [`super::load`] creates one, after all checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Identifies the cluster; the same on every node. Nil: the cluster that the node joins.
    #[serde(default, skip_serializing_if = "Uuid::is_nil")]
    pub cluster_id: Uuid,
    /// Identifies this replica: unique in the cluster, and never reused after its disk was lost. 0: the
    /// cluster gives it one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub node_id: NodeId,
    /// Directory for everything that this node stores.
    pub data_dir: PathBuf,
    /// Number of Raft groups; fixed when the cluster is created.
    #[serde(default = "one")]
    pub groups: u32,
    /// Threads that serve clients (consensus has its own); 0: one for every two cores.
    #[serde(default)]
    pub threads: u32,
    /// Where this node listens.
    pub listen: Listen,
    /// The members that the cluster is created with; the same list on every node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<Node>,
    /// The name under which this node joins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Where the nodes with a name serve clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Timing of Raft.
    #[serde(default)]
    pub raft: Raft,
    #[serde(default)]
    pub log: Log,
    /// The state machine's store.
    #[serde(default)]
    pub state: State,
    /// Limits on the load of this node.
    #[serde(default)]
    pub limits: Limits,
    #[serde(default)]
    pub reads: Reads,
    #[serde(default)]
    pub archive: Archive,
    #[serde(default)]
    pub upgrade: Upgrade,
    #[serde(default)]
    pub disk: Disk,
    #[serde(default)]
    pub membership: Membership,
    #[serde(default)]
    pub placement: Placement,
    #[serde(default)]
    pub scrub: Scrub,
    #[serde(default)]
    pub tls: Tls,
    #[serde(default)]
    pub auth: Auth,
    #[serde(default)]
    pub log_output: LogOutput,
    /// The file that it was read from. Not a setting.
    #[serde(skip)]
    pub file: Option<ConfigFile>,
}

fn one() -> u32 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it")]
fn is_zero(id: &NodeId) -> bool {
    *id == 0
}

/// Where this node listens, as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listen {
    /// gRPC for clients and operators.
    pub client: String,
    /// gRPC between nodes.
    pub peer: String,
    /// Metrics and probes.
    pub http: String,
    /// Address that clients call, if it differs from `client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_client: Option<String>,
    /// Address that peers call, if it differs from `peer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_peer: Option<String>,
    /// Connections without TLS.
    #[serde(default)]
    pub plaintext: Plaintext,
}

impl Listen {
    /// Whether only this machine can reach the ports.
    #[must_use]
    pub fn is_local(&self) -> bool {
        [&self.client, &self.peer, &self.http].into_iter().all(|address| {
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            let host = host.trim_start_matches('[').trim_end_matches(']');
            host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
        })
    }
}

/// Whether connections without TLS are accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Plaintext {
    /// Yes, in addition to TLS if there are certificates.
    Allow,
    /// The default, except on a node that has no certificates and listens only on loopback.
    #[default]
    Forbid,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Tls {
    /// This node's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// Authorities that nodes trust.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Authorities for clients, if they differ from `ca`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<PathBuf>,
    /// Revoked certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
    /// Whether clients must present a certificate.
    pub client_certificates: ClientCertificates,
    /// Oldest version of TLS.
    pub min_version: TlsVersion,
}

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    /// Clients are not asked for one.
    Off,
    /// Clients may present one.
    #[default]
    Optional,
    /// Connections without one are refused.
    Required,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsVersion {
    #[serde(rename = "1.2")]
    V12,
    #[default]
    #[serde(rename = "1.3")]
    V13,
}

/// A member that the cluster is created with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    pub id: NodeId,
    /// `host:port` for peers.
    pub peer: String,
    /// `host:port` for clients.
    pub client: String,
}

/// Timing and threads of Raft. `heartbeat_ms * 3 <= election_min_ms < election_max_ms`.
///
/// A follower that hears nothing from its leader waits for `election_max_ms` (the lease, during
/// which it also votes for nobody) and then for a random time between `election_min_ms` and
/// `election_max_ms` before it starts an election. With the defaults that is 675 to 900 ms, so that
/// appends continue within a second after a leader was lost (docs/operating/sizing.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Raft {
    /// Time between a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// Shortest time that a follower waits after the lease before it starts an election.
    pub election_min_ms: u64,
    /// Longest such time; also the length of the lease.
    pub election_max_ms: u64,
    /// Threads that the groups are spread over; 0: one for every two cores.
    pub threads: u32,
}

impl Default for Raft {
    fn default() -> Self {
        Self { heartbeat_ms: 75, election_min_ms: 225, election_max_ms: 450, threads: 0 }
    }
}

/// Each thread holds a few file descriptors, which must fit into the node's fixed share of them.
pub(super) const MAX_CONSENSUS_THREADS: u32 = 16;

fn or_half_the_cores(threads: u32) -> usize {
    match threads {
        0 => std::thread::available_parallelism().map_or(1, usize::from).div_ceil(2),
        configured => configured as usize,
    }
}

/// The Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// Size of one file, MiB.
    pub segment_mb: u64,
    /// Recent entries kept in memory, MiB, all groups together.
    pub cache_mb: u64,
    /// How writes become durable.
    pub durability: Durability,
    /// Log kept for slow followers, MiB; one that needs older entries gets a snapshot.
    pub retain_mb: u64,
}

impl Default for Log {
    fn default() -> Self {
        Self { segment_mb: 64, cache_mb: 32, durability: Durability::Auto, retain_mb: 512 }
    }
}

/// The state machine's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct State {
    /// Writes collected in memory before they are flushed, MiB, for each group.
    pub memtable_mb: u64,
    /// Cache of read blocks, MiB.
    pub block_cache_mb: u64,
    /// Compression of stored data.
    pub compression: Compression,
    /// Whether a leader packs the batches that arrive plain.
    pub pack_batches: bool,
    /// Longest time between flushes, seconds. After a flush the log can be purged.
    pub flush_interval_s: u64,
    /// Time between comparisons of the replicas' digests, seconds; 0: never. A replica that differs
    /// from a majority stops.
    pub compare_interval_s: u64,
    /// How far this node may move a group's clock forward when it becomes the leader, seconds.
    pub max_clock_jump_s: u64,
}

impl Default for State {
    fn default() -> Self {
        Self {
            memtable_mb: 32,
            block_cache_mb: 64,
            compression: Compression::None,
            pack_batches: true,
            flush_interval_s: 10,
            compare_interval_s: 60,
            max_clock_jump_s: quorate_state_machine::clock::GRANT_MS / 1000,
        }
    }
}

/// With this value of `limits.max_request_mb`, a node accepts every request within the product's limits.
pub const FULL_REQUEST_MB: u64 = 12;

const _: () = assert!(
    (quorate_state_machine::limits::MAX_ENTRY_BYTES as u64) < FULL_REQUEST_MB << 20,
    "a request has space for the largest entry and its framing"
);

/// Limits on the load of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Total size of appends in flight, MiB.
    pub inflight_mb: u64,
    /// Single appends (not in a stream) that are served at the same time.
    pub inflight_appends: u32,
    /// Largest request, MiB.
    pub max_request_mb: u64,
    /// Requests and streams that may be open on one client connection.
    pub streams_per_connection: u32,
}

impl Default for Limits {
    fn default() -> Self {
        // inflight_appends: several times what a node needs to reach its peak rate, and less than
        // it serves in a second.
        Self {
            inflight_mb: 64,
            inflight_appends: 2048,
            max_request_mb: FULL_REQUEST_MB,
            streams_per_connection: 1000,
        }
    }
}

/// The weakest consistency level that is served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Floor {
    /// Whatever is applied on this replica.
    #[default]
    Eventual,
    /// At most `reads.floor_staleness_ms` old.
    Bounded,
    /// Every read is linearizable.
    Linearizable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Reads {
    /// Reads that ask for less get this level.
    pub floor: Floor,
    /// Staleness bound if `floor` is bounded, milliseconds.
    pub floor_staleness_ms: u64,
    /// How long a replica must stay within the bound before `/replica` sends readers to it,
    /// seconds.
    pub probation_s: u64,
    /// Recently applied batches kept in memory for tails, MiB, all groups together.
    pub cache_mb: u64,
}

impl Default for Reads {
    fn default() -> Self {
        Self { floor: Floor::Eventual, floor_staleness_ms: 10_000, probation_s: 5, cache_mb: 32 }
    }
}

/// Where expired records are read from. Settings are printed, so none of them holds a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Archive {
    /// A folder, or `s3://BUCKET/PREFIX`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Cache of indexes and records, MiB.
    pub cache_mb: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_endpoint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_region: Option<String>,
    /// Authorities of the S3 server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_ca: Option<PathBuf>,
    /// The file with the access key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_credentials: Option<PathBuf>,
    /// Whether the cloud's metadata service may be asked for credentials.
    pub s3_instance_credentials: bool,
    /// Whether the bucket's name is a part of the host name.
    pub s3_virtual_hosted: bool,
}

impl Default for Archive {
    fn default() -> Self {
        Self {
            url: None,
            cache_mb: 64,
            s3_endpoint: None,
            s3_region: None,
            s3_ca: None,
            s3_credentials: None,
            s3_instance_credentials: false,
            s3_virtual_hosted: false,
        }
    }
}

impl Archive {
    /// Cache of indexes and records, bytes.
    #[must_use]
    pub fn cache_bytes(&self) -> u64 {
        mib(self.cache_mb)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Upgrade {
    /// Keeps the format level of the groups, so that the previous release can still be started
    /// again.
    pub hold: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Membership {
    /// How long a node must have been silent before a node with its name and an empty disk replaces
    /// it, seconds; 0: never automatically.
    pub replace_after_s: u64,
    /// Whether a node whose data was proved to be wrong is rebuilt automatically.
    pub auto_replace: bool,
}

impl Default for Membership {
    fn default() -> Self {
        Self { replace_after_s: 600, auto_replace: false }
    }
}

/// The background check of stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Scrub {
    /// How fast it reads; 0: not at all.
    pub mb_per_s: u64,
    /// The least time from the start of a pass to the start of the next.
    pub interval_s: u64,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { mb_per_s: 4, interval_s: 600 }
    }
}

impl Scrub {
    #[must_use]
    pub fn bytes_per_s(&self) -> u64 {
        self.mb_per_s << 20
    }
}

/// How this node receives replicas, in a cluster with placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Placement {
    /// MiB a second; 0: no limit.
    pub move_mb_per_s: u64,
    /// Replicas move away while the disk is fuller than this.
    pub max_disk_percent: u32,
}

impl Default for Placement {
    fn default() -> Self {
        Self { move_mb_per_s: 100, max_disk_percent: 80 }
    }
}

/// The disk with the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Disk {
    /// Disk space held in reserve for flushes, trims and elections, MiB.
    pub reserve_mb: u64,
}

impl Default for Disk {
    fn default() -> Self {
        Self { reserve_mb: 256 }
    }
}

impl Disk {
    /// In bytes.
    #[must_use]
    pub fn reserve_bytes(self) -> u64 {
        self.reserve_mb << 20
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Auth {
    /// Principals that may do everything until the cluster has a table of principals.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub administrators: Vec<PrincipalName>,
    /// Calls are refused when this node's rules may be older than this, seconds.
    pub max_rules_age_s: u64,
    /// The identity providers whose JWTs are accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<IssuerSettings>,
}

impl Default for Auth {
    fn default() -> Self {
        Self { administrators: Vec::new(), max_rules_age_s: 300, issuers: Vec::new() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogOutput {
    /// Text or JSON.
    pub format: LogFormat,
    /// A level, optionally with others for single modules.
    pub level: String,
}

impl Default for LogOutput {
    fn default() -> Self {
        Self { format: LogFormat::Text, level: "info".to_owned() }
    }
}

impl Config {
    /// Whether the cluster gives this node its id.
    #[must_use]
    pub fn joins_by_name(&self) -> bool {
        self.node_id == 0
    }

    /// Where clients reach this node.
    #[must_use]
    pub fn advertise_client(&self) -> &str {
        self.listen.advertise_client.as_deref().unwrap_or(&self.listen.client)
    }

    /// Where peers reach this node.
    #[must_use]
    pub fn advertise_peer(&self) -> &str {
        self.listen.advertise_peer.as_deref().unwrap_or(&self.listen.peer)
    }

    /// Number of threads that serve clients: as configured, or one for every two cores. An append
    /// passes through many short tasks, and moving to another thread costs more than a task, so
    /// fewer threads are faster until they are always busy.
    #[must_use]
    pub fn edge_threads(&self) -> usize {
        or_half_the_cores(self.threads)
    }

    /// Number of threads for consensus: as configured, or one for every two cores.
    #[must_use]
    pub fn consensus_threads(&self) -> usize {
        or_half_the_cores(self.raft.threads).min(MAX_CONSENSUS_THREADS as usize)
    }

    /// The configured nodes except this one.
    pub fn others(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.id != self.node_id)
    }
}

const fn mib(mb: u64) -> u64 {
    mb << 20
}

impl Log {
    /// Size of one file, bytes.
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        mib(self.segment_mb)
    }

    /// Recent entries kept in memory, bytes.
    #[must_use]
    pub fn cache_bytes(&self) -> u64 {
        mib(self.cache_mb)
    }

    /// Log kept for slow followers, bytes.
    #[must_use]
    pub fn retain_bytes(&self) -> u64 {
        mib(self.retain_mb)
    }
}

impl State {
    /// Writes collected in memory, bytes.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        mib(self.memtable_mb)
    }

    /// Cache of read blocks, bytes.
    #[must_use]
    pub fn block_cache_bytes(&self) -> u64 {
        mib(self.block_cache_mb)
    }
}

impl Reads {
    /// The weakest consistency level that is served.
    #[must_use]
    pub fn floor(&self) -> ReadLevel {
        match self.floor {
            Floor::Eventual => ReadLevel::Eventual,
            Floor::Bounded => ReadLevel::Bounded { max_staleness_ms: self.floor_staleness_ms },
            Floor::Linearizable => ReadLevel::Linearizable,
        }
    }

    /// Recently applied batches kept in memory, bytes.
    #[must_use]
    pub fn cache_bytes(&self) -> u64 {
        mib(self.cache_mb)
    }
}

impl Limits {
    /// Total size of appends in flight, bytes.
    #[must_use]
    pub fn inflight_bytes(&self) -> u64 {
        mib(self.inflight_mb)
    }

    /// Largest request, bytes.
    #[must_use]
    pub fn max_request_bytes(&self) -> usize {
        // At most 64 MiB (schema), which fits a 32-bit usize.
        mib(self.max_request_mb) as usize
    }
}
