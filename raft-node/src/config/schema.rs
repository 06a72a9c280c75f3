//! Every setting in one table: its kind, bounds and meaning. The names of environment variables,
//! the suggestions, the checks, the rendering and `docs/reference/settings.md` follow from it. A
//! test compares it with [`super::Config`].

/// The values that a key takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A whole number within bounds, both included, in a unit ("" for a count).
    Number {
        min: i64,
        max: i64,
        unit: &'static str,
    },
    /// `true` or `false`.
    Flag,
    /// One of a few words.
    Choice(&'static [&'static str]),
    /// A UUID that is not all zeros.
    Uuid,
    Path,
    /// `host:port` to listen on.
    Listen,
    /// `host:port` that others can call.
    Address,
    /// A filter of log lines (`crate::observe::logging`).
    LogLevel,
    /// The list of nodes.
    Nodes,
    /// A list of `host:port` that others can call.
    Addresses,
    /// A node's name.
    Name,
    /// A zone's name.
    Zone,
    /// A list of principals' names.
    Principals,
    /// The list of identity providers.
    Issuers,
    /// A folder, or a bucket and a prefix.
    ArchiveUrl,
    /// The URL of an HTTP server.
    HttpUrl,
    /// The name of an S3 region.
    Region,
}

#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// `section.key`, or the key alone outside of sections.
    pub path: &'static str,
    /// What it takes.
    pub kind: Kind,
    /// It has no default.
    pub required: bool,
    /// Its meaning, for the operator.
    pub help: &'static str,
}

const fn number(min: i64, max: i64, unit: &'static str) -> Kind {
    Kind::Number { min, max, unit }
}

const fn required(path: &'static str, kind: Kind, help: &'static str) -> Key {
    Key { path, kind, required: true, help }
}

const fn optional(path: &'static str, kind: Kind, help: &'static str) -> Key {
    Key { path, kind, required: false, help }
}

/// Largest node id: people type it. On the wire it is a `u64`.
const MAX_NODE_ID: i64 = u32::MAX as i64;

/// Largest number of nodes in a cluster. Each voter is one more fsync that a commit may wait for.
pub const MAX_NODES: usize = 99;

/// Required keys that a node may omit if it joins by name (`join`), because the cluster provides them.
pub const GIVEN_BY_CLUSTER: [&str; 3] = ["cluster_id", "node_id", "nodes"];

