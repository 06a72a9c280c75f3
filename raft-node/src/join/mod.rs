//! A secured cluster in three commands: `quorate-node init` on the first machine, `quorate-node join` on
//! the others.
//!
//! - `args`: the command lines.
//! - `token`: tells a new node where the cluster is, how to recognise it, and a secret.
//! - `invitations`: the tokens that a node accepts, and the ids that it has given to new nodes.
//! - `ports`: where a new node listens.
//! - `files`: certificates, configuration and profile of a new node.
//! - `newcomer`: asks a node of the cluster for an id and a certificate.
//! - `command`: runs the commands.
//!
//! The other end of `newcomer` is `crate::api::join`.
//!
//! - `by_name`: asks for the place of a node that has a name and addresses in its configuration
//!   (`crate::node::joining`).
pub mod args;
pub mod by_name;
mod command;
mod files;
pub mod invitations;
mod newcomer;
mod ports;
pub mod token;

pub use self::{
    command::{Done, NODE_DAYS, chain, host_of, run},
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
