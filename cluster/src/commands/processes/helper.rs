//! A process that outlives the one that has started it, and stops the command's processes.
//!
//! A helper is this program under another `argv[0]`, because the container image has no shell. It
//! notices the end of its starter when a pipe or a socket closes.

use std::{io, os::unix::process::CommandExt as _, process::Command};

use quorate_kit::exit::Failure;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::commands::dev::signals::is_ignored;

/// A service manager signals all processes at once, and a helper has to outlive the others.
const SURVIVED: [Signal; 6] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

/// The command that starts the helper with this name.
pub fn command(name: &str) -> Command {
    // This path still works if an upgrade has replaced the program meanwhile.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(name);
    command
}

/// Does a helper's work, in the helper's process.
pub fn run<T>(name: &str, work: impl Future<Output = io::Result<T>>) -> Result<T, Failure> {
    let protected = async {
        survive_signals()?;
        work.await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime.and_then(|runtime| runtime.block_on(protected));
    done.map_err(|why| Failure::refused(format!("{name}: {why}")))
}

/// The signals are caught, because a command that the helper starts would inherit ignored ones.
fn survive_signals() -> io::Result<()> {
    for signal in SURVIVED {
        // A handler would defeat `nohup` for that command.
        if signal != Signal::HUP || !is_ignored(signal)? {
            // The handler stays when its stream is dropped.
            drop(unix::signal(SignalKind::from_raw(signal.as_raw()))?);
        }
    }
    Ok(())
}
