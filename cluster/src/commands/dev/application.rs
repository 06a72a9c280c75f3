//! The command after `--`. It shares the terminal and the process group of `quorate dev`, so that prompts and
//! debuggers work.

use std::{
    env,
    ffi::OsString,
    fs, io,
    os::unix::process::ExitStatusExt as _,
    process::{Command, ExitStatus},
    time::Duration,
};

use quorate_kit::{exit::Failure, output::Output};
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use tokio::process::Child;
use uuid::Uuid;

use super::{
    cleaner::RUN_VARIABLE,
    servers::Servers,
    signals::Signals,
    summary::{NO_PROFILE, Summary},
};

/// These variables name programs. Any other that begins with `QUORATE_` may lead to another cluster or its archive.
const INHERITED: [&str; 2] = ["QUORATE_NODE_BIN", "QUORATE_BIN_DIR"];

/// How long the command has to exit after a signal. Container engines allow 10 s for everything.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The exit codes that shells use.
pub const NOT_EXECUTABLE: i32 = 126;
pub const NOT_FOUND: i32 = 127;
pub const SIGNALLED: i32 = 128;

/// Builds the command, with an environment that leads only to this cluster.
pub(super) fn prepare(words: &[OsString], summary: &Summary, run_id: Uuid) -> Command {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    for (name, _) in env::vars_os() {
        let is_inherited = INHERITED.iter().any(|inherited| name == *inherited);
        if name.as_encoded_bytes().starts_with(b"QUORATE_") && !is_inherited {
            command.env_remove(name);
        }
    }
    command.env("QUORATE_ENDPOINTS", summary.endpoints.join(","));
    command.env("QUORATE_URL", &summary.http);
    command.env("KAFKA_BOOTSTRAP_SERVERS", &summary.kafka);
    command.env("QUORATE_PROFILE", NO_PROFILE);
    command.env(RUN_VARIABLE, run_id.to_string());
    command
}

/// Runs the command, and returns its exit code. The cluster stays up while the command handles a signal.
pub(super) async fn run(
    command: Command,
    servers: &Servers<'_>,
    signals: &mut Signals,
    output: Output,
) -> Result<i32, Failure> {
    let name = command.get_program().display().to_string();
    let mut child = match spawn(command) {
        Ok(child) => child,
        Err(why) => {
            output.fail(&Failure::refused(format!("can't run {name}: {why}")));
            return Ok(if why.kind() == io::ErrorKind::NotFound {
                NOT_FOUND
            } else {
                NOT_EXECUTABLE
            });
        }
    };
    let lost = |why: io::Error| Failure::refused(format!("can't supervise {name}: {why}"));
    let status = loop {
        tokio::select! {
            biased;
            status = child.wait() => break status.map_err(lost)?,
            signal = signals.next() => {
                // The terminal sends Ctrl-C to the command too, which decides what it means.
                if signal != Signal::INT || !is_in_foreground().map_err(lost)? {
                    break stop(&mut child, signal).await.map_err(lost)?;
                }
            }
            failure = servers.exited() => {
                stop(&mut child, Signal::TERM).await.map_err(lost)?;
                return Err(failure);
            }
        }
    };
    let signalled = status.signal().map(|signal| SIGNALLED + signal);
    Ok(status.code().or(signalled).expect("a process exits with a code or by a signal"))
}

fn spawn(command: Command) -> io::Result<Child> {
    let mut command = tokio::process::Command::from(command);
    // The cleaner would not find a command that clears its environment.
    // SAFETY: between fork and exec only async-signal-safe calls are allowed, and this is a system call.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
    }
    command.spawn()
}

async fn stop(child: &mut Child, signal: Signal) -> io::Result<ExitStatus> {
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        kill_process(pid, signal)?;
    }
    if let Ok(status) = tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await {
        return status;
    }
    child.start_kill()?;
    child.wait().await
}

/// Whether this process is in the group to which a terminal sends Ctrl-C.
fn is_in_foreground() -> io::Result<bool> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // The fields follow the program's name, which is in parentheses and may hold anything.
    let fields: Vec<&str> = stat.rsplit(')').take(1).flat_map(str::split_whitespace).collect();
    match fields[..] {
        [_state, _parent, group, _session, _terminal, foreground, ..] => Ok(group == foreground),
        _ => Err(io::Error::other("/proc has an unexpected form")),
    }
}
