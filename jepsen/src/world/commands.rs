//! Runs an operator's command, and kills it at a random step.

use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::seed::Seed;

use super::machine::was_killed;

/// System calls with which a command changes files.
const STEPS: [&str; 4] = ["fsync", "rename,renameat,renameat2", "unlink,unlinkat", "mkdir,mkdirat"];

/// Runs the command until it exits, whatever the result.
pub async fn output(command: Command) -> Result<Output> {
    let program = command.get_program().to_owned();
    let output = tokio::process::Command::from(command).kill_on_drop(true).output().await;
    output.with_context(|| format!("running {}", program.display()))
}

/// Runs a command that has to succeed, and returns what it has printed.
pub async fn run(command: Command) -> Result<String> {
    printed(&name(&command), output(command).await?)
}

/// The first words of a command, for messages.
pub(super) fn name(command: &Command) -> String {
    let words: Vec<_> = command.get_args().take(2).map(|word| word.display().to_string()).collect();
    words.join(" ")
}

/// What a command has printed, if it has succeeded.
pub(super) fn printed(name: &str, Output { status, stdout, stderr }: Output) -> Result<String> {
    let complaint = String::from_utf8_lossy(&stderr);
    ensure!(status.success(), "`{name}` has ended with {status}: {}", complaint.trim_end());
    Ok(String::from_utf8(stdout)?)
}

/// The same command, but killed before a random change of a file, unless it ends earlier.
#[must_use]
pub fn killed(command: &Command, seed: &mut Seed) -> Command {
    let calls = *seed.pick(&STEPS);
    let step = 1 + seed.below(6);
    let mut traced = quorate_local::program::command("strace");
    traced.args(["-f", "-o", "/dev/null", "-e", &format!("trace={calls}")]);
    traced.args(["-e", &format!("inject={calls}:signal=KILL:when={step}")]);
    traced.arg(command.get_program()).args(command.get_args());
    traced.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    traced
}

/// Tries whether this machine lets `strace` kill a command.
pub fn try_killing() -> Result<String> {
    let mut traced = Command::new("strace");
    traced.args(["-o", "/dev/null", "-e", "inject=exit_group:signal=KILL", "true"]);
    let ended = traced.output().context("starting strace")?;
    let complaint = String::from_utf8_lossy(&ended.stderr);
    ensure!(was_killed(ended.status), "strace has ended with {}: {complaint}", ended.status);
    Ok("a command was killed at a system call".to_owned())
}
