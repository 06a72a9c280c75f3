//! Runs a plan in a process of its own, because a process can be in only one network of namespaces.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context as _, Result};
use quorate_local::{Process, program};

use super::stored::Stored;
use crate::{
    plan::{self, Plan},
    suite::{exit::BROKEN, options::Backend},
};

/// No drawn plan takes this long unless the suite hangs.
const LONGEST: Duration = Duration::from_secs(30 * 60);

/// How a run has ended.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) code: u8,
    /// `None` if the suite has failed.
    pub(super) run: Option<Stored>,
    /// The last line of its output: the run's folder, or the error.
    pub(super) last_line: String,
}

/// Stores the run under `name`, next to a file with the output.
pub(super) async fn run(
    plan: &Plan,
    store: &Path,
    name: &str,
    backend: Option<Backend>,
) -> Result<Ended> {
    let dir = store.join(name);
    std::fs::create_dir_all(&dir).with_context(|| format!("creating {}", dir.display()))?;
    std::fs::write(dir.join(plan::FILE), serde_json::to_string_pretty(plan)?)?;
    // This path stays valid if the program is rebuilt meanwhile.
    let mut command = Command::new(program::sibling("jepsen", "jepsen/run.sh list")?);
    command.args(["test", "--name", name, "--plan"]).arg(dir.join(plan::FILE));
    command.arg("--store").arg(store);
    command.args(backend.into_iter().flat_map(|backend| ["--backend".to_owned(), backend.name()]));
    let mut process = Process::new(dir.join("output.txt"));
    process.start(command)?;
    let status = match tokio::time::timeout(LONGEST, process.wait()).await {
        Ok(status) => status?,
        Err(_) => process.kill()?,
    };
    let code =
        status.code().filter(|code| (0..=2).contains(code)).map_or(BROKEN, |code| code as u8);
    let run =
        if code == BROKEN { None } else { Stored::read(&dir.join("latest").canonicalize()?)? };
    Ok(Ended { code, run, last_line: process.last_lines(1) })
}
