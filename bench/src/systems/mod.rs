//! Starts three nodes of each system on this machine. [`Running::settings`] says what is different from the
//! system's defaults.

pub mod etcd;
pub mod nats;
pub mod quorate;
pub mod redis;

use std::{
    io,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_kit::exit::Failure;
use quorate_local::{Ports, Process, Usage, program, ready};

/// The number of nodes, and of replicas of all data.
pub const NODES: u16 = 3;

/// How long a cluster may take to become ready.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A system with its settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Id {
    /// Quorate with one group.
    Quorate,
    /// Quorate with several groups.
    QuorateGroups,
    Etcd,
    /// NATS JetStream, set to sync before it acknowledges.
    NatsAlways,
    /// NATS JetStream with its defaults.
    NatsDefault,
    /// Redis streams with `WAIT`.
    Redis,
}

/// A running cluster. Its processes are killed when this is dropped.
pub struct Running {
    pub id: Id,
    /// Its name in tables.
    pub name: &'static str,
    /// Its version, as its program reports it.
    pub version: String,
    /// The settings that are not its defaults.
    pub settings: &'static str,
    /// What an acknowledged write means with these settings.
    pub acknowledges: &'static str,
    /// The addresses of all nodes.
    pub endpoints: Vec<String>,
    /// The addresses for writes: those of nodes that need not forward them.
    pub writers: Vec<String>,
    pub nodes: Vec<Process>,
    /// The arguments of each process.
    pub arguments: Vec<Vec<String>>,
}

impl Running {
    /// The usage of all processes together.
    ///
    /// # Errors
    /// One of them has ended.
    pub fn usage(&self) -> io::Result<Usage> {
        self.nodes.iter().try_fold(Usage::default(), |sum, node| Ok(sum + node.usage()?))
    }

    /// Starts a node again after its process has ended.
    ///
    /// # Errors
    /// It can't be started.
    pub fn start_again(&mut self, program: &Program<'_>, node: usize) -> Result<(), Failure> {
        self.nodes[node] = program.start(node as u16 + 1, &self.arguments[node])?;
        Ok(())
    }

    /// The failure, if one of its processes has ended.
    #[must_use]
    pub fn ended(&self) -> Option<Failure> {
        let error = ready::ended(&self.nodes)?;
        Some(Failure::refused(format!("{}: {error}", self.name)))
    }
}

/// The program of a system.
pub struct Program<'a> {
    /// The system's name.
    pub name: &'static str,
    /// The program's path.
    pub path: &'a Path,
    /// The directory for the nodes' data.
    pub dir: PathBuf,
    /// The processors for the nodes; all if empty.
    pub cpus: Vec<usize>,
}

impl Program<'_> {
    /// Creates the directory.
    ///
    /// # Errors
    /// It can't be created.
    pub fn prepare(&self) -> Result<(), Failure> {
        std::fs::create_dir_all(&self.dir).map_err(|e| self.failed(&self.dir.display(), &e))
    }

    /// The first of `count` consecutive free ports.
    ///
    /// # Errors
    /// There are none.
    pub fn ports(&self, count: u16) -> Result<u16, Failure> {
        Ports::reserve(count).map(Ports::keep).map_err(|e| self.failed(&"ports", &e))
    }

    /// The version that it prints with this argument.
    ///
    /// # Errors
    /// It can't be run.
    pub fn version(&self, argument: &str) -> Result<String, Failure> {
        let output = Command::new(self.path).arg(argument).output();
        let output = output.map_err(|e| self.failed(&self.path.display(), &e))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(version(&text).unwrap_or("unknown").to_owned())
    }

    /// Starts one node.
    ///
    /// # Errors
    /// It can't be started.
    pub fn start(&self, number: u16, arguments: &[String]) -> Result<Process, Failure> {
        let failed = |e: io::Error| self.failed(&self.path.display(), &e);
        // A relative path refers to our directory, but the node starts in another one.
        let path = match self.path.components().count() {
            1 => self.path.to_owned(),
            _ => std::path::absolute(self.path).map_err(failed)?,
        };
        let mut command = program::command(path);
        command.args(arguments).current_dir(&self.dir);
        program::run_on(&mut command, &self.cpus);
        let mut process = Process::new(self.dir.join(format!("node{number}.log")));
        process.start(command).map_err(failed)?;
        Ok(process)
    }

    /// Starts all nodes.
    ///
    /// # Errors
    /// One can't be started.
    pub fn start_all(&self, arguments: &[Vec<String>]) -> Result<Vec<Process>, Failure> {
        (1..).zip(arguments).map(|(number, words)| self.start(number, words)).collect()
    }

    /// Writes a file for a node.
    ///
    /// # Errors
    /// It can't be written.
    pub fn write(&self, name: &str, text: &str) -> Result<PathBuf, Failure> {
        let path = self.dir.join(name);
        std::fs::write(&path, text).map_err(|e| self.failed(&path.display(), &e))?;
        Ok(path)
    }

    fn failed(&self, what: &dyn std::fmt::Display, error: &io::Error) -> Failure {
        Failure::refused(format!("{}: {what}: {error}", self.name))
    }

    /// Repeats `ask` until it succeeds.
    ///
    /// # Errors
    /// The last failure when time is up, or a node has ended.
    pub async fn ready<T>(
        &self,
        nodes: &[Process],
        ask: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        ready(nodes, TIMEOUT, ask).await.map_err(|e| self.failed(&"its nodes", &e))
    }
}

/// The first word that is a version: `3.7.3`, `v2.15.2`, `v=7.0.15`.
fn version(text: &str) -> Option<&str> {
    let words = text.split_whitespace().map(|w| w.trim_start_matches('v').trim_start_matches('='));
    words.into_iter().find(|w| w.contains('.') && w.starts_with(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions() {
        let table = [
            ("etcd Version: 3.7.3\nGit SHA: Not provided\nGo Version: go1.26.8\n", "3.7.3"),
            ("nats-server: v2.15.2\n", "2.15.2"),
            ("Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64\n", "7.0.15"),
            ("quorate-node 0.1.0\n", "0.1.0"),
        ];
        for (text, want) in table {
            assert_eq!(version(text), Some(want));
        }
        assert_eq!(version("no idea"), None);
    }
}
