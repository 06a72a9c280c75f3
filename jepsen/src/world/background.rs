//! An operator's command in the background, which can be paused in the middle of its work.
//!
//! Its progress is measured in writes, which are mostly requests. Unlike a delay, a number of writes
//! means about the same step on a fast machine as on a slow one.

use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_local::{Deadline, Process};

use super::cluster::Cluster;
use crate::wait::TIMEOUT;

/// Shorter than a request to a node.
const POLL: Duration = Duration::from_micros(100);

/// Starts `quorate` with the words of this line. It is killed when the result is dropped.
pub fn start(site: &Cluster, line: &str, log: &str) -> Result<Process> {
    let mut process = Process::new(site.own(log));
    process.start(site.cli(&line.split(' ').collect::<Vec<_>>())?)?;
    Ok(process)
}

/// Lets a command make this many more writes, and then pauses it, unless it has exited.
pub async fn advance(process: Process, more_writes: u64) -> Result<Process> {
    // The timers of the runtime are too coarse.
    let task = tokio::task::spawn_blocking(move || match pause_after(&process, more_writes) {
        Err(why) if process.is_running() => Err(why),
        _ => Ok(process),
    });
    task.await?
}

/// Waits for a command to exit, and returns the number of its writes.
pub async fn count_writes(process: Process) -> Result<u64> {
    let task = tokio::task::spawn_blocking(move || {
        let mut count = 0;
        // The counter disappears with the process.
        while let Some(now) = process.id().ok().and_then(|pid| writes(pid).ok()) {
            count = now;
            std::thread::sleep(POLL);
        }
        count
    });
    Ok(task.await?)
}

fn pause_after(process: &Process, more_writes: u64) -> Result<()> {
    let wanted = writes(process.id()?)? + more_writes;
    process.resume()?;
    let mut deadline = Deadline::after(TIMEOUT);
    while writes(process.id()?)? < wanted && !deadline.has_passed() {
        std::thread::sleep(POLL);
    }
    process.signal(libc::SIGSTOP)?;
    while !process.is_paused()? {
        std::thread::sleep(POLL);
    }
    Ok(())
}

fn writes(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/io");
    let text = std::fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    let count = text.lines().find_map(|line| line.strip_prefix("syscw: "));
    Ok(count.with_context(|| format!("{path} doesn't count writes"))?.parse()?)
}

/// Tries whether this kernel counts the writes of a process.
pub fn try_counting() -> Result<String> {
    writes(std::process::id())?;
    Ok("the kernel counts the writes of a process".to_owned())
}
