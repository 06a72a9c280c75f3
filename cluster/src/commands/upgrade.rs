//! `quorate upgrade`.

use quorate_kit::{exit::Failure, options::Global, output::Output};
use serde::Serialize;

use super::member;
use crate::args::UpgradeCommand;

#[derive(Serialize)]
struct Raised {
    group: u32,
    level: u32,
}

/// Runs `quorate upgrade finish`.
///
/// # Errors
/// A group refuses it; the groups before it are raised.
pub async fn run(command: &UpgradeCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let UpgradeCommand::Finish(_) = command;
    let mut raised = Vec::new();
    for group in member::groups(global, output).await? {
        raised.push(Raised { group: group.number, level: group.raise_level().await? });
    }
    let line = |r: &Raised| format!("group {}: format level {}\n", r.group, r.level);
    output.answer(&raised, || raised.iter().map(line).collect())
}
