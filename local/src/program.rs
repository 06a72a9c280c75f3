//! Programs to start.

use std::{
    ffi::OsStr,
    io,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use rustix::thread::{CpuSet, sched_setaffinity};

/// Settings in the environment with these prefixes belong to the user of this program, not to the
/// servers that it starts.
const SETTINGS: [&str; 3] = ["QUORATE_", "ETCD_", "NATS_"];

/// The server: the one that `QUORATE_NODE_BIN` names, or the one next to this program.
///
/// # Errors
/// There is none; the message says how to build it.
pub fn node() -> io::Result<PathBuf> {
    if let Some(path) = std::env::var_os("QUORATE_NODE_BIN") {
        return Ok(path.into());
    }
    sibling("quorate-node", "cargo build --release -p quorate-raft-node")
}

/// The program of this name next to this one.
///
/// # Errors
/// There is none; the message says that the command `build` makes it.
pub fn sibling(name: &str, build: &str) -> io::Result<PathBuf> {
    let path = dir()?.join(name);
    match path.exists() {
        true => Ok(path),
        false => Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("{} does not exist; build it with: {build}", path.display()),
        )),
    }
}

/// The folder of this program and its siblings.
///
/// # Errors
/// The kernel does not say where this program is.
pub fn dir() -> io::Result<PathBuf> {
    let mut dir = std::env::current_exe()?;
    dir.pop();
    // Cargo puts test programs into a folder below.
    if dir.file_name().is_some_and(|name| name == "deps") {
        dir.pop();
    }
    Ok(dir)
}

/// A command without input, and without settings from this program's environment.
#[must_use]
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if SETTINGS.iter().any(|prefix| text.starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Lets a command run on these processors only; on all if the list is empty.
pub fn run_on(command: &mut Command, cpus: &[usize]) {
    if cpus.is_empty() {
        return;
    }
    let mut set = CpuSet::new();
    cpus.iter().filter(|cpu| **cpu < CpuSet::MAX_CPU).for_each(|cpu| set.set(*cpu));
    // SAFETY: between fork and exec only async-signal-safe calls are allowed, and this is a system call.
    unsafe {
        command.pre_exec(move || Ok(sched_setaffinity(None, &set)?));
    }
}
