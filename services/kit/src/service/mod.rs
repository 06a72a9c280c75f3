//! The runtime of the services: the HTTP gateway, the Kafka gateway, the archiver and the mirror.
//!
//! A process has one [`Runtime`], which owns the log, the signals and the port for metrics and
//! probes. Each service in the process gets a [`Service`] from it.
//!
//! | module | holds |
//! |---|---|
//! | `args` | the options that all services have |
//! | `admission` | the gateways' options about callers' credentials |
//! | `runtime`, `stop` | what a process has once; signals and the graceful stop |
//! | `handle` | what one service uses: readiness, metrics, lines for the operator, connections |
//! | `step`, `cause` | work that is repeated, and why it fails |
//! | `credentials` | the periodic check of the credentials and of the cluster |
//! | `certificate` | the certificate that a gateway presents to its clients |
//! | `handshake` | whether a wrong authority file is the cause of an outage |
//! | `logging` | the `tracing` subscriber |
//! | `table`, `metrics` | how metrics are declared; their values and the text of a scrape |
//! | `presence` | the entry on the status page |
//! | `endpoint` | `/metrics`, `/livez` and `/readyz` |

mod admission;
mod args;
mod cause;
mod certificate;
mod credentials;
mod endpoint;
mod handle;
mod handshake;
pub(crate) mod logging;
mod metrics;
mod presence;
mod runtime;
mod step;
mod stop;
mod table;
#[cfg(test)]
mod tests;

pub use self::{
    admission::Admission,
    args::{LogFormat, ServiceArgs},
    cause::{Cause, Site},
    certificate::{Purpose, ServerCertificate},
    endpoint::Probe,
    handle::{Service, ServiceKind},
    logging::logs_json,
    metrics::{Metrics, Series},
    runtime::Runtime,
    step::Step,
    table::{METRICS, Metric, MetricKind},
};
