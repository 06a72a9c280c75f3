//! `quorate gateway --kafka`: the cluster over Kafka's protocol. All durable state is in the cluster, and every
//! gateway serves every partition.
//!
//! | module | holds |
//! |---|---|
//! | `start`, `server`, `connection` | becoming a broker; listening and stopping; the order of a connection's requests and answers |
//! | `listeners` | the ports for clients, each with its advertised address and its security |
//! | `wire` | frames, the versions that are offered, and the bounds on what a request may claim |
//! | `dispatch`, `call`, `refusal` | from a request to its handler; what handlers get, and how they refuse |
//! | `metrics`, `lag` | counting requests; measuring the lag of consumer groups |
//! | `security` | TLS, SASL, and as whom the gateway calls the cluster |
//! | `sites`, `mixed_sites` | which of several sites has the gateways' own logs; gateways that know only one |
//! | `brokers` | which gateways are alive, and which one has a partition, in each zone, or a group |
//! | `topics` | topics as logs: metadata, creation, deletion and settings |
//! | `scans` | sharing a scan of all logs between requests |
//! | `tools` | the requests of tools about the cluster, ACLs, quotas and SCRAM |
//! | `codec` | Kafka's record batches, both ways |
//! | `produce`, `fetch` | appending and reading |
//! | `groups` | consumer groups and their offsets |
//! | `transactions` | staging, deciding and publishing Kafka's transactions |

mod args;
mod brokers;
mod call;
mod codec;
mod connection;
mod dispatch;
mod fetch;
mod groups;
mod lag;
mod listeners;
mod metrics;
mod mixed_sites;
mod produce;
mod refusal;
mod scans;
mod security;
mod server;
mod sites;
mod start;
mod tools;
mod topics;
mod transactions;
mod wire;

pub use self::{args::KafkaArgs, metrics::table::METRICS, server::run};
