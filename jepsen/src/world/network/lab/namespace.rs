//! Linux network namespaces without names.
//!
//! A namespace exists as long as a process or an open descriptor uses it. So nothing is left, however the
//! runner exits: its nodes exit with it, and the kernel removes interfaces, addresses and rules.

use std::{
    fs::File,
    io::Write as _,
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// An open network namespace.
#[derive(Debug)]
pub struct Namespace(OwnedFd);

impl Namespace {
    /// Creates a namespace that has only a loopback interface, which is down.
    ///
    /// # Errors
    /// The user is not root, or the kernel does not support it.
    pub fn new() -> Result<Self> {
        // On a thread of its own, as creating a namespace also enters it.
        let made = std::thread::spawn(|| -> Result<OwnedFd> {
            // SAFETY: unshare with this flag changes the calling thread and touches no memory.
            if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
                return Err(std::io::Error::last_os_error())
                    .context("creating a network namespace");
            }
            Ok(File::open("/proc/thread-self/ns/net")?.into())
        });
        Ok(Self(joined(made)??))
    }

    /// A path of its descriptor that other programs can open while this process runs.
    #[must_use]
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Moves the calling thread, and all threads that it starts afterwards, into it.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn enter(&self) -> std::io::Result<()> {
        Ok(move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network))?)
    }

    /// Makes a command run in it.
    pub fn hold(&self, command: &mut Command) {
        let namespace = self.0.as_raw_fd();
        // SAFETY: setns is async-signal-safe and touches no memory. The descriptor is still open, as `self`
        // lives until the command is started.
        unsafe {
            command.pre_exec(move || match libc::setns(namespace, libc::CLONE_NEWNET) {
                0 => Ok(()),
                _ => Err(std::io::Error::last_os_error()),
            });
        }
    }

    /// Runs a closure on a thread inside it.
    ///
    /// # Errors
    /// The kernel refuses, or the closure panics.
    pub fn within<T: Send>(&self, what: impl FnOnce() -> T + Send) -> Result<T> {
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| -> Result<T> {
                self.enter().context("entering a network namespace")?;
                Ok(what())
            });
            thread.join().map_err(|_| anyhow!("a thread in a network namespace panicked"))?
        })
    }

    /// Runs a program in it with this standard input, and returns its output.
    ///
    /// # Errors
    /// There is no such program, or it fails.
    pub fn run(&self, program: &str, arguments: &[&str], input: &str) -> Result<String> {
        let mut command = Command::new(program);
        command.args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        self.hold(&mut command);
        let mut child = command.spawn().with_context(|| format!("starting {program}"))?;
        let mut stdin = child.stdin.take().context("no standard input")?;
        // The input fits into a pipe. If the program exits without reading, its own error is reported below.
        let written = stdin.write_all(input.as_bytes());
        drop(stdin);
        let output = child.wait_with_output()?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "{program} {}: {}: {}",
            arguments.join(" "),
            output.status,
            message.trim()
        );
        written.with_context(|| format!("writing to {program}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

fn joined<T>(thread: std::thread::JoinHandle<T>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a thread panicked"))
}
