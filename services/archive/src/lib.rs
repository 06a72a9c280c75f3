//! Backup and restore: `quorate archive` and `quorate restore`.
//!
//! | module | holds |
//! |---|---|
//! | `args`, [`store_args`] | the arguments, and their help |
//! | `run` | the archiver, which copies a cluster into an archive |
//! | `status`, `verify`, `gaps` | the commands that need only the store |
//! | [`restore`] | copies logs from an archive, or from salvaged nodes, into a cluster |
//! | [`drill`] | rehearses a restore, and compares its result with the archive |
//! | `forget` | removes an archiver's holds and report from a cluster |
//! | `groups` | a cluster's groups, some of which may be unavailable |
//! | `chains`, `keep` | which chains to write, begin and delete |
//! | `coverage` | patterns without a match |
//!
//! The format and the store are in the crate `quorate_archive`.

mod args;
mod chains;
mod coverage;
pub mod drill;
mod forget;
mod gaps;
mod groups;
mod keep;
pub mod restore;
mod run;
mod status;
pub mod store_args;
mod verify;

use futures::future::LocalBoxFuture;
#[cfg(feature = "planted")]
pub use quorate_archive::planted::plant;
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
};

use self::args::ArchiveCommand;
pub use self::{args::ArchiveArgs, run::metrics::METRICS};

/// Runs `quorate archive`.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// The command failed; the caller prints the error.
pub fn run<'a>(
    args: &'a ArchiveArgs,
    global: &'a Global,
    output: Output,
) -> LocalBoxFuture<'a, Result<Exit, Failure>> {
    Box::pin(async move {
        match &args.command {
            ArchiveCommand::Run(args) => run::run(args, global, output).await,
            ArchiveCommand::Status(args) => status::run(args, global, output).await,
            ArchiveCommand::Verify(args) => verify::run(args, global, output).await,
            ArchiveCommand::AcceptGap(args) => gaps::accept(args, global, output).await,
            ArchiveCommand::Adopt(args) => run::adopt::run(args, global, output).await,
            ArchiveCommand::Forget(args) => forget::run(args, global, output).await,
        }
    })
}
