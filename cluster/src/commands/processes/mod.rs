//! Stops all processes of a user's command, for `lock`, `consume`, `dev` and `drill`.
//!
//! Each of these has a [`helper`] process, which does that even after a `kill -9`. They differ in
//! how they recognize the command's [`Processes`].

pub mod helper;
mod search;

use std::{io, time::Duration};

use rustix::{
    io::Errno,
    process::{
        Pid, Signal, getpid, kill_process, kill_process_group, set_child_subreaper,
        test_kill_process_group,
    },
};
use tokio::time::{self, Instant};

/// A search is repeated at this interval, because a process may have started another one meanwhile.
pub const SEARCH_INTERVAL: Duration = Duration::from_millis(10);

/// One search of `/proc` can miss a process that forks meanwhile, or whose environment is empty
/// because it is in `exec`. So this many searches in a row must find nothing.
const EMPTY_SEARCHES: u32 = 20;

/// The processes of a command.
pub enum Processes {
    /// All below this process, except these and those below them. The command can stay in the
    /// terminal's process group, and its children may start groups of their own.
    Descendants { spared: Vec<Pid> },
    /// All whose environment has this entry, `NAME=VALUE`. The command can stay in the terminal's
    /// process group, and needs no particular parent.
    WithVariable(String),
    /// All in these process groups. This needs no search and no process for each command.
    InGroups(Vec<Pid>),
}

impl Processes {
    /// The descendants that this process gets from here on. It adopts their orphans, so that none
    /// can leave the tree. Children that it has inherited through a shell's `exec` are spared.
    pub fn future_descendants() -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        Ok(Self::Descendants { spared: search::descendants(&[])? })
    }

    /// Asks them to exit.
    pub fn terminate(&self) -> io::Result<()> {
        self.ask_to_exit(&self.find()?)
    }

    /// Kills them, and returns whether there were any.
    pub fn kill(&self) -> io::Result<bool> {
        let running = self.find()?;
        self.signal(&running, Signal::KILL)?;
        Ok(!running.is_empty())
    }

    /// Asks them to exit, and kills those that are left after `grace`. A killed process may need
    /// longer than this call to exit.
    pub async fn stop(&self, grace: Duration) -> io::Result<()> {
        // The kernel signals a whole group in one step, so it misses no process.
        let is_exact = matches!(self, Self::InGroups(_));
        let enough_searches = if is_exact { 1 } else { EMPTY_SEARCHES };
        let began = Instant::now();
        let mut asked: Vec<Pid> = Vec::new();
        let mut empty_searches = 0;
        loop {
            // A search can be slow, and the first one is always followed by the request to exit.
            let elapsed = began.elapsed();
            let mut running = self.find()?;
            empty_searches = if running.is_empty() { empty_searches + 1 } else { 0 };
            if empty_searches == enough_searches {
                return Ok(());
            }
            if elapsed < grace {
                running.retain(|pid| !asked.contains(pid));
                self.ask_to_exit(&running)?;
                asked.extend(running);
            } else {
                self.signal(&running, Signal::KILL)?;
                if is_exact || elapsed >= 2 * grace {
                    return Ok(());
                }
            }
            time::sleep(SEARCH_INTERVAL).await;
        }
    }

    /// The ids of the processes, or of the groups, that are left.
    fn find(&self) -> io::Result<Vec<Pid>> {
        match self {
            Self::Descendants { spared } => search::descendants(spared),
            Self::WithVariable(entry) => search::with_variable(entry),
            Self::InGroups(groups) => {
                let is_left = |group: &Pid| test_kill_process_group(*group).is_ok();
                Ok(groups.iter().copied().filter(is_left).collect())
            }
        }
    }

    fn ask_to_exit(&self, found: &[Pid]) -> io::Result<()> {
        self.signal(found, Signal::TERM)?;
        // A suspended process handles no signal.
        self.signal(found, Signal::CONT)
    }

    fn signal(&self, found: &[Pid], signal: Signal) -> io::Result<()> {
        found.iter().try_for_each(|id| match self {
            Self::InGroups(_) => unless_out_of_reach(kill_process_group(*id, signal)),
            Self::Descendants { .. } | Self::WithVariable(_) => send(*id, signal),
        })
    }
}

/// Signals one process, if it still exists.
pub fn send(process: Pid, signal: Signal) -> io::Result<()> {
    unless_out_of_reach(kill_process(process, signal))
}

/// A process may exit at any moment, and one of another user can only be waited for.
fn unless_out_of_reach(sent: Result<(), Errno>) -> io::Result<()> {
    match sent {
        Ok(()) | Err(Errno::SRCH | Errno::PERM) => Ok(()),
        Err(why) => Err(why.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader},
        os::unix::process::{CommandExt as _, ExitStatusExt as _},
        process::{Command, Stdio},
    };

    use uuid::Uuid;

    use super::*;

    /// Starts a process in its own group, stops it, and returns the signal that has ended it.
    async fn ending_signal(script: &str, by_group: bool) -> Option<i32> {
        let mark = Uuid::new_v4().to_string();
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("MARK", &mark).process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // Waiting would close it, and so end the script.
        let _input = child.stdin.take();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        let processes = match by_group {
            true => Processes::InGroups(vec![Pid::from_child(&child)]),
            false => Processes::WithVariable(format!("MARK={mark}")),
        };
        let exit = tokio::task::spawn_blocking(move || child.wait().unwrap());
        processes.stop(Duration::from_secs(1)).await.unwrap();
        exit.await.unwrap().signal()
    }

    #[tokio::test]
    async fn only_a_process_that_ignores_the_request_is_killed() {
        let check = async |by_group| {
            let polite = ending_signal("echo ready; read line", by_group).await;
            assert_eq!(polite, Some(Signal::TERM.as_raw()));
            let stubborn = ending_signal("trap '' TERM; echo ready; read line", by_group).await;
            assert_eq!(stubborn, Some(Signal::KILL.as_raw()));
        };
        tokio::join!(check(true), check(false));
    }
}
