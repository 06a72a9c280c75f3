//! The guard's own process.

use std::{
    ffi::OsString,
    io,
    os::{
        fd::{FromRawFd as _, RawFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::Command,
    time::Duration,
};

use quorate_kit::exit::Failure;
use rustix::{
    io::{Errno, FdFlags, fcntl_setfd},
    process::{Pid, Signal, WaitOptions, set_parent_process_death_signal, setpgid, wait},
};
use tokio::signal::unix::{self, SignalKind};

use super::{Channel, Ending, NAME, Order};
use crate::commands::{
    dev::application::{NOT_EXECUTABLE, NOT_FOUND, SIGNALLED},
    lock::lease::{self, Lease},
    processes::{self, Processes, SEARCH_INTERVAL, helper},
};

/// Timers stand still while the machine sleeps, so the clock is read at least this often.
const CLOCK_INTERVAL: Duration = Duration::from_millis(100);

/// The guard's main function. Its arguments are the socket, the first lease, and the command.
///
/// # Errors
/// It can't supervise the command.
pub fn run(args: &[OsString]) -> Result<(), Failure> {
    let misuse = || Failure::usage(format!("only quorate lock starts {NAME}"));
    let [socket, lease, program, arguments @ ..] = args else { return Err(misuse()) };
    let socket: u16 = socket.to_string_lossy().parse().map_err(|_| misuse())?;
    let lease = serde_json::from_slice(lease.as_encoded_bytes()).map_err(|_| misuse())?;
    // SAFETY: `Guard::start` has left this descriptor open, and nothing else here uses it.
    let socket = unsafe { UnixStream::from_raw_fd(RawFd::from(socket)) };
    let mut command = Command::new(program);
    command.args(arguments);
    helper::run(NAME, guard(socket, lease, command))
}

async fn guard(socket: UnixStream, lease: Lease, mut command: Command) -> io::Result<()> {
    fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
    let mut channel = Channel::new(socket)?;
    let processes = Processes::future_descendants()?;
    if lease::now() >= lease.terminate_at() {
        channel.send(&Ending::Stopped).await;
        return Ok(());
    }
    // SAFETY: between fork and exec only async-signal-safe calls are allowed, and this is a system
    // call.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
    }
    let ending = match command.spawn() {
        Ok(child) => {
            // The command stays in the terminal's group. Ctrl-Z or a kill of that group must not
            // reach the guard.
            setpgid(None, None)?;
            let job = Job { command: Pid::from_child(&child), processes, lease, stopping: None };
            job.supervise(&mut channel).await?
        }
        Err(why) => {
            let is_missing = why.kind() == io::ErrorKind::NotFound;
            let code = if is_missing { NOT_FOUND } else { NOT_EXECUTABLE };
            Ending::NotStarted { code, why: why.to_string() }
        }
    };
    channel.send(&ending).await;
    Ok(())
}

/// The command, and all processes below it.
struct Job {
    command: Pid,
    processes: Processes,
    lease: Lease,
    stopping: Option<Stopping>,
}

/// The processes have had SIGTERM.
struct Stopping {
    ending: Ending,
    kill_at: Duration,
}

impl Job {
    async fn supervise(mut self, channel: &mut Channel) -> io::Result<Ending> {
        let mut exits = unix::signal(SignalKind::child())?;
        while self.reap()? {
            let pause = self.enforce_lease()?.min(CLOCK_INTERVAL);
            tokio::select! {
                order = channel.receive::<Order>(), if self.stopping.is_none() => match order {
                    Some(Order::Extend(lease)) => self.lease = lease,
                    Some(Order::Signal(number)) => {
                        let signal = Signal::from_named_raw(number).expect("it was caught by name");
                        processes::send(self.command, signal)?;
                    }
                    Some(Order::Stop) | None => self.stop(Ending::Stopped)?,
                },
                _ = exits.recv() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
        Ok(self.stopping.expect("the command was one of the children").ending)
    }

    /// Collects the children that have exited. Returns whether any are left.
    fn reap(&mut self) -> io::Result<bool> {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.command => {
                    let signalled = status.terminating_signal().map(|signal| SIGNALLED + signal);
                    let code = status.exit_status().or(signalled);
                    self.stop(Ending::Exited(code.expect("it has exited, or was killed")))?;
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(true),
                Err(Errno::CHILD) => return Ok(false),
                Err(why) => return Err(why.into()),
            }
        }
    }

    /// Sends the signals that are due. Returns the time until the next ones.
    fn enforce_lease(&mut self) -> io::Result<Duration> {
        if lease::now() >= self.lease.terminate_at() {
            self.stop(Ending::Stopped)?;
        }
        let now = lease::now();
        match &self.stopping {
            None => Ok(self.lease.terminate_at().saturating_sub(now)),
            Some(stopping) if now < stopping.kill_at => Ok(stopping.kill_at - now),
            Some(_) => {
                self.processes.kill()?;
                Ok(SEARCH_INTERVAL)
            }
        }
    }

    /// Asks all processes to exit. Only the first reason counts.
    fn stop(&mut self, ending: Ending) -> io::Result<()> {
        if self.stopping.is_some() {
            return Ok(());
        }
        let kill_at = self.lease.kill_at().min(lease::now() + self.lease.grace());
        self.stopping = Some(Stopping { ending, kill_at });
        self.processes.terminate()
    }
}
