//! What all services have: probes, metrics, a log, a graceful stop, and credentials that are
//! reloaded.

mod bucket;
mod credentials;
pub mod monitored;
mod outages;
mod process;
mod reference;
