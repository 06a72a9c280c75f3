//! A process that cleans up after `quorate dev`, however that exits: it stops what the application has left
//! running, and deletes the temporary directory.
//!
//! The cleaner is this program under another name, because the container image has no shell. It reads from a
//! socket whose other end is open in `quorate dev` and in every server. So its input ends only when no server can
//! write to the directory any more. The servers themselves are killed by the kernel (`quorate_local::Process`).

use std::{
    ffi::OsString,
    fs, io,
    os::{
        fd::OwnedFd,
        unix::{net::UnixStream, process::CommandExt as _},
    },
    path::Path,
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use quorate_kit::exit::Failure;
use quorate_local::program;
use rustix::{
    io::Errno,
    process::{Pid, Signal, kill_process},
};
use uuid::Uuid;

use super::{
    folder::{self, Folder},
    signals::Signals,
};

/// The `argv[0]` that makes this program the cleaner.
pub const NAME: &str = "quorate-dev-cleaner";

/// The application's processes inherit the run's id in this variable. A process group can't identify them,
/// because they must stay in the terminal's group to read from it.
pub const RUN_VARIABLE: &str = "QUORATE_DEV_RUN";

/// How long the application's remaining processes have to exit after each signal.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
const EXIT_INTERVAL: Duration = Duration::from_millis(20);

/// One search can miss a process that forks meanwhile, or whose environment is empty because it is in `exec`.
/// So this many searches in a row must find nothing.
const EMPTY_SEARCHES: u32 = 10;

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
    // A service manager signals all processes at once, and this one has to outlive the others.
    let runtime = crate::commands::runtime()?;
    let _context = runtime.enter();
    let _ignored = Signals::catch()?;

    io::copy(&mut io::stdin(), &mut io::sink())
        .map_err(|why| Failure::refused(format!("can't wait for quorate dev: {why}")))?;
    let stopped = stop_processes(run_id)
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

fn stop_processes(run_id: Uuid) -> io::Result<()> {
    let mut empty_searches = 0;
    for signal in [Signal::TERM, Signal::KILL] {
        let start = Instant::now();
        let mut signalled: Vec<Pid> = Vec::new();
        // The search is repeated, because a process may have started another one meanwhile.
        while start.elapsed() < EXIT_TIMEOUT {
            let running = processes_of(run_id)?;
            empty_searches = if running.is_empty() { empty_searches + 1 } else { 0 };
            if empty_searches == EMPTY_SEARCHES {
                return Ok(());
            }
            for pid in running.iter().filter(|pid| !signalled.contains(pid)) {
                match kill_process(*pid, signal) {
                    Ok(()) | Err(Errno::SRCH) => {}
                    Err(why) => return Err(why.into()),
                }
            }
            signalled = running;
            thread::sleep(EXIT_INTERVAL);
        }
    }
    // Whatever remains was killed, and exits as soon as the kernel lets it.
    Ok(())
}

fn processes_of(run_id: Uuid) -> io::Result<Vec<Pid>> {
    let mark = format!("{RUN_VARIABLE}={run_id}");
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let pid = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
        let Some(pid) = pid else { continue };
        // This fails if the process has exited, or belongs to another user.
        let Ok(environment) = fs::read(entry.path().join("environ")) else { continue };
        if environment.split(|byte| *byte == 0).any(|variable| variable == mark.as_bytes()) {
            found.push(pid);
        }
    }
    Ok(found)
}
