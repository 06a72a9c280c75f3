//! Archives: continuous copies of logs in a folder or an S3 bucket.
//!
//! An archive consists of *chains*. A chain is a sequence of *rounds*, each with one cut of every
//! group. `proto/quorate/archive/v1/archive.proto` describes the stored format.
//!
//! | to | use | modules |
//! |---|---|---|
//! | reach a folder or a bucket | [`Store`] | `store` |
//! | open an archive, and manage its chains | [`Archive`] | `archive`, `amend`, `chains` |
//! | add rounds | [`Writer`], [`Draft`] | `writer`, `draft`, `packer`, `forks`, `uploads` |
//! | record what was read back | [`Archive::verification`] | `checked` |
//! | get the state at a round | [`Point`] | `point`, `history`, `last_seen` |
//! | see which groups a round lacks | [`format::Header`] | `missing` |
//! | read the records up to a round | [`Archive::batches`] | `blocks` |
//! | read the rows of tables | [`Archive::rows`] | `rows` |
//! | read from an offset or a time | [`Lookup`] | `lookup`, `cache` |
//! | find the records of a log's ancestors | [`Archive::endings`] | `endings`, `point` |
//! | keep a chain during a restore | [`Archive::pin`] | `pins` |
//! | read around damage | [`Salvaged`], [`Survey`] | `salvage` |
//! | find damage | [`Verifier`] | `verify` |
//!
//! `codec` turns objects and blocks into bytes, and `layout` names them. Everything that is
//! asynchronous needs a tokio runtime.
#![warn(missing_docs)]

mod amend;
mod archive;
mod blocks;
mod cache;
mod chains;
mod checked;
mod codec;
mod draft;
mod endings;
mod error;
mod forks;
mod history;
mod last_seen;
mod layout;
mod lookup;
mod missing;
mod packer;
mod pins;
pub mod planted;
mod point;
mod rows;
mod salvage;
mod store;
mod task;
#[cfg(test)]
mod tests;
mod uploads;
mod verify;
mod writer;

pub use object_store;

pub use crate::{
    amend::Former,
    archive::{Archive, Manifest},
    blocks::{Located, LogBatches},
    chains::Chain,
    draft::Draft,
    error::{Damage, Error, Result, Span},
    lookup::{Answer, Lookup},
    point::{Log, Point},
    salvage::{Salvaged, Survey},
    store::{Fingerprint, Store, StoreOptions},
    verify::{Step, Verifier},
    writer::{Committed, Outcome, Writer},
};

/// `quorate.archive.v1`: the stored messages.
#[allow(missing_docs, reason = "generated")]
pub mod format {
    include!(concat!(env!("OUT_DIR"), "/quorate.archive.v1.rs"));
}

/// The newest version of the stored format. Only objects that an older reader would misread need
/// it: those that describe a schedule.
pub const FORMAT: u32 = 4;
/// The version of objects with rows that expire, inherited records, excluded logs or a former cluster.
const THIRD_FORMAT: u32 = 3;
/// The version of objects that describe other tables, which an older reader would take for logs.
const TABLE_FORMAT: u32 = 2;
/// The version of all other objects.
const FIRST_FORMAT: u32 = 1;
