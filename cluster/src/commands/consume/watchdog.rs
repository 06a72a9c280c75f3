//! Stops running commands when their worker is killed. Otherwise they would work on next to the worker that takes over.
//!
//! The watchdog is a [`helper`]. It reads from a pipe, which closes however the worker exits. A line
//! `+ID` adds a command's process group to its list, and `-ID` removes it.

use std::{
    io::{self, BufRead, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, Stdio},
};

use quorate_kit::exit::Failure;
use rustix::process::Pid;

use super::job::KILL_AFTER;
use crate::commands::processes::{Processes, helper};

/// The `argv[0]` that makes this program the watchdog.
pub const NAME: &str = "quorate-consume-watchdog";

/// The running watchdog, as the worker sees it.
pub(super) struct Watchdog(Child);

impl Watchdog {
    pub(super) fn start() -> io::Result<Self> {
        let mut command = helper::command(NAME);
        // In its own process group, it survives a kill of ours.
        command.process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Self)
    }

    /// Adds a process group to the list, or removes it.
    pub(super) fn set(&self, group: Pid, is_running: bool) {
        let sign = if is_running { '+' } else { '-' };
        // A pipe takes such a short line whole or not at all.
        let line = format!("{sign}{}\n", group.as_raw_nonzero());
        let mut pipe = self.0.stdin.as_ref().expect("it is piped");
        // This fails only if somebody has killed the watchdog, which is no reason to stop working.
        let _ = pipe.write_all(line.as_bytes());
    }
}

/// The watchdog's main function.
///
/// # Errors
/// Its input is not a worker's, or the commands can't be stopped.
pub fn run() -> Result<(), Failure> {
    helper::run(NAME, async {
        let groups = groups_left(io::stdin().lock())?;
        Processes::InGroups(groups).stop(KILL_AFTER).await
    })
}

/// The groups that are on the list when the input ends.
fn groups_left(input: impl BufRead) -> io::Result<Vec<Pid>> {
    let mut groups = Vec::new();
    for line in input.lines() {
        let line = line?;
        let misuse = || io::Error::other("only quorate consume starts this process");
        let (sign, id) = line.split_at_checked(1).ok_or_else(misuse)?;
        // To the kernel, the group 1 means every process.
        let id = id.parse::<i32>().ok().filter(|id| *id > 1);
        let group = id.and_then(Pid::from_raw).ok_or_else(misuse)?;
        match sign {
            "+" => groups.push(group),
            "-" => groups.retain(|listed| *listed != group),
            _ => return Err(misuse()),
        }
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_groups_of_running_commands_are_left() {
        let left = groups_left("+20\n+30\n-20\n".as_bytes()).unwrap();
        assert_eq!(left, [Pid::from_raw(30).unwrap()]);
        for invalid in ["+1\n", "+0\n", "+-20\n", "20\n", "+\n", "\n", "é\n", "+99999999999\n"] {
            assert!(groups_left(invalid.as_bytes()).is_err(), "{invalid:?}");
        }
    }
}
