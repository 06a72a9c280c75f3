//! The processes below this one. A process group can't identify them: the command must stay in the
//! terminal's group to read from it, and its children may start groups of their own.

use std::{collections::HashMap, fs, io};

use rustix::{
    io::Errno,
    process::{Pid, Signal, getpid, kill_process, set_child_subreaper},
};

/// Makes orphans below this process its children, so that none can leave the tree.
pub(super) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// Lists them, parents first, without zombies, and without the `spared` processes and those below
/// them. It can miss a process that starts meanwhile.
pub(super) fn list(spared: &[Pid]) -> io::Result<Vec<Pid>> {
    let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry.file_name().to_str().and_then(parse_pid) else { continue };
        // This fails if the process has exited.
        let Ok(stat) = fs::read(entry.path().join("stat")) else { continue };
        if let Some(parent) = parent_if_running(&String::from_utf8_lossy(&stat))
            && !spared.contains(&pid)
        {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut found = children.remove(&getpid()).unwrap_or_default();
    let mut visited = 0;
    while let Some(parent) = found.get(visited).copied() {
        found.extend(children.remove(&parent).unwrap_or_default());
        visited += 1;
    }
    Ok(found)
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}

fn parent_if_running(stat: &str) -> Option<Pid> {
    // The fields follow the program's name, which is in parentheses and may hold anything.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let state = *fields.first()?;
    let threads: u32 = fields.get(17)?.parse().ok()?;
    // A process whose first thread has exited looks like a zombie while the others run.
    parse_pid(fields[1]).filter(|_| state != "Z" || threads > 1)
}

/// Signals those that still exist. A process of another user can only be waited for.
pub(super) fn signal(processes: &[Pid], signal: Signal) -> io::Result<()> {
    processes.iter().try_for_each(|pid| match kill_process(*pid, signal) {
        Ok(()) | Err(Errno::SRCH | Errno::PERM) => Ok(()),
        Err(why) => Err(why.into()),
    })
}
