//! Runs `quorate dev` with its own home and temporary directory, so that a test sees what it leaves behind.

use std::{
    fs,
    io::{BufRead as _, BufReader, read_to_string},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use quorate_local::program;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;

use crate::cluster::{self, Guard, TIMEOUT, text};

pub const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

pub struct Sandbox(tempfile::TempDir);

impl Sandbox {
    pub fn new() -> Self {
        let sandbox = Self(tempfile::tempdir().expect("a directory"));
        fs::create_dir(sandbox.path("tmp")).expect("a directory");
        sandbox
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// `quorate dev --free-ports`, not started yet. Scripts find `quorate` in `$Q`.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = program::command(QUORATE);
        command.args(["dev", "--free-ports"]).args(args).current_dir(self.0.path());
        command.env("HOME", self.0.path()).env("TMPDIR", self.path("tmp")).env("Q", QUORATE);
        command.env("QUORATE_NODE_BIN", program::node().expect("the server"));
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        // The tests themselves may run under `nohup`.
        // SAFETY: `signal` is async-signal-safe.
        unsafe {
            command.pre_exec(|| {
                libc::signal(libc::SIGHUP, libc::SIG_DFL);
                Ok(())
            });
        }
        command
    }

    /// Starts it, and waits for the first line on stdout.
    pub fn start(&self, args: &[&str]) -> Running {
        let mut command = self.command(&[&["--output", "json"], args].concat());
        let process = Guard(command.spawn().expect("quorate runs"));
        let mut running = Running { process, first_line: String::new() };
        let stdout = running.process.0.stdout.as_mut().expect("a pipe");
        BufReader::new(stdout).read_line(&mut running.first_line).expect("text");
        assert!(!running.first_line.is_empty(), "{}", running.stderr());
        running
    }

    /// Runs it, and expects this exit code and this text on stderr.
    #[track_caller]
    pub fn fails(&self, args: &[&str], code: i32, message: &str) {
        let output = self.command(args).output().expect("quorate runs");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text(&output.stderr).contains(message), "{output:?}");
    }

    /// The folders in `/proc` of the processes that were started in this sandbox.
    fn processes(&self) -> Vec<PathBuf> {
        let home = self.0.path().canonicalize().expect("it exists");
        let is_ours =
            |process: &PathBuf| process.join("cwd").read_link().is_ok_and(|cwd| cwd == home);
        entries(Path::new("/proc")).into_iter().filter(is_ours).collect()
    }

    /// Kills this sandbox's process that has `word` in its command line.
    pub fn kill(&self, word: &str) {
        let has_word = |process: &PathBuf| {
            fs::read_to_string(process.join("cmdline")).is_ok_and(|line| line.contains(word))
        };
        let process = self.processes().into_iter().find(has_word).expect("it runs");
        let pid = process.file_name().and_then(|id| Pid::from_raw(id.to_str()?.parse().ok()?));
        kill_process(pid.expect("a process id"), Signal::KILL).expect("it runs");
    }

    pub fn temporary_files(&self) -> Vec<PathBuf> {
        entries(&self.path("tmp"))
    }

    #[track_caller]
    pub fn wait_until_clean(&self) {
        let start = Instant::now();
        while !self.processes().is_empty() {
            assert!(start.elapsed() < TIMEOUT, "still running: {:?}", self.processes());
            std::thread::sleep(Duration::from_millis(20));
        }
        assert_eq!(self.temporary_files(), Vec::<PathBuf>::new());
    }
}

pub fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()).collect()
}

/// What `--output json` prints.
#[derive(Deserialize)]
pub struct Summary {
    pub endpoints: Vec<String>,
    pub kafka: String,
    pub http: String,
    pub dir: PathBuf,
}

pub struct Running {
    process: Guard,
    first_line: String,
}

impl Running {
    pub fn summary(&self) -> Summary {
        serde_json::from_str(&self.first_line).expect("one line of JSON")
    }

    /// Runs `quorate` on this cluster, and returns its stdout.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> String {
        let endpoints = self.summary().endpoints.join(",");
        let output = cluster::program(&endpoints, args).output().expect("quorate runs");
        assert!(output.status.success(), "{args:?}: {output:?}");
        text(&output.stdout)
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.process.0)
    }

    /// Sends it a signal, and returns its exit code.
    pub fn stop(&mut self, signal: Signal) -> Option<i32> {
        kill_process(self.pid(), signal).expect("it runs");
        self.exit_code()
    }

    pub fn exit_code(&mut self) -> Option<i32> {
        self.process.0.wait().expect("it exits").code()
    }

    pub fn stderr(&mut self) -> String {
        read_to_string(self.process.0.stderr.take().expect("a pipe")).expect("text")
    }
}
