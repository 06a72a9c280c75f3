//! A process that cleans up after `quorate dev`, however that exits: it stops what the application has left
//! running, and deletes the temporary directory.
//!
//! The cleaner is a [`helper`]. It reads from a socket whose other end is open in `quorate dev` and in every
//! server. So its input ends only when no server can write to the directory any more. The servers themselves are
//! killed by the kernel (`quorate_local::Process`).

use std::{
    ffi::OsString,
    fs, io,
    os::{
        fd::OwnedFd,
        unix::{net::UnixStream, process::CommandExt as _},
    },
    path::Path,
    process::{Child, Stdio},
    time::Duration,
};

use quorate_kit::exit::Failure;
use quorate_local::program;
use uuid::Uuid;

use super::folder::{self, Folder};
use crate::commands::processes::{Processes, helper};

/// The `argv[0]` that makes this program the cleaner.
pub const NAME: &str = "quorate-dev-cleaner";

/// The application's processes inherit the run's id in this variable. A process group can't identify them,
/// because they must stay in the terminal's group to read from it.
pub const RUN_VARIABLE: &str = "QUORATE_DEV_RUN";

/// How long the application's remaining processes have to exit after each signal.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The running cleaner, as `quorate dev` sees it.
pub(in crate::commands) struct Cleaner {
    process: Child,
    lifeline: OwnedFd,
}

impl Cleaner {
    /// Call this before the directory is created, so that there is no moment in which it could be left behind.
    pub fn start(quorate: &Path, run_id: Uuid, folder: &Folder) -> Result<Self, Failure> {
        Self::spawn(quorate, run_id, folder)
            .map_err(|why| Failure::refused(format!("can't start {NAME}: {why}")))
    }

    fn spawn(quorate: &Path, run_id: Uuid, folder: &Folder) -> io::Result<Self> {
        let (lifeline, input) = UnixStream::pair()?;
        let mut command = program::command(quorate);
        command.arg0(NAME).arg(run_id.to_string()).stdin(OwnedFd::from(input));
        // In its own process group, it survives a kill of ours.
        command.process_group(0);
        match &folder.lock {
            // It inherits the lock, so that the next run waits for the servers of this one.
            Some(lock) => command.stdout(lock.try_clone()?),
            None => command.stdout(Stdio::null()).args(folder.path.parent()),
        };
        Ok(Self { process: command.spawn()?, lifeline: lifeline.into() })
    }

    /// The stdin for a server, which makes the cleaner wait for that server's exit.
    pub fn lifeline(&self) -> io::Result<OwnedFd> {
        self.lifeline.try_clone()
    }

    /// Lets it clean up, and waits for that. The servers must have been stopped.
    pub fn finish(mut self) -> Result<(), Failure> {
        drop(self.lifeline);
        let why = match self.process.wait() {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => status.to_string(),
            Err(why) => why.to_string(),
        };
        Err(Failure::refused(format!("{NAME} failed ({why}), so files or processes may be left")))
    }
}

/// The cleaner's main function. Its arguments are the run's id and, if the run has a temporary directory, that
/// directory's parent. It derives the name itself, so no argument can make it delete anything else.
///
/// # Errors
/// Something could not be cleaned up.
pub fn run(args: &[OsString]) -> Result<(), Failure> {
    let run_id = args.first().and_then(|id| id.to_str()?.parse::<Uuid>().ok());
    let run_id = run_id.ok_or_else(|| Failure::usage(format!("only quorate dev starts {NAME}")))?;
    let stopped = helper::run(NAME, async {
        io::copy(&mut io::stdin(), &mut io::sink())?;
        let processes = Processes::WithVariable(format!("{RUN_VARIABLE}={run_id}"));
        Ok(processes.stop(EXIT_TIMEOUT).await)
    })?;
    let stopped = stopped
        .map_err(|why| Failure::refused(format!("can't stop the command's processes: {why}")));
    if let Some(parent) = args.get(1) {
        delete(&Path::new(parent).join(folder::temporary_name(run_id)))?;
    }
    stopped
}

fn delete(dir: &Path) -> Result<(), Failure> {
    match fs::remove_dir_all(dir) {
        // The run may have failed to create it.
        Err(why) if dir.exists() => {
            Err(Failure::refused(format!("can't delete {}: {why}", dir.display())))
        }
        _ => Ok(()),
    }
}
