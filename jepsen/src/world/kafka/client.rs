//! The suite's Kafka client, `client/conformance/kafka`.

use std::{path::PathBuf, process::Command, sync::OnceLock};

use anyhow::{Context as _, Result};
use quorate_local::program;

use crate::world::commands;

/// Builds the program of an SDK or of the Kafka client, and says how to start it.
pub const RUNNER_SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../client/conformance/runner.sh");

/// The path of the client. The first call builds it, which may download Go modules, so it belongs
/// before the runner enters its network namespace.
pub fn client_program() -> Result<PathBuf> {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    if let Some(path) = BUILT.get() {
        return Ok(path.clone());
    }
    // The folder stays, so that Go links the program only after a change.
    let folder = program::dir()?.join("jepsen-clients");
    let mut build = Command::new(RUNNER_SCRIPT);
    build.arg("kafka").arg(&folder).env("QUORATE_BIN_DIR", program::dir()?);
    commands::printed("runner.sh kafka", build.output().context(RUNNER_SCRIPT)?)
        .context("Kafka gateways are checked with a client in Go, which can't be built")?;
    Ok(BUILT.get_or_init(|| folder.join("kafka")).clone())
}
