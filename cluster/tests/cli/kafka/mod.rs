//! `quorate gateway --kafka` with real nodes, through a minimal client. Real clients are in `services/kafka/clients`.

mod churn;
mod connections;
pub mod fetch;
pub mod groups;
pub mod harness;
mod ids;
mod listeners;
pub mod monitoring;
pub mod produce;
mod security;
mod sites;
mod status_page;
mod tenants;
mod tools;
pub mod topics;
pub mod transactions;
mod versions;
