//! `quorate mirror`: the library's operations as commands. `sites` connects to the clusters, and `lost` writes files.
//! `checks` and `verify` examine a link, from the `inventory` of each site.

mod args;
mod bounds;
mod checks;
mod delete;
pub mod drill;
mod failover;
mod follow;
mod inventory;
mod lost;
mod manage;
mod metrics;
mod newest;
mod peers;
mod serve;
mod sites;
mod status;
mod topics;
mod transactions;
mod verify;

use futures::future::LocalBoxFuture;
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Output, units},
};

use self::args::Command;
pub use self::{args::MirrorArgs, metrics::METRICS};

/// Runs `quorate mirror`.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// The command failed; the caller prints the error.
pub fn run<'a>(
    args: &'a MirrorArgs,
    global: &'a Global,
    output: Output,
) -> LocalBoxFuture<'a, Result<Exit, Failure>> {
    Box::pin(async move {
        match &args.command {
            Command::Create(args) => manage::create(args, global, output).await?,
            Command::Run(args) => serve::run(args, global, output).await?,
            Command::Set(args) => manage::set(args, global, output).await?,
            Command::Extend(args) => topics::extend(args, global, output).await?,
            Command::Switch(args) => manage::switch(args, global, output).await?,
            Command::Rejoin(args) => failover::rejoin(args, global, output).await?,
            Command::Follow(args) => follow::run(args, global, output).await?,
            Command::Delete(args) => delete::run(args, global, output).await?,
            Command::Status { name } => return status::run(name.as_deref(), global, output).await,
            Command::Verify(args) => return verify::run(args, global, output).await,
            Command::Promote(args) => return failover::promote(args, global, output).await,
        }
        Ok(Exit::Ok)
    })
}

/// A number of milliseconds, for people.
fn time(ms: u64) -> String {
    units::duration(std::time::Duration::from_millis(ms))
}

/// The argument of `--from` in a printed command: the other site's profile if the caller has named
/// exactly one, or else a placeholder. A command refuses a site that is not its link's.
fn other_profile(global: &Global) -> String {
    match global.other_sites.profiles.as_slice() {
        [only] => quorate_kit::shell::path(only),
        _ => "PROFILE".to_owned(),
    }
}
