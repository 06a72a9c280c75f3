//! Histories of what clients did and saw, and the checkers for them.
//!
//! Pure: no clock, no runtime, no network, no RocksDB, so that the runner on real processes and
//! the simulation share it, and a stored history can be checked again anywhere.
//!
//! Read in this order:
//! - [`ids`]: offsets, epochs, record ids; the words of a history.
//! - [`op`]: a call, its answer, and the three kinds of outcome (done, refused, unknown).
//! - [`work`]: claims and acknowledgements of workers, and the limits of logs with retention.
//! - [`table`]: keys and conditions of appends, and the rows that clients saw.
//! - [`restore`]: what a restored site has to keep, and what it may lack.
//! - [`history`]: events as JSON lines, and their pairing into operations.
//! - [`handover`]: switches and promotions between sites, and what they may lose.
//! - [`payload`]: record payloads that identify themselves, so that a reader notices damage.
//! - [`check`]: the checkers, one property per file, and the verdict.
//! - [`seed`]: the one source of randomness; [`plan`]: fault rounds drawn from a seed.
//! - [`edn`]: a history in the format of Jepsen's tools.
//!
//! [`named!`] declares an enum whose variants have a name and a sentence for reports: anomalies here,
//! faults in the fault suite.
//!
//! Every check is a sort and a sweep, n log n in the number of records. That works because every answer
//! of the service carries the term and log index at which it was decided.
//!
//! A name stands for one log, unless the history states for each call which incarnation it was about
//! ([`op::Identity`]).

pub mod check;
pub mod edn;
pub mod handover;
pub mod history;
pub mod ids;
mod named;
pub mod op;
pub mod payload;
pub mod plan;
pub mod restore;
pub mod seed;
pub mod table;
pub mod work;