/// In the order in which they are rendered: keys outside of sections first.
pub const KEYS: &[Key] = &[
    required("cluster_id", Kind::Uuid, "identifies the cluster; the same on every node"),
    required(
        "node_id",
        NODE_ID,
        "identifies this replica; unique, and never reused after its disk was lost",
    ),
    required("data_dir", Kind::Path, "directory for everything that this node stores"),
    optional(
        "groups",
        number(1, 1024, ""),
        "number of Raft groups that the cluster is created with; it stays the same when `quorate group split` adds more",
    ),
    optional(
        "threads",
        number(0, 1024, ""),
        "threads that serve clients; 0: one for every two cores",
    ),
    required(
        "nodes",
        Kind::Nodes,
        "the members that the cluster is created with; the same list on every node",
    ),
    optional(
        "name",
        Kind::Name,
        "name under which this node joins; identifies it after a lost disk",
    ),
    optional(
        "join",
        Kind::Addresses,
        "client addresses of all named nodes, including this one; a node without node_id gets its \
         id and data from them",
    ),
    optional(
        "zone",
        Kind::Zone,
        "this node's location, such as a data centre; readers and leaders can be restricted to zones",
    ),
    required("listen.client", Kind::Listen, "address for clients and operators (gRPC)"),
    required("listen.peer", Kind::Listen, "address for the other nodes (gRPC)"),
    required("listen.http", Kind::Listen, "address for metrics and probes (HTTP)"),
    optional(
        "listen.advertise_client",
        Kind::Address,
        "address advertised to clients, if it differs from listen.client",
    ),
    optional(
        "listen.advertise_peer",
        Kind::Address,
        "address advertised to other nodes, if it differs from listen.peer",
    ),
    optional(
        "listen.plaintext",
        Kind::Choice(&["allow", "forbid"]),
        "whether connections without TLS are accepted, with any tokens in them; forbid: the node \
         does not start without certificates, and serves no anonymous caller",
    ),
    optional("tls.certificate", Kind::Path, "file with this node's certificate (PEM)"),
    optional("tls.key", Kind::Path, "file with the certificate's key (PEM)"),
    optional("tls.ca", Kind::Path, "file with the certificate authorities that nodes trust (PEM)"),
    optional(
        "tls.client_ca",
        Kind::Path,
        "file with the certificate authorities for clients, if they differ from tls.ca",
    ),
    optional("tls.crl", Kind::Path, "file with certificate revocation lists (PEM)"),
    optional(
        "tls.client_certificates",
        Kind::Choice(&["off", "optional", "required"]),
        "whether clients must present a certificate",
    ),
    optional("tls.min_version", Kind::Choice(&["1.2", "1.3"]), "minimum TLS version"),
    // Below 10 ms a heartbeat is due before the previous one is on a slow disk.
    optional("raft.heartbeat_ms", number(10, 60_000, "ms"), "time between a leader's heartbeats"),
    optional(
        "raft.election_min_ms",
        number(30, 600_000, "ms"),
        "shortest time that a follower waits, after the leader's lease has expired, before it \
         starts an election",
    ),
    optional(
        "raft.election_max_ms",
        number(31, 600_000, "ms"),
        "longest time that a follower waits before it starts an election; also the length of the leader's lease",
    ),
    optional(
        "raft.threads",
        number(0, super::settings::MAX_CONSENSUS_THREADS as _, ""),
        "threads that the groups are spread over; 0: one for every two cores",
    ),
    // A segment holds at least one entry of the largest size (8 MiB) and its frames.
    optional("log.segment_mb", number(16, 1024, "MiB"), "size of one Raft log segment"),
    optional(
        "log.cache_mb",
        number(1, 1_048_576, "MiB"),
        "recent Raft log entries kept in memory, across all groups",
    ),
    optional(
        "log.durability",
        Kind::Choice(&["auto", "direct", "fdatasync"]),
        "how log writes are made durable; auto: direct writes below 128 KiB where the file system \
         supports them, else fdatasync",
    ),
    optional(
        "log.retain_mb",
        number(1, 1_048_576, "MiB"),
        "Raft log that a group keeps for slow followers; a follower that needs older entries gets a \
         snapshot. More than 16 groups share 16 times this",
    ),
    optional(
        "state.memtable_mb",
        number(1, 4096, "MiB"),
        "writes collected in memory before they are flushed, for each group. More than 16 groups \
         share 16 times this",
    ),
    optional(
        "state.block_cache_mb",
        number(1, 1_048_576, "MiB"),
        "cache for data read from the state's files",
    ),
    optional(
        "state.compression",
        Kind::Choice(&["none", "lz4", "zstd"]),
        "compression of the state's files",
    ),
    optional(
        "state.pack_batches",
        Kind::Flag,
        "as a leader, compress batches that arrive plain; batches that clients compressed stay so either way",
    ),
    optional(
        "state.flush_interval_s",
        number(1, 3600, "s"),
        "longest time between flushes of the state; after a flush the Raft log can be purged",
    ),
    optional(
        "state.compare_interval_s",
        number(0, 86_400, "s"),
        "time between comparisons of the replicas' states; 0: never",
    ),
    optional(
        "state.max_clock_jump_s",
        number(600, 315_360_000, "s"),
        "how much of an outage counts toward the ages of records, rows and leases when this node becomes the leader; if most nodes' clocks are ahead, those can expire that much too early",
    ),
    optional(
        "limits.inflight_mb",
        number(5, 65_536, "MiB"),
        "total size of appends in flight; further appends are refused. Answers that callers have not \
         read yet get twice as much",
    ),
    optional(
        "limits.inflight_appends",
        number(1, 1_000_000, ""),
        "number of concurrent unary appends (not in a stream); further appends are refused",
    ),
    // The largest batch of several records (4 MiB) and its frame have to fit.
    optional(
        "limits.max_request_mb",
        number(5, 64, "MiB"),
        "maximum size of a client request. The largest records need 12. The default is at most \
         limits.inflight_mb",
    ),
    optional(
        "limits.streams_per_connection",
        number(1, 1_000_000, ""),
        "concurrent requests and streams per client connection",
    ),
    optional(
        "reads.floor",
        Kind::Choice(&["eventual", "bounded", "linearizable"]),
        "weakest consistency level served; reads that ask for less get this level",
    ),
    optional(
        "reads.floor_staleness_ms",
        number(0, 86_400_000, "ms"),
        "staleness bound if reads.floor is bounded",
    ),
    // At most the time for which lags are remembered.
    optional(
        "reads.probation_s",
        number(0, 60, "s"),
        "how long a replica must stay within the bound before /replica sends readers to it",
    ),
    optional(
        "reads.cache_mb",
        number(0, 1_048_576, "MiB"),
        "recently applied batches kept in memory for tails, across all groups",
    ),
    optional(
        "archive.url",
        Kind::ArchiveUrl,
        "this cluster's archive, from which logs with archive reads serve their expired records",
    ),
    // It holds what is read ahead.
    optional(
        "archive.cache_mb",
        number(16, 1_048_576, "MiB"),
        "cache for indexes and records read from the archive",
    ),
    optional("archive.s3_endpoint", Kind::HttpUrl, "S3-compatible server, if it is not Amazon's"),
    optional("archive.s3_region", Kind::Region, "the bucket's region"),
    optional(
        "archive.s3_ca",
        Kind::Path,
        "file with the certificate authorities of the S3 server (PEM)",
    ),
    optional(
        "archive.s3_credentials",
        Kind::Path,
        "file with the S3 access key, which only needs to read and list",
    ),
    optional(
        "archive.s3_instance_credentials",
        Kind::Flag,
        "get S3 credentials from the cloud's metadata service",
    ),
    optional(
        "archive.s3_virtual_hosted",
        Kind::Flag,
        "address the bucket as BUCKET.HOST instead of HOST/BUCKET",
    ),
    optional(
        "upgrade.hold",
        Kind::Flag,
        "keep the current format level, so that you can still roll back to the previous release",
    ),
    optional(
        "disk.reserve_mb",
        number(0, 1_048_576, "MiB"),
        "disk space held in reserve, at most a tenth of the disk; with less free, appends are \
         refused and everything else keeps working; 0: none",
    ),
    optional(
        "membership.replace_after_s",
        number(0, 30 * 86_400, "s"),
        "how long a member must be silent before a node with its name and an empty disk replaces \
         it, and before placement rebuilds its replicas elsewhere; 0: never automatically",
    ),
    optional(
        "membership.auto_replace",
        Kind::Flag,
        "automatically rebuild a node whose damage can't be repaired, or whose data provably \
         differs from the majority's, at most once a day",
    ),
    optional(
        "placement.move_mb_per_s",
        number(0, 100_000, "MiB/s"),
        "how fast this node receives a replica that is moved to it, unless the copy has to be faster to keep up with appends; 0: no limit",
    ),
    optional(
        "placement.max_disk_percent",
        number(20, 100, "%"),
        "replicas move away while the data disk is fuller than this; from 10 points below it, the \
         node gets only replicas that a group can't do without",
    ),
    optional(
        "scrub.mb_per_s",
        number(0, 100_000, "MiB/s"),
        "how fast this node reads its stored data back to find damage; 0: never, and only damage \
         that a read or a copy meets is repaired",
    ),
    optional(
        "scrub.interval_s",
        number(1, 365 * 86_400, "s"),
        "the least time from the start of one pass of the scrub to the start of the next",
    ),
    optional(
        "auth.administrators",
        Kind::Principals,
        "principals with full access while the cluster has no principals; the first one turns \
         authentication on",
    ),
    optional(
        "auth.max_rules_age_s",
        number(5, 86_400, "s"),
        "calls are refused when this node's access rules may be older than this",
    ),
    optional(
        "auth.issuers",
        Kind::Issuers,
        "identity providers whose JWTs are accepted; the same on every node \
         ([keys of an entry](../operating/logins.md#name-the-issuer))",
    ),
    optional("log_output.format", Kind::Choice(&["text", "json"]), "format of log lines"),
    optional(
        "log_output.level",
        Kind::LogLevel,
        "log level, optionally with overrides for single modules \
         (info,quorate_raft_node::peer=debug)",
    ),
];

