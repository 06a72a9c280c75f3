//! Real nodes on this machine, for as long as a test or a measurement lasts.
//!
//! - [`builder`]: describes a cluster, writes its configuration and starts its nodes.
//! - [`ports`]: free ports on loopback, reserved among programs that run at the same time.
//! - [`config`]: the configuration file of a node.
//! - [`program`]: where `quorate-node` is, and how to run it without the settings of its user.
//! - [`process`]: starts a server, pauses, ends and restarts it, and keeps its output.
//! - [`mod@ready`]: waits until servers that were started answer, or says why they don't.
//! - [`Deadline`]: limits such a wait.
//! - [`forward`]: the core of every proxy.
//! - [`relay`]: delays or cuts the path to a cluster, or between its nodes.
//! - [`issuer`]: an identity provider, which signs the JWTs that a test asks for.
//! - [`sockets`]: which process is at the other end of a connection.
//! - [`scratch`]: a folder in memory for the data of tests.
//! - [`noise()`]: values that are stored uncompressed.
//! - [`skip()`]: reports a test that this machine can't run.
//! - [`http`]: one request to the HTTP port of a node or a service.
//! - [`usage`], [`metrics`]: what the kernel and the node itself report.
//!
//! Used by `quorate dev`, by `quorate-bench`, which starts other systems in the same way, by the tests of
//! the server and of the command line, and by the fault suite. It knows nothing of gRPC.

pub mod builder;
pub mod config;
mod deadline;
pub mod forward;
pub mod http;
pub mod issuer;
pub mod metrics;
mod noise;
pub mod ports;
pub mod process;
pub mod program;
pub mod ready;
pub mod relay;
pub mod scratch;
mod skip;
pub mod sockets;
pub mod usage;

pub use builder::{Builder, Machine, Membership};
pub use deadline::Deadline;
pub use noise::noise;
pub use ports::Ports;
pub use process::Process;
pub use ready::{ready, until};
pub use skip::skip;
pub use usage::Usage;
