//! Stops running commands when their worker is killed. Otherwise they would work on next to the worker that takes over.
//!
//! A shell reads the list of their process groups from a pipe, which closes however the worker exits.

use std::{
    collections::BTreeSet,
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, Command, Stdio},
};

use parking_lot::Mutex;
use rustix::process::Pid;

const SCRIPT: &str = r#"while read -r line; do groups=$line; done
[ -z "$groups" ] || { kill -s TERM -- $groups; sleep 3; kill -s KILL -- $groups; }"#;

pub(super) struct Watchdog(Mutex<(Child, BTreeSet<i32>)>);

impl Watchdog {
    pub(super) fn start() -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT, "quorate-watchdog"]).env("groups", "").process_group(0);
        let shell =
            shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self(Mutex::new((shell, BTreeSet::new()))))
    }

    /// Adds a process group to the list, or removes it.
    pub(super) fn set(&self, group: Pid, is_running: bool) {
        let (shell, groups) = &mut *self.0.lock();
        let group = group.as_raw_nonzero().get();
        match is_running {
            true => groups.insert(group),
            false => groups.remove(&group),
        };
        let line =
            groups.iter().map(|group| format!("-{group}")).collect::<Vec<_>>().join(" ") + "\n";
        // This fails only if somebody has killed the shell, which is no reason to stop working.
        let _ = shell.stdin.as_mut().expect("it is piped").write_all(line.as_bytes());
    }
}
