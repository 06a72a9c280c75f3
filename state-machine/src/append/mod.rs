//! Appending batches to logs, optionally with acknowledgements in the same step.

mod apply;
pub(crate) mod commands;
mod guard;
pub(crate) mod header;

pub(crate) use self::apply::{apply, fencing, store_batch};
