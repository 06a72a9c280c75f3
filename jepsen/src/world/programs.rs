//! The programs under test, or their builds with planted faults.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};
use quorate_local::program;

use super::clock::Environment;

/// The environment variable that selects the planted fault.
const PLANTED: &str = "QUORATE_PLANTED";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// `quorate-node`.
    Node,
    /// `quorate`, which also runs the services.
    Cli,
}

impl Program {
    /// Its path in the folder of the last release.
    pub fn in_folder(self, folder: &Path) -> Result<PathBuf> {
        let path = folder.join(match self {
            Self::Node => "quorate-node",
            Self::Cli => "quorate",
        });
        path.canonicalize().with_context(|| format!("looking for {}", path.display()))
    }

    /// The path of its build with planted faults. If it is missing, the error says how to build it.
    pub fn planted(self) -> Result<PathBuf> {
        let name = match self {
            Self::Node => "quorate-node-planted",
            Self::Cli => "quorate-planted",
        };
        Ok(program::sibling(name, "jepsen/run.sh mutants --list")?)
    }
}

/// A fault in one of the programs.
#[derive(Clone, Copy, Debug)]
pub struct Planted {
    pub program: Program,
    pub name: &'static str,
}

/// The programs of a run.
#[derive(Clone, Debug, Default)]
pub struct Programs {
    pub planted: Option<Planted>,
    /// The folder of the last release, whose programs replace those of this build.
    pub folder: Option<PathBuf>,
    /// Variables for every command.
    pub environment: Environment,
}

impl Programs {
    /// A command without arguments.
    pub fn command(&self, which: Program) -> Result<Command> {
        let planted = self.planted.filter(|planted| planted.program == which);
        let path = match (&self.folder, which) {
            _ if planted.is_some() => which.planted()?,
            (Some(folder), _) => which.in_folder(folder)?,
            (None, Program::Node) => program::node()?,
            (None, Program::Cli) => program::sibling("quorate", "jepsen/run.sh list")?,
        };
        let mut command = program::command(path);
        command.envs(self.environment.iter().cloned());
        command.envs(planted.map(|planted| (PLANTED, planted.name)));
        Ok(command)
    }
}

/// A text that changes whenever the node, the command line or the suite is built again.
pub fn build() -> Result<String> {
    let dir = program::dir()?;
    let files = [program::node()?, dir.join("quorate"), dir.join("jepsen")];
    // A plain run needs no command line.
    let times = files.map(|path| path.metadata().and_then(|file| file.modified()).ok());
    Ok(format!("{:08x}", crc32c::crc32c(format!("{times:?}").as_bytes())))
}

/// A command that can be started repeatedly.
#[derive(Clone, Debug)]
pub(super) struct Launch {
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<OsString>,
    pub(super) environment: Vec<(String, String)>,
}

impl Launch {
    pub(super) fn of(command: &Command) -> Self {
        let environment = command.get_envs().filter_map(|(name, value)| {
            Some((name.display().to_string(), value?.display().to_string()))
        });
        Self {
            program: command.get_program().into(),
            arguments: command.get_args().map(OsString::from).collect(),
            environment: environment.collect(),
        }
    }
}
