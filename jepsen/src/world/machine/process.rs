//! A machine's process: on this machine, in the lab, or on another host through ssh.

use std::{
    fs::File,
    io::Write as _,
    ops::Deref,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::ids::Node;
use quorate_local::program;

use super::collector::Collector;
use crate::world::{
    network::{
        Lab,
        hosts::{
            Fleet,
            error::{HostError, Why},
            ssh::SSH_FAILED,
        },
    },
    programs::Launch,
    rack::Between,
};

/// Whether a process was ended by SIGKILL.
#[must_use]
pub fn was_killed(status: ExitStatus) -> bool {
    status.signal() == Some(libc::SIGKILL)
}

/// Where a process runs.
#[derive(Clone, Debug)]
pub(super) enum Host {
    Here,
    Lab(Arc<Lab>),
    /// With the name that the program has there.
    Fleet(Arc<Fleet>, String),
}

impl Host {
    pub(super) fn of(network: &Between, binary: &Path) -> Result<Self> {
        Ok(match network {
            Between::Nothing | Between::Proxies => Self::Here,
            Between::Lab(lab) => Self::Lab(lab.clone()),
            Between::Fleet(fleet) => Self::Fleet(fleet.clone(), fleet.install(binary)?),
        })
    }
}

/// What is known of the process here. If it runs on another host, that is its ssh client, which ends
/// when the process does and reports how.
#[derive(Debug)]
pub(super) struct Process {
    node: Node,
    /// Of the latest start.
    host: Host,
    here: quorate_local::Process,
    collector: Option<Arc<Collector>>,
}

impl Deref for Process {
    type Target = quorate_local::Process;

    fn deref(&self) -> &Self::Target {
        &self.here
    }
}

impl Process {
    pub(super) fn new(node: Node, log: PathBuf, collector: Option<Arc<Collector>>) -> Self {
        Self { node, host: Host::Here, here: quorate_local::Process::new(log), collector }
    }

    pub(super) fn start(&mut self, launch: &Launch, host: Host) -> Result<()> {
        let mut log = File::options().create(true).append(true).open(self.log())?;
        writeln!(log, "---- start {:?}", launch.environment)?;
        let mut command = match &host {
            Host::Fleet(fleet, program) => {
                let config = launch.arguments.last().context("a node has a configuration")?;
                let mut command = fleet.node(self.node, program, &launch.environment);
                command.stdin(File::open(config)?);
                command
            }
            Host::Here | Host::Lab(_) => {
                let mut command = program::command(&launch.program);
                command.args(&launch.arguments).envs(launch.environment.iter().cloned());
                command
            }
        };
        if let Host::Lab(lab) = &host {
            lab.hold(self.node, &mut command);
        }
        if let Some(collector) = &self.collector {
            collector.attach(&mut command)?;
        }
        self.here.start(command).with_context(|| format!("node {}", self.node))?;
        self.host = host;
        Ok(())
    }

    /// Kills it and waits for a few seconds, without a runtime.
    pub(super) fn end(&mut self) {
        if self.is_running() {
            // This fails only if it has just exited, or if its host is out of reach.
            let _ = self.signal(libc::SIGKILL);
            self.here.wait_killed();
        }
    }

    /// The exit status, if nobody has waited for the exit.
    pub(super) fn exited(&self) -> Option<ExitStatus> {
        self.here.exited().map(|status| self.of_process(status))
    }

    /// The exit status of the process itself: ssh reports a signal as shells do.
    fn of_process(&self, status: ExitStatus) -> ExitStatus {
        match (&self.host, status.code()) {
            (Host::Fleet(..), Some(code @ 129..SSH_FAILED)) => ExitStatus::from_raw(code - 128),
            _ => status,
        }
    }

    /// Checks that an exit status is the node's, and not that of a lost connection to its host.
    ///
    /// # Errors
    /// The connection was lost.
    pub(super) fn check_connection(&self, status: ExitStatus) -> Result<()> {
        if matches!(self.host, Host::Fleet(..)) && status.code() == Some(SSH_FAILED) {
            let output = self.output()?;
            // The lines of ssh are among those of the node, which begin with a date.
            let message =
                output.lines().rfind(|line| !line.starts_with(|c: char| c.is_ascii_digit()));
            let why = Why::Lost(message.unwrap_or_default().to_owned());
            return Err(HostError { host: format!("n{}", self.node), why }.into());
        }
        Ok(())
    }

    /// The status of an expected exit. [`Process::exited`] doesn't report it afterwards.
    pub(super) fn collect(&mut self) -> Result<Option<ExitStatus>> {
        let Some(status) = self.here.exited() else { return Ok(None) };
        self.here.wait_killed();
        if let Some(collector) = &self.collector {
            // The last line gives the reason for the exit.
            collector.copy()?;
        }
        self.check_connection(status)?;
        Ok(Some(self.of_process(status)))
    }

    pub(super) fn signal(&self, signal: i32) -> Result<()> {
        match &self.host {
            Host::Fleet(fleet, _) => fleet.signal(&[self.node], signal),
            _ => self.here.signal(signal).with_context(|| format!("node {}", self.node)),
        }
    }
}
