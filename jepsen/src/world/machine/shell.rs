//! Commands that an operator runs on a machine. They share its network and its power.

use std::{
    os::unix::process::CommandExt as _,
    process::{Command, Output, Stdio},
};

use anyhow::{Context as _, Result, ensure};

use super::Machine;
use crate::world::{commands, rack::Between};

/// A command that counts as running on a machine until this is dropped.
struct Running<'a> {
    machine: &'a Machine,
    pid: u32,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.machine.state.lock().commands.retain(|pid| *pid != self.pid);
    }
}

impl Machine {
    /// Makes a command run in the network namespace of this machine, if it has one.
    pub fn place(&self, command: &mut Command) {
        if let Between::Lab(lab) = &self.rack.between {
            lab.hold(self.number, command);
        }
    }

    /// Deletes the files and folders on its disk whose names begin with `prefix`.
    pub fn remove_files(&self, prefix: &str) -> Result<()> {
        ensure!(self.state.lock().has_power, "{} has no power", self.name);
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            if !entry.file_name().to_string_lossy().starts_with(prefix) {
                continue;
            }
            if entry.file_type()?.is_dir() {
                std::fs::remove_dir_all(entry.path())?;
            } else {
                std::fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Runs a command until it exits, whatever the result. Dropping the future kills it.
    pub async fn output_of(&self, mut command: Command) -> Result<Output> {
        ensure!(self.state.lock().has_power, "{} has no power", self.name);
        self.place(&mut command);
        command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
        let pid = child.id().context("a new process has an id")?;
        self.rack.locate(pid, self.number);
        self.state.lock().commands.push(pid);
        let _running = Running { machine: self, pid };
        Ok(child.wait_with_output().await?)
    }

    /// Runs a command that has to succeed, and returns what it has printed.
    pub async fn run(&self, command: Command) -> Result<String> {
        let name = commands::name(&command);
        commands::printed(&name, self.output_of(command).await?)
    }
}
