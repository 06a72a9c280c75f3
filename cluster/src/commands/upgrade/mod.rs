//! `quorate upgrade`.
//!
//! - `check`: the command that says whether an upgrade can begin.
//! - `page`: reads a node's status page.
//! - `releases`: which releases and format levels a rolling upgrade can start from.
//! - `obstacles`: decides from what such a page shows.

mod check;
mod obstacles;
mod page;
mod plaintext;
mod releases;

use quorate_kit::{exit::Failure, options::Global, output::Output};
use serde::Serialize;

use super::member;
use crate::args::UpgradeCommand;

#[derive(Serialize)]
struct Raised {
    group: u32,
    level: u32,
}

/// Runs the command.
///
/// # Errors
/// The cluster is not safe to upgrade, or a group refuses to finish; the groups before it are raised.
pub async fn run(command: &UpgradeCommand, global: &Global, output: Output) -> Result<(), Failure> {
    match command {
        UpgradeCommand::Check(args) => check::run(args, global, output).await,
        UpgradeCommand::Finish(_) => finish(global, output).await,
    }
}

async fn finish(global: &Global, output: Output) -> Result<(), Failure> {
    let mut raised = Vec::new();
    for group in member::groups(global, output).await? {
        raised.push(Raised { group: group.number, level: group.raise_level().await? });
    }
    let line = |r: &Raised| format!("group {}: format level {}\n", r.group, r.level);
    output.answer(&raised, || raised.iter().map(line).collect())
}
