//! A log collector that can hang. It copies a program's stderr from a pipe to the machine's log.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, PipeWriter, Read as _, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::{fs::OpenOptionsExt as _, process::CommandExt as _},
    },
    path::Path,
    process::Command,
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use quorate_local::{Deadline, Process};

use crate::wait::TIMEOUT;

const COPY_EVERY: Duration = Duration::from_millis(10);

/// Stands for the earlier lines that have filled the pipe. It is left out of the log.
const FILLER: u8 = 0;

/// One pipe for all starts of a program.
#[derive(Debug)]
pub struct Collector {
    /// The program's end, which blocks.
    stderr: PipeWriter,
    /// The same pipe, opened for reading and writing without blocking.
    pipe: File,
    log: File,
    /// Also locked during a copy, which keeps the lines in order.
    is_blocked: Mutex<bool>,
}

impl Collector {
    /// Appends to this log until it is dropped.
    pub(super) fn start(log: &Path) -> Result<Arc<Self>> {
        let (reader, stderr) = io::pipe()?;
        let path = format!("/proc/self/fd/{}", reader.as_raw_fd());
        let pipe =
            File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(path)?;
        let log = File::options().create(true).append(true).open(log)?;
        let collector = Arc::new(Self { stderr, pipe, log, is_blocked: Mutex::new(false) });
        let weak = Arc::downgrade(&collector);
        thread::spawn(move || {
            while let Some(copied) = weak.upgrade().map(|collector| collector.copy()) {
                if let Err(why) = copied {
                    eprintln!("lines of a node's log were lost: {why}");
                }
                thread::sleep(COPY_EVERY);
            }
        });
        Ok(collector)
    }

    /// Makes the pipe the stderr of a command, overriding any other redirection.
    pub(super) fn attach(&self, command: &mut Command) -> io::Result<()> {
        let stderr = self.stderr.try_clone()?;
        // SAFETY: dup2 is async-signal-safe and touches no memory. The closure owns the descriptor.
        unsafe {
            command.pre_exec(move || match libc::dup2(stderr.as_raw_fd(), libc::STDERR_FILENO) {
                -1 => Err(io::Error::last_os_error()),
                _ => Ok(()),
            });
        }
        Ok(())
    }

    /// Empties the pipe into the log, unless the collector is blocked.
    pub(super) fn copy(&self) -> io::Result<()> {
        let is_blocked = self.is_blocked.lock();
        if *is_blocked {
            return Ok(());
        }
        let mut bytes = Vec::new();
        if let Err(why) = (&self.pipe).read_to_end(&mut bytes)
            && why.kind() != ErrorKind::WouldBlock
        {
            return Err(why);
        }
        bytes.retain(|byte| *byte != FILLER);
        (&self.log).write_all(&bytes)
    }

    /// Stops reading, and fills the pipe, so that the program's next line blocks.
    pub fn block(&self) -> io::Result<()> {
        *self.is_blocked.lock() = true;
        loop {
            // Larger writes could leave space for a short line.
            match (&self.pipe).write_all(&[FILLER]) {
                Err(why) if why.kind() == ErrorKind::WouldBlock => return Ok(()),
                written => written?,
            }
        }
    }

    /// Resumes reading.
    pub fn unblock(&self) -> io::Result<()> {
        *self.is_blocked.lock() = false;
        self.copy()
    }
}

/// Whether a thread of this process is waiting in a write to stderr.
pub fn is_waiting(pid: u32) -> io::Result<bool> {
    let write = format!("{} {:#x} ", libc::SYS_write, libc::STDERR_FILENO);
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let task = task?.path();
        match fs::read_to_string(task.join("syscall")) {
            Ok(call) if call.starts_with(&write) => return Ok(true),
            Err(why) if task.exists() => return Err(why),
            // The thread does something else, or has exited.
            _ => {}
        }
    }
    Ok(false)
}

/// Tries whether a blocked program can be observed on this machine.
pub fn try_blocking(dir: &Path) -> Result<String> {
    let log = dir.join("collected.log");
    let collector = Collector::start(&log)?;
    collector.block()?;
    let mut command = Command::new("cat");
    command.arg(dir.join("absent"));
    collector.attach(&mut command)?;
    let mut process = Process::new(log);
    process.start(command)?;
    let mut deadline = Deadline::after(TIMEOUT);
    while !is_waiting(process.id()?)? {
        ensure!(!deadline.has_passed(), "a write to a full pipe did not block");
        thread::sleep(COPY_EVERY);
    }
    collector.unblock()?;
    while !process.output()?.contains("absent") {
        ensure!(!deadline.has_passed(), "the blocked line did not arrive");
        thread::sleep(COPY_EVERY);
    }
    ensure!(!process.output()?.contains(char::from(FILLER)), "the log contains filler");
    Ok("a line blocked its program, and arrived after healing".to_owned())
}
