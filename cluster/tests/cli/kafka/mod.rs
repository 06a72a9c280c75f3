//! `quorate gateway --kafka` with real nodes, through a minimal client. Real clients are in `services/kafka/clients`.

mod churn;
mod connections;
pub mod fetch;
pub mod groups;
pub mod harness;
mod ids;
pub mod monitoring;
pub mod produce;
mod security;
mod sites;
mod status_page;
mod tenants;
mod tools;
mod topics;
pub mod transactions;
mod versions;
