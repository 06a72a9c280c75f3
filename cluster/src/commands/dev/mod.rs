//! `quorate dev`: nodes and a gateway on this machine, for as long as the command runs.
//!
//! | module | holds |
//! |---|---|
//! | `addresses` | where the servers listen, and where clients reach them |
//! | `folder` | the data directory, temporary or kept |
//! | `servers` | the processes of the nodes and the gateway |
//! | `readiness` | when the nodes can do everything |
//! | `summary` | the addresses, for people and for programs |
//! | `application` | the command after `--` |
//! | `signals` | the requests to stop |
//! | [`cleaner`] | the process that cleans up, even after `kill -9` |

mod addresses;
pub(super) mod application;
pub mod cleaner;
pub(super) mod folder;
pub(super) mod readiness;
pub(super) mod servers;
pub(super) mod signals;
mod summary;

use std::time::Duration;

use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, json_text},
    startup,
};
use uuid::Uuid;

use self::{
    addresses::Addresses, cleaner::Cleaner, folder::Folder, servers::Servers, signals::Signals,
    summary::Summary,
};
use crate::args::DevArgs;

/// The default limit for each step of the start. It is long, because tests share busy machines.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the cluster until it is stopped, or until the application exits.
///
/// # Errors
/// The cluster can't start, or one of its processes has exited.
pub fn run(args: &DevArgs, global: &Global, output: Output) -> Result<(), Failure> {
    refuse_other_cluster(global)?;
    let timeout = global.given_timeout.unwrap_or(START_TIMEOUT);
    // The kernel kills a server when the thread that started it exits, so this thread starts them all.
    let exit_code = startup::block_on(Box::pin(session(args, timeout, output)))?;
    if exit_code != 0 {
        // The application's codes are not among those of `Exit`. Everything is cleaned up by now.
        std::process::exit(exit_code);
    }
    Ok(())
}

/// The environment is not read for this command, so these options were typed.
fn refuse_other_cluster(global: &Global) -> Result<(), Failure> {
    let options = [
        ("--endpoints", global.given_endpoints.is_some()),
        ("--profile", global.profile.is_some()),
        ("--ca", global.ca.is_some()),
        ("--certificate", global.certificate.is_some()),
        ("--tls-key", global.key.is_some()),
        ("--token-file", global.token_file.is_some()),
    ];
    let Some((option, _)) = options.iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
    Err(Failure::usage(format!("quorate dev starts its own cluster, so it can't use {option}"))
        .advise("leave it out; quorate dev --help has the options for addresses and ports"))
}

/// Starts the cluster, serves, and cleans up. Returns the exit code.
async fn session(args: &DevArgs, timeout: Duration, output: Output) -> Result<i32, Failure> {
    let mut signals = Signals::catch()?;
    let run_id = Uuid::new_v4();
    let programs = servers::Programs::find()?;
    let folder = match &args.dir {
        Some(dir) => Folder::kept(dir, args.nodes)?,
        None => Folder::temporary(None, run_id, args.nodes)?,
    };
    let addresses = Addresses::choose(args, folder.cluster.nodes)?;
    let summary = Summary::new(&addresses, &folder);
    let cleaner = Cleaner::start(&programs.quorate, run_id, &folder)?;
    let mut servers = Servers::new(&programs, &folder, &addresses, &cleaner);

    let serving = async {
        folder.create()?;
        tokio::select! {
            started = servers.start(args, timeout) => started?,
            _ = signals.next() => return Err(Failure::interrupted()),
        }
        announce(args, &summary, output)?;
        if !args.command.is_empty() {
            let command = application::prepare(&args.command, &summary, run_id);
            return application::run(command, &servers, &mut signals, output).await;
        }
        tokio::select! {
            // A service manager signals all processes at once, which is no failure of a server.
            biased;
            _ = signals.next() => Ok(0),
            failure = servers.exited() => Err(failure),
        }
    };
    let served = serving.await;
    let stopped = servers.stop().await;
    let cleaned = cleaner.finish();
    let exit_code = served?;
    stopped.and(cleaned).map(|()| exit_code)
}

fn announce(args: &DevArgs, summary: &Summary, output: Output) -> Result<(), Failure> {
    if !args.listen.is_loopback() {
        output.note(&format!(
            "warning: listening on {} without authentication; anyone who can connect has full access",
            args.listen
        ));
    }
    // JSON takes one line, so that a program can read it while stdout stays open.
    let text = if output.is_json() { json_text(summary, false) } else { summary.table() };
    if !args.command.is_empty() {
        // Stdout belongs to the application.
        output.remark(&text);
        return Ok(());
    }
    output.print(&format!("{text}\n"))?;
    output.note(&summary.next_steps());
    Ok(())
}
