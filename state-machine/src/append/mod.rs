//! Appending batches to logs, optionally with acknowledgements in the same step.

mod apply;
pub(crate) mod commands;
pub(crate) mod header;

pub(crate) use self::apply::{apply, store_batch};
