//! One server's process, from start to start.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};

use crate::usage::Usage;

/// The polling interval for a process that should exit.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A killed process whose disk hangs doesn't end before the disk answers.
const KILLED_WITHIN: Duration = Duration::from_secs(3);

/// A server that can be started several times, one after the other, with one file for all its output.
///
/// It is killed when this is dropped, and by the kernel when the thread that started it ends in any
/// other way: start it on a thread that lives as long as the server should.
#[derive(Debug)]
pub struct Process {
    log: PathBuf,
    /// Where in the log the output since the last start begins.
    output_from: u64,
    /// From its start until somebody has waited for its end.
    child: Mutex<Option<Child>>,
}

impl Process {
    /// Starts nothing yet. Output will be appended to the file `log`.
    #[must_use]
    pub fn new(log: impl Into<PathBuf>) -> Self {
        Self { log: log.into(), output_from: 0, child: Mutex::new(None) }
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock()
    }

    /// Starts it.
    ///
    /// # Errors
    /// It runs already, the program can't be run, or its log not be written.
    pub fn start(&mut self, mut command: Command) -> io::Result<()> {
        if self.is_running() {
            return Err(io::Error::other("it runs already"));
        }
        let mut log = File::options().create(true).append(true).open(&self.log)?;
        self.output_from = log.seek(SeekFrom::End(0))?;
        command.stdout(log.try_clone()?).stderr(log);
        // A process group of its own: Ctrl-C is for this program, which then ends the server.
        command.process_group(0);
        // SAFETY: between fork and exec only async-signal-safe calls are allowed, and this is a system
        // call.
        unsafe {
            command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
        }
        let program = command.get_program().to_owned();
        let child = command.spawn().map_err(|error| {
            io::Error::new(error.kind(), format!("starting {}: {error}", program.display()))
        })?;
        *self.child() = Some(child);
        Ok(())
    }

    /// The exit status, if it exited unexpectedly: nobody has killed it or waited for it.
    ///
    /// # Panics
    /// Somebody else has collected the exit status of this program's child.
    #[must_use]
    pub fn exited(&self) -> Option<ExitStatus> {
        let status = self.child().as_mut().map(Child::try_wait)?;
        status.expect("the exit status of a child is collected here only")
    }