/// Keys of one entry of `nodes`, all required.
pub const NODE_KEYS: &[(&str, Kind)] =
    &[("id", NODE_ID), ("peer", Kind::Address), ("client", Kind::Address)];

const NODE_ID: Kind = number(1, MAX_NODE_ID, "");

/// The key of that path.
#[must_use]
pub fn find(path: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.path == path)
}

/// True if there are keys `name.…`.
#[must_use]
pub fn is_section(name: &str) -> bool {
    KEYS.iter().any(|key| key.section() == Some(name))
}

/// The key that was probably meant by `path`: the most similar one, or one of another section.
#[must_use]
pub fn nearest(path: &str) -> Option<&'static str> {
    let sections = KEYS.iter().filter_map(Key::section);
    nearest_of(path, KEYS.iter().map(|key| key.path).chain(sections)).or_else(|| {
        let name = path.rsplit('.').next()?;
        let by_name = |wanted: &str| KEYS.iter().find(|key| key.name() == wanted);
        by_name(name)
            .or_else(|| by_name(nearest_of(name, KEYS.iter().map(Key::name))?))
            .map(|key| key.path)
    })
}

/// The candidate most like `given`, if no more than a third of its letters (at least one) differ.
pub(super) fn nearest_of<'a>(
    given: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let given = given.to_lowercase().replace('-', "_");
    candidates
        .map(|candidate| (strsim::damerau_levenshtein(&given, candidate), candidate))
        .filter(|(distance, candidate)| *distance <= (candidate.len() / 3).max(1))
        .min()
        .map(|(_, candidate)| candidate)
}

impl Key {
    #[must_use]
    pub fn section(&self) -> Option<&'static str> {
        self.path.split_once('.').map(|(section, _)| section)
    }

    /// Its name inside its section.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.path.rsplit('.').next().unwrap_or(self.path)
    }

    /// The environment variable that sets it.
    #[must_use]
    pub fn variable(&self) -> String {
        super::ENVIRONMENT_PREFIX.to_owned() + &self.path.replace('.', "_").to_uppercase()
    }
}
