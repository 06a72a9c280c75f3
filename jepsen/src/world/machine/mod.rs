//! A machine: a disk, a clock, and one program, which is a node or a service.
//!
//! An operator and a fault may act on a machine at the same time, so it works like a service
//! manager. The operator enables and disables the program, and a fault holds it down. The program
//! runs when it is enabled and not held.

pub mod collector;
mod faults;
mod health;
mod process;
mod shell;

use std::{
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::Node;
use quorate_local::{Deadline, Usage};

pub use self::process::was_killed;
use self::{
    collector::Collector,
    health::Impairment,
    process::{Host, Process},
};
use super::{
    clock::{self, Clock},
    disk::{FaultyDisk, LoopDisk, SmallDisk},
    needs::Need,
    programs::Launch,
    rack::{Between, Rack},
};
use crate::{finding::Unhealthy, wait::TIMEOUT};

/// The folder of a node's data, below the folder of its machine.
pub const DATA: &str = "node";

const POLL: Duration = Duration::from_millis(10);

/// A machine. Its program is killed when this is dropped.
#[derive(Debug)]
pub struct Machine {
    /// Its place in the network. It stays the same when the id of its node changes.
    pub number: Node,
    pub name: String,
    dir: PathBuf,
    rack: Arc<Rack>,
    state: Mutex<State>,
    faulty_disk: Option<FaultyDisk>,
    clock: Option<Clock>,
    collector: Option<Arc<Collector>>,
}

#[derive(Debug)]
struct State {
    process: Process,
    launch: Option<Launch>,
    /// How the program last ended, once somebody has waited for that.
    last_exit: Option<ExitStatus>,
    is_enabled: bool,
    is_held: bool,
    has_power: bool,
    impairment: Impairment,
    is_reserved: bool,
    /// The process groups of the operator's commands that run here.
    commands: Vec<u32>,
    loop_disk: Option<LoopDisk>,
    small_disk: Option<SmallDisk>,
}

impl Machine {
    /// A machine with its files in `parent`. Its disk has faults only if it `stores` data.
    pub(super) fn new(
        rack: &Arc<Rack>,
        number: Node,
        parent: &Path,
        name: String,
        stores: bool,
    ) -> Result<Arc<Self>> {
        let has_disk = |need| stores && rack.provides(need);
        let loop_disk = has_disk(Need::Power).then(|| LoopDisk::new(parent, &name)).transpose()?;
        let dir = loop_disk.as_ref().map_or_else(|| parent.join(&name), |disk| disk.path().into());
        std::fs::create_dir_all(&dir).with_context(|| format!("creating {}", dir.display()))?;
        let small_disk = has_disk(Need::SmallDisks).then(|| SmallDisk::at(&dir)).transpose()?;
        let faulty_disk = has_disk(Need::FaultyDisks)
            .then(|| FaultyDisk::new(parent, &name, &dir.join(DATA)))
            .transpose()?;
        let clock = rack
            .provides(Need::Clocks)
            .then(|| Clock::new(parent, &name, rack.calendar.clone()))
            .transpose()?;
        let log = parent.join(format!("{name}.log"));
        let has_collector = stores && rack.provides(Need::LogCollectors);
        let collector = has_collector.then(|| Collector::start(&log)).transpose()?;
        let state = Mutex::new(State {
            process: Process::new(number, log, collector.clone()),
            launch: None,
            last_exit: None,
            is_enabled: false,
            is_held: false,
            has_power: true,
            impairment: Impairment::None,
            is_reserved: false,
            commands: Vec::new(),
            loop_disk,
            small_disk,
        });
        Ok(Arc::new(Self {
            number,
            name,
            dir,
            rack: rack.clone(),
            state,
            faulty_disk,
            clock,
            collector,
        }))
    }

    /// The folder on its disk.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Sets the program, its arguments and its environment, from the next start on.
    pub fn install(&self, command: &Command) {
        self.state.lock().launch = Some(Launch::of(command));
    }

    /// Starts the program now, or when the fault that holds it down ends.
    pub fn start(&self) -> Result<()> {
        self.start_with(&[])
    }

    /// As [`Machine::start`]. The variables apply only if it starts now, and only to this start.
    pub fn start_with(&self, variables: &[(String, String)]) -> Result<()> {
        let mut state = self.state.lock();
        state.is_enabled = true;
        if state.is_held { Ok(()) } else { self.spawn(&mut state, variables) }
    }

    fn spawn(&self, state: &mut State, variables: &[(String, String)]) -> Result<()> {
        let mut launch = state.launch.clone().context("no program is installed")?;
        let disk = self.faulty_disk.as_ref().map(FaultyDisk::environment).transpose()?;
        let clock = self.clock.as_ref().map(Clock::environment);
        let own = [launch.environment, variables.to_vec()];
        launch.environment = clock::joined(own.into_iter().chain(disk).chain(clock));
        self.rack.plug_in(self.number)?;
        state.process.start(&launch, Host::of(self.rack.around(self.number), &launch.program)?)?;
        state.last_exit = None;
        // It may have exited already, which the caller finds out in other ways.
        if let Ok(pid) = state.process.id() {
            self.rack.locate(pid, self.number);
        }
        Ok(())
    }

    /// Kills the program (SIGKILL) if it runs, and keeps it down.
    pub async fn kill(&self) -> Result<ExitStatus> {
        self.state.lock().is_enabled = false;
        self.end_by(libc::SIGKILL).await
    }

    /// Stops the program (SIGTERM) if it runs, and keeps it down.
    pub async fn stop(&self) -> Result<ExitStatus> {
        self.state.lock().is_enabled = false;
        self.end_by(libc::SIGTERM).await
    }

    async fn end_by(&self, signal: i32) -> Result<ExitStatus> {
        self.signal_if_running(signal)?;
        self.ended(TIMEOUT).await
    }

    /// Waits for an expected exit of the program, and keeps it down.
    pub async fn wait_exit(&self, within: Duration) -> Result<ExitStatus> {
        let status = self.ended(within).await?;
        self.state.lock().is_enabled = false;
        Ok(status)
    }

    async fn ended(&self, within: Duration) -> Result<ExitStatus> {
        let mut deadline = Deadline::after(within);
        loop {
            if let Some(status) = self.collect_exit()? {
                return Ok(status);
            }
            if deadline.has_passed() {
                let last = self.last_lines(3);
                bail!(Unhealthy(format!("{} still runs after {within:?}: {last}", self.name)));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn collect_exit(&self) -> Result<Option<ExitStatus>> {
        let mut state = self.state.lock();
        if state.process.is_running() {
            return Ok(None);
        }
        state.last_exit = state.process.collect()?.or(state.last_exit);
        ensure!(state.last_exit.is_some(), "{} was never started", self.name);
        Ok(state.last_exit)
    }

    /// Sends a signal, without waiting for its effect. Fails if the program does not run.
    pub fn signal(&self, signal: i32) -> Result<()> {
        self.state.lock().process.signal(signal)
    }

    /// Sends a signal to a program that may have exited.
    pub fn signal_if_running(&self, signal: i32) -> Result<()> {
        match self.signal(signal) {
            Err(_) if !self.is_running() => Ok(()),
            result => result,
        }
    }

    /// Whether the operator wants the program to run.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.state.lock().is_enabled
    }

    /// Whether the program runs. It also does while it is paused.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state.lock().process.is_running()
    }

    /// Whether the program is paused (SIGSTOP).
    pub fn is_paused(&self) -> Result<bool> {
        match self.rack.around(self.number) {
            Between::Fleet(fleet) => Ok(fleet.state(self.number)?.contains("(stopped)")),
            _ => Ok(self.state.lock().process.is_paused()?),
        }
    }

    /// The id of the running process.
    pub fn pid(&self) -> Result<u32> {
        self.state.lock().process.id().with_context(|| self.name.clone())
    }

    /// The status of an exit that nobody has waited for.
    #[must_use]
    pub fn exited(&self) -> Option<ExitStatus> {
        self.state.lock().process.exited()
    }

    /// Fails if the program has exited with an error that no fault and no operation explains.
    pub fn check_alive(&self) -> Result<()> {
        let state = self.state.lock();
        let Some(status) = state.process.exited() else { return Ok(()) };
        state.process.check_connection(status)?;
        let is_expected = state.is_held || state.is_reserved || !state.is_enabled;
        if is_expected || was_killed(status) || status.success() {
            return Ok(());
        }
        let last = state.process.last_lines(2);
        bail!(Unhealthy(format!("{} exited unexpectedly, {status}: {last}", self.name)))
    }

    /// What the running process uses of the host.
    pub fn usage(&self) -> Result<Usage> {
        Ok(self.state.lock().process.usage()?)
    }

    /// The file with the output of all starts.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.state.lock().process.log().to_owned()
    }

    /// The output since the last start.
    pub fn output(&self) -> Result<String> {
        Ok(self.state.lock().process.output()?)
    }

    /// The last lines of the output, for an error message.
    #[must_use]
    pub fn last_lines(&self, count: usize) -> String {
        self.state.lock().process.last_lines(count)
    }

    /// Kills the program and unmounts the disk, without a runtime. The machine is not used again.
    pub fn switch_off(&self) {
        let mut state = self.state.lock();
        state.is_enabled = false;
        state.process.end();
        state.small_disk = None;
        state.loop_disk = None;
    }

    /// Switches the machine off, and deletes its disk. Its log stays.
    pub fn scrap(&self) {
        self.switch_off();
        // Leftovers are harmless, and only a disk that can lose power has an image.
        let _ = std::fs::remove_dir_all(&self.dir);
        let _ = std::fs::remove_file(self.dir.with_extension("img"));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.switch_off();
    }
}
