//! The node's configuration, read from a file, the environment and flags, and checked before
//! anything starts.
//!
//! - `settings`: the typed result, with its defaults.
//! - `file`: which command wrote the configuration file.
//! - `schema`: every key in one table, with its kind and bounds.
//! - `layers`: defaults, then the file, then the environment, then flags; remembers where each
//!   value was set.
//! - `variables`: recognises mistyped environment variables.
//! - `values`: checks one value against its key's kind and bounds.
//! - `issuers`: the entries of `auth.issuers`, and their checks.
//! - `relations`: checks what must hold between keys.
//! - `render`: writes the effective configuration as a file.
//! - `problem`: reports what is wrong, where, and what is allowed; all problems at once.
//!
//! Sizes are configured in MiB (`_mb`), times in milliseconds (`_ms`) or seconds (`_s`). Only the
//! accessors in `settings` convert sizes to bytes.

mod file;
mod issuers;
mod layers;
mod problem;
mod relations;
mod render;
pub mod schema;
mod settings;
mod values;
mod variables;

#[cfg(test)]
mod tests;

pub use quorate_state_machine::store::Compression;

pub use self::{
    file::{Author, ConfigFile},
    issuers::{IssuerSettings, check_key_url, is_key_url},
    layers::{ENVIRONMENT_PREFIX, Loaded, Origin, Override, Sources, load},
    problem::{ConfigError, Problem},
    settings::*,
    values::{is_name, is_zone},
};
pub use crate::{log_store::Durability, observe::logging::Format as LogFormat};
