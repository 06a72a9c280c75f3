//! The wire protocol: generated code, and the meaning of each kind of error.
//!
//! [`v1`] is the API for clients, [`admin`] the API for operators, [`copy`] the API for archives, and [`raft`] the
//! protocol between nodes. They are documented in the `.proto` files in `proto/proto/`. [`refusals`] has, for each kind of
//! error, its gRPC code, whether to retry, and its effect.
#![warn(missing_docs)]
#![allow(clippy::doc_lazy_continuation, clippy::large_enum_variant)]

pub mod alarms;
pub mod cluster;
mod codec;
pub mod cursor_pages;
pub mod groups;
pub mod hints;
pub mod kafka;
pub mod lineage;
mod logins;
mod packed;
pub mod patterns;
pub mod permissions;
pub mod placement;
pub mod protection;
pub mod refusals;
pub mod requests;
pub mod reserved;
pub mod route;
mod row_batch;
pub mod rpc;
mod runners;
pub mod schedules;
pub mod services;
pub mod sites;
mod small_call;
pub mod stopping;
mod tables;
pub mod time;
pub mod topics;
mod unary;
pub mod zones;

/// `quorate.v1`: the client API.
#[allow(missing_docs, reason = "generated")]
pub mod v1 {
    tonic::include_proto!("quorate.v1");
}

/// `quorate.admin.v1`: the operators' API.
#[allow(missing_docs, reason = "generated")]
pub mod admin {
    /// First version.
    pub mod v1 {
        tonic::include_proto!("quorate.admin.v1");
    }
}

/// `quorate.copy.v1`: copies of logs, for archives.
#[allow(missing_docs, reason = "generated")]
pub mod copy {
    /// First version.
    pub mod v1 {
        tonic::include_proto!("quorate.copy.v1");
    }
}

/// `quorate.raft.v1`: between nodes.
#[allow(missing_docs, reason = "generated")]
pub mod raft {
    /// First version.
    pub mod v1 {
        tonic::include_proto!("quorate.raft.v1");
    }
}

/// The serialized `FileDescriptorSet` of all of the above, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptor.bin"));

/// The cargo profile of this build, such as `release`. Figures of different profiles are not comparable.
pub const BUILD_PROFILE: &str = env!("QUORATE_BUILT_WITH");

/// The release and the profile, as the programs print them for `--version`.
pub const BUILD_VERSION: &str = match BUILD_PROFILE.as_bytes() {
    b"quick" => concat!(
        env!("CARGO_PKG_VERSION"),
        " (profile quick)\n",
        "This build is not for measuring. For that, run: cargo build --release"
    ),
    _ => concat!(env!("CARGO_PKG_VERSION"), " (profile ", env!("QUORATE_BUILT_WITH"), ")"),
};

/// The lowest `WhoAmIResponse.format_level` that the SDKs work with.
pub const REQUIRED_LEVEL: u32 = 16;

/// The header in which a principal with the action `delegate` names the principal that it acts for.
pub const ACTING_FOR: &str = "quorate-acting-for";

/// The header in which such a principal describes the certificate that its own caller has presented.
/// `quorate_tls::presented::Presented` defines the text.
pub const ACTING_FOR_CERTIFICATE: &str = "quorate-acting-for-certificate";

/// With this header, a node that doesn't lead refuses a write and names the leader, instead of forwarding it.
pub const REDIRECT: &str = "quorate-redirect";

/// Marks a node's call as a step in a change of a topic, which the node has authorized as a whole.
pub const TOPIC_STEP: &str = "quorate-topic-step";

/// A header of the response to a forwarded write: the `HOST:PORT` of the leader that has answered.
pub const FORWARDED_TO: &str = "quorate-forwarded-to";

/// A header like `grpc-timeout`, whose time starts when the whole request has arrived.
pub const TIMEOUT_AFTER_ARRIVAL: &str = "quorate-timeout";

/// A header of the response to `AppendStream`. It means the same as `accepts_packed`, and arrives before any answer.
pub const ACCEPTS_PACKED: &str = "quorate-accepts-packed";

/// A header of the response to `ReadMany`: the stream accepts `TaggedRead.call`.
pub const ACCEPTS_CALLS: &str = "quorate-accepts-calls";

impl v1::LogInfo {
    /// What the rows of a table add to its size, including a topic's replaced values.
    #[must_use]
    pub fn row_bytes(&self) -> u64 {
        self.table.as_ref().map_or(0, |table| table.bytes + table.replaced_bytes)
    }
}

/// The credit with which each tail of a `TailMany` stream starts.
pub const TAIL_CREDIT_BYTES: u32 = 1024 * 1024;

/// The most tails that one `TailManyRequest` may open.
pub const MAX_TAILS_PER_REQUEST: usize = 1024;

/// The most tails on all `TailMany` streams of a connection. Each has a task, and takes a view for each header.
pub const MAX_SHARED_TAILS: usize = 16 * 1024;
