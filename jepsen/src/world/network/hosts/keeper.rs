//! The connection to the script that makes all changes on a host. Each line that it gets is answered with
//! one line.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    process::{Child, ChildStdin, ChildStdout, Stdio},
    sync::{Arc, mpsc},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};

use super::{error::Why, ssh::Ssh};

const SCRIPT: &str = include_str!("keeper.sh");

/// Between two heartbeats. The keeper gives up after twenty seconds without one.
const BEAT_EVERY: Duration = Duration::from_secs(2);

/// How long the runner waits for a keeper to clean up.
const TIDY_WITHIN: Duration = Duration::from_secs(20);

/// The script on one host. When this is dropped, it kills the node and removes rules and folders.
#[derive(Debug)]
pub struct Keeper(Mutex<Talk>);

#[derive(Debug)]
pub(super) struct Talk {
    child: Child,
    to: Option<ChildStdin>,
    from: BufReader<ChildStdout>,
}

impl Keeper {
    /// Starts it. The calling thread must outlive it.
    ///
    /// # Errors
    /// Another run uses the host, or the connection was lost.
    pub fn start(ssh: &Ssh, base: &str) -> Result<Self, Why> {
        let mut command = ssh.command(&["sh", "-c", SCRIPT, "quorate-jepsen-keeper", base]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| Why::NoClient(error.to_string()))?;
        let (Some(to), Some(from)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(Why::Lost("it has no standard input".to_owned()));
        };
        let mut talk = Talk { child, to: Some(to), from: BufReader::new(from) };
        match talk.line()?.as_str() {
            "ready" => Ok(Self(Mutex::new(talk))),
            message => match message.strip_prefix("busy ") {
                Some(by) => Err(Why::Busy(by.to_owned())),
                None => {
                    Err(Why::Failed { what: "starting the keeper", message: message.to_owned() })
                }
            },
        }
    }

    /// Locks the connection for one or more lines.
    pub(super) fn talk(&self) -> MutexGuard<'_, Talk> {
        self.0.lock()
    }

    /// Sends a line and waits for its answer.
    ///
    /// # Errors
    /// The command failed, or the connection was lost.
    pub fn ask(&self, what: &'static str, line: &str) -> Result<String, Why> {
        let mut talk = self.talk();
        talk.say(line)?;
        talk.answer(what)
    }
}

impl Talk {
    pub(super) fn say(&mut self, line: &str) -> Result<(), Why> {
        let Some(to) = &mut self.to else { return Err(Why::Lost("it was closed".to_owned())) };
        let message = to.write_all(format!("{line}\n").as_bytes()).and_then(|()| to.flush());
        message.map_err(|error| Why::Lost(error.to_string()))
    }

    pub(super) fn answer(&mut self, what: &'static str) -> Result<String, Why> {
        let line = self.line()?;
        let (code, message) = line.split_once(' ').unwrap_or((&line, ""));
        let message = message.trim().to_owned();
        if code == "0" { Ok(message) } else { Err(Why::Failed { what, message }) }
    }

    fn line(&mut self) -> Result<String, Why> {
        let mut line = String::new();
        match self.from.read_line(&mut line) {
            Ok(1..) if line.ends_with('\n') => Ok(line.trim_end().to_owned()),
            Err(error) => Err(Why::Lost(error.to_string())),
            Ok(_) => {
                // The script has exited, so its error output is complete.
                let mut message = String::new();
                if let Some(mut stderr) = self.child.stderr.take() {
                    // If it can't be read, it is only missing from the message.
                    let _ = stderr.read_to_string(&mut message);
                }
                Err(Why::Lost(message.trim().to_owned()))
            }
        }
    }

    /// Lets it clean up and exit.
    pub(super) fn end(&mut self) {
        self.to = None;
        let start = Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) {
            if start.elapsed() > TIDY_WITHIN {
                // It continues on its own, as its input has ended.
                drop(self.child.kill());
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Talk {
    fn drop(&mut self) {
        self.end();
    }
}

/// Sends heartbeats to keepers until it is dropped.
#[derive(Debug)]
pub(super) struct Heart {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Heart {
    pub(super) fn start(keepers: Vec<Arc<Keeper>>) -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(BEAT_EVERY) == Err(mpsc::RecvTimeoutError::Timeout) {
                for keeper in &keepers {
                    // If the connection is in use, that counts as a heartbeat, too. A lost connection is
                    // noticed by the next command.
                    if let Some(mut talk) = keeper.0.try_lock() {
                        drop(talk.say("beat"));
                    }
                }
            }
        });
        Self { stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Heart {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // If it panicked, there is nothing left to stop.
            drop(thread.join());
        }
    }
}
