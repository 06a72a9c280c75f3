//! What faults do to a machine. None of it changes whether the operator has enabled its program.

use std::{process::ExitStatus, time::Duration};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};

use super::{Machine, collector::Collector};
use crate::{
    wait::{TIMEOUT, until},
    world::{clock::Clock, disk::FaultyDisk},
};

impl Machine {
    /// The control of its disk.
    pub fn disk(&self) -> Result<&FaultyDisk> {
        self.faulty_disk.as_ref().context("the machine has a disk that can't be made to fail")
    }

    /// The control of its clocks.
    pub fn clock(&self) -> Result<&Clock> {
        self.clock.as_ref().context("the machine has clocks that can't be changed")
    }

    /// The reader of its program's stderr.
    pub fn collector(&self) -> Result<&Collector> {
        self.collector.as_deref().context("the machine has a stderr that can't block")
    }

    /// Lets the program exit, and keeps it from being started until [`Machine::release`].
    pub fn hold(&self) {
        self.state.lock().is_held = true;
    }

    /// Holds the program down, and ends it with this signal.
    pub async fn take_down(&self, signal: i32) -> Result<ExitStatus> {
        self.hold();
        self.end_by(signal).await
    }

    /// Starts a program that is held, because the fault expects it to fail.
    pub fn try_start(&self) -> Result<()> {
        self.spawn(&mut self.state.lock(), &[])
    }

    /// Waits for the exit of a program that is held.
    pub async fn wait_down(&self, within: Duration) -> Result<ExitStatus> {
        self.ended(within).await
    }

    /// Ends the hold, and starts the program if it is enabled and does not run.
    pub fn release(&self) -> Result<()> {
        let mut state = self.state.lock();
        state.is_held = false;
        if state.is_enabled && !state.process.is_running() {
            self.spawn(&mut state, &[])?;
        }
        Ok(())
    }

    /// Cuts the disk off, so that data which was not synced is lost, and kills all processes.
    pub fn cut_power(&self) -> Result<()> {
        let mut state = self.state.lock();
        state.loop_disk.as_ref().context("the machine has a disk that can't lose power")?.cut()?;
        state.is_held = true;
        state.has_power = false;
        for group in state.commands.iter().filter_map(|id| Pid::from_raw(id.cast_signed())) {
            // The command may have ended.
            let _ = kill_process_group(group, Signal::KILL);
        }
        drop(state);
        self.signal_if_running(libc::SIGKILL)
    }

    /// Recovers and mounts the file system, and releases the program.
    pub async fn restore_power(&self) -> Result<()> {
        let reboot = async || {
            let mut state = self.state.lock();
            ensure!(!state.process.is_running() && state.commands.is_empty(), "it is in use");
            state.loop_disk.as_ref().context("it is switched off")?.reboot()?;
            state.has_power = true;
            Ok(())
        };
        until("mounting a disk again", TIMEOUT, reboot).await?;
        self.release()
    }

    /// Records whether an operator works on this machine. Its program may then exit, and only faults
    /// of the network and of the whole site hit it.
    pub fn set_reserved(&self, is_reserved: bool) {
        self.state.lock().is_reserved = is_reserved;
    }

    /// Whether a fault may choose it as its victim.
    #[must_use]
    pub fn is_target(&self) -> bool {
        let state = self.state.lock();
        state.is_enabled && !state.is_reserved && state.process.is_running()
    }
}
