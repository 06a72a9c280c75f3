//! One `quorate archive run`, and what it prints.

use std::{fs, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use crate::{
    wait::{TIMEOUT, until},
    world::machine::Machine,
};

/// A line that an archiver prints after a round.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Claim {
    pub chain: u64,
    pub round: u64,
    /// False if nothing has changed since that round.
    pub stored: bool,
    pub complete_until_ms: u64,
    pub missing_groups: Vec<u32>,
}

#[derive(Clone, Debug)]
pub struct Archiver {
    pub machine: Arc<Machine>,
}

impl Archiver {
    /// The claims of all its starts.
    pub fn claims(&self) -> Result<Vec<Claim>> {
        let output = fs::read_to_string(self.machine.log_path())?;
        // The others are warnings, and a line that is still being written.
        let is_claim = |line: &&str| line.contains("\"complete_until_ms\"") && line.ends_with('}');
        let lines = output.lines().filter(is_claim);
        lines.map(|line| serde_json::from_str(line).with_context(|| line.to_owned())).collect()
    }

    /// How often it has begun to fail at storing rounds.
    pub fn failures(&self) -> Result<u64> {
        let output = fs::read_to_string(self.machine.log_path())?;
        Ok(output.matches("can't store a round").count() as u64)
    }

    /// Waits for its first round. Next to another archiver, it may lose every round.
    pub(super) async fn until_started(&self) -> Result<()> {
        let has_round = async || {
            let has_lost = self.machine.output()?.contains("another archiver writes");
            let has_ended = !self.machine.is_running();
            let has_claim = !self.claims()?.is_empty();
            ensure!(has_claim || has_lost || has_ended, "{}", self.machine.last_lines(5));
            Ok(())
        };
        until("an archiver's first round", TIMEOUT, has_round).await?;
        self.machine.check_alive()
    }
}