    /// Whether it runs; it also does while it is paused.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.id().is_ok()
    }

    /// Its process id.
    ///
    /// # Errors
    /// It does not run.
    pub fn id(&self) -> io::Result<u32> {
        match (self.exited(), &*self.child()) {
            (None, Some(child)) => Ok(child.id()),
            _ => Err(not_running()),
        }
    }

    /// Sends it a signal.
    ///
    /// # Errors
    /// It does not run.
    pub fn signal(&self, signal: i32) -> io::Result<()> {
        let pid = Pid::from_raw(self.id()?.cast_signed()).ok_or_else(not_running)?;
        let signal = Signal::from_named_raw(signal).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(kill_process(pid, signal)?)
    }

    /// Pauses it (SIGSTOP); its sockets stay open. The signal alone lets threads run on until one of
    /// them is scheduled, so this waits until all have stopped.
    ///
    /// # Errors
    /// It does not run.
    pub fn pause(&self) -> io::Result<()> {
        self.signal(libc::SIGSTOP)?;
        let tasks = format!("/proc/{}/task", self.id()?);
        // A thread that has ended meanwhile has stopped, too.
        let runs = |task: &Path| state(task).is_ok_and(|state| state != 'T');
        loop {
            let tasks = std::fs::read_dir(&tasks)?.collect::<io::Result<Vec<_>>>()?;
            if !tasks.iter().any(|task| runs(&task.path())) {
                return Ok(());
            }
            std::thread::yield_now();
        }
    }

    /// Lets it go on after a pause.
    ///
    /// # Errors
    /// It does not run.
    pub fn resume(&self) -> io::Result<()> {
        self.signal(libc::SIGCONT)
    }

    /// Whether it is paused.
    ///
    /// # Errors
    /// It does not run.
    pub fn is_paused(&self) -> io::Result<bool> {
        Ok(state(Path::new(&format!("/proc/{}", self.id()?)))? == 'T')
    }

    /// Ends it at once (SIGKILL) and waits until it is gone.
    ///
    /// # Errors
    /// It was not started.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        let mut child = self.child().take().ok_or_else(not_running)?;
        child.kill()?;
        child.wait()
    }

    /// Waits for its end.
    ///
    /// # Errors
    /// It was not started.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        while self.child().is_some() {
            if let Some(status) = self.exited() {
                *self.child() = None;
                return Ok(status);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(not_running())
    }

    /// Asks it to stop (SIGTERM), and kills it if it still runs after `timeout`.
    ///
    /// # Errors
    /// It was not started.
    pub async fn stop(&mut self, timeout: Duration) -> io::Result<ExitStatus> {
        if self.is_running() {
            self.signal(libc::SIGTERM)?;
        }
        match tokio::time::timeout(timeout, self.wait()).await {
            Ok(status) => status,
            Err(_) => self.kill(),
        }
    }

    /// Waits for the end of a process that was killed, without a runtime. One that does not end within
    /// seconds is left to the kernel.
    pub fn wait_killed(&mut self) {
        let start = Instant::now();
        while self.is_running() && start.elapsed() < KILLED_WITHIN {
            std::thread::sleep(POLL_INTERVAL);
        }
        // Another program may have failed to kill it.
        let _ = self.signal(libc::SIGKILL);
        *self.child() = None;
    }

    /// The file with the output of all starts.
    #[must_use]
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Its output since the last start.
    ///
    /// # Errors
    /// The log can't be read.
    pub fn output(&self) -> io::Result<String> {
        let mut log = File::open(&self.log)?;
        log.seek(SeekFrom::Start(self.output_from))?;
        let mut bytes = Vec::new();
        log.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The last lines of that, for an error message.
    #[must_use]
    pub fn last_lines(&self, count: usize) -> String {
        let output =
            self.output().unwrap_or_else(|error| format!("{}: {error}", self.log.display()));
        let lines: Vec<&str> = output.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }

    /// What it has used of the machine.
    ///
    /// # Errors
    /// It does not run.
    pub fn usage(&self) -> io::Result<Usage> {
        Usage::of(self.id()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails if it does not run.
        let _ = self.signal(libc::SIGKILL);
        self.wait_killed();
    }
}

fn not_running() -> io::Error {
    io::Error::other("the process does not run")
}

/// The state of a process or thread, of which `/proc` has this folder: `T` is stopped.
fn state(folder: &Path) -> io::Result<char> {
    let stat = std::fs::read_to_string(folder.join("stat"))?;
    // It follows the name, which is in parentheses and may hold anything.
    let state = stat.rsplit(')').next().and_then(|rest| rest.trim_start().chars().next());
    state.ok_or_else(|| io::Error::other("/proc has an unexpected form"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::command;

    fn shell(log: &Path, script: &str) -> Process {
        let mut process = Process::new(log);
        let mut command = command("sh");
        command.args(["-c", script]);
        process.start(command).expect("a shell runs");
        process
    }

    fn wait_for_line(process: &Process, line: &str) {
        let end = Instant::now() + Duration::from_secs(60);
        while process.last_lines(1) != line {
            assert!(Instant::now() < end, "{}", process.last_lines(9));
            std::thread::yield_now();
        }
    }

    #[test]
    fn it_is_paused_and_ends_with_its_owner() {
        let dir = tempfile::tempdir().expect("a directory");
        let process = shell(&dir.path().join("log"), "echo one; echo two >&2; exec sleep 1000");
        wait_for_line(&process, "two");
        assert_eq!(process.last_lines(9), "one\ntwo");
        process.pause().expect("it runs");
        assert!(process.is_paused().expect("it runs"));
        process.resume().expect("it runs");
        let folder = format!("/proc/{}", process.id().expect("it runs"));
        assert!(Path::new(&folder).exists());
        drop(process);
        assert!(!Path::new(&folder).exists());
    }

    #[tokio::test]
    async fn each_start_has_its_own_output_and_end() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut process = shell(&dir.path().join("log"), "echo first; exit 3");
        assert_eq!(process.wait().await.expect("it was started").code(), Some(3));
        assert!(process.exited().is_none(), "that end was waited for");
        assert!(process.wait().await.is_err() && process.id().is_err());
        let mut again = command("sh");
        again.args(["-c", "echo second; exec sleep 1000"]);
        process.start(again).expect("a shell runs");
        wait_for_line(&process, "second");
        assert_eq!(process.output().expect("a log"), "second\n");
        assert!(process.start(command("true")).is_err(), "it runs already");
        process.kill().expect("it runs");
        assert!(!process.is_running());
        assert_eq!(std::fs::read_to_string(process.log()).expect("a log"), "first\nsecond\n");
    }

    #[tokio::test]
    async fn one_that_ignores_the_request_to_stop_is_killed() {
        use std::os::unix::process::ExitStatusExt as _;
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("log");
        let mut deaf = shell(&log, "trap '' TERM; echo ready; while :; do sleep 0.01; done");
        wait_for_line(&deaf, "ready");
        let status = deaf.stop(Duration::from_millis(50)).await.expect("it can be killed");
        assert_eq!(status.signal(), Some(libc::SIGKILL));
        let mut polite = shell(&log, "exec sleep 1000");
        let status = polite.stop(Duration::from_secs(60)).await.expect("it runs");
        assert_eq!(status.signal(), Some(libc::SIGTERM));
    }
}
