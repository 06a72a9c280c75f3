//! How a node becomes part of a cluster. `crate::api::join` serves the calls that are made here.
//!
//! With a token: `quorate-node init` on the first machine, `quorate-node join` on the others.
//! - `args`, `command`: parse and run the commands.
//! - `services`, `again`: `--services`, on a new machine and on one that has its node.
//! - `token`: the cluster's address, its fingerprint and a secret.
//! - `invitations`: the tokens that a node accepts, and the ids that it has assigned.
//! - `by_token`: asks a member for an id and a certificate.
//! - `ports`, `files`: the new node's addresses, certificates, configuration and profile.
//!
//! By name, when a node starts with `name` and `join` in its configuration:
//! - `startup`: asks the listed nodes until it is assigned an id, or has to create the cluster.
//! - `by_name`: one such request.
//! - `introduction`: answers callers in the meantime.
//! - `founder`: the rule for which node creates the cluster.
//! - `newcomer`: the leader's rule for which id a node gets, and which member it replaces.
//!
//! In both cases `node::arrival` logs the new node's progress.

mod again;
pub mod args;
pub mod by_name;
mod by_token;
mod command;
mod files;
pub mod founder;
pub(crate) mod introduction;
pub mod invitations;
pub mod newcomer;
mod ports;
pub mod services;
pub(crate) mod startup;
pub mod token;

pub use self::{
    command::{Done, NODE_DAYS, chain, run},
    files::Unfinished,
};

use std::fmt::Display;

use crate::observe::exit::ExitCode;

/// Why a command has failed, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failed {
    /// Exit code of the process.
    pub code: ExitCode,
    /// For the terminal.
    pub message: String,
}

impl Failed {
    /// Something has to be corrected first.
    fn wrong(message: impl Display) -> Self {
        Self { code: ExitCode::Config, message: message.to_string() }
    }

    /// The same command may succeed later.
    fn not_yet(message: impl Display) -> Self {
        Self { code: ExitCode::NotYet, message: message.to_string() }
    }
}
